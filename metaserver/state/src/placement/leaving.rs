//! Nodes and disks that are emptied, and that leave the cluster.
//!
//! What holds copies cannot leave at once: it is emptied first (drain), or it is declared dead, its copies are
//! re-replicated, and it leaves as soon as nothing refers to it. The daemon of a node that has left is refused, and its
//! disks are let in again only when they have been reformatted: what is on them is old.

use crate::limits::MAX_REMOVED_DISKS;
use crate::machine::{
    Answer, Change, Decider, Decision, NODE_FEATURES, Node, OnNode, REINSTALLS, State, Thing, conflict, no_disk,
    no_node, one_changed, validate_reason,
};
use levee_proto::api::{ChangeKind, DiskInfo, EventKind, NodeInfo, Problem, SetNodeState, Severity, ThingKind};
use levee_proto::units::counted;
use levee_proto::{DiskId, NodeId, VolumeId};
use serde::{Deserialize, Serialize};

/// Empties a node's disks, and keeps new volumes away from it; or takes that back.
impl Change for OnNode<SetNodeState> {
    type Answer = NodeInfo;
    const LEVEL: u32 = 2;

    fn validate(&self) -> Result<(), Problem> {
        self.request.reason.as_deref().map_or(Ok(()), validate_reason)
    }

    fn apply(&self, state: &mut State) -> Result<NodeInfo, Problem> {
        let OnNode { node: id, request } = self;
        let id = *id;
        let decision = Decision { by: Decider::Operator, reason: request.reason.clone() };
        if !request.drain && state.level() >= REINSTALLS && state.node_mut(id)?.removed {
            let name = state.node_name(id);
            return Err(conflict(format!("node '{name}' was removed: add its host again with empty disks")));
        }
        let node = state.node_mut(id)?;
        let changed = node.drain.is_some() != request.drain;
        node.drain = request.drain.then(|| decision.clone());
        let name = node.name.clone();
        let disks = state.disks_of(id);
        for disk in &disks {
            if let Some(disk) = state.tables.disks.get_mut(disk) {
                disk.drain = request.drain.then(|| decision.clone());
            }
        }
        state.refresh_evacuation(disks);
        if changed {
            let text = if request.drain { "is being drained" } else { "is in service again" };
            state.tell(EventKind::Node, name, text);
        }
        state.node_info(id)
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        one_changed(ThingKind::Node, state.node(self.node).map_or("", |node| node.name.as_str()))
    }
}

/// The disk leaves the cluster: at once if it is empty; if it is declared dead (`force`), as soon as its copies are
/// elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDisk {
    pub disk: DiskId,
    pub force: bool,
}

impl Change for RemoveDisk {
    type Answer = DiskInfo;
    const LEVEL: u32 = 2;

    fn apply(&self, state: &mut State) -> Result<DiskInfo, Problem> {
        let RemoveDisk { disk: id, force } = *self;
        state.check_no_unknown_volumes(&[id], force)?;
        let disk = state.tables.disks.get_mut(&id).ok_or_else(|| no_disk(id))?;
        if disk.live() == 0 && !disk.retired.is_empty() && !force {
            return Err(still_needed(&format!("disk {id}")));
        }
        let copies = disk.live();
        if copies > 0 && !force {
            return Err(conflict(format!(
                "disk {id} holds {}: drain it first with `levee disk drain {id}`; if it is lost, `--force` \
                 re-replicates them from the other copies",
                counted(copies, "copy", "copies")
            )));
        }
        if copies > 0 {
            disk.removed = true;
            disk.retired.clear();
            disk.death =
                Some(Decision { by: Decider::Operator, reason: Some("it was removed from the cluster".into()) });
            state.refresh_evacuation([id]);
            let left = counted(copies, "copy is", "copies are");
            let text = format!("was declared dead: it is removed once its {left} re-replicated");
            state.note(EventKind::Disk, Severity::Warning, id.to_string(), text);
            return state.disk_info(id);
        }
        let answer = state.disk_info(id);
        state.forget_disk(id);
        answer
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        vec![(ThingKind::Disk, self.disk.to_string(), ChangeKind::Deleted)]
    }
}

/// The node leaves the cluster, with all its disks; `force`: as in [`RemoveDisk`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    pub node: NodeId,
    pub force: bool,
}

impl Change for RemoveNode {
    type Answer = NodeInfo;
    const LEVEL: u32 = 2;

