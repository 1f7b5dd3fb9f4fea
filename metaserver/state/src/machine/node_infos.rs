//! Nodes and disks in the API's terms. What is observed rather than replicated is left open: `state`, `used` and `load`
//! are for the caller to fill in.

use crate::machine::records::nodes::{Disk, Node};
use crate::machine::refusals::{no_disk, no_node};
use crate::machine::state::State;
use levee_proto::api::{DiskInfo, DiskLoad, NodeCondition, NodeInfo, NodeState, Problem};
use levee_proto::{DiskId, NodeId};
use std::collections::BTreeSet;
use std::ops::Bound;
use uuid::Uuid;

impl State {
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.tables.nodes.get(&id)
    }

    pub fn node_named(&self, name: &str) -> Option<NodeId> {
        self.index.node_by_name.get(name).copied()
    }

    /// The node's disks among these.
    pub fn disks_among(&self, node: NodeId, uuids: impl IntoIterator<Item = Uuid>) -> BTreeSet<DiskId> {
        let known = uuids.into_iter().filter_map(|uuid| self.index.disk_by_uuid.get(&uuid).copied());
        known.filter(|id| self.tables.disks.get(id).is_some_and(|disk| disk.node == node)).collect()
    }

    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.tables.nodes.keys().copied()
    }

    pub fn disk(&self, id: DiskId) -> Option<&Disk> {
        self.tables.disks.get(&id)
    }

    /// All disks, in order of id.
    pub fn disks(&self) -> impl Iterator<Item = (DiskId, &Disk)> + '_ {
        self.tables.disks.iter().map(|(id, disk)| (*id, disk))
    }

    /// Disks that their nodes, when they last registered, did not bring along.
    pub fn absent_disks(&self) -> BTreeSet<DiskId> {
        let here = |id: DiskId, node: NodeId| self.tables.nodes.get(&node).is_some_and(|n| n.disks.contains(&id));
        self.disks().filter(|(id, disk)| !here(*id, disk.node)).map(|(id, _)| id).collect()
    }

    /// How many nodes, disks, volumes there are, deleted ones that clones need included.
    pub fn counts(&self) -> [usize; 3] {
        [self.tables.nodes.len(), self.tables.disks.len(), self.tables.volumes.len()]
    }

    /// At most `limit` nodes above `after`, in order of id.
    pub fn nodes_after(&self, after: NodeId, limit: usize) -> Vec<NodeInfo> {
        let above = (Bound::Excluded(after), Bound::Unbounded);
        self.tables.nodes.range(above).take(limit).map(|(id, node)| node_info(*id, node)).collect()
    }

    /// At most `limit` disks above `after`, in order of id.
    pub fn disks_after(&self, after: DiskId, limit: usize) -> Vec<DiskInfo> {
        let above = (Bound::Excluded(after), Bound::Unbounded);
        self.tables.disks.range(above).take(limit).map(|(id, disk)| disk_info(*id, disk)).collect()
    }

    pub(crate) fn node_info(&self, id: NodeId) -> Result<NodeInfo, Problem> {
        self.tables.nodes.get(&id).map(|node| node_info(id, node)).ok_or_else(|| no_node(id))
    }

    pub(crate) fn disk_info(&self, id: DiskId) -> Result<DiskInfo, Problem> {
        self.tables.disks.get(&id).map(|disk| disk_info(id, disk)).ok_or_else(|| no_disk(id))
    }

    /// All disks that the node ever brought along and that are still in the cluster.
    pub(crate) fn disks_of(&self, node: NodeId) -> Vec<DiskId> {
        self.tables.disks.iter().filter(|(_, disk)| disk.node == node).map(|(id, _)| *id).collect()
    }
}

fn node_info(id: NodeId, node: &Node) -> NodeInfo {
    NodeInfo {
        id,
        name: node.name.clone(),
        state: NodeState::Unknown,
        admin_url: node.admin_url.clone(),
        cores: node.cores.clone(),
        disks: node.disks.iter().copied().collect(),
        zone: node.zone.clone(),
        rack: node.rack.clone(),
        group: node.group,
        draining: node.drain.is_some(),
        removed: node.removed,
        condition: NodeCondition::Fine,
        detail: node.drain.as_ref().and_then(|drain| drain.reason.clone()),
        status: String::new(),
        rdma_links: 0,
        tcp_links: 0,
        software: None,
    }
}

fn disk_info(id: DiskId, disk: &Disk) -> DiskInfo {
    DiskInfo {
        id,
        uuid: disk.uuid,
        node: disk.node,
        path: disk.path.clone(),
        capacity: disk.capacity,
        used: None,
        shards: disk.shards,
        replicas: disk.needed(),
        state: disk.state(),
        reason: disk.reason().map(Into::into),
        class: disk.class,
        weight: disk.weight,
        removed: disk.removed,
        load: DiskLoad::default(),
        status: String::new(),
    }
}
