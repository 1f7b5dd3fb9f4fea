//! What is left to do since the state was gone on with as one that may be too old: see [`crate::cluster::generations`].

use crate::limits::MAX_NOTED_REPLICAS;
use crate::machine::records::volumes::Chunk;
use levee_proto::api::{HeldFence, HeldHistory, HeldPosition, HeldReplica, HoldReason, PackInfo, ReplicaPlace};
use levee_proto::{ChunkId, ConfigNo, DiskId, Epoch, NodeId, ReplicaId, Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What is left to do in this generation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Recovery {
    /// 0: the state was never gone on with.
    pub generation: u64,
    /// No volume is opened yet.
    pub waiting: bool,
    /// Nodes that have not reported everything yet, as long as volumes wait.
    pub awaited: BTreeSet<NodeId>,
    /// Ids of chunks that only lost states can have given out.
    pub gaps: Vec<(u64, u64)>,
    /// Replicas in sets that are newer than the state's, until all have reported.
    pub newer: Vec<Newer>,
    /// Replicas of the state's sets that have been reported, until all have. Those that later reports need stay.
    pub held: BTreeSet<ReplicaId>,
    /// Chunks that were allocated in the lost part, by volume.
    pub lost: BTreeMap<VolumeId, BTreeSet<ChunkId>>,
    /// Other replicas that nobody knows.
    pub unknown: BTreeSet<ReplicaId>,
    /// All nodes have reported once, and are reporting again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub second_round: bool,
    /// The state is from a metadata backup, and the first round has not ended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub from_backup: bool,
    /// Present if the state may lack nodes, until all have reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_nodes: Option<ExpectedNodes>,
    /// The highest version on disks, where it is above the volume's, until all have reported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub written: BTreeMap<VolumeId, Version>,
    /// Volumes that are held for another reason than lost chunks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub blocked: BTreeMap<VolumeId, HoldReason>,
    /// Volumes whose loss an operator has accepted. Daemons repeat their reports at each start.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted: BTreeSet<VolumeId>,
    /// What has been accepted in any generation. Its traces stay on the disks, and are reported in each later one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settled: BTreeMap<VolumeId, Settled>,
    /// Disks that complete reports have covered, for as long as `held` is kept.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub covered: BTreeSet<DiskId>,
    /// Volumes whose disks have recorded that chunks were freed, for as long as `held` is kept.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub freed: BTreeSet<VolumeId>,
    /// The replicas of chunks of the lost part, until all have reported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub found: BTreeMap<VolumeId, BTreeMap<ChunkId, Vec<FoundReplica>>>,
    /// Fragments that the state does not know, until all have reported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub packs: BTreeMap<VolumeId, BTreeMap<ChunkId, FoundPack>>,
    /// The disks that were not dead when the generation began, until all have reported.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub expected: BTreeSet<DiskId>,
    /// The highest epoch that each volume's disks are fenced at, until all have reported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fenced: BTreeMap<VolumeId, Epoch>,
    /// The highest epoch that each reported chunk and each unknown pack has adopted, until all have reported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub adopted: BTreeMap<ChunkId, Epoch>,
    /// Those of the chunks that have a replica which reports no epoch, such as one that release 0.2.0 has created.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unknown_epochs: BTreeSet<ChunkId>,
    /// Volumes of the lost part that have replicas, until all have reported.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unknown_volumes: BTreeSet<VolumeId>,
    /// Lost chunks that return, at these indexes, when an operator accepts the loss.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unverified: BTreeMap<VolumeId, BTreeMap<u32, Chunk>>,
    /// Chunks that have left replicas behind, and whose index a newer chunk has taken.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub superseded: BTreeSet<ChunkId>,
    /// Chunks that have returned with only a write quorum of members, and their replicas that were reported later.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub late: BTreeMap<VolumeId, BTreeMap<ChunkId, BTreeSet<ReplicaId>>>,
    /// Volumes whose import may have ended in the lost part.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub imports: BTreeSet<VolumeId>,
    /// Reported replicas that have adopted no epoch, for as long as `held` is kept.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unfilled: BTreeSet<ReplicaId>,
    /// The replica sets without a filled member, by index: see [`crate::cluster::vanished_chunks`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub vanished: BTreeMap<VolumeId, BTreeMap<u32, (ChunkId, ConfigNo)>>,
    /// The last known set of each vanished chunk that was dropped.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dropped: BTreeMap<ChunkId, ConfigNo>,
    /// Kept until an operator adopts or frees the volume.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub found_volumes: BTreeMap<VolumeId, FoundVolume>,
}

/// What disks have reported of a volume that the state lacks: see [`crate::cluster::unknown_volumes`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FoundVolume {
    /// With the fragments.
    pub replicas: BTreeMap<ReplicaId, HeldReplica>,
    pub fence: Option<HeldFence>,
    pub history: Option<HeldHistory>,
    /// It has everything that the last round of reports said about the volume.
    pub is_complete: bool,
    /// That round covered all disks, and no further replica was reported later.
    pub all_reported: bool,
}

