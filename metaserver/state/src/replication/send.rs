//! The steps of a site that sends, and those that both sites take when a point has arrived.

use crate::limits::MAX_VOLUMES;
use crate::machine::{Operation, Parent, State, conflict, no_space, not_found};
use levee_probe::mutant;
use levee_proto::api::{Problem, ReplicationSettings, SESSION_LEASE_MS, SiteRole, SiteState, SnapshotName};
use uuid::Uuid;

impl State {
    /// Returns the new session.
    pub(super) fn claim_group(&mut self, id: Uuid, node: &str) -> Result<u64, Problem> {
        let group = self.tables.replication.groups.get(&id).ok_or_else(|| not_found("the group was deleted"))?;
        let node = self.replicator_node(node)?;
        if !group.role.sends() || group.suspended.is_some() {
            return Err(conflict(format!("this site does not send group '{}'", group.name)));
        }
        let other = group.session.filter(|other| other.node != node);
        if let Some(other) = other.filter(|other| self.clock_ms().abs_diff(other.renewed_ms) <= SESSION_LEASE_MS) {
            return Err(conflict(format!("the replicator on '{}' serves the group", self.node_name(other.node))));
        }
        Ok(self.begin_session(id, node))
    }

    pub(super) fn heard(&mut self, id: Uuid, peer: &SiteState) -> Result<(), Problem> {
        self.check_peer(id, peer)?;
        self.learn_from_peer(id, peer);
        self.drop_broken_points(id);
        let group = self.replicated(id);
        if group.role.sends() {
            let shared = group.points.iter().rfind(|point| peer.points.contains(&point.id) && !point.is_doubtful);
            let shared = shared.filter(|point| peer.role == SiteRole::Standby && self.is_complete(group, point));
            self.set_delivered(id, shared.map(|point| point.id));
            self.drop_stale_points(id, peer);
        }
        Ok(())
    }

    fn set_delivered(&mut self, id: Uuid, point: Option<Uuid>) {
        let group = self.replicated_mut(id);
        group.delivered = point;
        let first = group.points.iter().rposition(|other| Some(other.id) == point).unwrap_or(0);
        self.keep_points(id, |_, at, _| at >= first);
    }

    /// The attachments are those of a repair, so a guest can replace them at any time.
    pub(super) fn open_members(&mut self, id: Uuid) {
        let Some(session) = self.replicated(id).session else { return };
        for volume in self.replicated(id).volumes() {
            if !self.is_attached(volume) {
                self.set_attachment(volume, session.node, true);
            }
        }
    }

    pub(super) fn take_next_point(&mut self, id: Uuid) -> Result<(), Problem> {
        let group = self.replicated(id);
        let is_there = |point| group.members.keys().any(|key| self.point_snapshot(group, point, *key).is_some());
        if group.points.last().is_some_and(|point| Some(point.id) != group.delivered && is_there(point)) {
            return Err(conflict("the last recovery point is not delivered yet"));
        }
        if group.members.len() > 1 && group.volumes().iter().any(|id| self.tables.volumes[id].history().group.is_some())
        {
            return Err(conflict("snapshots of the group's volumes are just being taken"));
        }
        // Half an import must not replace the standby's last good point.
        group.volumes().into_iter().try_for_each(|volume| self.admit(volume, Operation::TakePoint))?;
        let planned = self.plan_point(id)?;
        self.drop_broken_points(id);
        if mutant!("the base is dropped too early") {
            self.keep_points(id, |_, _, _| false);
        }
        self.take_point(id, planned, !mutant!("each volume has its own moment"), false);
        Ok(())
    }

    pub(super) fn attach_point(&mut self, id: Uuid, point: Uuid, keys: &[Uuid]) -> Result<(), Problem> {
        let group = self.replicated(id);
        let point = group.point(point).filter(|point| self.is_complete(group, point));
        let point = point.ok_or_else(|| conflict("the recovery point is not complete"))?;
        if self.tables.volumes.len() + keys.len() > MAX_VOLUMES {
            return Err(no_space(format!("the cluster has reached its limit of {MAX_VOLUMES} volumes")));
        }
        let mut wanted = Vec::new();
        for (key, version) in point.versions.iter().filter(|(key, _)| keys.contains(key)) {
            let of = Parent { volume: group.members[key].volume, version: *version };
            let volume = &self.tables.volumes[&of.volume];
            let snapshot = &volume.history().snapshots[version];
            let name = SnapshotName { volume: volume.name.clone(), snapshot: snapshot.name.clone() };
            self.admit(of.volume, Operation::Read)?;
            if snapshot
                .reader
                .is_some_and(|reader| self.tables.volumes[&reader].temporary_use().is_none_or(|used| used.owner != id))
            {
                self.check_unread(&name, snapshot)?;
            }
            wanted.push((name, of));
        }
        self.drop_readers(id);
        for (name, of) in wanted {
            let reader = self.create_reader(&name, of)?;
            self.attach_for_session(id, reader);
        }
        Ok(())
    }

    pub(super) fn discard_point(&mut self, id: Uuid, point: Uuid) {
        let delivered = self.replicated(id).delivered;
        self.keep_points(id, |_, _, other| other.id != point || delivered == Some(point));
    }

    pub(super) fn delivered(&mut self, id: Uuid, point: Uuid, sent_bytes: u64) -> Result<(), Problem> {
        let group = self.replicated(id);
        let is_sealed = |point| self.is_complete(group, point) || mutant!("an unsealed point is acknowledged");
        if !group.point(point).is_some_and(is_sealed) {
            return Err(conflict("the recovery point is not complete"));
        }
        self.drop_readers(id);
        self.set_delivered(id, Some(point));
        if self.replicated(id).role == SiteRole::Standby && !self.replicated(id).is_dirty {
            self.shrink_to_point(id);
        }
        let group = self.replicated_mut(id);
        (group.sent_bytes, group.problem) = (group.sent_bytes.saturating_add(sent_bytes), None);
        Ok(())
    }

    pub(super) fn confirm(
        &mut self,
        id: Uuid,
        point: Uuid,
        at_ms: u64,
        settings: Option<ReplicationSettings>,
    ) -> Result<(), Problem> {
        self.check_standby_has_data(id)?;
        self.check_standby_is_readable(id, "the next recovery point copies it again")?;
        let now_ms = self.clock_ms();
        let group = self.replicated_mut(id);
        let newest = group.points.last_mut().filter(|newest| newest.id == point && !newest.is_doubtful);
        let newest = newest.filter(|_| !group.is_dirty).ok_or_else(|| conflict("the point is not the newest one"))?;
        newest.current_ms = at_ms.min(now_ms);
        if let Some(session) = group.session.as_mut().filter(|_| newest.is_final && group.has_protocol_2) {
            session.confirmations = Some(session.confirmations.unwrap_or(0) + 1);
        }
        (group.delivered, group.problem) = (Some(point), None);
        group.settings = settings.filter(|_| group.role == SiteRole::Standby).unwrap_or(group.settings);
        Ok(())
    }
}
