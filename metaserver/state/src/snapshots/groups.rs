//! Snapshots of several volumes at one moment.
//!
//! Each volume is cut by its own gateway, one a little later than the other. What makes it one moment: after the cut, a
//! gateway holds back the answers to what is written until all of the group are cut. So whatever a guest writes because
//! an earlier write was answered is in no snapshot that lacks the earlier one. ("Distributed snapshots", Chandy and
//! Lamport 1985: a consistent cut.)
//!
//! A gateway does not hold back for long. If it gave up, or was replaced, some answers may have come too early: then
//! the whole group is abandoned, and nothing is left of it. So a group is complete when every gateway that had cut its
//! volume has also reported it sealed, which it does only after it was told that all are cut.
//!
//! Invariants:
//! - A volume is in at most one group; its part there is a pending snapshot of it.
//! - The snapshots of a group become done in one command.

use crate::machine::{Group, Grouped, Member, Stage, State, conflict};
use levee_proto::api::{CreateSnapshots, Problem, SnapshotState};
use levee_proto::{Version, VolumeId};
use std::collections::BTreeMap;

impl State {
    pub(crate) fn check_groups(&self, id: VolumeId, request: &CreateSnapshots) -> Result<(), Problem> {
        let volume = &self.tables.volumes[&id];
        if request.snapshots.len() > 1 && volume.history().group.is_some() && self.pending_point(id).is_none() {
            return Err(conflict(format!(
                "snapshots of volume '{}' and others are just being taken together: try again in a moment",
                volume.name
            )));
        }
        Ok(())
    }

    /// The group in which a recovery point of the volume is being taken.
    fn pending_point(&self, id: VolumeId) -> Option<u64> {
        let history = self.tables.volumes[&id].history();
        let grouped = history.group?;
        history.snapshots.get(&grouped.version)?.is_point.then_some(grouped.group)
    }

    /// A recovery point gives way to a user's group. The replicator takes another.
    pub(crate) fn give_up_point(&mut self, id: VolumeId) {
        if let Some(number) = self.pending_point(id) {
            self.give_up_group(number);
        }
    }

    /// The volumes have just been given their next versions.
    pub(crate) fn begin_group(&mut self, ids: &[VolumeId]) {
        let number = self.tables.last.next_group();
        let mut group = Group::default();
        for id in ids {
            let Some(volume) = self.volume(*id) else { continue };
            let Some(version) = volume.history().pending() else { continue };
            // Nobody writes to it before it is attached, at the next version.
            let is_unused = volume.attachment.is_none() && volume.chunks.is_empty();
            let opened = volume.attachment.as_ref().is_some_and(|a| a.opened_by.is_some());
            let stage = if is_unused { Stage::Sealed } else { Stage::Asked };
            group.members.insert(*id, Member { version, epoch: opened.then_some(volume.epoch), stage });
            self.update_volume(*id, |volume| volume.history_mut().group = Some(Grouped { group: number, version }));
        }
        self.tables.groups.insert(number, group);
        self.advance_group(number);
    }

    pub(crate) fn member(&mut self, id: VolumeId) -> Option<(u64, &mut Member)> {
        let number = self.tables.volumes.get(&id)?.history().group?.group;
        Some((number, self.tables.groups.get_mut(&number)?.members.get_mut(&id)?))
    }

    /// The volume's snapshot was deleted: the others go on without it.
    pub(crate) fn leave_group(&mut self, id: VolumeId, version: Version) {
        let Some((number, _)) = self.member(id).filter(|(_, m)| m.version == version) else { return };
        let had_moved = self.has_moved(number);
        if let Some(group) = self.tables.groups.get_mut(&number) {
            group.members.remove(&id);
        }
        self.update_volume(id, |volume| volume.history_mut().group = None);
        if !had_moved && self.has_moved(number) {
            self.group_moved(number);
        }
        self.advance_group(number);
    }

    pub(crate) fn group_moved(&mut self, number: u64) {
        let group = self.tables.groups.get(&number).cloned().unwrap_or_default();
        group.members.keys().for_each(|id| self.versions_moved(*id));
    }

    /// Completes it, if it is complete.
    pub(crate) fn advance_group(&mut self, number: u64) {
        if !self.tables.groups.get(&number).is_some_and(|g| g.has_come_to(Stage::Sealed)) {
            return;
        }
        for (id, member) in self.end_group(number) {
            self.update_volume(id, |volume| {
                let history = volume.history_mut();
                if let Some(snapshot) = history.snapshots.get_mut(&member.version) {
                    snapshot.state = SnapshotState::Done;
                }
                history.sealed = history.sealed.max(member.version);
            });
            self.versions_moved(id);
        }
    }

    pub(crate) fn end_group(&mut self, number: u64) -> BTreeMap<VolumeId, Member> {
        let group = self.tables.groups.remove(&number).unwrap_or_default();
        for id in group.members.keys() {
            self.update_volume(*id, |volume| volume.history_mut().group = None);
        }
        group.members
    }
}