/// See [`crate::cluster::expected_nodes`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpectedNodes {
    /// Nodes that an operator has named, and that have not registered since.
    pub names: BTreeSet<String>,
    /// No operator has said yet that there are no others.
    pub needs_confirmation: bool,
    /// A named node was given up, so some disks never report.
    pub any_given_up: bool,
}

/// A replica of a chunk of the lost part: see [`crate::cluster::found_chunks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FoundReplica {
    pub place: ReplicaPlace,
    pub config: ConfigNo,
    pub position: Option<HeldPosition>,
}

/// See [`crate::cluster::found_packs`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FoundPack {
    pub index: Option<u32>,
    /// With only the fragments that the state does not know.
    pub pack: PackInfo,
}

/// The extent of the losses of a volume that an operator has accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settled {
    /// Lost chunks with ids up to this one.
    pub last_chunk: u64,
    /// Rollbacks and flattening below this version.
    pub version: Version,
    /// The deletion of its parent snapshot.
    pub parent_deleted: bool,
}

/// A replica in a set of a chunk that is newer than the state's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Newer {
    pub volume: VolumeId,
    pub index: u32,
    pub config: ConfigNo,
    pub replica: ReplicaId,
    pub node: NodeId,
    pub disk: DiskId,
}

impl Recovery {
    pub fn is_empty(&self) -> bool {
        *self == Recovery::default()
    }

    /// The named nodes that volumes wait for.
    pub fn unregistered(&self) -> impl Iterator<Item = &String> {
        self.expected_nodes.iter().filter(|_| self.waiting).flat_map(|expected| &expected.names)
    }

    pub fn needs_confirmation(&self) -> bool {
        self.waiting && self.expected_nodes.as_ref().is_some_and(|expected| expected.needs_confirmation)
    }

    /// Whether only a lost state can have given out the chunk's id.
    pub fn is_of_lost_part(&self, chunk: ChunkId) -> bool {
        self.gaps.iter().any(|(first, last)| (*first..=*last).contains(&chunk.0))
    }

    /// Whether the replica's chunk was allocated in the lost part, or was taken for freed although it had moved there.
    pub fn is_of_lost_chunk(&self, held: &HeldReplica) -> bool {
        self.is_of_lost_part(held.chunk) || self.dropped.get(&held.chunk).is_some_and(|known| held.config > *known)
    }

    /// Whether reports of the volume's known copies can still change a decision.
    pub fn needs_reports(&self, volume: VolumeId) -> bool {
        self.waiting || self.is_unchecked(volume) || self.vanished.contains_key(&volume)
    }

    pub fn note_filling(&mut self, held: &HeldReplica) {
        if held.position.is_some_and(|position| position.adopted == Epoch(0)) {
            self.unfilled.insert(held.replica);
        } else {
            self.unfilled.remove(&held.replica);
        }
    }

