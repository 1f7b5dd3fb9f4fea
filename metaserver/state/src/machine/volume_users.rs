//! Who uses a volume: the node that it is attached to, and commands that work on all of it.
//!
//! An attachment says which node should serve a volume. A *job* is a mark that a command sets on a volume before it
//! begins, and takes away when it is done: see [`crate::volumes::jobs`].

use crate::machine::level::{MOBILITY, PRIVATE_SOCKETS};
use crate::machine::records::volumes::{Migration, Volume, VolumeAttachment};
use crate::machine::refusals::fenced;
use crate::machine::state::State;
use levee_proto::api::{AttachmentId, FEATURE_PRIVATE_SOCKETS, JobKind, Problem, VolumeJob};
use levee_proto::{Epoch, NodeId, VolumeId};
use std::collections::BTreeSet;

/// Who is named as having begun the import of an adopted volume.
pub(crate) const BY_ADOPTION: &str = "replication";

impl State {
    /// A repair that is under way ends with it.
    pub(crate) fn set_attachment(&mut self, id: VolumeId, node: NodeId, repair: bool) {
        self.drop_attachment(id);
        let attachment = VolumeAttachment {
            id: self.tables.last.next_attachment(),
            node,
            opened_by: None,
            repair,
            continues: None,
            home: None,
            resumed: false,
            former_tenure: None,
        };
        if self.update_volume(id, |volume| volume.attachment = Some(attachment)).is_some() {
            self.touch(node);
        }
    }

    /// For a new attachment of a command or a service: a guest that waits at the usual socket must not get the volume.
    pub(crate) fn make_socket_private(&mut self, id: VolumeId) {
        let is_enabled = self.level() >= PRIVATE_SOCKETS && self.tables.features.contains(FEATURE_PRIVATE_SOCKETS);
        if is_enabled && self.volume(id).is_some_and(|volume| !volume.read_only) {
            self.update_volume(id, |volume| volume.private_socket = volume.user().map(VolumeAttachment::tenure));
        }
    }

    /// Returns the migration that was pending.
    pub(crate) fn replace_migration(&mut self, id: VolumeId, new: Option<Migration>) -> Option<Migration> {
        let old =
            self.update_volume(id, |volume| std::mem::replace(&mut volume.migration, new.clone().map(Box::new)))?;
        for migration in new.iter().chain(old.as_deref()) {
            self.touch(migration.source.node);
            self.touch(migration.target.node);
        }
        old.map(|old| *old)
    }

    /// A pending migration or salvage ends with it, and so does a suspended attachment.
    pub(crate) fn drop_attachment(&mut self, id: VolumeId) {
        self.end_salvage(id, Some("the volume was attached or changed before the salvage had finished"));
        self.replace_migration(id, None);
        let take = |volume: &mut Volume| {
            volume.suspended = None;
            volume.attachment.take()
        };
        if let Some(gone) = self.update_volume(id, take).flatten() {
            self.touch(gone.node);
        }
    }

    /// Ends an attachment for repair. A suspended user gets the volume back, and continues its tenure.
    pub(crate) fn end_repair(&mut self, id: VolumeId) {
        let Some(user) = self.volume(id).and_then(|volume| volume.suspended.clone()) else {
            return self.drop_attachment(id);
        };
        // The new id makes a node that was only cut off close its fenced gateway.
        self.hand_over(id, user.node, false);
        self.set_tenure(id, Some(user.tenure()), user.home);
        self.update_attachment(id, |attachment| attachment.resumed = user.resumed);
    }

    /// Replaces the attachment, and keeps a pending migration.
    pub(crate) fn hand_over(&mut self, id: VolumeId, node: NodeId, repair: bool) {
        let migration = self.replace_migration(id, None);
        self.set_attachment(id, node, repair);
        self.replace_migration(id, migration);
    }

