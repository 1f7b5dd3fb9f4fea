//! When the meta servers go on with a state that may be older than what daemons have seen: what daemons tell of that,
//! and what is done about it.
//!
//! Each time it happens a new *generation* begins. Daemons then report what they hold ([`Inventory`]), and no volume is
//! opened before all have.

use crate::ids::*;
use crate::view::View;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use utoipa::ToSchema;
use uuid::Uuid;

/// Most items of one [`Inventory`].
pub const MAX_INVENTORY: usize = 1000;
/// Most histories of one [`Inventory`]. Each lists the snapshots of a volume.
pub const MAX_HISTORIES: usize = 64;
/// No larger id can have been come across: what is left above it is for ids that are yet to be given out.
pub const MAX_SEEN_ID: u64 = MAX_ID / 4 * 3;
/// The same of nodes and disks.
pub const MAX_SEEN_SMALL_ID: u32 = u32::MAX / 2;

/// Proof of what has been given out: what a daemon has come across. Nothing of it is ever given out again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Seen {
    /// The newest state that the daemon was told of.
    #[serde(default)]
    pub state: StateMark,
    /// Who the daemon's disks say that it is.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// Ids that its disks have, by uuid.
    #[serde(default)]
    pub disks: BTreeMap<Uuid, DiskId>,
    /// The largest ids on its disks; 0: none.
    #[serde(default)]
    pub volume: VolumeId,
    #[serde(default)]
    pub chunk: ChunkId,
    #[serde(default)]
    pub replica: ReplicaId,
}

impl Seen {
    pub fn is_nothing(&self) -> bool {
        *self == Seen::default()
    }
}

/// How far the meta servers' state has come. It never goes back, unless they go on with an older one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct StateMark {
    pub generation: u64,
    /// Index of the log.
    pub applied: u64,
}

/// `POST /v1/nodes/{id}/inventory`: some of what a daemon's disks hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Inventory {
    /// The one that the process registered with.
    pub incarnation: Uuid,
    /// That it is reported for.
    pub generation: u64,
    /// At most [`MAX_INVENTORY`].
    pub replicas: Vec<HeldReplica>,
    /// At most [`MAX_INVENTORY`].
    pub fences: Vec<HeldFence>,
    /// At most [`MAX_HISTORIES`]; absent before release 0.3.0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub histories: Vec<HeldHistory>,
    /// The disks that were read, if the report is complete; absent before release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disks: Option<Vec<DiskId>>,
    /// A disk has format version 2, so the meta servers have been at a level that uses histories.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stores_histories: bool,
    /// Everything has been reported.
    pub complete: bool,
}

/// A replica on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct HeldReplica {
    pub disk: DiskId,
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub config: ConfigNo,
    /// The largest version that something was written at, or that may be by what is sealed.
    pub version: Version,
    /// Present if the replica was created on a disk of format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<HeldPosition>,
}

/// Where a replica's chunk is in its volume, and when it was last known to be there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct HeldPosition {
    pub index: u32,
    /// The epoch that the replica has adopted; 0: it was never filled.
    pub adopted: Epoch,
}

/// A volume's fence on a node: [`crate::Fence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct HeldFence {
    pub volume: VolumeId,
    /// As in [`super::VolumeEra`].
    #[serde(default)]
    pub era: Era,
    pub epoch: Epoch,
}

/// The live versions of a volume, as a gateway last sent them to a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldHistory {
    pub volume: VolumeId,
    /// The view of the head, which shows the rollbacks.
    pub head: View,
    /// The versions of the live snapshots, in ascending order. All other snapshots below the head were deleted.
    pub snapshots: Vec<Version>,
    /// The head's version when a chunk was last freed, which shows that the volume had no parent then; 0: never.
    #[serde(default)]
    pub freed_at: Version,
}

impl HeldHistory {
    /// Among the views of a `Prune` request, a view of this version announces that chunks are about to be freed. It
    /// sees nothing, so release 0.2.0 ignores it.
    pub const FREEING: Version = Version(0);

