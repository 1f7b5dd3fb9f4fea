//! The look-ups derived from the records.

use crate::machine::records::keys::Name;
use crate::machine::records::nodes::Disk;
use crate::machine::records::tables::Tables;
use crate::machine::records::volumes::Volume;
use crate::machine::shard_counts::ShardCounts;
use crate::machine::tallies::Tallies;
use levee_proto::api::DiskState;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Look-ups by name and uuid. Always what [`Index::of`] makes of the tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    pub node_by_name: BTreeMap<String, NodeId>,
    pub disk_by_uuid: BTreeMap<Uuid, DiskId>,
    pub volume_by_name: BTreeMap<String, VolumeId>,
    /// Attached volumes of each node that has any.
    pub attached: BTreeMap<NodeId, BTreeSet<VolumeId>>,
    /// Volumes that are attached for repair.
    pub repairs: BTreeSet<VolumeId>,
    /// Volumes whose attachment has a home to return to.
    pub failed_over: BTreeSet<VolumeId>,
    /// Volumes with a pending migration.
    pub migrating: BTreeSet<VolumeId>,
    /// Disks that are not in service and hold replicas of chunks that exist.
    pub evacuate: BTreeMap<DiskId, DiskState>,
    /// Disks with retired replicas.
    pub retiring: BTreeSet<DiskId>,
    /// Volumes with snapshots.
    pub snapshotted: BTreeSet<VolumeId>,
    /// Volumes whose gateway has something to do about versions.
    pub chores: BTreeSet<VolumeId>,
    /// Backups that volumes begin with.
    pub backups: BTreeSet<VolumeId>,
    /// Volumes whose class or copies are changing.
    pub changing: BTreeSet<VolumeId>,
    /// Volumes with a record for iSCSI.
    pub iscsi: BTreeSet<VolumeId>,
    /// What all volumes may come to take of the disks, bytes.
    pub provisioned: u128,
    pub tallies: Tallies,
    pub shards: ShardCounts,
    /// Numbers of what is remembered by idempotency keys.
    pub keys: BTreeMap<Name, u64>,
    /// Volumes in the trash, by the time of their deletion.
    pub trash: BTreeSet<(u64, VolumeId)>,
}

impl Index {
    pub fn of(tables: &Tables) -> Index {
        let mut index = Index {
            node_by_name: tables.nodes.iter().map(|(id, n)| (n.name.clone(), *id)).collect(),
            disk_by_uuid: tables.disks.iter().map(|(id, d)| (d.uuid, *id)).collect(),
            volume_by_name: tables.volumes.iter().map(|(id, v)| (v.name.clone(), *id)).collect(),
            attached: BTreeMap::new(),
            repairs: BTreeSet::new(),
            migrating: tables.volumes.iter().filter(|(_, v)| v.migration.is_some()).map(|(id, _)| *id).collect(),
            failed_over: BTreeSet::new(),
            evacuate: tables.disks.iter().filter_map(|(id, d)| Some((*id, leaving(d)?))).collect(),
            retiring: tables.disks.iter().filter(|(_, d)| !d.retired.is_empty()).map(|(id, _)| *id).collect(),
            snapshotted: BTreeSet::new(),
            chores: BTreeSet::new(),
            backups: BTreeSet::new(),
            changing: BTreeSet::new(),
            iscsi: BTreeSet::new(),
            trash: tables.volumes.iter().filter_map(|(id, v)| Some((v.trashed.as_ref()?.since_ms, *id))).collect(),
            tallies: Tallies::of(tables),
            shards: ShardCounts::of(tables),
            provisioned: tables.volumes.values().map(Volume::promised).sum(),
            keys: tables.keys.by_age.iter().map(|(n, r)| ((r.key.clone(), r.part), *n)).collect(),
        };
        for (id, volume) in tables.volumes.iter() {
            if let Some(attachment) = &volume.attachment {
                index.attach(attachment.node, *id, attachment.repair);
                index.note_home(*id, attachment.home);
            }
            index.note_history(*id, volume);
        }
        index
    }

    pub fn attach(&mut self, node: NodeId, volume: VolumeId, repair: bool) {
        self.attached.entry(node).or_default().insert(volume);
        if repair {
            self.repairs.insert(volume);
        }
    }

    pub fn note_home(&mut self, id: VolumeId, home: Option<NodeId>) {
        note(&mut self.failed_over, id, home.is_some());
    }

    pub fn note_history(&mut self, id: VolumeId, volume: &Volume) {
        let history = volume.history();
        note(&mut self.snapshotted, id, !history.snapshots.is_empty());
        note(&mut self.chores, id, history.has_chores());
        note(&mut self.backups, id, history.restore.is_some());
        note(&mut self.changing, id, volume.storage_change.is_some());
        note(&mut self.iscsi, id, volume.iscsi.is_some());
    }

    pub fn forget_history(&mut self, id: VolumeId) {
        note(&mut self.snapshotted, id, false);
        note(&mut self.chores, id, false);
        note(&mut self.backups, id, false);
        note(&mut self.changing, id, false);
        note(&mut self.iscsi, id, false);
    }

    pub fn detach(&mut self, node: NodeId, volume: VolumeId) {
        self.repairs.remove(&volume);
        self.failed_over.remove(&volume);
        if let Some(volumes) = self.attached.get_mut(&node) {
            volumes.remove(&volume);
            if volumes.is_empty() {
                self.attached.remove(&node);
            }
        }
    }
}

pub(crate) fn note<T: Ord>(set: &mut BTreeSet<T>, id: T, is_in: bool) {
    if is_in {
        set.insert(id);
    } else {
        set.remove(&id);
    }
}

/// What the disk is if its replicas are to be put elsewhere.
pub(crate) fn leaving(disk: &Disk) -> Option<DiskState> {
    Some(disk.state()).filter(|state| *state != DiskState::InService && disk.needed() > 0)
}
