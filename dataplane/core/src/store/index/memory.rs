//! The index's limit on memory, and where the searches of `paging` go on.

use levee_proto::ChunkId;

/// How much there may be in memory, and what has been looked at to keep it so.
pub struct Memory {
    /// Bytes.
    pub limit: u64,
    /// Nothing could be done when this much was taken.
    pub stuck_at: u64,
    /// The replica that was looked at last.
    pub last: ChunkId,
    /// The search for pages to be written to the log goes on here.
    pub next_to_store: ChunkId,
    /// Chunks whose pages somebody is about to look at; as often as there are such.
    pub in_use: Vec<ChunkId>,
    /// All pages of replicas before this one are counted.
    pub counted_to: ChunkId,
}

impl Default for Memory {
    fn default() -> Memory {
        let none = ChunkId(0);
        Memory { limit: u64::MAX, stuck_at: 0, last: none, next_to_store: none, in_use: Vec::new(), counted_to: none }
    }
}
