//! How many copies each shard of each disk has: a part of the index.
//!
//! A shard is a fixed part of its disk, and a chunk's id decides its shard. So a disk can be filled only if its copies
//! spread evenly over its shards.

use crate::machine::records::nodes::Disk;
use crate::machine::records::tables::Tables;
use levee_proto::{ChunkId, DiskId};
use std::collections::BTreeMap;

/// The counts of a disk add up to [`Disk::placed`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardCounts(BTreeMap<DiskId, Vec<u64>>);

/// The index of the chunk's shard in the counts of a disk.
pub(crate) fn shard_in(counts: &[u64], chunk: ChunkId) -> usize {
    (chunk.0 % counts.len().max(1) as u64) as usize
}

impl ShardCounts {
    pub fn of(tables: &Tables) -> ShardCounts {
        let mut counts = ShardCounts::default();
        for (id, disk) in tables.disks.iter() {
            counts.add_disk(*id, disk);
            disk.deletes.iter().for_each(|replica| counts.add(*id, replica.chunk));
        }
        tables.volumes.values().flat_map(|volume| volume.places()).for_each(|(chunk, it)| counts.add(it.disk, chunk));
        counts
    }

    pub fn add_disk(&mut self, id: DiskId, disk: &Disk) {
        self.0.insert(id, vec![0; disk.shards.into()]);
    }

    pub fn remove_disk(&mut self, id: DiskId) {
        self.0.remove(&id);
    }

    /// Empty for an unknown disk.
    pub fn of_disk(&self, id: DiskId) -> &[u64] {
        self.0.get(&id).map_or(&[], Vec::as_slice)
    }

    pub fn add(&mut self, disk: DiskId, chunk: ChunkId) {
        self.count(disk, chunk).into_iter().for_each(|count| *count += 1);
    }

    pub fn remove(&mut self, disk: DiskId, chunk: ChunkId) {
        self.count(disk, chunk).into_iter().for_each(|count| *count -= 1);
    }

    fn count(&mut self, disk: DiskId, chunk: ChunkId) -> Option<&mut u64> {
        let counts = self.0.get_mut(&disk)?;
        let shard = shard_in(counts, chunk);
        counts.get_mut(shard)
    }
}
