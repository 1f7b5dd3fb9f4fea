//! What membership in a replication group means for other commands.

use crate::machine::records::history::Snapshot;
use crate::machine::records::replication::ReplicatedGroup;
use crate::machine::refusals::conflict;
use crate::machine::state::State;
use levee_probe::mutant;
use levee_proto::api::{Problem, SESSION_LEASE_MS, SiteRole, SnapshotName, VolumeReplication};
use levee_proto::{NodeId, Version, VolumeId};
use std::fmt::Display;
use uuid::Uuid;

/// Refuses to let users change or attach part of a recovery point.
pub(crate) fn check_not_point(name: &SnapshotName, snapshot: &Snapshot) -> Result<(), Problem> {
    if snapshot.is_point { Err(in_point(name)) } else { Ok(()) }
}

pub(crate) fn in_point(name: &dyn Display) -> Problem {
    conflict(format!("{name} belongs to a recovery point: `levee replication test` makes volumes of it"))
}

impl State {
    pub(crate) fn replication_of(&self, id: VolumeId) -> Option<&ReplicatedGroup> {
        self.tables.replication.groups.get(&self.volume(id)?.replication?)
    }

    pub(crate) fn volume_replication(&self, id: VolumeId) -> Option<Box<VolumeReplication>> {
        self.replication_of(id).map(|group| Box::new(VolumeReplication { group: group.name.clone(), role: group.role }))
    }

    pub fn is_standby(&self, id: VolumeId) -> bool {
        self.replication_of(id).is_some_and(|group| group.role == SiteRole::Standby)
    }

    /// Whether only a replicator does I/O to it. The group's rate applies to that, instead of the volume's limits.
    pub(crate) fn is_replicators(&self, id: VolumeId) -> bool {
        self.is_standby(id) || self.reads_point(id)
    }

    /// Whether it is the read-only volume through which a replicator reads a recovery point.
    pub(crate) fn reads_point(&self, id: VolumeId) -> bool {
        let read = self.volume(id).filter(|volume| volume.read_only).and_then(|reader| reader.parent);
        let snapshot = read.and_then(|of| self.volume(of.volume)?.history().snapshots.get(&of.version));
        snapshot.is_some_and(|snapshot| snapshot.is_point)
    }

    /// Whether a replicator needs the volume's gateway for its differences, also while no guest uses it.
    pub fn is_kept_open(&self, id: VolumeId) -> bool {
        self.replication_of(id).is_some_and(|group| group.role.sends() && group.session.is_some())
    }

    /// Until a site that has rejoined has caught up, a forced promotion returns to its unshipped snapshots.
    pub(crate) fn check_not_in_point(
        &self,
        id: VolumeId,
        version: Version,
        name: &SnapshotName,
    ) -> Result<(), Problem> {
        let Some(group) = self.replication_of(id) else { return Ok(()) };
        let mut snapshots = group.points.iter().flat_map(|point| &point.versions);
        if !snapshots.any(|(key, at)| group.members[key].volume == id && *at == version) {
            return Ok(());
        }
        Err(conflict(format!("snapshot {name} is needed until replication group '{}' has caught up", group.name)))
    }

    /// Stops the groups whose snapshots may no longer read as they did: those of `changed` and its clones, or all.
    /// Sending on could replace the other site's good data, so an operator decides.
    pub(crate) fn suspend_replication(&mut self, changed: Option<VolumeId>, why: &str) {
        let reads = |id| changed.is_none_or(|changed| self.with_ancestors(id).any(|(other, _)| other == changed));
        let affected = self.tables.replication.groups.iter().filter(|(_, group)| {
            (changed.is_none() || group.volumes().into_iter().any(reads)) && !mutant!("a salvage suspends nothing")
        });
        for id in affected.map(|(id, _)| *id).collect::<Vec<_>>() {
            let replication = &mut self.tables.replication;
            replication.revision += 1;
            let Some(group) = replication.groups.get_mut(&id) else { continue };
            group.points.iter_mut().for_each(|point| point.is_doubtful = true);
            if changed.is_none() {
                // Their transfer may have ended in the lost part of the state.
                group.members.values_mut().for_each(|member| member.is_partial = false);
            }
            (group.suspended, group.delivered, group.transfer) = (Some(why.into()), None, None);
            group.is_dirty = group.role == SiteRole::Standby;
        }
    }

    /// The groups and sessions whose replicator is gone, or must stop. Their attachments would block repairs.
    pub fn stale_sessions(&self, now_ms: u64, is_down: impl Fn(NodeId) -> bool) -> Vec<(Uuid, u64)> {
        // Renewals carry the cluster's clock, which waits for a leader whose own clock is behind.
        let now_ms = now_ms.max(self.clock_ms());
        let sessions = self.tables.replication.groups.iter().filter_map(|(id, group)| {
            let session = group.session?;
            let is_gone = now_ms.abs_diff(session.renewed_ms) > SESSION_LEASE_MS || is_down(session.node);
            (is_gone || !self.takes_volumes(session.node) || group.suspended.is_some()).then_some((*id, session.id))
        });
        sessions.collect()
    }
}
