//! Volumes that are not opened because something of them may be missing: see [`crate::cluster::generations`].

use crate::machine::{
    Answer, CALLERS, Change, Decider, Decision, HISTORIES, PRIVATE_SOCKETS, RECOVERED_FIRST, Settled, State, Thing,
    conflict,
};
use crate::volumes::attach::Detach;
use levee_proto::api::{EventKind, HeldKind, HeldVolume, HoldReason, Problem, Severity, VolumeInfo};
use levee_proto::units::counted;
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Clones that the description of a held volume names.
const MAX_NAMED_CLONES: usize = 3;

/// An operator goes on without what is missing: it reads as zeros, or as what the volume's ancestors have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptLoss {
    pub name: String,
}

impl Change for AcceptLoss {
    type Answer = VolumeInfo;
    const LEVEL: u32 = CALLERS;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = state.volume_id(&self.name)?;
        // Users cannot name deleted ancestors, so a clone stands for them.
        let is_deleted = |other: &VolumeId| state.level() >= HISTORIES && state.tables.volumes[other].is_hidden();
        let ancestors: Vec<VolumeId> = state.with_ancestors(id).skip(1).map(|(id, _)| id).filter(is_deleted).collect();
        ancestors.into_iter().chain([id]).for_each(|id| state.accept_loss(id, &self.name));
        if state.has_doubtful_import(id) {
            state.filled(id);
            // Without its job, nothing would end the import's attachment.
            if state.level() >= PRIVATE_SOCKETS && state.tables.volumes[&id].temporary_use().is_some() {
                Detach { name: self.name.clone() }.apply(state)?;
            }
            let text = "is back in use, although the end of its import was not recorded";
            state.note(EventKind::Volume, Severity::Warning, &self.name, text);
        }
        state.volume_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        Vec::new()
    }
}

impl State {
    fn accept_loss(&mut self, id: VolumeId, name: &str) {
        let Some(held) = self.held_volume(id) else { return };
        self.suspend_replication(Some(id), "data was given up after a recovery of the meta servers");
        // While nodes report, there may be more to lose than the operator has seen.
        if self.level() >= HISTORIES && !self.tables.recovery.waiting {
            let (last_chunk, version) = (self.tables.last.chunk, self.tables.volumes[&id].version);
            let recovery = &mut self.tables.recovery;
            let parent_deleted = held.reason == Some(HoldReason::ParentDeleted) || recovery.settled(id).parent_deleted;
            recovery.accepted.insert(id);
            recovery.settled.insert(id, Settled { last_chunk, version, parent_deleted });
        }
        self.restore_unverified_chunks(id, name);
        if self.tables.recovery.blocked.remove(&id).is_some() {
            let text = "is back in use, although its data may be wrong after the loss of the meta servers";
            self.note(EventKind::Volume, Severity::Warning, name, text);
        }
        if let Some(chunks) = self.tables.recovery.lost.remove(&id) {
            let lost = counted(chunks.len() as u64, "chunk", "chunks");
            let text = format!("is back in use without {lost} lost with the meta servers");
            self.note(EventKind::Volume, Severity::Warning, name, text);
        }
        if self.tables.recovery.vanished.contains_key(&id) {
            self.resolve_vanished_chunks();
            self.trim_reports();
        }
    }

    /// Whether a node may hold what the state does not know. One without disks, or whose disks are declared dead, is
    /// not waited for. If the state may lack nodes, that takes an operator's decision rather than a timeout.
    pub(crate) fn is_awaited(&self, node: NodeId) -> bool {
        let needs_operator = self.tables.recovery.expected_nodes.is_some();
        let is_final = |death: &Decision| !needs_operator || death.by == Decider::Operator;
        let mut disks = self.tables.disks.values().filter(|disk| disk.node == node);
        disks.any(|disk| !disk.death.as_ref().is_some_and(is_final))
    }

