//! The root: which checkpoint holds, and where in the log replay starts.
//!
//! Two slots, written in turn, each with a sequence number and a CRC: while one is being written
//! the other still holds.

use super::layout::{ShardGeometry, crc_before_last_word, write_block};
use super::limits::*;
use super::segment_list::SegmentList;
use crate::ports::Disk;
use std::io;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

pub const MAGIC: [u8; 8] = *b"LEVEEROT";
/// Most segments of one checkpoint: what a root can name.
pub const MAX_CHECKPOINT_SEGMENTS: usize = (BLOCK - FIXED_LEN) / 4;
const FIXED_LEN: usize = 104;
/// In the flags.
const LOG_GAP: u16 = 1;
const HAS_LIST: u16 = 2;

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Raw {
    magic: [u8; 8],
    disk_uuid: [u8; 16],
    sequence: U64,
    checkpoint: U64,
    generation: U64,
    next_batch: U64,
    next_record: U64,
    checkpoint_len: U64,
    segment: U32,
    offset: U32,
    pieces: U32,
    first_entries: U32,
    segment_count: U32,
    shard: U16,
    flags: U16,
    starts: U32,
    /// CRC-32C of the bytes before and of the segment list.
    crc: U32,
}
const _: () = assert!(size_of::<Raw>() == FIXED_LEN);

/// A place in the log: the end of what is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    pub segment: u32,
    pub generation: u64,
    /// Bytes into the segment; 0: not even its header is written, and `segment` says nothing.
    pub offset: u32,
    pub next_batch: u64,
    pub next_record: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    pub sequence: u64,
    /// Number of the checkpoint; 0: the empty one of a fresh disk.
    pub checkpoint: u64,
    pub replay: LogPosition,
    pub pieces: u32,
    /// Pieces from this one on hold entries; those before, fences and the directory.
    pub first_entries: u32,
    pub checkpoint_len: u64,
    /// Replicas may have been forgotten: part of the log before was lost.
    pub log_gap: bool,
    /// The process that wrote this root maintains the [`SegmentList`].
    pub has_list: bool,
    /// How often the shard was opened. Only this and `has_list` change in a root after it was written: they lie within
    /// one sector, which is written whole or not at all.
    pub starts: u32,
    pub segments: Vec<u32>,
}

impl Root {
    fn first() -> Root {
        let replay = LogPosition { segment: 0, generation: 1, offset: 0, next_batch: 1, next_record: 1 };
        Root {
            sequence: 1,
            checkpoint: 0,
            replay,
            pieces: 0,
            first_entries: 0,
            checkpoint_len: 0,
            log_gap: false,
            has_list: true,
            starts: 0,
            segments: Vec::new(),
        }
    }

    pub fn encode(&self, g: &ShardGeometry) -> Vec<u8> {
        assert!(self.segments.len() <= MAX_CHECKPOINT_SEGMENTS, "checkpoint has too many segments");
        let mut raw = Raw {
            magic: MAGIC,
            disk_uuid: g.disk_uuid,
            sequence: self.sequence.into(),
            checkpoint: self.checkpoint.into(),
            generation: self.replay.generation.into(),
            next_batch: self.replay.next_batch.into(),
            next_record: self.replay.next_record.into(),
            checkpoint_len: self.checkpoint_len.into(),
            segment: self.replay.segment.into(),
            offset: self.replay.offset.into(),
            pieces: self.pieces.into(),
            first_entries: self.first_entries.into(),
            segment_count: (self.segments.len() as u32).into(),
            shard: g.shard.into(),
            flags: (if self.log_gap { LOG_GAP } else { 0 } | if self.has_list { HAS_LIST } else { 0 }).into(),
            starts: self.starts.into(),
            crc: 0.into(),
        };
        let list: Vec<u8> = self.segments.iter().flat_map(|s| s.to_le_bytes()).collect();
        raw.crc = crc32c::crc32c_append(crc_before_last_word(raw.as_bytes()), &list).into();
        let mut out = raw.as_bytes().to_vec();
        out.extend_from_slice(&list);
        out
    }

