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
    /// Volumes whose user's attachment is suspended, by the user's node.
    pub suspended: BTreeSet<(NodeId, VolumeId)>,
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
            evacuate: tables.disks.iter().filter_map(|(id, d)| Some((*id, leaving(d)?))).collect(),
            retiring: tables.disks.iter().filter(|(_, d)| !d.retired.is_empty()).map(|(id, _)| *id).collect(),
            tallies: Tallies::of(tables),
            shards: ShardCounts::of(tables),
            keys: tables.keys.by_age.iter().map(|(n, r)| ((r.key.clone(), r.part), *n)).collect(),
            ..Index::default()
        };
        tables.volumes.iter().for_each(|(id, volume)| index.set_listed(*id, volume, true));
        index
    }

    /// Adds or removes all entries that follow from a volume's record.
    pub(super) fn set_listed(&mut self, id: VolumeId, volume: &Volume, is_listed: bool) {
        let (history, attachment) = (volume.history(), volume.attachment.as_ref());
        let sets = [
            (&mut self.repairs, attachment.is_some_and(|attachment| attachment.repair)),
            (&mut self.failed_over, volume.user().is_some_and(|user| user.home.is_some())),
            (&mut self.migrating, volume.migration.is_some()),
            (&mut self.snapshotted, !history.snapshots.is_empty()),
            (&mut self.chores, history.has_chores()),
            (&mut self.backups, history.restore.is_some()),
            (&mut self.changing, volume.storage_change.is_some()),
            (&mut self.iscsi, volume.iscsi.is_some()),
        ];
        sets.into_iter().filter(|(_, is_member)| *is_member).for_each(|(set, _)| note(set, id, is_listed));
        if let Some(trashed) = &volume.trashed {
            note(&mut self.trash, (trashed.since_ms, id), is_listed);
        }
        if let Some(user) = &volume.suspended {
            note(&mut self.suspended, (user.node, id), is_listed);
        }
        if let Some(attachment) = attachment {
            let served = self.attached.entry(attachment.node).or_default();
            note(served, id, is_listed);
            if served.is_empty() {
                self.attached.remove(&attachment.node);
            }
        }
        if is_listed {
            self.volume_by_name.insert(volume.name.clone(), id);
            self.provisioned += volume.promised();
        } else {
            self.volume_by_name.remove(&volume.name);
            self.provisioned -= volume.promised();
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
