//! Sessions of replicators, and the changes of role that end them.

use crate::machine::{Parent, ReplicatorSession, State, conflict};
use levee_probe::mutant;
use levee_proto::api::{EventKind, Problem, REPLICATION_SUBJECT, Severity, SiteRole, TemporaryUse};
use levee_proto::{NodeId, VolumeId};
use uuid::Uuid;

pub(super) fn drained(node: &str) -> String {
    format!("the replicator's node '{node}' is being drained: start a replicator on another node")
}

impl State {
    pub(super) fn replicator_node(&self, name: &str) -> Result<NodeId, Problem> {
        let node = self.node_id(name)?;
        if self.takes_volumes(node) { Ok(node) } else { Err(conflict(drained(name))) }
    }

    pub(super) fn begin_session(&mut self, id: Uuid, node: NodeId) -> u64 {
        self.end_session(id);
        let session = ReplicatorSession {
            id: self.tables.last.next_group(),
            node,
            serial: 0,
            renewed_ms: self.clock_ms(),
            confirmations: None,
        };
        self.replicated_mut(id).session = Some(session);
        session.id
    }

    /// The replicator loses its attachments, so the next gateway fences its writes.
    pub(super) fn end_session(&mut self, id: Uuid) {
        self.replicated_mut(id).session = None;
        self.drop_readers(id);
        if !mutant!("a session keeps its attachments") {
            self.replicated(id).volumes().into_iter().for_each(|volume| self.drop_own_attachment(volume));
        }
    }

    pub(super) fn drop_readers(&mut self, id: Uuid) {
        let group = self.replicated(id);
        let versions = group.points.iter().flat_map(|point| &point.versions);
        let all = versions.map(|(key, version)| Parent { volume: group.members[key].volume, version: *version });
        all.collect::<Vec<_>>().into_iter().for_each(|snapshot| self.drop_reader(snapshot));
    }

    /// Attaches a volume or a reader for the group's session.
    pub(super) fn attach_for_session(&mut self, id: Uuid, volume: VolumeId) {
        let Some(session) = self.replicated(id).session else { return };
        self.set_attachment(volume, session.node, false);
        self.update_volume(volume, |volume| {
            let used = TemporaryUse { owner: id, movable: false };
            volume.temporary = volume.user().map(|user| Box::new((user.tenure(), used)));
        });
    }

    /// Makes replicators look at the group now.
    pub(super) fn wake_replicators(&mut self, id: Uuid) {
        self.tables.replication.revision += 1;
        self.replicated_mut(id).revision = self.tables.replication.revision;
    }

    pub(super) fn tell_of_group(&mut self, id: Uuid, severity: Severity, text: impl Into<String>) {
        let subject = format!("{REPLICATION_SUBJECT}{}", self.replicated(id).name);
        self.note(EventKind::Cluster, severity, subject, text);
    }

    pub(super) fn set_role(&mut self, id: Uuid, role: SiteRole) {
        self.end_session(id);
        let now_ms = self.clock_ms();
        let group = self.replicated_mut(id);
        (group.role, group.since_ms, group.problem, group.transfer) = (role, now_ms, None, None);
        (group.missing, group.verification) = (Vec::new(), None);
        self.wake_replicators(id);
    }
}