    pub fn settled(&self, volume: VolumeId) -> Settled {
        self.settled.get(&volume).copied().unwrap_or_default()
    }

    /// Whether the volume is held until absent disks are reported.
    pub fn is_unchecked(&self, volume: VolumeId) -> bool {
        self.blocked.get(&volume) == Some(&HoldReason::DisksAbsent)
    }

    /// Forgets which copies were reported: all nodes report again.
    pub fn forget_reports(&mut self) {
        self.newer.clear();
        self.unverified.clear();
        self.packs.clear();
        // The chunks stay, so that one which is not reported again counts as lost.
        self.found.values_mut().flat_map(BTreeMap::values_mut).for_each(Vec::clear);
        self.held.clear();
        self.unfilled.clear();
        self.vanished.clear();
        for found in self.found_volumes.values_mut() {
            *found = FoundVolume { is_complete: true, ..FoundVolume::default() };
        }
        self.covered.clear();
        self.freed.clear();
        self.blocked.retain(|_, reason| *reason != HoldReason::DisksAbsent);
    }

    pub fn note_lost(&mut self, volume: VolumeId, chunk: ChunkId) {
        if self.accepted.contains(&volume) {
            return;
        }
        let noted: usize = self.lost.values().map(BTreeSet::len).sum();
        let chunks = self.lost.entry(volume).or_default();
        // That there are some is what counts.
        if chunks.is_empty() || noted < MAX_NOTED_REPLICAS {
            chunks.insert(chunk);
        }
    }

    /// The disk has been removed.
    pub fn forget_found_on(&mut self, disk: DiskId) {
        self.found_volumes.retain(|_, found| {
            for (replica, _) in found.replicas.extract_if(.., |_, held| held.disk == disk) {
                self.unknown.remove(&replica);
                found.all_reported = false;
            }
            !found.replicas.is_empty()
        });
    }

    pub fn forget_lost(&mut self, volume: VolumeId, chunk: ChunkId) {
        if self.lost.get_mut(&volume).is_some_and(|chunks| chunks.remove(&chunk) && chunks.is_empty()) {
            self.lost.remove(&volume);
        }
    }

    /// Notes a further replica of a chunk that has returned, if it is harmless: the takeover has read all members, and
    /// the late replicas are too few to have acknowledged a write alone.
    pub fn tolerate_late(&mut self, held: &HeldReplica, quorum: u8) -> bool {
        let Some(late) = self.late.get_mut(&held.volume).and_then(|chunks| chunks.get_mut(&held.chunk)) else {
            return false;
        };
        if late.len() + 1 < usize::from(quorum) {
            late.insert(held.replica);
        }
        late.contains(&held.replica)
    }

    /// The volume no longer exists.
    pub fn forget(&mut self, volume: VolumeId) {
        self.found.remove(&volume);
        self.packs.remove(&volume);
        self.unverified.remove(&volume);
        self.lost.remove(&volume);
        self.written.remove(&volume);
        self.blocked.remove(&volume);
        self.accepted.remove(&volume);
        self.settled.remove(&volume);
        self.freed.remove(&volume);
        self.late.remove(&volume);
        self.imports.remove(&volume);
        self.vanished.remove(&volume);
    }

    pub fn note_adopted(&mut self, held: &HeldReplica) {
        if let Some(position) = held.position {
            let highest = self.adopted.entry(held.chunk).or_default();
            *highest = position.adopted.max(*highest);
        } else {
            self.unknown_epochs.insert(held.chunk);
        }
    }

    /// The chunk's epoch, if all reported replicas have told theirs and one of them was filled.
    pub fn known_epoch(&self, chunk: ChunkId) -> Option<Epoch> {
        self.adopted.get(&chunk).copied().filter(|epoch| epoch.0 > 0 && !self.unknown_epochs.contains(&chunk))
    }

    pub fn note_unknown(&mut self, replica: ReplicaId) {
        if self.unknown.len() < MAX_NOTED_REPLICAS {
            self.unknown.insert(replica);
        }
    }
}
