//! Volumes in the API's terms. What their gateways report is for the caller to fill in.

use crate::machine::records::history::Parent;
use crate::machine::records::volumes::{StorageChange, Volume};
use crate::machine::refusals::no_volume;
use crate::machine::state::State;
use levee_proto::api::{
    Attachment, ChunkInfo, MigrationInfo, ParentName, Problem, Scope, SnapshotName, StorageProgress, VolumeInfo,
};
use levee_proto::{Epoch, Version, VolumeId};
use std::ops::Bound;

impl State {
    pub fn volume(&self, id: VolumeId) -> Option<&Volume> {
        self.tables.volumes.get(&id)
    }

    /// All volumes, those that users do not see included.
    pub fn volume_ids(&self) -> impl Iterator<Item = VolumeId> + '_ {
        self.tables.volumes.iter().map(|(id, _)| *id)
    }

    /// The volumes with a higher id, in ascending order.
    pub fn volumes_above(&self, id: VolumeId) -> impl Iterator<Item = (VolumeId, &Volume)> + '_ {
        let range = (std::ops::Bound::Excluded(id), std::ops::Bound::Unbounded);
        self.tables.volumes.range(range).map(|(id, volume)| (*id, volume))
    }

    /// How many volumes users see in lists: without images, attached snapshots and internal ones.
    pub fn listed_volumes(&self) -> usize {
        self.tables.volumes.iter().filter(|(_, v)| !v.is_hidden() && !v.read_only && !v.is_image()).count()
    }

    /// At most `limit` volumes whose names come after `after`, in order of name.
    pub fn volumes_after(&self, after: &str, limit: usize) -> Vec<VolumeInfo> {
        self.volumes_in(Scope::CLUSTER, after, limit)
    }

    /// The same within a scope.
    pub fn volumes_in(&self, scope: Scope<'_>, after: &str, limit: usize) -> Vec<VolumeInfo> {
        self.ids_by_name(scope, after).take(limit).filter_map(|id| self.volume_info(id).ok()).collect()
    }

    /// The volumes in a scope that users see, after the name that the caller knows as `after`.
    pub(crate) fn ids_by_name(&self, scope: Scope<'_>, after: &str) -> impl Iterator<Item = VolumeId> {
        let prefix = scope.prefix();
        // Names of hidden volumes begin with '.', all others come after '/'.
        let above = (Bound::Excluded(format!("{prefix}{}", after.max("/"))), Bound::Unbounded);
        let near = self.index.volume_by_name.range(above).take_while(move |(name, _)| name.starts_with(&prefix));
        near.filter(move |(name, _)| scope.covers(name)).map(|(_, id)| *id).filter(|id| !self.reads_point(*id))
    }

    pub fn volume_named(&self, name: &str) -> Result<VolumeInfo, Problem> {
        if let Some(snapshot) = SnapshotName::parse(name) {
            return self.snapshot_as_volume(&snapshot);
        }
        self.volume_info(self.user_volume_id(name)?)
    }

    /// The snapshot as the volume that it is while it is attached, whether it is or not.
    pub(crate) fn snapshot_as_volume(&self, name: &SnapshotName) -> Result<VolumeInfo, Problem> {
        let id = self.user_volume_id(&name.volume)?;
        let (_, snapshot) = self.snapshot(id, name)?;
        if let Some(reader) = snapshot.reader {
            let (labels, protected) = (snapshot.labels.clone(), snapshot.protected);
            return Ok(VolumeInfo { labels, protected, ..self.volume_info(reader)? });
        }
        let volume = &self.tables.volumes[&id];
        Ok(VolumeInfo {
            id: VolumeId(0),
            name: name.to_string(),
            size: snapshot.size,
            copies: volume.copies,
            min_copies: volume.min_copies,
            epoch: Epoch(0),
            version: Version::FIRST,
            geometry: volume.geometry,
            chunks: 0,
            attachment: None,
            migration: None,
            last_migration: None,
            parent: Some(ParentName { volume: Some(name.volume.clone()), id, snapshot: name.snapshot.clone() }),
            snapshots: 0,
            flattening: false,
            restoring: None,
            read_only: true,
            class: volume.class,
            storage_change: None,
            job: None,
            image: false,
            labels: snapshot.labels.clone(),
            protected: snapshot.protected,
            failover: volume.failover.clone(),
            seizures: None,
            writer: None,
            last_backup: None,
            cold: None,
            replication: None,
            iscsi: None,
            identity: None,
            encryption: self.encryption(id),
            status: String::new(),
            qos: self.volume_qos(id),
            redundancy: None,
            space: None,
        })
    }

    pub(crate) fn volume_info(&self, id: VolumeId) -> Result<VolumeInfo, Problem> {
        let volume = self.tables.volumes.get(&id).ok_or_else(|| no_volume(id))?;
        let attachment = volume.user().or(volume.attachment.as_ref()).map(|a| Attachment {
            node: a.node,
            node_name: self.node_name(a.node),
            attachment: a.id,
            repair: a.repair,
            report: None,
            continues: a.continues,
            home: a.home.map(|home| self.node_name(home)),
            temporary: volume.temporary_use(),
        });
        Ok(VolumeInfo {
            id,
            name: volume.name.clone(),
            size: volume.size,
            copies: volume.copies,
            min_copies: volume.min_copies,
            epoch: volume.epoch,
            version: volume.version,
            geometry: volume.geometry,
            chunks: u32::try_from(volume.chunks.len()).unwrap_or(u32::MAX),
            attachment,
            last_migration: volume.last_migration,
            migration: volume.migration.as_ref().map(|pending| {
                Box::new(MigrationInfo {
                    id: pending.target.tenure,
                    source: self.node_name(pending.source.node),
                    source_tenure: pending.source.tenure,
                    target: self.node_name(pending.target.node),
                    socket: pending.socket.clone(),
                })
            }),
            parent: self.parent_name(volume),
            snapshots: volume.history().listed_snapshots(),
            flattening: volume.history().flatten,
            restoring: self.restoring_from(volume),
            read_only: volume.read_only,
            class: volume.class,
            storage_change: volume.storage_change.as_deref().map(progress),
            job: self.job(id).cloned().map(Box::new),
            image: volume.is_image(),
            identity: (!volume.read_only).then(|| Box::new(self.identity(id))),
            labels: volume.labels.clone(),
            protected: volume.protected,
            failover: self.failover_of(volume).map(String::from),
            seizures: volume.seizures,
            writer: volume.writer,
            last_backup: volume.last_backup.clone(),
            cold: self.cold_info(volume),
            replication: self.volume_replication(id),
            iscsi: self.iscsi_info(id),
            encryption: self.encryption(id),
            status: String::new(),
            qos: self.volume_qos(id),
            redundancy: None,
            space: None,
        })
    }

    pub(crate) fn parent_name(&self, volume: &Volume) -> Option<ParentName> {
        let Parent { volume: id, version } = volume.parent?;
        let parent = self.tables.volumes.get(&id)?;
        let snapshot = parent.history().snapshots.get(&version)?.name.clone();
        Some(ParentName { volume: (!parent.is_hidden()).then(|| parent.name.clone()), id, snapshot })
    }

    /// The chunks at these positions, in the order asked for.
    pub(crate) fn chunk_infos(&self, id: VolumeId, indexes: &[u32]) -> Vec<ChunkInfo> {
        let Some(volume) = self.tables.volumes.get(&id) else { return Vec::new() };
        // The gateway may not have heard of a change of `min_copies` yet.
        let info = |index: &u32| {
            let chunk = volume.chunks.get(index)?;
            let quorum = self.records_quorums().then(|| volume.quorum_of(chunk));
            Some(ChunkInfo { quorum, ..self.chunk_info(*index, chunk) })
        };
        indexes.iter().filter_map(info).collect()
    }
}

fn progress(change: &StorageChange) -> Box<StorageProgress> {
    Box::new(StorageProgress { started_ms: change.started_ms, chunks_left: None, paused: change.paused.clone() })
}
