//! Storage daemons join with their disks, and come back.

use crate::cluster::features::{software_weight, validate_software};
use crate::cluster::generations::validate_seen;
use crate::limits::*;
use crate::machine::{
    Answer, CALLERS, Change, Disk, NODE_FEATURES, Node, REINSTALLS, State, Thing, conflict, fenced, invalid, no_space,
    one_changed, unavailable, validate_address, validate_name,
};
use levee_proto::api::{DiskClass, EventKind, FULL_WEIGHT, Problem, RegisterDisk, RegisterNode, Registered, ThingKind};
use levee_proto::{DiskId, NodeId};
use std::collections::BTreeSet;
use uuid::Uuid;

impl Change for RegisterNode {
    type Answer = Registered;
    const LEVEL: u32 = 1;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("node", &self.name)?;
        validate_address("admin_url", &self.admin_url)?;
        if self.cores.len() > MAX_CORES_PER_NODE || self.disks.len() > MAX_DISKS_PER_NODE {
            return Err(invalid(format!(
                "node '{}' has {} cores and {} disks: at most {MAX_CORES_PER_NODE} and {MAX_DISKS_PER_NODE} are \
                 allowed",
                self.name,
                self.cores.len(),
                self.disks.len()
            )));
        }
        if self.cores.is_empty() && !self.disks.is_empty() {
            return Err(invalid(format!(
                "node '{}' brings disks but no data link to reach them: name its cores",
                self.name
            )));
        }
        self.cores.iter().try_for_each(|core| validate_address("core's address", core))?;
        validate_locks(&self.locks)?;
        self.disks.iter().try_for_each(validate_disk)?;
        self.zone.iter().try_for_each(|zone| validate_name("zone", zone))?;
        self.rack.iter().try_for_each(|rack| validate_name("rack", rack))?;
        validate_seen(&self.seen)?;
        self.software.iter().try_for_each(validate_software)?;
        let uuids: BTreeSet<Uuid> = self.disks.iter().map(|d| d.uuid).collect();
        if uuids.len() < self.disks.len() {
            return Err(invalid(format!("node '{}' names the same disk uuid twice: was a disk copied?", self.name)));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        let disks: usize = self.disks.iter().map(|d| d.path.len() + 128).sum();
        let software = self.software.as_ref().map_or(0, software_weight);
        disks + software + self.seen.disks.len() * 64 + self.cores.iter().map(|c| c.len() + 4).sum::<usize>()
    }

    fn level(&self) -> u32 {
        let classed = self.disks.iter().any(|disk| disk.class != DiskClass::default());
        match () {
            () if self.software.is_some() => NODE_FEATURES,
            () if !self.seen.is_nothing() => CALLERS,
            () if self.zone.is_some() || self.rack.is_some() || classed => 2,
            () => 1,
        }
    }

    fn apply(&self, state: &mut State) -> Result<Registered, Problem> {
        let cluster = state.check_cluster(self)?;
        let known = state.index.node_by_name.get(&self.name).copied();
        state.check_incarnation(known, self)?;
        state.check_features(self)?;
        let (removed, present) = state.check_not_removed(known, self)?;
        for disk in &present {
            state.check_disk(known, disk)?;
        }
        if known.is_none() && state.tables.nodes.len() >= MAX_NODES {
            return Err(no_space(format!(
                "node '{}' cannot join: the cluster has reached its limit of {MAX_NODES} nodes",
                self.name
            )));
        }

        state.heed(&self.seen, &self.name);
        let node = known.unwrap_or_else(|| state.add_node(self));
        state.cancel_removal(node);
        let disks: Vec<DiskId> =
            present.into_iter().map(|disk| state.upsert_disk(node, disk, self.seen.disks.get(&disk.uuid))).collect();
        state.await_node(node);
        let running = state.node(node).filter(|it| it.incarnation == self.incarnation);
        let opened = disks.iter().copied().filter(|disk| running.is_none_or(|node| !node.disks.contains(disk)));
        state.doubt_volumes_on(node, &opened.collect::<Vec<_>>());
        let links_changed = state.update_node(node, self, disks.iter().copied().collect());
        if known.is_none() || links_changed {
            state.touch_all();
        }
        let removed = removed.into_iter().map(|disk| disk.uuid).collect();
        Ok(Registered { cluster, node, disks, removed })
    }

    fn things(&self, answer: &Answer, _: &State) -> Vec<Thing> {
        let disks = if let Answer::Registered(registered) = answer { &registered.disks[..] } else { &[] };
        let disks = disks.iter().flat_map(|disk| one_changed(ThingKind::Disk, disk));
        disks.chain(one_changed(ThingKind::Node, &self.name)).collect()
    }
}