    /// From the views of the head and of all live snapshots, in any order; `None` if there is no view.
    pub fn of_views(volume: VolumeId, views: &[View]) -> Option<HeldHistory> {
        let head = views.iter().max_by_key(|view| view.version)?.clone();
        let mut snapshots: Vec<Version> = views.iter().map(|view| view.version).filter(|v| *v < head.version).collect();
        snapshots.sort_unstable();
        snapshots.dedup();
        let freed_at = if snapshots.contains(&Self::FREEING) { head.version } else { Version(0) };
        snapshots.retain(|version| *version != Self::FREEING);
        Some(HeldHistory { volume, head, snapshots, freed_at })
    }

    pub fn is_valid(&self) -> bool {
        let is_ordered = self.snapshots.iter().chain([&self.head.version]).is_sorted_by(|a, b| a < b);
        let is_bounded = self.snapshots.len() < crate::wire::MAX_KEEP && self.freed_at <= self.head.version;
        self.head.is_valid() && is_ordered && is_bounded
    }

    /// Takes the newer views and the later freeing; returns whether anything has changed.
    pub fn merge(&mut self, other: &HeldHistory) -> bool {
        let (is_newer, before) = (other.is_newer_than(self), self.freed_at);
        if is_newer {
            self.clone_from(other);
        }
        self.freed_at = before.max(other.freed_at);
        is_newer || self.freed_at > before
    }

    /// Snapshots and rollbacks raise the head's version. While it stays the same, snapshots can only be deleted.
    fn is_newer_than(&self, other: &HeldHistory) -> bool {
        (self.head.version, Reverse(self.snapshots.len())) > (other.head.version, Reverse(other.snapshots.len()))
    }

    /// Whether the snapshot of this version had been deleted, so that its data may be pruned.
    pub fn has_deleted(&self, snapshot: Version) -> bool {
        snapshot < self.head.version && self.snapshots.binary_search(&snapshot).is_err()
    }
}

/// Progress of the recovery after the meta servers continued from a state that may be outdated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryInfo {
    /// 0: it never happened.
    pub generation: u64,
    /// Nodes that have not reported their disks yet. Volumes stay offline until they do, or are given up.
    pub awaited: Vec<String>,
    /// Volumes also stay offline until an operator confirms that no further nodes exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_confirmation: bool,
    /// Volumes that are blocked because their data may be incomplete.
    pub held: Vec<HeldVolume>,
    /// Copies that belong to no known volume. They are kept.
    pub unknown_replicas: u64,
}

/// The volumes that are newer than the recovered state, in order of id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnknownVolumes {
    pub volumes: Vec<UnknownVolume>,
}

/// A volume of which only the copies on disks are left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnknownVolume {
    pub id: VolumeId,
    /// Bytes up to the end of its last chunk. Disks do not record the real size.
    pub size: u64,
    pub chunks: u64,
    /// The number of copies that most of its chunks have.
    pub copies: u8,
    /// The nodes that store it.
    pub nodes: Vec<String>,
    /// Why it cannot be adopted; absent if it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

/// Gives an unknown volume a name, and the settings that disks do not record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdoptVolume {
    pub name: String,
    /// Bytes; the listed size if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The listed number if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// If absent 2, or 1 with a single copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_copies: Option<u8>,
}

/// What the cluster knows about its metadata backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MetaBackupStatus {
    /// Seconds since the last one was saved; absent if none is recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
}

/// A volume that is blocked until an operator accepts the loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldVolume {
    pub volume: VolumeId,
    /// Absent for internal volumes.
    #[serde(default)]
    pub name: Option<String>,
    /// Chunks on disks that the recovery could not put back into the volume.
    pub lost_chunks: u64,
    /// Those of them that return if the loss is accepted, although their data may be outdated.
    #[serde(default)]
    pub unverified_chunks: u64,
    /// Present if it is blocked for another reason, too, or instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<HoldReason>,
    /// What `name` refers to.
    #[serde(default)]
    pub kind: HeldKind,
    /// The name that it had, if it is in the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_name: Option<String>,
    /// Some of the clones that are blocked with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clones: Vec<String>,
}

/// What a blocked volume is to its users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HeldKind {
    #[default]
    Volume,
    Image,
    Trashed,
    /// It is kept only for its clones.
    Internal,
}

