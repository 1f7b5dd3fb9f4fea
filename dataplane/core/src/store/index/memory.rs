//! The index's limit on memory, and where the searches of `paging` go on.

use levee_proto::ChunkId;
use std::collections::VecDeque;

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
    /// Pages that single reads have brought back, and that are evicted first: chunks and first blocks.
    pub on_probation: VecDeque<(ChunkId, u32)>,
    pub read_misses: u32,
}

impl Default for Memory {
    fn default() -> Memory {
        let none = ChunkId(0);
        let (stuck_at, in_use, on_probation, read_misses) = Default::default();
        let (last, next_to_store, counted_to) = (none, none, none);
        Memory { limit: u64::MAX, stuck_at, last, next_to_store, in_use, counted_to, on_probation, read_misses }
    }
}
