//! What is known about the copies of a volume: a gateway's findings, and what the meta servers make of them.

use super::chunks::ReplicaPlace;
use super::report::MAX_LOST_RANGES;
use super::versions::ByteRange;
use crate::ids::{DiskId, Epoch, Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// The most findings in one heartbeat or command.
pub const MAX_FINDINGS: usize = 128;
/// The most disks in [`Flaws::behind`].
pub const MAX_DISKS_BEHIND: usize = 256;
/// The most items of [`Flaws::damaged`], and of [`Findings::ancestors`].
pub const MAX_DAMAGED_RANGES: usize = 32;

/// What a gateway knows about its volume's copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Findings {
    pub volume: VolumeId,
    pub epoch: Epoch,
    #[serde(skip_serializing_if = "Flaws::is_empty")]
    pub flaws: Flaws,
    /// The serial number of the last orders that `flaws` takes into account.
    pub serial: u64,
    /// The index at which scrubbing continues.
    pub scrub_next: u32,
    /// Passes that have ended in this epoch.
    pub scrub_passes: u64,
    /// Chunks of ancestors in which a read has recently failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<AncestorChunk>,
}

impl Findings {
    pub fn is_within_limits(&self) -> bool {
        let Flaws { behind, damaged, lost, .. } = &self.flaws;
        behind.len() <= MAX_DISKS_BEHIND
            && damaged.len().max(self.ancestors.len()) <= MAX_DAMAGED_RANGES
            && lost.len() <= MAX_LOST_RANGES
    }
}

/// What is wrong with a volume's copies and fragments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Flaws {
    /// Chunks with too few good copies or fragments.
    pub degraded_chunks: u32,
    /// Disks with an incomplete copy, and unreachable ones that a repair waits for.
    pub behind: BTreeSet<DiskId>,
    /// A gateway has work left that waits for no disk.
    pub is_unfinished: bool,
    /// Chunks in which a copy or fragment has unreadable blocks.
    pub damaged: Vec<ChunkRange>,
    /// The newest version with a block that no copy can read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_version: Option<Version>,
    /// The first of these blocks, without those in packs.
    pub lost: Vec<ByteRange>,
}

impl Flaws {
    pub fn is_empty(&self) -> bool {
        *self == Flaws::default()
    }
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

/// A chunk that a clone reads from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct AncestorChunk {
    pub volume: VolumeId,
    pub index: u32,
}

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

/// A copy or fragment that was replaced because its disk was dead. It is kept until its replacement is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetiredReplica {
    pub place: ReplicaPlace,
    /// Its number, if it is a fragment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fragment: Option<u8>,
}

/// The state of a volume's own chunks, including those of its snapshots, whether it is attached or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct VolumeRedundancy {
    /// Allocated chunks.
    pub chunks: u32,
    /// Chunks with too few copies or fragments that are reachable and up to date.
    pub degraded_chunks: u32,
    /// Degraded chunks that lack a quorum.
    pub waiting_chunks: u32,
    /// Chunks in which unreadable blocks were found, and not repaired yet.
    pub damaged_chunks: u32,
    /// Chunks whose copies or fragments could be spread over more nodes, racks or zones.
    pub crowded_chunks: u32,
    /// Some block is unreadable in all copies.
    pub lost: bool,
    /// No gateway vouches for the copies, so more chunks may be degraded.
    pub unconfirmed: bool,
}

impl VolumeRedundancy {
    /// Whether all copies are known to be complete, wherever they are.
    pub fn is_complete(&self) -> bool {
        self.degraded_chunks == 0 && self.damaged_chunks == 0 && !self.lost && !self.unconfirmed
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