/// What the disks show of a change that the meta servers have lost and cannot repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HoldReason {
    /// It was rolled back, and a disk reported that only after volumes were opened again.
    RolledBack,
    /// The snapshot that it was cloned from was deleted.
    ParentDeleted,
    /// Its copies are missing from their disks, as after it was deleted or made smaller.
    CopiesDeleted,
    /// It is a clone that has freed chunks, as after it was flattened.
    Flattened,
    /// Disks with its copies were absent, so its deletion cannot be ruled out. This ends when they are reported.
    DisksAbsent,
}

impl HeldVolume {
    /// Why it is blocked, and what an operator can do.
    pub fn explain(&self) -> (String, String) {
        let lost = format!(
            "{} of its chunks are on disks, but the recovery of the meta servers could not put them back",
            self.lost_chunks
        );
        let partly = format!(
            "with {} of them, whose data may be outdated; any others read as zeros, or as older data. If disks were \
             absent, bring them back and recover again instead",
            self.unverified_chunks
        );
        let (why, effect) = match self.reason {
            Some(reason) => reason.explain(),
            None if self.unverified_chunks > 0 => (lost.as_str(), partly.as_str()),
            None => (lost.as_str(), "without them: they read as zeros, or as older data"),
        };
        let also = if self.reason.is_some() && self.lost_chunks > 0 { format!("; {lost}") } else { String::new() };
        let clones = match self.clones.as_slice() {
            [] => String::new(),
            names => format!("; so are its clones, such as '{}'", names.join("', '")),
        };
        let (subject, delete, accept) = self.commands();
        let advice = match self.reason {
            Some(HoldReason::DisksAbsent) if self.lost_chunks == 0 => format!(
                "bring back the disks that `levee disk list` shows as missing or failed, and restart their daemons; if \
                 they are lost for good, {accept} to use it {effect}"
            ),
            _ => format!("restore it from a backup, {delete}, or {accept} to use it {effect}"),
        };
        (format!("{subject} is blocked: {why}{also}{clones}"), advice)
    }

    /// What users call it, how they delete it, and how they accept its loss.
    fn commands(&self) -> (String, String, String) {
        let id = self.volume;
        let name = self.former_name.clone().or_else(|| self.name.clone()).unwrap_or_else(|| id.to_string());
        let accept = format!("run `levee volume accept-loss {name}`");
        match self.kind {
            HeldKind::Volume => {
                (format!("volume '{name}'"), format!("delete it with `levee volume delete {name} --purge`"), accept)
            }
            HeldKind::Image => {
                (format!("image '{name}'"), format!("delete it with `levee image delete {name}`"), accept)
            }
            HeldKind::Trashed => (
                format!("volume '{name}' in the trash"),
                format!("purge it with `levee volume purge {name} --id {id}`"),
                format!("undelete it and {accept}"),
            ),
            HeldKind::Internal => (
                format!("the deleted volume or image with id {id}"),
                "delete and purge all its clones".into(),
                format!("run `levee volume accept-loss {}`", self.clones.first().map_or("CLONE", String::as_str)),
            ),
        }
    }
}

impl HoldReason {
    /// The cause, and the effect of accepting the loss.
    fn explain(self) -> (&'static str, &'static str) {
        match self {
            HoldReason::RolledBack => (
                "a disk that returned late shows a rollback that was lost with the meta servers",
                "with blocks from before and after the rollback; rolling it back again first avoids that",
            ),
            HoldReason::ParentDeleted => (
                "the deletion of its parent snapshot was lost with the meta servers",
                "although blocks that it has not written or flattened may be wrong",
            ),
            HoldReason::CopiesDeleted => (
                "copies are missing from their disks, so its deletion or shrinking was probably lost with the meta \
                 servers, unless they were never created because their node was down",
                "without them: their blocks read as zeros, or as older data",
            ),
            HoldReason::Flattened => (
                "it has given up chunks, so it was probably flattened, and that was lost with the meta servers",
                "as a clone: blocks that were zeroed since may read as its parent's data",
            ),
            HoldReason::DisksAbsent => (
                "disks with its copies were absent when the meta servers were recovered, so it is not checked yet",
                "unchecked",
            ),
        }
    }
}
