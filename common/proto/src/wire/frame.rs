//! The header of a frame.

use super::codes::Status;
use super::limits::{MAGIC, MAX_DATA, MAX_META};
use super::spent::Spent;
use thiserror::Error;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The fixed start of every frame, 40 bytes.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct FrameHeader {
    pub magic: U32,
    pub version: U16,
    /// [`Request`] kind; replies have [`REPLY_BIT`] set.
    pub kind: U16,
    /// Chosen by the caller, echoed in the reply.
    pub id: U64,
    pub meta_len: U32,
    pub data_len: U32,
    /// [`Status`] of a reply; 0 in a request.
    pub status: U16,
    /// Of the reply to a read or write; zero otherwise.
    pub spent: Spent,
    /// CRC-32C of the message; 0 on a secured link.
    pub meta_crc: U32,
    /// CRC-32C of the 36 bytes before.
    pub header_crc: U32,
}
const _: () = assert!(size_of::<FrameHeader>() == HEADER_LEN);

/// The version of the header's layout. The hello negotiates the version of the messages.
const FRAME_VERSION: u16 = 2;
/// Bytes of a [`FrameHeader`].
pub const HEADER_LEN: usize = 40;
/// Set in `kind` of every reply.
pub const REPLY_BIT: u16 = 0x8000;

/// Why bytes from a peer were refused.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("{}: {}", if self.is_version_mismatch() { "version mismatch" } else { "malformed frame" }, self.0)]
pub struct Malformed(pub &'static str);

impl Malformed {
    const OLDER: Malformed = Malformed("the frame was written by an older Levee: upgrade the peer");
    const NEWER: Malformed = Malformed("the frame was written by a newer Levee: upgrade this daemon");

    fn is_version_mismatch(&self) -> bool {
        [Self::OLDER, Self::NEWER].contains(self)
    }
}

pub(super) type Decoded<T> = Result<T, Malformed>;

impl FrameHeader {
    /// A header for `meta` followed by `data_len` bytes of data.
    pub fn new(kind: u16, id: u64, status: Status, meta: &[u8], data_len: usize) -> FrameHeader {
        FrameHeader::timed(kind, id, status, Spent::default(), meta, data_len)
    }

    /// The same, with the time that the request spent at its replica.
    pub fn timed(kind: u16, id: u64, status: Status, spent: Spent, meta: &[u8], data_len: usize) -> FrameHeader {
        FrameHeader::unchecked(kind, id, status, spent, meta.len(), data_len).with_crcs(crc32c::crc32c(meta))
    }

    /// The header of a frame on a secured link, whose message is protected by a tag instead of a CRC.
    pub fn sealed(kind: u16, id: u64, status: Status, spent: Spent, meta: &[u8], data_len: usize) -> FrameHeader {
        FrameHeader::unchecked(kind, id, status, spent, meta.len(), data_len).with_crcs(0)
    }

    fn unchecked(kind: u16, id: u64, status: Status, spent: Spent, meta_len: usize, data_len: usize) -> FrameHeader {
        assert!(meta_len <= MAX_META && data_len <= MAX_DATA, "frame too large");
        FrameHeader {
            magic: MAGIC.into(),
            version: FRAME_VERSION.into(),
            kind: kind.into(),
            id: id.into(),
            meta_len: (meta_len as u32).into(),
            data_len: (data_len as u32).into(),
            status: (status as u16).into(),
            spent,
            meta_crc: 0.into(),
            header_crc: 0.into(),
        }
    }

    fn with_crcs(mut self, meta_crc: u32) -> FrameHeader {
        self.meta_crc = meta_crc.into();
        self.header_crc = crc32c::crc32c(&self.as_bytes()[..HEADER_LEN - 4]).into();
        self
    }

    /// Checks the first [`HEADER_LEN`] bytes of `bytes`.
    pub fn parse(bytes: &[u8]) -> Decoded<FrameHeader> {
        let (h, _) = FrameHeader::read_from_prefix(bytes).map_err(|_| Malformed("short header"))?;
        if h.magic.get() != MAGIC {
            return Err(Malformed("not a Levee frame"));
        }
        if h.header_crc.get() != crc32c::crc32c(&bytes[..HEADER_LEN - 4]) {
            return Err(Malformed("header checksum"));
        }
        if h.version.get() < FRAME_VERSION {
            return Err(Malformed::OLDER);
        }
        if h.version.get() > FRAME_VERSION {
            return Err(Malformed::NEWER);
        }
        if h.meta_len.get() as usize > MAX_META || h.data_len.get() as usize > MAX_DATA {
            return Err(Malformed("frame too large"));
        }
        Ok(h)
    }

    /// Checks the message that came with this header.
    pub fn check_meta(&self, meta: &[u8]) -> Decoded<()> {
        if meta.len() != self.meta_len.get() as usize || crc32c::crc32c(meta) != self.meta_crc.get() {
            return Err(Malformed("message checksum"));
        }
        Ok(())
    }

    /// Whether the frame is a reply.
    pub fn is_reply(&self) -> bool {
        self.kind.get() & REPLY_BIT != 0
    }
}
