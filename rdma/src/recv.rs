//! Bytes on their way in: read into large reused buffers, frames sliced out without copying.
//!
//! A buffer is returned to use once no slice of it is alive. While consumers hold on to data, the link
//! goes through up to [`KEPT_SLABS`] buffers before it lets the oldest go. A frame that does not fit the
//! rest of its buffer is moved to a fresh one as soon as its header is known, a frame larger than
//! a buffer gets memory of its own size.
//!
//! A frame with a large piece of a guest's request goes into a [`LargeFrame`], unless it has arrived whole already.
//! Such frames mostly follow each other, so after one, little more than the next header is read.
//!
//! A stream may also lend the memory that it received into. Frames that are there as a whole are sliced out of it.

use crate::frame::Frame;
use crate::large::LargeFrame;
use crate::limits::{KEPT_SLABS, MIN_ROOM, READ_AHEAD, SLAB_SIZE};
use crate::seal::Seal;
use bytes::BytesMut;
use levee_buffer::Bytes;
use levee_proto::wire::{FrameHeader, HEADER_LEN, Malformed};
use std::collections::VecDeque;

pub(crate) struct RecvBuffer {
    /// What a stream has lent. While there is some, nothing else is here.
    lent: Bytes,
    /// Received bytes, `filled` of them, then room for more. Its memory is initialised throughout.
    buf: BytesMut,
    filled: usize,
    /// Whether `buf` is a slab of [`SLAB_SIZE`] and can be used again.
    is_slab: bool,
    /// Slabs that were used up, oldest first. Slices of them may be alive.
    used: VecDeque<BytesMut>,
    /// The largest frame accepted.
    max_frame: usize,
    /// Bytes that the frame at the front needs, once its header is known.
    needed: usize,
    /// The frame at the front, if it is large and did not come in one piece. Nothing else is here then.
    large: Option<(FrameHeader, LargeFrame)>,
    /// Whether the last header was that of a large frame.
    expects_large: bool,
    /// Length of the last [`RecvBuffer::room`].
    offered: usize,
    /// Bytes of the last reads that all filled their room.
    unbroken: usize,
    /// Present on a secured link.
    pub seal: Option<Seal>,
}

impl RecvBuffer {
    pub fn new(max_frame: usize) -> RecvBuffer {
        RecvBuffer {
            lent: Bytes::new(),
            buf: BytesMut::new(),
            filled: 0,
            is_slab: false,
            used: VecDeque::new(),
            max_frame,
            needed: HEADER_LEN,
            large: None,
            expects_large: false,
            offered: 0,
            unbroken: 0,
            seal: None,
        }
    }

    /// Changes the size of the largest frame accepted.
    pub fn set_max_frame(&mut self, max_frame: usize) {
        self.max_frame = max_frame;
    }

    /// Whether part of a frame is here.
    pub fn is_partial(&self) -> bool {
        self.filled > 0 || self.large.is_some()
    }

    /// Where the next bytes go; never empty.
    pub fn room(&mut self) -> &mut [u8] {
        if self.large.is_none() {
            self.make_room();
        }
        let room = match &mut self.large {
            Some((_, large)) => large.room(),
            None => {
                let end =
                    if self.expects_large { self.buf.len().min(self.filled + READ_AHEAD) } else { self.buf.len() };
                &mut self.buf[self.filled..end]
            }
        };
        self.offered = room.len();
        room
    }

    fn make_room(&mut self) {
        if self.filled == 0 {
            self.rewind();
            if self.buf.len() < MIN_ROOM {
                self.change(SLAB_SIZE);
            }
        } else if self.buf.len() < self.needed || self.buf.len() == self.filled {
            self.change(self.needed.max(self.filled + 1));
        }
    }

    /// Notes that `n` bytes were put into [`RecvBuffer::room`].
    pub fn advance(&mut self, n: usize) {
        match &mut self.large {
            Some((_, large)) => large.advance(n),
            None => self.filled += n,
        }
        self.unbroken = if n == self.offered { self.unbroken % SLAB_SIZE + n } else { 0 };
    }

    /// Whether [`RecvBuffer::lend`] may be used: nothing else is here, and frames need not be decrypted in place.
    pub fn can_borrow(&self) -> bool {
        !self.is_partial() && self.seal.as_ref().is_none_or(|seal| !seal.encrypts)
    }

    /// Takes bytes in where they are.
    pub fn lend(&mut self, bytes: Bytes) {
        debug_assert!(self.can_borrow());
        self.lent = bytes;
    }

    /// Whether more has probably come than there was room for.
    pub fn expects_more(&self) -> bool {
        self.unbroken > 0
    }

    /// Whether so much has come without a wait that other tasks should have a turn.
    pub fn needs_pause(&self) -> bool {
        self.unbroken >= SLAB_SIZE || !self.lent.is_empty()
    }

