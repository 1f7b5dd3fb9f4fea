//! Snapshots that are attached for reading.
//!
//! A *reader* serves one: a volume without chunks of its own, named `VOLUME@NAME` as the snapshot is, whose parent the
//! snapshot is, and which nothing can be written to. It comes with the command that attaches the snapshot and goes with
//! the one that detaches it, so there is never one that nobody uses; users cannot name a volume so. To gateways it is a
//! clone like others. The snapshot is not deleted under it: that is refused until it is detached.

use crate::limits::MAX_VOLUMES;
use crate::machine::{DEEP_READERS, Operation, Parent, State, Volume, check_not_point, conflict, no_space};
use levee_proto::api::{EventKind, Problem, SnapshotName, VolumeInfo};
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeSet;

impl State {
    /// The node to attach the volume to; `None`: it is attached as it should be.
    pub(crate) fn free_node(
        &self,
        name: &str,
        id: Option<VolumeId>,
        wanted: Option<&str>,
        alive: &BTreeSet<NodeId>,
    ) -> Result<Option<NodeId>, Problem> {
        let wanted = wanted.map(|n| self.node_id(n)).transpose()?;
        let current = id.and_then(|id| self.tables.volumes.get(&id)?.user()).map(|a| a.node);
        match (current, wanted) {
            (Some(current), Some(other)) if other != current => Err(conflict(format!(
                "volume '{name}' is attached to node '{}': detach it first",
                self.node_name(current)
            ))),
            (Some(_), _) => Ok(None),
            (None, Some(node)) if !alive.contains(&node) => Err(conflict(format!(
                "volume '{name}' cannot be attached to node '{}', which is down: start its daemon, or choose another \
                 node",
                self.node_name(node)
            ))),
            (None, Some(node)) if !self.takes_volumes(node) => Err(conflict(format!(
                "volume '{name}' cannot be attached to node '{0}', which is being drained: choose another node, or \
                 `levee node undrain {0}`",
                self.node_name(node)
            ))),
            (None, Some(node)) => Ok(Some(node)),
            (None, None) => self.least_attached(alive).map(Some).ok_or_else(|| {
                conflict(format!("volume '{name}' cannot be attached: no node is up; start a storage daemon"))
            }),
        }
    }

    /// As attaching a volume, of a snapshot: its reader is made, if it has none.
    pub(crate) fn attach_snapshot(
        &mut self,
        name: &SnapshotName,
        node: Option<&str>,
        alive: &BTreeSet<NodeId>,
    ) -> Result<VolumeInfo, Problem> {
        let id = self.user_volume_id(&name.volume)?;
        let (version, snapshot) = self.snapshot(id, name)?;
        check_not_point(name, snapshot)?;
        self.check_usable(name, snapshot)?;
        self.admit(id, Operation::Read)?;
        if let Some(node) = self.free_node(&name.to_string(), snapshot.reader, node, alive)? {
            let reader = self.create_reader(name, Parent { volume: id, version })?;
            self.set_attachment(reader, node, false);
            self.tell(
                EventKind::Snapshot,
                name.to_string(),
                format!("was attached to node '{}'", self.node_name(node)),
            );
        }
        self.snapshot_as_volume(name)
    }

    pub(crate) fn create_reader(&mut self, name: &SnapshotName, parent: Parent) -> Result<VolumeId, Problem> {
        let of = &self.tables.volumes[&parent.volume];
        // A reader has no clones, so it adds only one level, and gateways of every release accept that.
        if self.level() < DEEP_READERS {
            self.check_depth(of)?;
        }
        if self.tables.volumes.len() >= MAX_VOLUMES {
            return Err(no_space(format!(
                "snapshot {name} cannot be attached: the cluster has reached its limit of {MAX_VOLUMES} volumes"
            )));
        }
        let size = of.history().snapshots[&parent.version].size;
        let reader = Volume {
            geometry: of.geometry,
            parent: Some(parent),
            read_only: true,
            class: of.class,
            ..Volume::new(name.to_string(), size, of.copies, of.min_copies)
        };
        let id = self.tables.last.next_volume();
        self.insert_volume(id, reader);
        self.update_snapshot(parent, |snapshot| snapshot.reader = Some(id));
        Ok(id)
    }

    /// Its reader goes. Detaching a snapshot that is not attached is no change.
    pub(crate) fn detach_snapshot(&mut self, name: &SnapshotName) -> Result<VolumeInfo, Problem> {
        let mut info = self.snapshot_as_volume(name)?;
        if info.attachment.take().is_some() {
            if let Some(parent) = self.remove_volume(info.id) {
                self.update_snapshot(parent, |snapshot| snapshot.reader = None);
            }
            self.tell(EventKind::Snapshot, name.to_string(), "was detached");
        }
        Ok(info)
    }
}
