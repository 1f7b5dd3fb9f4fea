//! Where to start decoding a packed page, so that a lookup decodes a few runs and not all of them.
//!
//! ```text
//! points   1 byte    how many
//! starts   1 byte    1 if the page has several versions
//! point    18 bytes  for each group of runs but the first: its offset in the page 4, and of the run before it:
//!                    version 4, seq 8, the block after it 2
//! start    1 byte    with several versions, for each block: the group that has its newest entry
//! ```

use super::limits::{PAGE_SLOTS, runs_per_seek};
use levee_proto::Version;
use std::cmp::Reverse;
use std::ops::Range;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

const MAX_GROUPS: usize = 255;

/// The previous run, relative to which a run is encoded.
#[derive(Clone, Copy)]
pub struct Last {
    pub version: u32,
    pub seq: u64,
    /// The block after it.
    pub end: u32,
}

impl Last {
    pub const NONE: Last = Last { version: u32::MAX, seq: 0, end: 0 };
}

/// The offset of a run in its page, and the decoder's state there.
pub type Point = (usize, Last);

pub const FIRST: Point = (0, Last::NONE);

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawPoint {
    offset: U32,
    version: U32,
    seq: U64,
    end: U16,
}

#[derive(Clone, Copy, Default)]
pub struct SeekTable<'a> {
    points: &'a [RawPoint],
    starts: &'a [u8],
}

impl<'a> SeekTable<'a> {
    /// Appends the table of a page, unless it has few runs. `runs`: where each begins, its version, and its blocks.
    pub fn encode(runs: &[(Point, Version, Range<u32>)], out: &mut Vec<u8>) {
        let groups = runs.chunks(runs.len().div_ceil(MAX_GROUPS).max(runs_per_seek()));
        if groups.len() < 2 {
            return;
        }
        let has_versions = runs[0].1 != runs[runs.len() - 1].1;
        out.extend([groups.len() as u8 - 1, has_versions.into()]);
        for (offset, last) in groups.clone().skip(1).map(|group| group[0].0) {
            let (offset, end) = ((offset as u32).into(), (last.end as u16).into());
            out.extend(RawPoint { offset, version: last.version.into(), seq: last.seq.into(), end }.as_bytes());
        }
        if has_versions {
            let mut starts = [groups.len() as u8; PAGE_SLOTS];
            for (number, group) in groups.enumerate().rev() {
                group.iter().for_each(|(.., run)| starts[run.start as usize..run.end as usize].fill(number as u8));
            }
            out.extend(starts);
        }
    }

    /// The table at the front of `bytes`, and the bytes behind it.
    #[inline]
    pub fn decode(bytes: &'a [u8]) -> Option<(SeekTable<'a>, &'a [u8])> {
        let ([points, has_versions], rest) = bytes.split_first_chunk()?;
        let (points, rest) = <[RawPoint]>::ref_from_prefix_with_elems(rest, (*points).into()).ok()?;
        let (starts, rest) = rest.split_at_checked(if *has_versions == 0 { 0 } else { PAGE_SLOTS })?;
        Some((SeekTable { points, starts }, rest))
    }

    pub fn has_versions(&self) -> bool {
        !self.starts.is_empty()
    }

    /// The start of the group in which the entry of a block at a version would be.
    #[inline]
    pub fn before(&self, block: u32, version: Version) -> Point {
        let key = |point: &RawPoint| (Reverse(point.version.get()), u32::from(point.end.get()));
        self.group(self.points.partition_point(|point| key(point) <= (Reverse(version.0), block))).unwrap_or(FIRST)
    }

    /// The start of the group that has the newest entry of a block, if the page has several versions. `None`: the
    /// block has no entry.
    #[inline]
    pub fn before_newest(&self, block: u32) -> Option<Point> {
        self.group((*self.starts.get(block as usize)?).into())
    }

    fn group(&self, number: usize) -> Option<Point> {
        let Some(before) = number.checked_sub(1) else { return Some(FIRST) };
        let RawPoint { offset, version, seq, end } = self.points.get(before)?;
        Some((offset.get() as usize, Last { version: version.get(), seq: seq.get(), end: end.get().into() }))
    }
}
