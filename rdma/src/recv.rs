//! Bytes on their way in: read into large reused buffers, frames sliced out without copying.
//!
//! A buffer is returned to use once no slice of it is alive. While consumers hold on to data, the link
//! goes through up to [`KEPT_SLABS`] buffers before it lets the oldest go. A frame that does not fit the
//! rest of its buffer is moved to a fresh one as soon as its header is known, a frame larger than
//! a buffer gets memory of its own size.
//!
//! A stream may also lend the memory that it received into. Frames that are there as a whole are sliced out of it.

use crate::frame::Frame;
use crate::limits::{KEPT_SLABS, MIN_ROOM, SLAB_SIZE};
use crate::seal::Seal;
use bytes::{Buf, BytesMut};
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
            seal: None,
        }
    }

    /// Changes the size of the largest frame accepted.
    pub fn set_max_frame(&mut self, max_frame: usize) {
        self.max_frame = max_frame;
    }

    /// Whether part of a frame is here.
    pub fn is_partial(&self) -> bool {
        self.filled > 0
    }

    /// Where the next bytes go; never empty.
    pub fn room(&mut self) -> &mut [u8] {
        if self.filled == 0 {
            self.rewind();
            if self.buf.len() < MIN_ROOM {
                self.change(SLAB_SIZE);
            }
        } else if self.buf.len() < self.needed || self.buf.len() == self.filled {
            self.change(self.needed.max(self.filled + 1));
        }
        &mut self.buf[self.filled..]
    }

    /// Notes that `n` bytes were put into [`RecvBuffer::room`].
    pub fn advance(&mut self, n: usize) {
        self.filled += n;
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

    /// Whether there was no room for more than has come.
    pub fn is_full(&self) -> bool {
        self.filled == self.buf.len() || !self.lent.is_empty()
    }

    /// The next whole frame.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, Malformed> {
        let here = if self.lent.is_empty() { &self.buf[..self.filled] } else { &self.lent[..] };
        let (header, total) = match measure(here, self.max_frame, self.seal.as_ref().map_or(0, Seal::overhead))? {
            Front::Whole(header, total) => (header, total),
            Front::Needs(len) => {
                self.needed = len;
                self.keep_lent();
                return Ok(None);
            }
        };
        let (meta_len, data_len) = (header.meta_len.get() as usize, header.data_len.get() as usize);
        let gap = match &mut self.seal {
            None => header.check_meta(&here[HEADER_LEN..][..meta_len]).map(|()| 0),
            Some(seal) if seal.encrypts => seal.decrypt(&mut self.buf[..total]).map(|()| 0),
            Some(seal) => seal.verify(&here[..total], meta_len).map(|()| seal.overhead()),
        }?;
        let mut meta = self.take(total);
        let data = meta.slice(meta_len + gap..meta_len + gap + data_len);
        meta.truncate(meta_len);
        Ok(Some(Frame { header, meta, data }))
    }

    /// What follows the header of a frame.
    fn take(&mut self, total: usize) -> Bytes {
        if !self.lent.is_empty() {
            let frame = self.lent.split_to(total);
            if self.lent.is_empty() {
                // It would still hold what it is a part of.
                self.lent = Bytes::new();
            }
            return frame.slice(HEADER_LEN..);
        }
        self.filled -= total;
        self.buf.advance(HEADER_LEN);
        if total == HEADER_LEN { Bytes::new() } else { self.buf.split_to(total - HEADER_LEN).freeze().into() }
    }

    /// Part of a frame is left of what was lent: the rest of it comes elsewhere.
    fn keep_lent(&mut self) {
        let rest = std::mem::take(&mut self.lent);
        if !rest.is_empty() {
            self.rewind();
            if self.buf.len() < self.needed {
                self.change(self.needed);
            }
            self.buf[..rest.len()].copy_from_slice(&rest);
            self.filled = rest.len();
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

/// What received bytes begin with.
enum Front {
    /// A frame of so many bytes.
    Whole(FrameHeader, usize),
    /// Part of one that, as far as is known, has so many.
    Needs(usize),
}

fn measure(bytes: &[u8], max_frame: usize, overhead: usize) -> Result<Front, Malformed> {
    let Some(header) = bytes.get(..HEADER_LEN) else { return Ok(Front::Needs(HEADER_LEN)) };
    let header = FrameHeader::parse(header)?;
    let total = overhead + HEADER_LEN + header.meta_len.get() as usize + header.data_len.get() as usize;
    match total {
        _ if total > max_frame + overhead => Err(Malformed("frame too large")),
        _ if total > bytes.len() => Ok(Front::Needs(total)),
        _ => Ok(Front::Whole(header, total)),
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
