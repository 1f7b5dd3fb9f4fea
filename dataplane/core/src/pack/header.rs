//! The first block of each data fragment.

use super::layout::Layout;
use levee_buffer::Buffer;
use levee_checksum::checksum;
use levee_proto::api::PackCode;
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, ChunkId};
use std::ops::Range;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// Bytes of an index.
pub const MAX_INDEX: usize = 2 << 20;
const MAGIC: [u8; 8] = *b"LVPACK01";
/// It follows the header if each data fragment ends with a copy of the index. Release 0.3.0 ignores both.
const HAS_INDEX_COPIES: [u8; 8] = *b"LVINDEX1";

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
struct RawHeader {
    magic: [u8; 8],
    pack: U64,
    data: u8,
    parity: u8,
    len: U32,
    index_at: U32,
    index_crc: U32,
    /// Of the bytes before it.
    crc: U32,
}

const CHECKED: usize = size_of::<RawHeader>() - 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub pack: ChunkId,
    pub code: PackCode,
    /// Bytes of the stream.
    pub len: u32,
    /// Where the frames end, and the index begins.
    pub index_at: u32,
    pub index_crc: u32,
    pub has_index_copies: bool,
}

impl Header {
    pub fn encode(&self) -> Buffer {
        let mut raw = RawHeader {
            magic: MAGIC,
            pack: self.pack.0.into(),
            data: self.code.data,
            parity: self.code.parity,
            len: self.len.into(),
            index_at: self.index_at.into(),
            index_crc: self.index_crc.into(),
            crc: 0.into(),
        };
        raw.crc = checksum(&raw.as_bytes()[..CHECKED]).into();
        let mut block = Buffer::zeroed(BLOCK_SIZE);
        block[..size_of::<RawHeader>()].copy_from_slice(raw.as_bytes());
        if self.has_index_copies {
            block[size_of::<RawHeader>()..][..HAS_INDEX_COPIES.len()].copy_from_slice(&HAS_INDEX_COPIES);
        }
        block
    }

    /// `None` unless it is the intact header of this pack.
    pub fn decode(block: &[u8], pack: ChunkId, code: PackCode) -> Option<Header> {
        let (raw, rest) = RawHeader::ref_from_prefix(block).ok()?;
        let (len, index_at) = (raw.len.get(), raw.index_at.get());
        let is_intact = raw.magic == MAGIC && raw.crc.get() == checksum(&block[..CHECKED]);
        let is_ours = raw.pack.get() == pack.0 && (raw.data, raw.parity) == (code.data, code.parity);
        let fits = len <= Layout::max_len(code.data.into()) && len.checked_sub(index_at)? as usize <= MAX_INDEX;
        let header = Header { pack, code, len, index_at, index_crc: raw.index_crc.get(), has_index_copies: false };
        (is_intact && is_ours && fits)
            .then(|| if rest.starts_with(&HAS_INDEX_COPIES) { header.with_index_copies() } else { header })
    }

    /// Unless the fragments have no room for them. Their last block records the pack's version.
    pub fn with_index_copies(self) -> Header {
        let with = Header { has_index_copies: true, ..self };
        if with.fragment_blocks() < BLOCKS_PER_CHUNK && !self.index().is_empty() { with } else { self }
    }

    /// The blocks of each data fragment that hold a copy of the index. They follow those of the stream.
    pub fn index_copy(&self) -> Range<u32> {
        let (first, len) =
            (self.layout().fragment_blocks(), if self.has_index_copies { self.index().len() } else { 0 });
        first..first + len.div_ceil(BLOCK_SIZE) as u32
    }

    pub fn fragment_blocks(&self) -> u32 {
        self.index_copy().end
    }

    pub fn layout(&self) -> Layout {
        Layout { data: self.code.data.into(), len: self.len }
    }

    /// The index's bytes in the stream.
    pub fn index(&self) -> Range<u32> {
        self.index_at..self.len
    }
}
