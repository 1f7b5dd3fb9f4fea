//! Which replicas are to be put elsewhere: all of disks that are dead or drained, and single ones that the meta server
//! names though their disks stay in service.

use levee_proto::api::{DiskState, ReplicaPlace};
use levee_proto::{DiskId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// What the meta server wants to have moved. Invariant: a disk in it is not in service.
#[derive(Default)]
pub struct Leaving {
    disks: BTreeMap<DiskId, DiskState>,
    replicas: BTreeSet<ReplicaId>,
}

impl Leaving {
    pub fn set_disks(&mut self, disks: BTreeMap<DiskId, DiskState>) {
        self.disks = disks.into_iter().filter(|(_, state)| *state != DiskState::InService).collect();
    }

    pub fn set_replicas(&mut self, replicas: BTreeSet<ReplicaId>) {
        self.replicas = replicas;
    }

    pub fn replicas(&self) -> &BTreeSet<ReplicaId> {
        &self.replicas
    }

    /// The disks whose state [`Leaving::set_disks`] would change.
    pub fn differing_disks(&self, disks: &BTreeMap<DiskId, DiskState>) -> Vec<DiskId> {
        let state = |of: &BTreeMap<_, _>, disk: &DiskId| of.get(disk).copied().unwrap_or(DiskState::InService);
        self.disks.keys().chain(disks.keys()).copied().filter(|it| state(&self.disks, it) != state(disks, it)).collect()
    }

    pub fn dead_disks(&self) -> Vec<DiskId> {
        self.disks.iter().filter(|(_, state)| **state == DiskState::Dead).map(|(disk, _)| *disk).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.disks.is_empty() && self.replicas.is_empty()
    }

    /// What it holds is lost: it is not waited for.
    pub fn is_dead(&self, place: &ReplicaPlace) -> bool {
        self.disks.get(&place.disk) == Some(&DiskState::Dead)
    }

    /// Whether its disk is neither dead nor being drained.
    pub fn is_in_service(&self, place: &ReplicaPlace) -> bool {
        !self.disks.contains_key(&place.disk)
    }

    pub fn contains(&self, place: &ReplicaPlace) -> bool {
        !self.is_in_service(place) || self.replicas.contains(&place.replica)
    }
}
