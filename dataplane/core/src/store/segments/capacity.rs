//! How many of a shard's segments are reserved, and how much data the others may hold.

use super::SegmentTable;
use crate::store::limits::*;

impl SegmentTable {
    /// Segments that have been written, or are being written, for the first time.
    pub fn allocated(&self) -> u32 {
        self.count() - self.free.unused()
    }

    /// Segments that there are as far as is known.
    fn in_play(&self) -> u32 {
        if self.starved { self.allocated() } else { self.count() }
    }

    /// Segments that only compaction may open.
    pub fn move_reserve(&self) -> u32 {
        move_reserve_of(self.in_play())
    }

    /// Blocks that may be live: what neither the log's reserve, two checkpoints of `checkpoint`
    /// segments, nor compaction's working space takes.
    pub fn usable_blocks(&self, checkpoint: u32) -> u64 {
        self.usable_of(self.in_play(), checkpoint)
    }

    /// The same if there were only so many segments.
    pub fn usable_of(&self, segments: u32, checkpoint: u32) -> u64 {
        let fixed = FIXED_RESERVE_SEGMENTS + move_reserve_of(segments);
        let reserve = fixed.saturating_add(checkpoint.saturating_mul(2));
        let segments = u64::from(segments.saturating_sub(reserve));
        segments * u64::from(self.blocks_per_segment - 1) * FILL_NUMERATOR / FILL_DENOMINATOR
    }
}

/// Of so many segments.
fn move_reserve_of(segments: u32) -> u32 {
    MOVE_RESERVE_SEGMENTS.max(segments / MOVE_RESERVE_FRACTION)
}
