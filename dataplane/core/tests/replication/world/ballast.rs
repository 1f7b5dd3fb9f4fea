//! Data of no volume, with which disks are filled.

use super::{World, core_of};
use levee_buffer::Bytes;
use levee_core::store::NewReplica;
use levee_proto::wire::{BlockKind, Crcs};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, ChunkId, ConfigNo, Epoch, NodeId, ReplicaId, Seq, Version, VolumeId};

impl World {
    /// Fills the node's shard that has the first chunk, so that `room` blocks are left.
    pub async fn fill_disk(&self, node: NodeId, room: u64) {
        let shard = self.0.nodes.borrow()[&node].shards[usize::from(core_of(ChunkId(1)))].clone();
        let usage = shard.usage();
        let blocks = ((usage.capacity - usage.used) / BLOCK_SIZE as u64 - room) as u32;
        let data = Bytes::from(vec![1; 256 * BLOCK_SIZE]);
        for first in (0..blocks).step_by(256) {
            let chunk = ChunkId((1 << 40) + u64::from(first / BLOCKS_PER_CHUNK));
            let (volume, replica) = (VolumeId(u64::MAX), ReplicaId(1));
            let new = NewReplica { volume, chunk, replica, config: ConfigNo::FIRST, adopted: Epoch(1) };
            shard.create_replica(new).await.unwrap();
            let (block, count) = (first % BLOCKS_PER_CHUNK, (blocks - first).min(256));
            let (seq, data) = (Seq::new(Epoch(1), 1), data.slice(0..count as usize * BLOCK_SIZE));
            shard
                .write(chunk, BlockKind::Data, Version::FIRST, seq, block, count, Crcs::of(&data), data)
                .await
                .unwrap();
        }
    }
}
