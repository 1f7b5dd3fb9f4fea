//! Copies that nothing needs any more. They wait on their disks' delete lists until their nodes confirm that they are
//! gone: only then is their place given out again.

use crate::limits::MAX_DELETES;
use crate::machine::{Change, Chunk, Parent, State, invalid};
use levee_proto::api::{Problem, ReplicaPlace, ReplicaRef};
use levee_proto::{ChunkId, DiskId, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The node's disks hold these replicas no more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmDeleted {
    pub node: NodeId,
    pub replicas: Vec<ReplicaRef>,
}

impl Change for ConfirmDeleted {
    type Answer = ();
    const LEVEL: u32 = 1;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        let count = self.replicas.len();
        if count <= MAX_DELETES {
            return Ok(());
        }
        Err(invalid(format!("{count} deleted replicas in one message: at most {MAX_DELETES} are allowed")))
    }

    fn weight(&self) -> usize {
        self.replicas.len() * 64
    }

    /// Repeats and strangers are ignored: a confirmation may be sent twice.
    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let ConfirmDeleted { node, replicas } = self;
        let node = *node;
        let mut changed = false;
        for replica in replicas {
            let Some(disk) = state.tables.disks.get_mut(&replica.disk).filter(|d| d.node == node) else { continue };
            if disk.deletes.remove(replica) {
                state.uncount_copy(replica.disk, replica.chunk);
                changed = true;
                // Only after a recovery: the lost part had released it.
                state.release_retired([(replica.disk, replica.chunk)]);
            }
        }
        if changed {
            state.touch(node);
        }
        Ok(())
    }
}

impl State {
    /// Whether any of these is still waiting to be deleted on the node: if not, confirming is a no-op.
    pub fn awaits_deletion(&self, node: NodeId, replicas: &[ReplicaRef]) -> bool {
        replicas.iter().any(|r| self.tables.disks.get(&r.disk).is_some_and(|d| d.node == node && d.deletes.contains(r)))
    }

    pub(crate) fn release<'a>(&mut self, chunks: impl Iterator<Item = &'a Chunk>) {
        self.delete_replicas(chunks.flat_map(Chunk::places).collect());
    }

    /// Only this and [`State::uncount_copy`] change how many copies a disk and its shards have.
    pub(crate) fn count_copy(&mut self, disk: DiskId, chunk: ChunkId) {
        self.tables.disks.get_mut(&disk).into_iter().for_each(|disk| disk.placed += 1);
        self.index.shards.add(disk, chunk);
    }

    pub(crate) fn uncount_copy(&mut self, disk: DiskId, chunk: ChunkId) {
        self.tables.disks.get_mut(&disk).into_iter().for_each(|disk| disk.placed -= 1);
        self.index.shards.remove(disk, chunk);
    }

    /// Counts new replicas or fragments on their disks.
    pub(crate) fn count_placed(&mut self, new: impl Iterator<Item = (ChunkId, ReplicaPlace)>) {
        let mut disks = Vec::new();
        for (chunk, place) in new {
            self.count_copy(place.disk, chunk);
            disks.push(place.disk);
        }
        self.refresh_evacuation(disks);
    }

    /// In a recovery: these replicas or fragments are not needed as far as the state knows, and are not deleted.
    pub(crate) fn forget_placed(&mut self, old: impl Iterator<Item = (ChunkId, ReplicaPlace)>) {
        let old: Vec<_> = old.collect();
        self.release_orphans(old.iter().map(|(chunk, _)| *chunk));
        let (disks, replicas): (Vec<DiskId>, Vec<ReplicaId>) =
            old.iter().map(|(_, place)| (place.disk, place.replica)).unzip();
        old.iter().for_each(|(chunk, place)| self.uncount_copy(place.disk, *chunk));
        self.finish_moves(&replicas);
        self.refresh_evacuation(disks.iter().copied());
        self.forget_empty_disks(disks);
    }

    /// A newer replica of the chunk on the disk replaces the earlier ones there.
    pub(crate) fn forget_earlier_deletes(&mut self, disk: DiskId, chunk: ChunkId) {
        self.release_retired([(disk, chunk)]);
        self.forget_deletes(disk, chunk);
    }

    pub(crate) fn forget_deletes(&mut self, id: DiskId, chunk: ChunkId) {
        let Some(disk) = self.tables.disks.get_mut(&id) else { return };
        let count = disk.deletes.extract_if(.., |deleted| deleted.chunk == chunk).count();
        (0..count).for_each(|_| self.uncount_copy(id, chunk));
    }

    /// Puts the replicas on their disks' delete lists.
    pub(crate) fn delete_replicas(&mut self, gone: Vec<(ChunkId, ReplicaPlace)>) {
        self.release_orphans(gone.iter().map(|(chunk, _)| *chunk));
        let replicas: Vec<ReplicaId> = gone.iter().map(|(_, place)| place.replica).collect();
        let mut disks: BTreeMap<DiskId, NodeId> = BTreeMap::new();
        for (chunk, place) in gone {
            if let Some(disk) = self.tables.disks.get_mut(&place.disk) {
                disk.deletes.insert(ReplicaRef { disk: place.disk, chunk, replica: place.replica });
                disks.insert(place.disk, disk.node);
            }
        }
        let nodes: BTreeSet<NodeId> = disks.values().copied().collect();
        nodes.into_iter().for_each(|node| self.touch(node));
        self.refresh_evacuation(disks.keys().copied());
        self.finish_moves(&replicas);
        self.forget_empty_disks(disks.into_keys());
    }

    /// Answers with its parent, which has one clone less.
    pub(crate) fn remove_volume(&mut self, id: VolumeId) -> Option<Parent> {
        self.drop_attachment(id);
        let volume = self.take_volume(id)?;
        self.tables.eras.remove(&id);
        self.tables.jobs.remove(&id);
        self.tables.doubts.remove(&id);
        self.tables.recovery.forget(id);
        self.delete_replicas(volume.places().collect());
        volume.parent
    }
}
