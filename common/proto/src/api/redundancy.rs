//! What is known about the copies of a volume: a gateway's findings, and what the meta servers make of them.

use super::scrub::{ChunkRange, MAX_DAMAGED_RANGES};
use super::versions::ByteRange;
use crate::ids::{DiskId, Epoch, ReplicaId, Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// The most findings in one heartbeat or command.
pub const MAX_FINDINGS: usize = 128;
/// The most disks in [`Flaws::behind`].
pub const MAX_DISKS_BEHIND: usize = 256;
/// The most ranges of lost data in one report.
pub const MAX_LOST_RANGES: usize = 32;
/// The most writes in [`Baseline::writes`].
pub const MAX_BASELINE_WRITES: usize = 32;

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
    /// Present if all copies are complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Box<Baseline>>,
}

/// What all copies of a volume held at a moment when they were complete. A copy that holds less has gone back in time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Baseline {
    /// All had adopted this epoch.
    pub epoch: Epoch,
    /// Copies with larger ids were made later.
    pub last_replica: ReplicaId,
    /// Some of the latest writes of that epoch, at least one for each disk if there is room.
    pub writes: Vec<HeldWrite>,
}

/// A write that all copies of a chunk have, except those that are recorded as behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldWrite {
    /// Position of the chunk in the volume.
    pub index: u32,
    /// The counter of its seq.
    pub counter: u64,
}

impl Findings {
    pub fn is_within_limits(&self) -> bool {
        let Flaws { behind, damaged, lost, .. } = &self.flaws;
        behind.len() <= MAX_DISKS_BEHIND
            && damaged.len().max(self.ancestors.len()) <= MAX_DAMAGED_RANGES
            && lost.len() <= MAX_LOST_RANGES
            && self.baseline.as_ref().is_none_or(|baseline| baseline.writes.len() <= MAX_BASELINE_WRITES)
    }
}

/// What is wrong with a volume's copies and fragments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Flaws {
    /// Chunks with too few good copies or fragments.
    pub degraded_chunks: u32,
    /// Of these: chunks that could not be taken over. The map does not show it if a member is unfilled.
    #[serde(rename = "waiting_chunks")]
    pub undecided_chunks: u32,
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

/// A chunk that a clone reads from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct AncestorChunk {
    pub volume: VolumeId,
    pub index: u32,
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
    /// A volume from which it inherits data is degraded, damaged or unconfirmed.
    pub ancestor_incomplete: bool,
}

impl VolumeRedundancy {
    /// Whether all copies are known to be complete, wherever they are.
    pub fn is_complete(&self) -> bool {
        self.degraded_chunks == 0 && self.damaged_chunks == 0 && !self.lost && !self.unconfirmed
    }
}
