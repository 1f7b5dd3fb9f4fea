//! Attachments for repair: the cluster opens volumes that have no gateway of a user.
//!
//! That includes volumes whose user's node is dead. The user's attachment is then *suspended*. Invariants:
//! - The volume stays the user's: [`Volume::user`] and the API show that attachment, and the same operations are
//!   refused or allowed as before.
//! - The repair gateway has no socket, so nobody writes meanwhile. Its epoch fences a node that was only cut off.
//! - When the repair ends, the user gets a new attachment of the same tenure.

use crate::machine::{
    Answer, Change, Chunk, RELEASE_0_5, State, Thing, Volume, VolumeAttachment, conflict, no_volume, not_found,
};
use levee_proto::api::{AttachmentId, DiskState, PackInfo, Problem, VolumeInfo};
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::cell::LazyCell;
use std::collections::BTreeSet;

/// Has a node make the copies of a volume whole that nobody uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachRepair {
    pub volume: VolumeId,
    pub node: NodeId,
}

impl Change for AttachRepair {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let AttachRepair { volume: id, node } = *self;
        let volume = state.tables.volumes.get(&id).ok_or_else(|| no_volume(id))?;
        if let Some(attachment) = &volume.attachment {
            return Err(conflict(format!(
                "volume '{}' is attached to node '{}'",
                volume.name,
                state.node_name(attachment.node)
            )));
        }
        if !state.tables.nodes.contains_key(&node) {
            return Err(not_found(format!("there is no node {node}")));
        }
        state.set_attachment(id, node, true);
        state.volume_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        Vec::new()
    }
}

/// The same for a volume whose user's node is dead, unless that attachment has changed since the decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspendForRepair {
    pub user: AttachmentId,
    pub node: NodeId,
}

impl Change for SuspendForRepair {
    type Answer = ();
    const LEVEL: u32 = RELEASE_0_5;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let SuspendForRepair { user: AttachmentId { volume: id, attachment }, node } = *self;
        let volume = state.volume(id).ok_or_else(|| no_volume(id))?;
        let user = volume.attachment.clone().filter(|user| user.id == attachment && !user.repair && user.node != node);
        let Some(user) = user.filter(|_| state.takes_volumes(node) && !volume.migrates_with(node)) else {
            return Err(conflict("the volume or the node for its repair has changed meanwhile"));
        };
        state.hand_over(id, node, true);
        state.update_volume(id, |volume| volume.suspended = Some(Box::new(user)));
        Ok(())
    }
}

/// Ends either. No change if a user has attached the volume meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetachRepair {
    pub volume: VolumeId,
    pub attachment: u64,
}

impl Change for DetachRepair {
    type Answer = ();
    const LEVEL: u32 = 1;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let DetachRepair { volume: id, attachment } = *self;
        let volume = state.tables.volumes.get(&id);
        if volume.and_then(|v| v.attachment.as_ref()).is_some_and(|a| a.repair && a.id == attachment) {
            state.end_repair(id);
        }
        Ok(())
    }
}

impl State {
    /// Whether all meta servers know [`SuspendForRepair`].
    pub fn suspends_users(&self) -> bool {
        self.level() >= RELEASE_0_5
    }

    /// The volumes that are attached for repair.
    pub fn repairs(&self) -> impl Iterator<Item = (VolumeId, &VolumeAttachment)> + '_ {
        let volumes = self.index.repairs.iter();
        volumes.filter_map(|id| Some((*id, self.tables.volumes.get(id)?.attachment.as_ref()?)))
    }

    /// Whether the map shows work for a gateway. `can_change` says whether one could change a chunk's copies now.
    pub fn needs_repair(&self, volume: &Volume, can_change: impl Fn(&Chunk) -> bool) -> bool {
        // Few volumes are opened at a time, so a change of copies must not delay the replacement of lost ones.
        let has_lost_copies = || self.index.evacuate.values().any(|state| *state == DiskState::Dead);
        let must_wait = volume.storage_change.as_ref().is_some_and(|it| it.paused.is_some() || has_lost_copies());
        let is_leaving = |disk| self.index.evacuate.contains_key(&disk);
        // Nor must fragments for which there are too few nodes.
        let serving = || self.disks().filter(|(_, disk)| disk.state() == DiskState::InService);
        let nodes = LazyCell::new(|| serving().map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len());
        let can_be_repaired = |pack: &PackInfo| {
            let width = usize::from(pack.code.width());
            (pack.fragments.len() < width || pack.fragments.iter().any(|one| is_leaving(one.disk))) && *nodes >= width
        };
        // Only a gateway drops a reservation.
        volume.cold.as_ref().is_some_and(|cold| cold.reserved.is_some())
            || (!must_wait && self.awaits_gateway(volume))
            || volume.chunks.values().any(|chunk| {
                let is_due = (!must_wait && chunk.replicas.len() != usize::from(volume.copies))
                    || chunk.replicas.iter().any(|place| is_leaving(place.disk));
                (is_due && can_change(chunk)) || chunk.pack.as_deref().is_some_and(can_be_repaired)
            })
    }

    /// The node to repair the next volume on: the one of these that serves the fewest.
    pub fn repairer(&self, alive: &BTreeSet<NodeId>) -> Option<NodeId> {
        self.least_attached(alive)
    }
}