/// Checks what a daemon says of its locks.
pub fn validate_locks(locks: &[String]) -> Result<(), Problem> {
    if locks.len() > MAX_LOCKS {
        return Err(invalid(format!("{} locks of one daemon: at most {MAX_LOCKS} are allowed", locks.len())));
    }
    locks.iter().try_for_each(|lock| validate_address("lock", lock))
}

fn validate_disk(d: &RegisterDisk) -> Result<(), Problem> {
    validate_address("disk's path", &d.path)?;
    if !(1..=MAX_SHARDS).contains(&d.shards) {
        return Err(invalid(format!("disk {} has {} shards: 1 to {MAX_SHARDS} are allowed", d.path, d.shards)));
    }
    if d.capacity > MAX_DISK_CAPACITY {
        return Err(invalid(format!("disk {} of {} bytes is larger than {MAX_DISK_CAPACITY}", d.path, d.capacity)));
    }
    Ok(())
}

impl State {
    /// The daemon's disks must not belong to another cluster.
    fn check_cluster(&self, request: &RegisterNode) -> Result<Uuid, Problem> {
        let cluster = self
            .tables
            .cluster
            .ok_or_else(|| unavailable("the cluster is not initialized yet: try again in a moment"))?;
        match request.cluster {
            Some(other) if other != cluster => Err(conflict(format!(
                "node '{}' belongs to cluster {other}, this is cluster {cluster}: \
                     point it at its own meta servers, or give it empty disks",
                request.name
            ))),
            _ => Ok(cluster),
        }
    }

    /// A message of an earlier process that arrives late must not take the node over from its successor.
    fn check_incarnation(&self, known: Option<NodeId>, request: &RegisterNode) -> Result<(), Problem> {
        match known.and_then(|id| self.tables.nodes.get(&id)) {
            Some(node) if node.retired.contains(&request.incarnation) => Err(fenced(format!(
                "another daemon has registered as node '{}' since: this one must stop",
                request.name
            ))),
            _ => Ok(()),
        }
    }

