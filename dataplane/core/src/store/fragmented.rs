//! Which extents are worth rewriting in the order of their blocks.
//!
//! An extent qualifies when its second fragmented read is seen. A single pass causes no writes.

use super::limits::{EXTENT_BLOCKS, MAX_FRAGMENTED};
use levee_proto::ChunkId;
use std::collections::BTreeSet;
use std::ops::Range;

/// A chunk, and the number of an extent of [`EXTENT_BLOCKS`] in it.
type Extent = (ChunkId, u32);

#[derive(Default)]
pub struct Fragmented {
    seen: BTreeSet<Extent>,
    due: BTreeSet<Extent>,
}

impl Fragmented {
    /// Notes a fragmented read. It counts for the extents that begin within it, so a pass counts once for each.
    pub fn note(&mut self, chunk: ChunkId, blocks: Range<u32>) {
        for number in blocks.start.div_ceil(EXTENT_BLOCKS)..blocks.end.div_ceil(EXTENT_BLOCKS) {
            if self.seen.len() >= MAX_FRAGMENTED {
                self.seen.clear();
            }
            if !self.seen.remove(&(chunk, number)) {
                self.seen.insert((chunk, number));
            } else if self.due.len() < MAX_FRAGMENTED {
                self.due.insert((chunk, number));
            }
        }
    }

    pub fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub fn take_due(&mut self) -> Option<(ChunkId, Range<u32>)> {
        self.due.pop_first().map(|(chunk, number)| (chunk, number * EXTENT_BLOCKS..(number + 1) * EXTENT_BLOCKS))
    }
}
