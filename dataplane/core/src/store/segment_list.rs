//! The segment list: which segments a replay may need, so that a start does not read the header of every segment.
//!
//! Invariant: the log opens a segment only after both copies of the list name it durably. Readers use their union, so
//! a lost write hides nothing. A single valid copy is not trusted, since it may be the one that lost a write.
//!
//! Releases up to 0.2.0 do not maintain the list. They clear the root's flag when they start, which makes it void.

use super::layout::{ShardGeometry, crc_before_last_word, write_block};
use super::limits::*;
use crate::ports::Disk;
use std::io;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

pub const MAGIC: [u8; 8] = *b"LEVEELST";
/// A list of another version counts as missing.
const VERSION: u16 = 1;
const MAX_SEGMENTS: usize = (BLOCK - size_of::<RawList>()) / 4;

/// Followed by the numbers of the segments.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawList {
    magic: [u8; 8],
    disk_uuid: [u8; 16],
    from_generation: U64,
    used_below: U32,
    count: U32,
    shard: U16,
    version: U16,
    /// CRC-32C of the bytes before and of the segments.
    crc: U32,
}
const _: () = assert!(size_of::<RawList>() == 48);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentList {
    /// All log segments of this generation and later ones are listed.
    pub from_generation: u64,
    /// The log has never used a segment from this one on.
    pub used_below: u32,
    pub segments: Vec<u32>,
}

impl SegmentList {
    /// Lists `log`, the generations and numbers of the segments from `from_generation` on, and `next`, those that the
    /// log may open. If there are too many, the oldest are left out, and a replay that needs them scans the disk.
    pub fn new(from_generation: u64, mut log: Vec<(u64, u32)>, next: &[u32], used_below: u32) -> SegmentList {
        log.sort_unstable();
        let (dropped, kept) = log.split_at(log.len().saturating_sub(MAX_SEGMENTS - next.len()));
        SegmentList {
            from_generation: dropped.last().map_or(from_generation, |(generation, _)| generation + 1),
            used_below: next.iter().map(|segment| segment + 1).fold(used_below, u32::max),
            segments: kept.iter().map(|(_, segment)| segment).chain(next).copied().collect(),
        }
    }

    pub fn encode(&self, g: &ShardGeometry) -> Vec<u8> {
        let mut raw = RawList {
            magic: MAGIC,
            disk_uuid: g.disk_uuid,
            from_generation: self.from_generation.into(),
            used_below: self.used_below.into(),
            count: (self.segments.len() as u32).into(),
            shard: g.shard.into(),
            version: VERSION.into(),
            crc: 0.into(),
        };
        let segments: Vec<u8> = self.segments.iter().flat_map(|segment| segment.to_le_bytes()).collect();
        raw.crc = checksum(&raw, &segments).into();
        [raw.as_bytes(), &segments].concat()
    }

    pub fn decode(g: &ShardGeometry, block: &[u8]) -> Option<SegmentList> {
        let (raw, rest) = RawList::read_from_prefix(block).ok()?;
        let (segments, _) = <[U32]>::ref_from_prefix_with_elems(rest, raw.count.get() as usize).ok()?;
        let is_valid = (raw.magic, raw.version.get()) == (MAGIC, VERSION)
            && (raw.disk_uuid, raw.shard.get()) == (g.disk_uuid, g.shard)
            && raw.crc.get() == checksum(&raw, segments.as_bytes())
            && raw.used_below.get() <= g.segments
            && segments.iter().all(|segment| segment.get() < g.segments);
        is_valid.then(|| SegmentList {
            from_generation: raw.from_generation.get(),
            used_below: raw.used_below.get(),
            segments: segments.iter().map(|segment| segment.get()).collect(),
        })
    }

    /// Durably writes one copy after the other, so that a power failure tears at most one.
    pub async fn write<D: Disk>(&self, disk: &D, g: &ShardGeometry) -> io::Result<()> {
        for copy in 0..2 {
            write_block(disk, g.list_pos(copy), &self.encode(g)).await?;
            disk.sync().await?;
        }
        Ok(())
    }

    /// The union of the valid copies, and whether both are valid.
    pub async fn read<D: Disk>(disk: &D, g: &ShardGeometry) -> (SegmentList, bool) {
        let read = async |copy| SegmentList::decode(g, &disk.read(g.list_pos(copy), BLOCK).await.ok()?);
        let copies = [read(0).await, read(1).await];
        let needed = if crate::mutant!("one copy of the segment list is trusted") { 1 } else { 2 };
        let is_whole = copies.iter().flatten().count() >= needed;
        let [a, b] = copies.map(Option::unwrap_or_default);
        let (from_generation, used_below) = (a.from_generation.max(b.from_generation), a.used_below.max(b.used_below));
        (SegmentList { from_generation, used_below, segments: [a.segments, b.segments].concat() }, is_whole)
    }
}

fn checksum(raw: &RawList, segments: &[u8]) -> u32 {
    crc32c::crc32c_append(crc_before_last_word(raw.as_bytes()), segments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_is_too_long_covers_only_the_newest_generations() {
        let log = (0..2000).rev().map(|segment| (u64::from(segment) + 10, segment)).collect();
        let list = SegmentList::new(10, log, &[2500, 2501], 2000);
        let oldest = 2000 - (MAX_SEGMENTS as u32 - 2);
        assert_eq!(list.segments, (oldest..2000).chain([2500, 2501]).collect::<Vec<_>>());
        assert_eq!((list.from_generation, list.used_below), (u64::from(oldest) + 10, 2502));
    }
}