    /// What has left the cluster, or is leaving it, does not come back as it is. Tells such disks from the others.
    fn check_not_removed<'a>(
        &self,
        known: Option<NodeId>,
        request: &'a RegisterNode,
    ) -> Result<(Vec<&'a RegisterDisk>, Vec<&'a RegisterDisk>), Problem> {
        if known
            .and_then(|id| self.tables.nodes.get(&id))
            .is_some_and(|node| node.removed && !self.is_reinstalled(node, request))
        {
            return Err(conflict(format!(
                "node '{}' was removed from the cluster, and its copies are being re-replicated: stop its daemon, or \
                 add the host again with empty disks",
                request.name
            )));
        }
        if let Some(path) = known.and_then(|id| self.replacement_path(self.node(id)?, request)) {
            return Err(conflict(format!(
                "each disk of this daemon was removed, and node '{}' has {path} instead: start the daemon with that \
                 disk, or leave it stopped if its host was replaced",
                request.name
            )));
        }
        let (removed, present): (Vec<_>, Vec<_>) =
            request.disks.iter().partition(|disk| self.tables.removed_disks.contains(&disk.uuid));
        // A daemon that starts with only removed disks may be a removed node. A running one can be given new disks.
        let is_running = known.and_then(|id| self.node(id)).is_some_and(|node| node.incarnation == request.incarnation);
        let may_stay = !present.is_empty() || (is_running && self.level() >= REINSTALLS);
        match removed.first() {
            Some(disk) if !request.leave_out_removed || !may_stay => Err(conflict(format!(
                "disk {} ({}) was removed from the cluster: format it again to use it, or start the daemon without it",
                disk.uuid, disk.path
            ))),
            _ => Ok((removed, present)),
        }
    }

    /// Without a spare node, the removal can end only if this host takes the copies.
    fn is_reinstalled(&self, node: &Node, request: &RegisterNode) -> bool {
        self.level() >= REINSTALLS
            && request.incarnation != node.incarnation
            && !request.disks.is_empty()
            && request.disks.iter().all(|disk| !self.index.disk_by_uuid.contains_key(&disk.uuid))
    }

    /// The path of a disk that the node keeps, if a starting daemon has only disks that are leaving. That is the old
    /// host after a reinstall, or a daemon that crashed while it added the disk. The running daemon is exempt: it drops
    /// a new disk whose registration timed out.
    fn replacement_path(&self, node: &Node, request: &RegisterNode) -> Option<&str> {
        let is_leaving = |id: &DiskId| self.disk(*id).is_some_and(|disk| disk.removed);
        let is_replaced = self.level() >= REINSTALLS
            && request.incarnation != node.incarnation
            && !request.disks.is_empty()
            && request.disks.iter().all(|disk| self.index.disk_by_uuid.get(&disk.uuid).is_some_and(is_leaving));
        let kept = node.disks.iter().filter_map(|id| self.disk(*id)).find(|disk| !disk.removed);
        kept.filter(|_| is_replaced).map(|disk| disk.path.as_str())
    }

    /// The old disks of a reinstalled node still leave once their copies are replaced.
    fn cancel_removal(&mut self, id: NodeId) {
        let Some(node) = self.tables.nodes.get_mut(&id).filter(|node| node.removed) else { return };
        (node.removed, node.drain, node.portal, node.other_portals) = (false, None, None, Vec::new());
        self.tell(EventKind::Node, self.node_name(id), "has joined the cluster again, with new disks");
    }

    fn check_disk(&self, node: Option<NodeId>, disk: &RegisterDisk) -> Result<(), Problem> {
        let Some(known) = self.index.disk_by_uuid.get(&disk.uuid).and_then(|id| self.tables.disks.get(id)) else {
            return Ok(());
        };
        if Some(known.node) != node {
            return Err(conflict(format!(
                "disk {} ({}) belongs to node '{}': start it there, or format it again to use it here",
                disk.uuid,
                disk.path,
                self.node_name(known.node)
            )));
        }
        if known.shards != disk.shards {
            return Err(conflict(format!(
                "disk {} ({}) was registered with {} shards and now has {}: the number is fixed when it is formatted",
                disk.uuid, disk.path, known.shards, disk.shards
            )));
        }
        Ok(())
    }

    fn add_node(&mut self, request: &RegisterNode) -> NodeId {
        // One that a lost state has taken in keeps the id that is on its disks.
        let free = request.seen.node.filter(|id| id.0 > 0 && !self.tables.nodes.contains_key(id));
        let id = free.unwrap_or_else(|| self.tables.last.next_node());
        self.index.node_by_name.insert(request.name.clone(), id);
        let node = Node {
            name: request.name.clone(),
            incarnation: request.incarnation,
            retired: Vec::new(),
            admin_url: request.admin_url.clone(),
            cores: request.cores.clone(),
            disks: BTreeSet::new(),
            revision: 0,
            zone: request.zone.clone(),
            rack: request.rack.clone(),
            group: None,
            drain: None,
            removed: false,
            software: None,
            portal: None,
            other_portals: Vec::new(),
        };
        self.tables.nodes.insert(id, node);
        self.join_group(id);
        self.tell(EventKind::Node, &request.name, "has joined the cluster");
        id
    }

    /// `own`: the id that the disk says it has.
    fn upsert_disk(&mut self, node: NodeId, disk: &RegisterDisk, own: Option<&DiskId>) -> DiskId {
        if let Some(&id) = self.index.disk_by_uuid.get(&disk.uuid) {
            if let Some(known) = self.tables.disks.get_mut(&id) {
                known.path.clone_from(&disk.path);
                known.capacity = disk.capacity;
                known.class = disk.class;
            }
            return id;
        }
        let free = own.copied().filter(|id| id.0 > 0 && self.tables.disks.get(id).is_none());
        let id = free.unwrap_or_else(|| self.tables.last.next_disk());
        self.index.disk_by_uuid.insert(disk.uuid, id);
        let record = Disk {
            uuid: disk.uuid,
            node,
            path: disk.path.clone(),
            capacity: disk.capacity,
            shards: disk.shards,
            placed: 0,
            deletes: BTreeSet::new(),
            retired: Default::default(),
            drain: self.tables.nodes.get(&node).and_then(|n| n.drain.clone()),
            death: None,
            class: disk.class,
            weight: FULL_WEIGHT,
            removed: false,
        };
        self.index.shards.add_disk(id, &record);
        self.tables.disks.insert(id, record);
        self.tell(
            EventKind::Disk,
            id.to_string(),
            format!("{} of node '{}' has joined", disk.path, self.node_name(node)),
        );
        id
    }

    /// Takes over what the daemon says about itself; whether other nodes must hear of it.
    fn update_node(&mut self, id: NodeId, request: &RegisterNode, disks: BTreeSet<DiskId>) -> bool {
        let Some(node) = self.tables.nodes.get_mut(&id) else { return false };
        if node.incarnation != request.incarnation {
            node.retired.push(node.incarnation);
            if node.retired.len() > MAX_RETIRED_INCARNATIONS {
                node.retired.remove(0);
            }
            node.incarnation = request.incarnation;
        }
        node.admin_url.clone_from(&request.admin_url);
        let changed = node.cores != request.cores || node.disks != disks;
        node.software.clone_from(&request.software);
        node.zone.clone_from(&request.zone);
        node.rack.clone_from(&request.rack);
        node.cores.clone_from(&request.cores);
        node.disks = disks;
        changed
    }
}