    pub fn decode(g: &ShardGeometry, block: &[u8]) -> Option<Root> {
        let (raw, rest) = Raw::read_from_prefix(block).ok()?;
        let list = rest.get(..(raw.segment_count.get() as usize).checked_mul(4)?)?;
        let sound = raw.magic == MAGIC
            && raw.disk_uuid == g.disk_uuid
            && raw.shard.get() == g.shard
            && raw.crc.get() == crc32c::crc32c_append(crc_before_last_word(raw.as_bytes()), list);
        let segments: Vec<u32> = list.as_chunks::<4>().0.iter().map(|word| u32::from_le_bytes(*word)).collect();
        let in_bounds = raw.segment.get() < g.segments
            && raw.offset.get() <= g.segment_size
            && (raw.offset.get() as usize).is_multiple_of(BLOCK)
            && segments.iter().all(|s| *s < g.segments);
        (sound && in_bounds).then(|| Root {
            sequence: raw.sequence.get(),
            checkpoint: raw.checkpoint.get(),
            replay: LogPosition {
                segment: raw.segment.get(),
                generation: raw.generation.get(),
                offset: raw.offset.get(),
                next_batch: raw.next_batch.get(),
                next_record: raw.next_record.get(),
            },
            pieces: raw.pieces.get(),
            first_entries: raw.first_entries.get(),
            checkpoint_len: raw.checkpoint_len.get(),
            log_gap: raw.flags.get() & LOG_GAP != 0,
            has_list: raw.flags.get() & HAS_LIST != 0,
            starts: raw.starts.get(),
            segments,
        })
    }

    /// The sequence number that the next root follows, when this one of `all` is in use. The next root must be the
    /// newest, and must not go into this one's slot: after a fallback, that is the only usable one.
    pub fn sequence_to_continue(&self, all: &[Root]) -> u64 {
        let newest = all.iter().map(|r| r.sequence).fold(self.sequence, u64::max);
        newest + (newest - self.sequence) % 2
    }

    /// Writes the root into its slot: the one that the root in use is not in.
    pub async fn write<D: Disk>(&self, disk: &D, g: &ShardGeometry) -> io::Result<()> {
        write_block(disk, g.root_pos((self.sequence % 2) as usize), &self.encode(g)).await
    }
}

/// Writes the roots and the segment list of an empty shard.
pub async fn format<D: Disk>(disk: &D, g: &ShardGeometry) -> io::Result<()> {
    SegmentList::default().write(disk, g).await?;
    Root { sequence: 0, ..Root::first() }.write(disk, g).await?;
    Root::first().write(disk, g).await
}

/// Whether the last process that used the shard maintained its segment list. A root that is lost may have denied it.
pub fn is_list_current(roots: &[Root]) -> bool {
    let last_written = roots.iter().max_by_key(|root| (root.starts, root.sequence));
    roots.len() == 2
        && last_written.is_some_and(|root| root.has_list || crate::mutant!("an outdated segment list is trusted"))
}

/// The valid roots, newest first, or the reason why there is none.
pub async fn read_all<D: Disk>(disk: &D, g: &ShardGeometry) -> Result<Vec<Root>, String> {
    let mut roots = Vec::new();
    let mut reason = "both roots are damaged".to_string();
    for slot in 0..2 {
        match disk.read(g.root_pos(slot), BLOCK).await {
            Ok(block) => roots.extend(Root::decode(g, &block)),
            Err(e) => {
                tracing::warn!(shard = g.shard, slot, "reading a root failed: {e}");
                reason = format!("a root cannot be read: {e}");
            }
        }
    }
    roots.sort_by_key(|r| std::cmp::Reverse(r.sequence));
    if roots.is_empty() { Err(reason) } else { Ok(roots) }
}