    fn apply(&self, state: &mut State) -> Result<NodeInfo, Problem> {
        let RemoveNode { node: id, force } = *self;
        let name = state.node_mut(id)?.name.clone();
        // An operator cannot detach what the cluster opened for repair; it goes on elsewhere.
        let is_repair = |volume: &VolumeId| state.level() >= NODE_FEATURES && state.index.repairs.contains(volume);
        let repairs: Vec<VolumeId> = state.attached_volumes(id).filter(is_repair).collect();
        let attached = state.attached_to(id) - repairs.len() + state.suspended_volumes(id).count();
        if attached > 0 {
            let volumes = counted(attached as u64, "volume", "volumes");
            let advice = if state.served_by_target(id).is_empty() { "" } else { ": stop its iSCSI target" };
            return Err(conflict(format!("node '{name}' serves {volumes}, which must be detached first{advice}")));
        }
        let disks = state.disks_of(id);
        let copies: u64 = disks.iter().filter_map(|disk| state.tables.disks.get(disk)).map(|disk| disk.live()).sum();
        if copies > 0 && !force {
            return Err(conflict(format!(
                "node '{name}' holds {}: drain it first with `levee node drain {name}`; if it is lost, `--force` \
                 re-replicates them from the other copies",
                counted(copies, "copy", "copies")
            )));
        }
        if !force && disks.iter().any(|disk| state.index.retiring.contains(disk)) {
            return Err(still_needed(&format!("node '{name}'")));
        }
        state.check_no_unknown_volumes(&disks, force)?;
        repairs.into_iter().for_each(|volume| state.end_repair(volume));
        state.node_mut(id)?.removed = true;
        let earliest_ms = state.earliest_ms();
        if let Some(security) = &mut state.tables.security {
            security.revoke(&levee_proto::api::Principal::Node(name), earliest_ms, state.tables.clock_ms);
        }
        let mut answer = state.node_info(id);
        for disk in disks {
            RemoveDisk { disk, force }.apply(state)?;
        }
        if !state.forget_node_if_empty(id) {
            answer = state.node_info(id);
        }
        answer
    }

    /// Its name is gone with it.
    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        vec![(ThingKind::Node, self.node.to_string(), ChangeKind::Deleted)]
    }
}

impl State {
    /// A drain does not move their copies.
    fn check_no_unknown_volumes(&self, disks: &[DiskId], force: bool) -> Result<(), Problem> {
        let unknown = self.tables.recovery.found_volumes.iter().filter(|(id, _)| !force && self.volume(**id).is_none());
        let Some(held) = unknown.flat_map(|(_, it)| it.replicas.values()).find(|it| disks.contains(&it.disk)) else {
            return Ok(());
        };
        Err(conflict(format!(
            "disk {} has copies of the unknown volume {}: adopt or free it first, see `levee meta unknown-volumes`; \
             `--force` gives them up",
            held.disk, held.volume
        )))
    }

    fn node_mut(&mut self, id: NodeId) -> Result<&mut Node, Problem> {
        self.tables.nodes.get_mut(&id).ok_or_else(|| no_node(id))
    }

    /// After copies have left these disks: those that were only waiting for that are gone.
    pub(crate) fn forget_empty_disks(&mut self, disks: impl IntoIterator<Item = DiskId>) {
        for id in disks {
            let gone = self.tables.disks.get(&id).filter(|disk| disk.removed && disk.live() == 0);
            if let Some(node) = gone.map(|disk| disk.node) {
                self.forget_disk(id);
                self.forget_node_if_empty(node);
            }
        }
    }

    fn forget_disk(&mut self, id: DiskId) {
        let Some(disk) = self.tables.disks.remove(&id) else { return };
        self.index.disk_by_uuid.remove(&disk.uuid);
        self.index.shards.remove_disk(id);
        if let Some(node) = self.tables.nodes.get_mut(&disk.node) {
            node.disks.remove(&id);
        }
        let removed = &mut self.tables.removed_disks;
        removed.push_back(disk.uuid);
        if removed.len() > MAX_REMOVED_DISKS {
            removed.pop_front();
        }
        self.index.evacuate.remove(&id);
        self.index.retiring.remove(&id);
        self.tables.recovery.forget_found_on(id);
        self.skip_moves_to(id);
        self.touch_all();
        self.tell(EventKind::Disk, id.to_string(), format!("was removed ({})", disk.path));
    }

    fn forget_node_if_empty(&mut self, id: NodeId) -> bool {
        let leaves = self.tables.nodes.get(&id).is_some_and(|node| node.removed) && self.disks_of(id).is_empty();
        if !leaves || self.index.attached.contains_key(&id) {
            return false;
        }
        if let Some(node) = self.tables.nodes.remove(&id) {
            self.index.node_by_name.remove(&node.name);
            self.tables.maintenance.remove(&id);
            self.touch_all();
            self.tell(EventKind::Node, node.name, "was removed");
        }
        true
    }
}

fn still_needed(what: &str) -> Problem {
    conflict(format!(
        "{what} has copies whose replacements are not complete yet: wait for the repair, which `levee doctor` shows; \
         if it is lost, `--force` gives them up"
    ))
}
