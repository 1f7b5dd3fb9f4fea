//! Attaching volumes to nodes, and detaching them.

use crate::machine::{Change, Operation, State, in_point};
use levee_proto::api::{EventKind, Problem, SnapshotName, TemporaryUse, VolumeInfo};
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Says which node should serve a volume. Attaching to the node that has it already is no change, and so is attaching
/// to any node while it is attached somewhere. A volume that is being repaired is free. `alive`: the nodes that the
/// proposer does not know to be down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attach {
    pub name: String,
    pub node: Option<String>,
    pub alive: BTreeSet<NodeId>,
}

impl Change for Attach {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn weight(&self) -> usize {
        self.alive.len() * 6
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        match state.volume_named(&self.name).ok().and_then(|volume| Some((volume.id, volume.attachment?.temporary?))) {
            Some((id, temporary)) => self.take_over(state, id, temporary),
            None => self.attach_if_free(state, true),
        }
    }
}

impl Attach {
    /// Gives a temporary attachment to the user, on the requested node: see [`crate::volumes::temporary`].
    fn take_over(&self, state: &mut State, id: VolumeId, temporary: TemporaryUse) -> Result<VolumeInfo, Problem> {
        if state.reads_point(id) {
            return Err(in_point(&self.name));
        }
        state.admit(id, Operation::TakeOver)?;
        let wanted = self.node.as_deref().map(|node| state.node_id(node)).transpose()?;
        let current = state.tables.volumes[&id].user().map(|user| user.node);
        if temporary.movable && wanted.is_some() && wanted != current {
            state.admit(id, Operation::Move)?;
            if let Some(node) = state.free_node(&self.name, None, self.node.as_deref(), &self.alive)? {
                state.set_attachment(id, node, false);
                state.tell(EventKind::Volume, &self.name, format!("was attached to node '{}'", state.node_name(node)));
            }
        } else {
            state.free_node(&self.name, Some(id), self.node.as_deref(), &self.alive)?;
            if let Some(node) = current.filter(|_| state.tables.volumes[&id].has_private_socket()) {
                state.admit(id, Operation::Move)?;
                state.set_attachment(id, node, false);
            }
        }
        // Otherwise the leader would detach the volume when it cleans up after the command.
        state.tables.jobs.remove(&id);
        state.forget_owner(id);
        state.volume_named(&self.name)
    }

    /// `uses_socket`: false for a command that only needs the volume's gateway.
    pub(super) fn attach_if_free(&self, state: &mut State, uses_socket: bool) -> Result<VolumeInfo, Problem> {
        let Attach { name, node, alive } = self;
        let node = node.as_deref();
        if let Some(snapshot) = SnapshotName::parse(name) {
            return state.attach_snapshot(&snapshot, node, alive);
        }
        let id = state.user_volume_id(name)?;
        state.admit(id, if uses_socket { Operation::Attach } else { Operation::Read })?;
        if let Some(node) = state.free_node(name, Some(id), node, alive)? {
            state.set_attachment(id, node, false);
            state.tell(EventKind::Volume, name, format!("was attached to node '{}'", state.node_name(node)));
        }
        state.volume_info(id)
    }
}

/// Detaching a detached volume is no change, and one that is being repaired counts as detached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detach {
    pub name: String,
}

impl Change for Detach {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let name = &self.name;
        if let Some(snapshot) = SnapshotName::parse(name) {
            return state.detach_snapshot(&snapshot);
        }
        let id = state.user_volume_id(name)?;
        if state.tables.volumes.get(&id).is_some_and(|v| v.user().is_some()) {
            state.drop_attachment(id);
            state.forget_owner(id);
            state.tell(EventKind::Volume, name, "was detached");
        }
        state.volume_info(id)
    }
}

impl State {
    fn forget_owner(&mut self, id: VolumeId) {
        self.update_volume(id, |volume| volume.temporary = None);
    }
}
