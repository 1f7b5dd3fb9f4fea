//! What the maps and the state of the disks say about each volume's copies. `health/count.rs` keeps it up to date.

use crate::Moment;
use crate::limits::CONFIRM_WAIT;
use levee_meta_state::{MapSummary, Revision, StorageChange};
use levee_proto::api::DiskClass;
use levee_proto::{DiskId, Epoch, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// It is exact in a small cluster. In a large one, a sweep over all chunks takes many ticks.
#[derive(Default)]
pub struct Census {
    /// The volumes with anything to report or to do.
    pub volumes: BTreeMap<VolumeId, Counted>,
    /// The volumes that were not known to be complete at the last look, and from when on that is reported.
    pub doubtful: BTreeMap<VolumeId, Moment>,
    pub disks: DiskSets,
    /// Grows with each change of `disks`; 0 before the first look.
    pub changes: u64,
    /// The last volume that the sweep has visited.
    pub cursor: VolumeId,
    /// Of large volumes, whose maps are read in parts, and again only after a change.
    pub walks: BTreeMap<VolumeId, Walk>,
    /// How many volumes it has to visit until all were counted with the present `disks`.
    pub uncounted: usize,
    /// When a disk last stopped being good, or when the sweep after that ended.
    pub disk_lost_at: Option<Moment>,
}

impl Census {
    /// Whether gateways may have replaced copies that neither they nor the sweep have reported.
    pub fn is_after_loss(&self, now: Moment) -> bool {
        self.disk_lost_at.is_some_and(|at| now < at + CONFIRM_WAIT)
    }
}

#[derive(Default, PartialEq, Eq)]
pub struct DiskSets {
    /// Those that gateways can reach, even if they were declared dead.
    pub reachable: BTreeSet<DiskId>,
    /// Of these: the ones that are not dead.
    pub good: BTreeSet<DiskId>,
    /// Not dead, but unreachable while their nodes are in maintenance.
    pub excused: BTreeSet<DiskId>,
    /// Dead or draining.
    pub leaving: BTreeSet<DiskId>,
}

/// One pass over the map of a volume.
pub struct Walk {
    /// As they were when it began.
    pub inputs: WalkInputs,
    /// The index at which it continues; `None`: it has ended.
    pub next: Option<u32>,
    pub found: Shortfall,
}

/// All that the result of a [`Walk`] depends on.
#[derive(PartialEq)]
pub struct WalkInputs {
    pub map: Revision<MapSummary>,
    /// [`Census::changes`], and the fingerprint of nodes and disks.
    pub disks: (u64, u64),
    pub behind: BTreeSet<DiskId>,
    pub has_lost_version: bool,
    /// Whether the node of its user is down; `None`: it has no user, or that node is dead.
    pub is_offline: Option<bool>,
    pub storage: (u8, u8, Option<DiskClass>),
    pub storage_change: Option<Box<StorageChange>>,
    pub has_reservation: bool,
}

pub struct Counted {
    /// The volume's epoch, if it had no gateway that could change its map.
    pub closed_at: Option<Epoch>,
    pub shortfall: Shortfall,
}

/// What one volume lacks. Counts are of chunks.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Shortfall {
    /// Too few copies or fragments are on good disks.
    pub degraded: u32,
    /// Too few copies are reachable for a takeover.
    pub waiting: u32,
    /// Of these: dead disks alone are too many.
    pub stranded: u32,
    pub crowded: u32,
    pub packs: DegradedPacks,
    /// How many more copies or fragments the worst degraded chunk can lose.
    pub spare: Option<usize>,
    /// One is absent for another reason than the maintenance of its node.
    pub is_unexpected: bool,
    /// A copy has to be replaced, and no node can take it.
    pub lacks_nodes: bool,
    /// A copy has to be replaced, but another one, or the node to which the volume is attached, is unreachable.
    pub is_held_up: bool,
    /// The most fragments of any pack that has one on a dead or draining disk.
    pub widest_leaving: u8,
    /// A gateway could improve the map now.
    pub needs_gateway: bool,
    pub is_scrub_due: bool,
}

/// Each count includes the next.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct DegradedPacks {
    pub packs: u32,
    /// Too few fragments are reachable.
    pub unreadable: u32,
    /// Too few fragments are on disks that are not dead.
    pub lost: u32,
}

impl Census {
    pub fn of(&self, id: VolumeId) -> Shortfall {
        self.volumes.get(&id).map(|counted| counted.shortfall).unwrap_or_default()
    }

    pub fn all(&self) -> impl Iterator<Item = (VolumeId, &Shortfall)> {
        self.volumes.iter().map(|(id, counted)| (*id, &counted.shortfall))
    }
}
