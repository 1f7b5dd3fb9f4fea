//! Which chunks a gateway has to scrub.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// The most ranges of damaged chunks that are recorded for a volume.
pub const MAX_DAMAGED_RANGES: usize = 32;

/// What a gateway has to read back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ScrubOrders {
    /// Grows when another gateway reports damage.
    pub serial: u64,
    /// Chunks to scrub first. They count as damaged until then.
    pub damaged: Vec<ChunkRange>,
    /// The index at which the current pass continues.
    pub next: u32,
    /// How long ago that pass last advanced.
    pub idle_ms: u64,
    /// The pass is overdue and no guest uses the volume, so it needs no pauses.
    pub at_once: bool,
}

/// Consecutive indexes of chunks, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct ChunkRange {
    pub first: u32,
    pub last: u32,
}

impl ChunkRange {
    pub fn of(index: u32) -> ChunkRange {
        ChunkRange { first: index, last: index }
    }

    pub fn contains(&self, other: ChunkRange) -> bool {
        self.first <= other.first && other.last <= self.last
    }

    /// Merges ranges into at most [`MAX_DAMAGED_RANGES`]. The last one grows, so that no chunk is forgotten.
    pub fn cover(ranges: impl IntoIterator<Item = ChunkRange>) -> Vec<ChunkRange> {
        let mut all: Vec<ChunkRange> = Vec::new();
        for range in BTreeSet::from_iter(ranges).into_iter().filter(|range| range.first <= range.last) {
            let is_full = all.len() == MAX_DAMAGED_RANGES;
            match all.last_mut().filter(|last| is_full || range.first <= last.last.saturating_add(1)) {
                Some(last) => last.last = last.last.max(range.last),
                None => all.push(range),
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cover_is_bounded_and_forgets_no_chunk() {
        let chunks = || (0..100).map(|n| 3 * n).chain([1, u32::MAX]).map(ChunkRange::of);
        let cover = ChunkRange::cover(chunks());
        assert_eq!((cover.len(), cover[0]), (MAX_DAMAGED_RANGES, ChunkRange { first: 0, last: 1 }));
        assert!(chunks().all(|chunk| cover.iter().any(|range| range.contains(chunk))));
    }
}