    /// The next whole frame.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, Malformed> {
        if self.large.is_some() {
            let whole = self.large.take_if(|(_, large)| large.is_whole());
            return whole.map(|(header, large)| self.open_large(header, large)).transpose();
        }
        let here = if self.lent.is_empty() { &self.buf[..self.filled] } else { &self.lent[..] };
        let Some((header, total)) = measure(here, self.max_frame, self.seal.as_ref().map_or(0, Seal::overhead))? else {
            self.wait_for(HEADER_LEN);
            return Ok(None);
        };
        let data_at = self.data_at(&header);
        self.expects_large = LargeFrame::suits(data_at, header.data_len.get() as usize);
        if here.len() < total && self.expects_large {
            self.large = Some((header, LargeFrame::new(total, data_at, here)));
            (self.lent, self.filled) = (Bytes::new(), 0);
            return Ok(None);
        } else if here.len() < total {
            self.wait_for(total);
            return Ok(None);
        }
        match self.lent.is_empty() {
            true => open(&mut self.seal, &header, &mut self.buf[..total])?,
            false => check(&mut self.seal, &header, &self.lent[..total])?,
        }
        let frame = self.take(total);
        Ok(Some(self.cut(header, frame)))
    }

    fn open_large(&mut self, header: FrameHeader, mut large: LargeFrame) -> Result<Frame, Malformed> {
        let (frame, behind) = large.parts();
        open(&mut self.seal, &header, frame)?;
        self.needed = HEADER_LEN;
        self.keep(behind);
        Ok(self.cut(header, large.into_bytes()))
    }

    /// Bytes of a frame in front of its data.
    fn data_at(&self, header: &FrameHeader) -> usize {
        let gap = self.seal.as_ref().filter(|seal| !seal.encrypts).map_or(0, Seal::overhead);
        HEADER_LEN + header.meta_len.get() as usize + gap
    }

    fn cut(&self, header: FrameHeader, mut frame: Bytes) -> Frame {
        let data_at = self.data_at(&header);
        let data = frame.slice(data_at..data_at + header.data_len.get() as usize);
        frame.truncate(HEADER_LEN + header.meta_len.get() as usize);
        frame.advance(HEADER_LEN);
        Frame { header, meta: if frame.is_empty() { Bytes::new() } else { frame }, data }
    }

    /// Takes a frame off the front.
    fn take(&mut self, total: usize) -> Bytes {
        match self.lent.len() {
            0 => {
                self.filled -= total;
                self.buf.split_to(total).freeze().into()
            }
            // An empty rest would still hold what it is a part of.
            len if len == total => std::mem::take(&mut self.lent),
            _ => self.lent.split_to(total),
        }
    }

    /// The frame at the front needs so many bytes. If its beginning was lent, the rest of it comes elsewhere.
    fn wait_for(&mut self, needed: usize) {
        self.needed = needed;
        let rest = std::mem::take(&mut self.lent);
        self.keep(&rest);
    }

    /// Copies bytes that have arrived elsewhere into the empty buffer.
    fn keep(&mut self, arrived: &[u8]) {
        if !arrived.is_empty() {
            self.rewind();
            let len = self.needed.max(arrived.len());
            if self.buf.len() < len {
                self.change(len);
            }
            self.buf[..arrived.len()].copy_from_slice(arrived);
            self.filled = arrived.len();
        }
    }

    /// Starts at the front of the slab again if nobody holds a slice of it: warm memory, and little of it.
    fn rewind(&mut self) {
        if self.is_slab && self.buf.len() < SLAB_SIZE {
            reuse(&mut self.buf);
        }
    }

    /// Goes on in another buffer, with at least `len` bytes; what has arrived moves along.
    fn change(&mut self, len: usize) {
        let fresh = if len > SLAB_SIZE { BytesMut::zeroed(len) } else { self.slab() };
        let old = std::mem::replace(&mut self.buf, fresh);
        self.buf[..self.filled].copy_from_slice(&old[..self.filled]);
        if self.is_slab {
            self.used.push_back(old);
        }
        if self.used.len() > KEPT_SLABS {
            self.used.pop_front();
        }
        self.is_slab = len <= SLAB_SIZE;
    }

    /// A slab: the oldest used one if its slices are gone, else a new one.
    fn slab(&mut self) -> BytesMut {
        if let Some(oldest) = self.used.front_mut()
            && reuse(oldest)
            && let Some(slab) = self.used.pop_front()
        {
            return slab;
        }
        BytesMut::zeroed(SLAB_SIZE)
    }
}

/// The header that `bytes` begin with, if it is whole, and the length of its frame.
fn measure(bytes: &[u8], max_frame: usize, overhead: usize) -> Result<Option<(FrameHeader, usize)>, Malformed> {
    let Some(header) = bytes.get(..HEADER_LEN) else { return Ok(None) };
    let header = FrameHeader::parse(header)?;
    let len = HEADER_LEN + header.meta_len.get() as usize + header.data_len.get() as usize;
    if len > max_frame { Err(Malformed("frame too large")) } else { Ok(Some((header, len + overhead))) }
}

/// Checks a whole frame, and decrypts it where it is if the link is encrypted.
fn open(seal: &mut Option<Seal>, header: &FrameHeader, frame: &mut [u8]) -> Result<(), Malformed> {
    match seal {
        Some(seal) if seal.encrypts => seal.decrypt(frame),
        _ => check(seal, header, frame),
    }
}

/// Checks a whole frame that is not encrypted.
fn check(seal: &mut Option<Seal>, header: &FrameHeader, frame: &[u8]) -> Result<(), Malformed> {
    let meta_len = header.meta_len.get() as usize;
    match seal {
        Some(seal) => seal.verify(frame, meta_len),
        None => header.check_meta(&frame[HEADER_LEN..][..meta_len]),
    }
}

/// Makes a whole slab out of what is left of one, unless slices of it are alive. Its content is lost.
fn reuse(slab: &mut BytesMut) -> bool {
    let len = slab.len();
    slab.clear();
    let whole = slab.try_reclaim(SLAB_SIZE);
    // SAFETY: the allocation was zeroed when it was made and try_reclaim never makes another, so every
    // byte within the capacity is initialised. `len` was the length just before `clear`.
    unsafe { slab.set_len(if whole { SLAB_SIZE } else { len }) };
    whole
}

#[cfg(test)]
#[path = "recv_tests.rs"]
mod tests;