    /// Whoever serves the volume is to do so again, with another epoch.
    pub(crate) fn reattach(&mut self, id: VolumeId) {
        if self.volume(id).is_some_and(|volume| volume.suspended.is_some()) {
            return self.end_repair(id);
        }
        let migration = self.replace_migration(id, None);
        let attachment = self.tables.volumes.get(&id).and_then(|volume| volume.attachment.clone());
        if let Some(attachment) = attachment {
            self.set_attachment(id, attachment.node, attachment.repair);
            if self.level() >= MOBILITY && !attachment.repair {
                self.set_tenure(id, Some(attachment.tenure()), attachment.home);
            }
        }
        self.replace_migration(id, migration);
    }

    /// Says whose the present attachment is, and where it returns to: see [`crate::volumes::reassign`].
    pub(crate) fn set_tenure(&mut self, id: VolumeId, continues: Option<u64>, home: Option<NodeId>) {
        self.update_attachment(id, |attachment| (attachment.continues, attachment.home) = (continues, home));
    }

    pub(crate) fn update_attachment(&mut self, id: VolumeId, change: impl FnOnce(&mut VolumeAttachment)) {
        self.update_volume(id, |volume| volume.attachment.as_mut().map(change));
    }

    /// Volumes that have failed over, and that nobody has claimed since.
    pub fn failed_over(&self) -> impl ExactSizeIterator<Item = VolumeId> + '_ {
        self.index.failed_over.iter().copied()
    }

    /// Attached volumes, also those that are attached for repair, and their nodes.
    pub fn attachments(&self) -> impl Iterator<Item = (NodeId, VolumeId)> + '_ {
        self.index.attached.iter().flat_map(|(node, volumes)| volumes.iter().map(|volume| (*node, *volume)))
    }

    /// The volumes that are attached to the node, also those that are attached for repair.
    pub fn attached_volumes(&self, node: NodeId) -> impl Iterator<Item = VolumeId> + '_ {
        self.index.attached.get(&node).into_iter().flatten().copied()
    }

    /// The volumes that users have attached to the node, also those that are being repaired on another.
    pub fn used_volumes(&self, node: NodeId) -> impl Iterator<Item = VolumeId> + '_ {
        self.attached_volumes(node).filter(|id| !self.index.repairs.contains(id)).chain(self.suspended_volumes(node))
    }

    pub(crate) fn suspended_volumes(&self, node: NodeId) -> impl Iterator<Item = VolumeId> + '_ {
        self.index.suspended.range((node, VolumeId(0))..=(node, VolumeId(u64::MAX))).map(|(_, id)| *id)
    }

    /// Whether the volume is attached to the node.
    pub fn serves(&self, node: NodeId, id: VolumeId) -> bool {
        self.index.attached.get(&node).is_some_and(|volumes| volumes.contains(&id))
    }

    /// How many volumes the node serves.
    pub fn attached_to(&self, node: NodeId) -> usize {
        self.index.attached.get(&node).map_or(0, BTreeSet::len)
    }

    /// Whether some node is to serve it, for a user or for repair.
    pub fn is_attached(&self, id: VolumeId) -> bool {
        self.tables.volumes.get(&id).is_some_and(|v| v.attachment.is_some())
    }

    /// Whether the node may serve volumes that are not on it yet.
    pub fn takes_volumes(&self, id: NodeId) -> bool {
        self.tables.nodes.get(&id).is_some_and(|node| node.drain.is_none() && !node.removed)
    }

    pub(crate) fn least_attached(&self, alive: &BTreeSet<NodeId>) -> Option<NodeId> {
        alive.iter().copied().filter(|id| self.takes_volumes(*id)).min_by_key(|id| (self.attached_to(*id), *id))
    }

    /// The node of an attachment that has not ended.
    pub fn node_of(&self, caller: AttachmentId) -> Option<NodeId> {
        let attachment = self.tables.volumes.get(&caller.volume)?.attachment.as_ref()?;
        (attachment.id == caller.attachment).then_some(attachment.node)
    }

    /// The nodes with copies of the volume; if it has none, those with copies of its nearest ancestor.
    pub fn holders(&self, id: VolumeId) -> BTreeSet<NodeId> {
        let Some(volume) = self.tables.volumes.get(&id) else { return BTreeSet::new() };
        match volume.parent.filter(|_| volume.chunks.is_empty()) {
            Some(parent) => self.holders(parent.volume),
            None => volume.nodes(),
        }
    }

    /// Refuses whoever does not speak for the present attachment of the volume of that name.
    pub fn check_caller(&self, caller: AttachmentId, name: &str) -> Result<VolumeId, Problem> {
        let volume = self.tables.volumes.get(&caller.volume).filter(|volume| volume.name == name);
        let attachment = volume.and_then(|volume| volume.attachment.as_ref());
        match attachment {
            Some(attachment) if attachment.id == caller.attachment => Ok(caller.volume),
            _ => Err(over(name)),
        }
    }

    /// The volume that a gateway reports on, unless its epoch is over.
    pub(crate) fn gateway_volume(&self, name: &str, epoch: Epoch) -> Result<(VolumeId, &Volume), Problem> {
        let id = self.volume_id(name)?;
        let volume = &self.tables.volumes[&id];
        volume.holder(epoch).map(|_| (id, volume))
    }

    /// What a command does to the volume, or has left undone.
    pub fn job(&self, id: VolumeId) -> Option<&VolumeJob> {
        self.tables.jobs.get(&id)
    }

    /// All of them.
    pub fn jobs(&self) -> impl Iterator<Item = (VolumeId, &VolumeJob)> {
        self.tables.jobs.iter().map(|(id, job)| (*id, job))
    }

    pub(crate) fn is_importing(&self, id: VolumeId) -> bool {
        self.job(id).is_some_and(|job| job.kind == JobKind::Import)
    }

    /// Whether the volume's import may have ended in a lost part of the state, so that guests may have used it since.
    pub(crate) fn has_doubtful_import(&self, id: VolumeId) -> bool {
        self.tables.recovery.imports.contains(&id) && self.is_importing(id)
    }

    /// If the volume is blocked by an import that is not simply to be repeated: why, and what an operator can do.
    pub fn explain_blocking_import(&self, id: VolumeId) -> Option<(String, String)> {
        let name = &self.volume(id)?.name;
        if self.has_doubtful_import(id) {
            return Some((
                format!(
                    "volume '{name}' is blocked: the recovered meta servers do not know whether its import finished"
                ),
                format!("if it did, run `levee volume accept-loss {name}`; otherwise import again"),
            ));
        }
        (self.is_importing(id) && self.tables.jobs[&id].by == BY_ADOPTION).then(|| {
            (
                format!("volume '{name}' is incomplete: it left its replication group during its first transfer"),
                self.remedy_for_half_adoption(id),
            )
        })
    }

    pub(crate) fn remedy_for_half_adoption(&self, id: VolumeId) -> String {
        match self.tables.volumes[&id].history().snapshots.values().next_back() {
            Some(newest) => format!(
                "roll it back to its newest snapshot, {}; only the one that its adoption took has all earlier writes",
                newest.name
            ),
            None => "delete it: it has no snapshot to return to".into(),
        }
    }

    /// The volume holds what it should: an image is made of it.
    pub(crate) fn filled(&mut self, id: VolumeId) {
        if self.is_importing(id) {
            self.tables.jobs.remove(&id);
        }
    }
}

pub(crate) fn over(name: &str) -> Problem {
    fenced(format!("this attachment of volume '{name}' is over: close the volume and follow the intent"))
}

impl Volume {
    /// The attachment of a command that was killed stays for a while.
    pub fn how_to_delete(&self) -> String {
        let name = &self.name;
        match self.user() {
            Some(_) => format!("`levee volume detach {name}` and `levee volume delete {name}`"),
            None => format!("`levee volume delete {name}`"),
        }
    }

    /// What an operator can do about an unfinished import. A snapshot may hold the only copy of the former data.
    pub fn remedy_for_import(&self) -> String {
        match (self.history().snapshots.is_empty(), self.user()) {
            (true, _) => format!("repeat it, or run {}", self.how_to_delete()),
            (false, Some(_)) => "repeat it, or detach the volume, and make a rollback to one of its snapshots".into(),
            (false, None) => "repeat it, or make a rollback to one of the volume's snapshots".into(),
        }
    }
}
