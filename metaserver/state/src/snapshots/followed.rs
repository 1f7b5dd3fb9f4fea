//! What a volume's gateway follows of its versions, and what is left to do about them.
//!
//! Each change moves the number that is part of the node's intent, so that the gateway asks for the whole, which is
//! small. What it has done it reports under its epoch: a deposed one changes nothing any more.

use crate::machine::{GIVEN_UP_POINTS, HISTORIES, STORAGE_CHANGES, Stage, State, Volume};
use crate::snapshots::hidden::empty_ranges;
use levee_proto::VolumeId;
use levee_proto::api::{AttachmentId, NodeDomains, Problem, VolumeVersions};

impl State {
    pub(crate) fn versions(&self, id: VolumeId) -> VolumeVersions {
        let volume = &self.tables.volumes[&id];
        let history = volume.history();
        let points = history.snapshots.iter().filter(|(_, snapshot)| snapshot.is_point);
        VolumeVersions {
            number: history.number,
            epoch: volume.epoch,
            version: volume.version,
            view: volume.view(),
            // A backup's is written until all of it is there.
            snapshots: history.snapshots.range(..volume.version).map(|(version, s)| s.view(*version)).collect(),
            points: points.filter(|_| self.level() >= GIVEN_UP_POINTS).map(|(version, _)| *version).collect(),
            sealed: history.sealed,
            pending: history.pending(),
            size: volume.size,
            qos: self.volume_qos(id).filter(|_| !self.is_replicators(id)),
            prune: history.prune.is_some(),
            flatten: history.flatten,
            cold: self.cold_orders(volume),
            scrub: self.scrub_orders(id, volume),
            hold: history.group.filter(|g| !self.has_moved(g.group)).map(|g| g.version),
            copies: (self.level() >= STORAGE_CHANGES).then_some(volume.copies),
            min_copies: self.records_quorums().then_some(volume.min_copies),
            domains: volume.storage_change.as_ref().map(|_| self.node_domains()),
        }
    }

    fn node_domains(&self) -> Vec<NodeDomains> {
        let placed = self.tables.nodes.iter().filter(|(_, node)| node.zone.is_some() || node.rack.is_some());
        placed.map(|(id, node)| NodeDomains { node: *id, zone: node.zone.clone(), rack: node.rack.clone() }).collect()
    }

    /// What the gateway of the volume should know of its versions.
    pub fn volume_versions(&self, name: &str) -> Result<VolumeVersions, Problem> {
        Ok(self.versions(self.volume_id(name)?))
    }

    /// As [`State::volume_versions`], for a gateway.
    pub fn versions_for(&self, caller: AttachmentId, name: &str) -> Result<VolumeVersions, Problem> {
        self.check_caller(caller, name).map(|id| self.versions(id))
    }

    /// Whether all volumes of a group are cut.
    pub(crate) fn has_moved(&self, group: u64) -> bool {
        self.tables.groups.get(&group).is_none_or(|g| g.has_come_to(Stage::Moved))
    }

    /// Something that the volume's gateway follows has changed.
    pub(crate) fn versions_moved(&mut self, id: VolumeId) {
        let level = self.level();
        self.update_volume(id, |volume| {
            volume.history_mut().number += 1;
            settle(volume);
            if level >= HISTORIES && volume.history().prune.is_none() {
                volume.history_mut().empty = empty_ranges(volume);
            }
        });
        let Some(volume) = self.volume(id) else { return };
        let node = volume.attachment.as_ref().map(|a| a.node);
        let migrating = volume.migration.as_ref().map(|pending| [pending.source.node, pending.target.node]);
        for node in node.into_iter().chain(migrating.into_iter().flatten()) {
            self.touch(node);
        }
    }

    /// There is something to drop that no view sees.
    pub(crate) fn prune_due(&mut self, id: VolumeId) {
        self.update_volume(id, |volume| {
            let history = volume.history_mut();
            // As of the number that the change is about to get.
            history.prune = Some(history.number + 1);
        });
        self.versions_moved(id);
    }

    /// Volumes whose gateway has something to do about versions, whether they have one or not.
    pub fn chores(&self) -> impl Iterator<Item = VolumeId> + '_ {
        self.index.chores.iter().copied()
    }

    /// Whether the volume's gateway has something to do about versions.
    pub fn has_chores(&self, id: VolumeId) -> bool {
        self.index.chores.contains(&id)
    }
}

/// Without a chunk, and without a gateway that may be about to ask for one, there is nothing to seal or to drop.
fn settle(volume: &mut Volume) {
    if volume.attachment.is_some() || !volume.chunks.is_empty() {
        return;
    }
    let history = volume.history_mut();
    (history.prune, history.pack) = (None, None);
    if let Some(pending) = history.pending() {
        history.seal(pending);
    }
}
