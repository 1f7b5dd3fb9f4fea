//! Volumes that are not opened because something of them may be missing: see [`crate::cluster::generations`].

use crate::machine::{CALLERS, Change, HISTORIES, RECOVERED_FIRST, State, conflict};
use levee_proto::api::{EventKind, HeldVolume, HoldReason, Problem, Severity, VolumeInfo};
use levee_proto::units::counted;
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};

/// An operator goes on without what is missing: it reads as zeros, or as what the volume's ancestors have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptLoss {
    pub name: String,
}

impl Change for AcceptLoss {
    type Answer = VolumeInfo;
    const LEVEL: u32 = CALLERS;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let name = &self.name;
        let id = state.volume_id(name)?;
        // While nodes report, there may be more to lose than the operator has seen.
        if state.level() >= HISTORIES && !state.tables.recovery.waiting && state.held_volume(id).is_some() {
            state.tables.recovery.accepted.insert(id);
        }
        if state.tables.recovery.blocked.remove(&id).is_some() {
            let text = "is back in use, although its data may be wrong after the loss of the meta servers";
            state.note(EventKind::Volume, Severity::Warning, name, text);
        }
        if let Some(chunks) = state.tables.recovery.lost.remove(&id) {
            let lost = counted(chunks.len() as u64, "chunk", "chunks");
            let text = format!("is back in use without {lost} lost with the meta servers");
            state.note(EventKind::Volume, Severity::Warning, name, text);
        }
        state.volume_info(id)
    }
}

impl State {
    /// Whether a node may hold what the state does not know. One without disks, or whose disks are declared dead, is
    /// not waited for.
    pub(crate) fn is_awaited(&self, node: NodeId) -> bool {
        self.tables.disks.values().any(|disk| disk.node == node && disk.death.is_none())
    }

    /// Refuses to go on while nodes may hold what the state does not know.
    fn check_all_told(&self) -> Result<(), Problem> {
        let Some(node) = self.tables.recovery.awaited.iter().find(|node| self.is_awaited(**node)) else {
            return Ok(());
        };
        let name = self.node_name(*node);
        Err(conflict(format!(
            "volumes stay offline until node '{name}' reports its disks, since the meta servers' state may be \
             outdated: start its daemon, or remove it with `levee node remove {name} --force`"
        )))
    }

    /// Refuses to freeze a version, or to go back to one, while the newest that was written is not known: what was
    /// written at it would be missing in the snapshot, or seen again.
    pub(crate) fn check_version_is_known(&self) -> Result<(), Problem> {
        if self.level() >= RECOVERED_FIRST { self.check_all_told() } else { Ok(()) }
    }

    pub(crate) fn held_volume(&self, id: VolumeId) -> Option<HeldVolume> {
        let recovery = &self.tables.recovery;
        let (lost, reason) = (recovery.lost.get(&id), recovery.blocked.get(&id).copied());
        (lost.is_some() || reason.is_some()).then(|| HeldVolume {
            volume: id,
            name: self.tables.volumes.get(&id).map(|volume| volume.name.clone()),
            lost_chunks: lost.map_or(0, |chunks| chunks.len() as u64),
            reason,
        })
    }

    /// Refuses to open a volume of which something may be missing.
    pub(crate) fn check_recovered(&self, id: VolumeId) -> Result<(), Problem> {
        self.check_all_told()?;
        let lineage = std::iter::successors(Some(id), |id| Some(self.tables.volumes.get(id)?.parent?.volume));
        // A rollback does not change the snapshots that clones read.
        let applies = |held: &HeldVolume| {
            held.volume == id || held.lost_chunks > 0 || held.reason != Some(HoldReason::RolledBack)
        };
        match lineage.filter_map(|id| self.held_volume(id)).find(applies).map(|held| held.explain()) {
            Some((why, advice)) => Err(conflict(format!("{why}; {advice}"))),
            None => Ok(()),
        }
    }
}