    /// Refuses to go on while nodes may hold what the state does not know.
    pub(crate) fn check_all_told(&self) -> Result<(), Problem> {
        let recovery = &self.tables.recovery;
        let (name, way_out) = if let Some(node) = recovery.awaited.iter().find(|node| self.is_awaited(**node)) {
            // The state does not know whether the node is up, so it must not advise a removal.
            (self.node_name(*node), "see `levee doctor` if it is running or lost".to_string())
        } else if let Some(name) = recovery.unregistered().next() {
            (name.clone(), "give it up with `levee meta confirm-nodes`".into())
        } else if recovery.needs_confirmation() {
            return Err(conflict(
                "volumes stay offline, since nodes may have joined after the metadata backup: start all nodes, and run \
                 `levee meta confirm-nodes`",
            ));
        } else {
            return Ok(());
        };
        Err(conflict(format!(
            "volumes stay offline until node '{name}' reports its disks, since the meta servers' state may be \
             outdated: start its daemon, or {way_out}"
        )))
    }

    /// Refuses to freeze a version, or to go back to one, while the newest that was written is not known: what was
    /// written at it would be missing in the snapshot, or seen again.
    pub(crate) fn check_version_is_known(&self) -> Result<(), Problem> {
        if self.level() >= RECOVERED_FIRST { self.check_all_told() } else { Ok(()) }
    }

    /// Without its clones.
    pub(crate) fn held_volume(&self, id: VolumeId) -> Option<HeldVolume> {
        let recovery = &self.tables.recovery;
        let (lost, reason) = (recovery.lost.get(&id), recovery.blocked.get(&id).copied());
        let volume = self.tables.volumes.get(&id).filter(|_| lost.is_some() || reason.is_some())?;
        let kind = match () {
            () if volume.trashed.is_some() => HeldKind::Trashed,
            () if volume.is_hidden() => HeldKind::Internal,
            () if volume.is_image() => HeldKind::Image,
            () => HeldKind::Volume,
        };
        Some(HeldVolume {
            volume: id,
            name: Some(volume.name.clone()),
            lost_chunks: lost.map_or(0, |chunks| chunks.len() as u64),
            unverified_chunks: recovery.unverified.get(&id).map_or(0, |chunks| chunks.len() as u64),
            reason,
            kind,
            former_name: volume.trashed.as_ref().map(|trashed| trashed.name.clone()),
            clones: vec![],
        })
    }

    /// What keeps the volume from being opened: its own hold, and those of its ancestors.
    fn holds_of(&self, id: VolumeId) -> impl Iterator<Item = HeldVolume> {
        // A rollback does not change the snapshots that clones read.
        let applies = move |held: &HeldVolume| {
            held.volume == id || held.lost_chunks > 0 || held.reason != Some(HoldReason::RolledBack)
        };
        self.with_ancestors(id).filter_map(|(id, _)| self.held_volume(id)).filter(applies)
    }

    /// Whether the volume cannot be opened because it is held, or one of its ancestors.
    pub fn is_blocked(&self, id: VolumeId) -> bool {
        self.holds_of(id).next().is_some()
    }

    /// For each held volume, the names of some clones that are blocked with it.
    pub(crate) fn held_clones(&self) -> BTreeMap<VolumeId, Vec<String>> {
        let mut clones = BTreeMap::<_, Vec<_>>::new();
        if self.tables.recovery.lost.is_empty() && self.tables.recovery.blocked.is_empty() {
            return clones;
        }
        for (id, volume) in self.tables.volumes.iter().filter(|(_, volume)| !volume.is_hidden() && !volume.read_only) {
            for held in self.holds_of(*id).filter(|held| held.volume != *id) {
                let names = clones.entry(held.volume).or_default();
                if names.len() < MAX_NAMED_CLONES {
                    names.push(volume.name.clone());
                }
            }
        }
        clones
    }

    /// Refuses to open a volume of which something may be missing.
    pub(crate) fn check_recovered(&self, id: VolumeId) -> Result<(), Problem> {
        self.check_all_told()?;
        let Some(mut held) = self.holds_of(id).next() else { return Ok(()) };
        let clone = self.tables.volumes.get(&id).filter(|volume| held.volume != id && !volume.is_hidden());
        held.clones.extend(clone.map(|volume| volume.name.clone()));
        let (why, advice) = held.explain();
        Err(conflict(format!("{why}; {advice}")))
    }
}
