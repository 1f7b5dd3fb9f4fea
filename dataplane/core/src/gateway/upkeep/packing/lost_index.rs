//! The way out for a pack whose index is lost: once its successor hides all of it, a merge does without it.

use super::{Packing, Skipped};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::wire::BlockEntry;
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, View};
use std::ops::Range;

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// Fails, and names the lost ranges, unless each view reads the whole chunk from its successor's `entries`.
    pub(super) fn check_hidden(&self, index: u32, entries: &[BlockEntry], views: &[View]) -> Result<(), Skipped> {
        let (geometry, size) = (self.volume.opened.geometry, self.volume.size());
        let mut chains = entries.chunk_by(|a, b| a.block == b.block).peekable();
        let (mut lost, mut bytes): (Option<Range<u64>>, u64) = (None, 0);
        for block in 0..BLOCKS_PER_CHUNK {
            let (chain, at) =
                (chains.next_if(|chain| chain[0].block == block), geometry.address(index, block * BLOCK_SIZE as u32));
            let is_seen = |view: &View| chain.is_some_and(|chain| chain.iter().any(|entry| view.sees(entry.version)));
            if at < size && !views.iter().all(is_seen) && !crate::mutant!("a pack without an index is dropped") {
                lost = Some(lost.map_or(at, |range| range.start)..at + BLOCK_SIZE as u64);
                bytes += BLOCK_SIZE as u64;
            }
        }
        let Some(Range { start, end }) = lost else { return Ok(()) };
        Err(Skipped::Failed(format!(
            "its index is lost, and so are {bytes} of the bytes {start} to {end}: overwrite or discard these, delete \
             all earlier snapshots, and pack again"
        )))
    }
}
