//! What the moves have in common that replace no lost copy.

use crate::health::View;
use crate::observed::bulk::{Bulk, closed_disks};
use crate::observed::free_space::for_placement;
use crate::observed::reports::Demand;
use levee_meta_state::{FreeSpace, Targets};
use levee_proto::api::PlannedMove;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

/// The disks that work, and are open to optional moves.
pub struct Destinations {
    alive: BTreeSet<NodeId>,
    full: BTreeSet<DiskId>,
    space: FreeSpace,
}

impl Destinations {
    pub fn of(view: &View<'_>) -> Destinations {
        let View { state, observed, now, .. } = *view;
        let (alive, space) = (observed.best(state, now), for_placement(state, observed, Demand::Move, now));
        let mut full = closed_disks(state, observed, Bulk::Optional);
        full.extend(state.disks().filter(|(id, disk)| !observed.disk_works(disk.node, *id)).map(|(id, _)| id));
        Destinations { alive, full, space }
    }

    pub fn targets<'a>(&'a self, planned: &'a [PlannedMove], may_move: bool) -> Targets<'a> {
        Targets { alive: &self.alive, full: &self.full, space: Some(&self.space), planned, may_move }
    }
}

/// The next of these volumes, which are in ascending order, after the one that had the last turn.
pub fn in_turn(volumes: impl Iterator<Item = VolumeId>, last: &mut VolumeId, count: usize) -> Vec<VolumeId> {
    let (before, after): (Vec<VolumeId>, Vec<VolumeId>) = volumes.partition(|id| id <= last);
    let chosen: Vec<VolumeId> = after.into_iter().chain(before).take(count).collect();
    *last = chosen.last().copied().unwrap_or(*last);
    chosen
}
