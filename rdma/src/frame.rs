//! Frames on their way out: a batch is encoded once and sent by gathering, block data uncopied.

use crate::limits::{KEPT_HEADS, MAX_PIECES};
use crate::seal::Seal;
use levee_buffer::Bytes;
use levee_proto::wire::{FrameHeader, HEADER_LEN, MAX_DATA, MAX_META, REPLY_BIT, Reply, Spent, Status};
use std::io::IoSlice;
use zerocopy::IntoBytes;

/// A frame that arrived: its header and message are checked against their checksums.
pub(crate) struct Frame {
    pub header: FrameHeader,
    pub meta: Bytes,
    pub data: Bytes,
}

/// The message or its data exceeds what a frame may hold.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooLarge;

/// What identifies a frame.
#[derive(Clone, Copy)]
pub(crate) struct Label {
    pub kind: u16,
    pub id: u64,
    pub status: Status,
    pub spent: Spent,
}

impl Label {
    pub fn request(kind: u16, id: u64) -> Label {
        Label { kind, id, status: Status::Ok, spent: Spent::default() }
    }

    /// `kind` and `id` are those of the request.
    pub fn reply(kind: u16, id: u64, reply: &Reply) -> Label {
        Label { kind: kind | REPLY_BIT, id, status: reply.status(), spent: reply.spent() }
    }
}

/// Encoded headers and messages up to `head_end`, then the data of the last of them.
struct Part {
    head_end: usize,
    data: Bytes,
}

/// Frames to send together, and how far that has got.
///
/// Headers and messages of all frames share one buffer. Frames without data merge into one piece, so
/// that a batch of acknowledgements is a single piece of memory.
#[derive(Default)]
pub(crate) struct Batch {
    heads: Vec<u8>,
    parts: Vec<Part>,
    bytes: usize,
    /// Parts that are sent whole, and how many bytes of the next one.
    done: usize,
    offset: usize,
}

impl Batch {
    /// Bytes that are not frames.
    pub fn raw(heads: Vec<u8>) -> Batch {
        let mut batch = Batch { bytes: heads.len(), heads, ..Batch::default() };
        if batch.bytes > 0 {
            batch.add_part(Bytes::new());
        }
        batch
    }

    /// Adds a frame; nothing is added if it is too large.
    pub fn push(
        &mut self,
        seal: Option<&mut Seal>,
        label: Label,
        encode: impl FnOnce(&mut Vec<u8>),
        data: Bytes,
    ) -> Result<(), TooLarge> {
        self.push_pieces(seal, label, encode, &mut [data])
    }

    /// The same with data in pieces, which it may take. All but the last consist of whole blocks.
    pub fn push_pieces(
        &mut self,
        seal: Option<&mut Seal>,
        label: Label,
        encode: impl FnOnce(&mut Vec<u8>),
        mut data: &mut [Bytes],
    ) -> Result<(), TooLarge> {
        let (start, mut data_len) = (self.heads.len(), data.iter().map(|piece| piece.len()).sum());
        self.heads.resize(start + HEADER_LEN, 0);
        encode(&mut self.heads);
        let meta = &self.heads[start + HEADER_LEN..];
        if meta.len() > MAX_META || data_len > MAX_DATA {
            self.heads.truncate(start);
            return Err(TooLarge);
        }
        let make = if seal.is_some() { FrameHeader::sealed } else { FrameHeader::timed };
        let header = make(label.kind, label.id, label.status, label.spent, meta, data_len);
        self.heads[start..start + HEADER_LEN].copy_from_slice(header.as_bytes());
        if let Some(seal) = seal {
            seal.close(&mut self.heads, start, data);
            if seal.encrypts {
                (data, data_len) = (&mut [], 0);
            }
        }
        self.bytes += self.heads.len() - start + data_len;
        self.add_part(Bytes::new());
        data.iter_mut().for_each(|piece| self.add_part(std::mem::take(piece)));
        Ok(())
    }

    fn add_part(&mut self, data: Bytes) {
        let head_end = self.heads.len();
        match self.parts.last_mut() {
            Some(last) if last.data.is_empty() => *last = Part { head_end, data },
            _ => self.parts.push(Part { head_end, data }),
        }
    }

    /// Size of the whole batch.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Whether everything was sent.
    pub fn is_sent(&self) -> bool {
        self.done == self.parts.len()
    }

    fn head(&self, part: usize) -> &[u8] {
        let start = if part == 0 { 0 } else { self.parts[part - 1].head_end };
        &self.heads[start..self.parts[part].head_end]
    }

    /// What is still to be sent: headers and messages of some frames, and the data of the last of them. Further pieces
    /// of a bundle's data have no headers.
    pub fn rest(&self) -> impl Iterator<Item = (&[u8], &[u8], &Bytes)> {
        let mut skip = self.offset;
        (self.done..self.parts.len()).map(move |part| {
            let (head, data) = (self.head(part), &self.parts[part].data);
            let skipped = std::mem::take(&mut skip);
            (&head[skipped.min(head.len())..], &data[skipped.saturating_sub(head.len())..], data)
        })
    }

    /// The next pieces to send; as many as `pieces` holds. Returns how many there are.
    pub fn pieces<'a>(&'a self, pieces: &mut [IoSlice<'a>; MAX_PIECES]) -> usize {
        let all = self.rest().flat_map(|(head, data, _)| [head, data]).filter(|piece| !piece.is_empty());
        let mut n = 0;
        for (to, piece) in pieces.iter_mut().zip(all) {
            *to = IoSlice::new(piece);
            n += 1;
        }
        n
    }

    /// Notes that `n` more bytes were sent.
    pub fn advance(&mut self, n: usize) {
        self.offset += n;
        while !self.is_sent() {
            let len = self.head(self.done).len() + self.parts[self.done].data.len();
            if self.offset < len {
                return;
            }
            self.offset -= len;
            self.done += 1;
        }
        debug_assert_eq!(self.offset, 0);
    }

    /// Empties the batch; its memory serves the next one.
    pub fn clear(&mut self) {
        // Encrypted data is in the same buffer, which stays large while there is any.
        if self.heads.len() < levee_proto::BLOCK_SIZE {
            self.heads.shrink_to(KEPT_HEADS);
        }
        self.heads.clear();
        self.parts.clear();
        (self.bytes, self.done, self.offset) = (0, 0, 0);
    }
}

#[cfg(test)]
#[path = "frame_tests.rs"]
mod tests;
