//! Bundles: the small messages of one turn of the executor share a frame, and with it one header and one seal.
//!
//! ```text
//! header of kind BUNDLE | entry, message | entry, message | ... | data | data | ...
//! ```
//!
//! The messages keep their order, ids and credits, so the layers above see no difference. A caller bundles once it
//! has entered, and a server once it has received a bundle. A message that is alone gets an ordinary frame.

use crate::frame::{Batch, Frame, Label, TooLarge};
use crate::limits::{LEAST_LARGE, MAX_BUNDLE_META, MOST_LARGE};
use crate::seal::Seal;
use levee_buffer::Bytes;
use levee_proto::BLOCK_SIZE;
use levee_proto::wire::{BUNDLE, FrameHeader, MAX_META, Malformed, Spent};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

const INVALID: Malformed = Malformed("lengths in a bundle");

/// The fields of a [`FrameHeader`] that differ between the messages of a bundle.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Entry {
    kind: U16,
    id: U64,
    meta_len: U32,
    data_len: U32,
    status: U16,
    spent: Spent,
}

const ENTRY_LEN: usize = size_of::<Entry>();

/// Messages that wait to share a frame.
#[derive(Default)]
pub(crate) struct Bundle {
    /// Entries and messages.
    meta: Vec<u8>,
    data: Vec<Bytes>,
    data_len: usize,
    count: usize,
    last: Option<Label>,
}

impl Bundle {
    /// Whether a message with this data gains from a bundle.
    pub fn suits(data: &[u8]) -> bool {
        data.len() < LEAST_LARGE && data.len().is_multiple_of(BLOCK_SIZE)
    }

    /// Adds a message. If it does not fit, the earlier ones go to `out` first.
    pub fn push(
        &mut self,
        out: &mut Batch,
        seal: Option<&mut Seal>,
        label: Label,
        encode: impl FnOnce(&mut Vec<u8>),
        data: Bytes,
    ) -> Result<(), TooLarge> {
        let (start, data_len) = (self.meta.len(), data.len());
        self.meta.extend_from_slice(&[0; ENTRY_LEN]);
        encode(&mut self.meta);
        let meta_len = self.meta.len() - start - ENTRY_LEN;
        if meta_len > MAX_META {
            self.meta.truncate(start);
            return Err(TooLarge);
        }
        let entry = Entry {
            kind: label.kind.into(),
            id: label.id.into(),
            meta_len: (meta_len as u32).into(),
            data_len: (data_len as u32).into(),
            status: (label.status as u16).into(),
            spent: label.spent,
        };
        self.meta[start..][..ENTRY_LEN].copy_from_slice(entry.as_bytes());
        if self.meta.len() > MAX_BUNDLE_META || self.data_len + data_len > MOST_LARGE {
            self.emit(out, seal, start);
        }
        if data_len > 0 {
            self.data.push(data);
        }
        (self.data_len, self.count, self.last) = (self.data_len + data_len, self.count + 1, Some(label));
        Ok(())
    }

    /// Moves all messages to `out`, as one frame.
    pub fn flush(&mut self, out: &mut Batch, seal: Option<&mut Seal>) {
        self.emit(out, seal, self.meta.len());
        self.meta.shrink_to(4 * MAX_BUNDLE_META);
    }

    /// The messages that are counted end at `meta_len`.
    fn emit(&mut self, out: &mut Batch, seal: Option<&mut Seal>, meta_len: usize) {
        let Some(last) = self.last.take() else { return };
        let (label, start) = if self.count == 1 { (last, ENTRY_LEN) } else { (Label::request(BUNDLE, 0), 0) };
        let encode = |out: &mut Vec<u8>| out.extend_from_slice(&self.meta[start..meta_len]);
        out.push_pieces(seal, label, encode, &mut self.data).expect("the lengths were checked");
        self.meta.drain(..meta_len);
        self.data.clear();
        (self.data_len, self.count) = (0, 0);
    }
}

/// The messages of a bundle, as frames. It yields none unless all lengths agree.
pub(crate) fn unpack(Frame { header, mut meta, mut data }: Frame) -> Result<impl Iterator<Item = Frame>, Malformed> {
    check(&meta, data.len())?;
    Ok(std::iter::from_fn(move || {
        let (Entry { kind, id, meta_len, data_len, status, spent }, _) = Entry::read_from_prefix(&meta).ok()?;
        meta.advance(ENTRY_LEN);
        Some(Frame {
            header: FrameHeader { kind, id, meta_len, data_len, status, spent, ..header },
            meta: meta.split_to(meta_len.get() as usize),
            data: data.split_to(data_len.get() as usize),
        })
    }))
}

fn check(mut meta: &[u8], mut data_len: usize) -> Result<(), Malformed> {
    if meta.is_empty() || meta.len() > MAX_BUNDLE_META || data_len > MOST_LARGE {
        return Err(INVALID);
    }
    while !meta.is_empty() {
        let (entry, rest) = Entry::ref_from_prefix(meta).map_err(|_| INVALID)?;
        meta = rest.get(entry.meta_len.get() as usize..).ok_or(INVALID)?;
        data_len = data_len.checked_sub(entry.data_len.get() as usize).ok_or(INVALID)?;
    }
    if data_len == 0 { Ok(()) } else { Err(INVALID) }
}

#[cfg(test)]
#[path = "bundle_tests.rs"]
mod tests;
