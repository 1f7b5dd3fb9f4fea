//! Which chunks guests are busiest with, so that load can be balanced.

use super::Volume;
use crate::gateway::chunk::{Chunk, Mark};
use crate::ports::Runtime;
use levee_proto::api::{ChunkLoad, MAX_HOT_CHUNKS};
use std::cmp::Reverse;

impl<R: Runtime> Volume<R> {
    /// The chunks to which guests have done most since the last call, the busiest first. To be called about once a
    /// second: while nothing happens it costs nothing.
    pub fn hot_chunks(&self) -> Vec<ChunkLoad> {
        let (now, active) = (self.rt.now(), self.marked(Mark::Active));
        let passed = now.saturating_sub(self.sampled_at.replace(now));
        let of = |chunk: &Chunk| ChunkLoad { index: chunk.index, load: chunk.sample_load(passed) };
        let mut hot: Vec<_> = active.iter().map(|c| of(c)).filter(|c| c.load.requests() > 0).collect();
        hot.sort_by_key(|c| (Reverse((c.load.requests(), c.load.bytes())), c.index));
        hot.truncate(MAX_HOT_CHUNKS);
        hot
    }
}
