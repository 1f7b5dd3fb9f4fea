//! The pages of a node's index that are stored in its log.

use super::World;
use levee_core::store;
use levee_core::store::survey::{Kind, survey};
use levee_proto::wire::{BlockEntry, Scope};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Epoch, NodeId, Version};

impl World {
    /// Restarts a node with an index that may take no memory.
    pub async fn page_index(&self, node: NodeId) {
        self.0.paged.borrow_mut().insert(node);
        self.store_index(node).await;
    }

    /// How many replicas the node would report as damaged.
    pub fn damaged_replicas(&self, node: NodeId) -> usize {
        self.0.nodes.borrow()[&node].shards.iter().map(|shard| shard.damaged_replicas().len()).sum()
    }

    /// Restarts a node after a checkpoint. If its index may take no memory, the entries are then only on its disk.
    pub async fn store_index(&self, node: NodeId) {
        let shards = self.0.nodes.borrow()[&node].shards.clone();
        for shard in shards {
            shard.checkpoint().await.unwrap();
        }
        self.kill(node);
        self.start(node).await;
    }

    /// The node's replica of the first chunk forgets a block, and keeps its commit point.
    pub async fn drop_entry(&self, node: NodeId, block: u32) {
        let shard = self.0.nodes.borrow()[&node].shards[usize::from(super::core_of(ChunkId(1)))].clone();
        let absent = BlockEntry { version: Version::FIRST, ..BlockEntry::absent(block) };
        shard.repair(ChunkId(1), Epoch::MAX, Scope::Named, vec![absent], Default::default()).await.unwrap();
    }

    /// Flips a bit in each stored page.
    pub async fn damage_index(&self, node: NodeId) {
        let disk = self.disk(node);
        let superblock = store::read_superblock(&disk).await.unwrap();
        let mut parts = survey(&superblock, &disk.used_pages(), |pos, len| disk.peek(pos, len));
        parts.retain(|part| part.kind == Kind::IndexPage);
        assert!(!parts.is_empty());
        parts.iter().for_each(|part| disk.flip_bit(part.pos, 0));
    }

    /// Reads all pages, as compaction would.
    pub async fn load_index(&self, node: NodeId) {
        let shards = self.0.nodes.borrow()[&node].shards.clone();
        for shard in shards {
            for replica in shard.all_replicas() {
                shard.load(replica.chunk, 0..BLOCKS_PER_CHUNK).await.unwrap();
            }
        }
    }
}
