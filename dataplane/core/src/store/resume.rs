//! Continuing the last segment after a start, when compaction had opened it from the reserve.
//!
//! Normally each start opens a new segment. But compaction gets a reserved segment back only once it has emptied
//! another, so a few crashes in a row would use up the reserve, and the shard could never free space again.

use super::layout::ShardGeometry;
use super::limits::{BLOCK, MAX_BATCH_DATA};
use super::state::{OpenSegment, State};
use crate::ports::Disk;
use std::io;

/// Where an undamaged log ends, in the segment with the highest generation.
#[derive(Clone, Copy)]
pub struct LogEnd {
    pub segment: u32,
    pub generation: u64,
    /// Bytes into the segment.
    pub offset: u32,
}

/// Reopens the last segment, if part of the reserve is in use. `garbled`: unused segments with a bad header.
pub async fn reopen<D: Disk>(disk: &D, state: &mut State, end: LogEnd, garbled: &[u32]) {
    if state.segments.free() >= state.reserve() || crate::mutant!("each start takes a segment from the reserve") {
        return;
    }
    let LogEnd { segment, generation, offset } = end;
    if let Err(e) = erase_after(disk, &state.geometry, end, garbled).await {
        return tracing::warn!(shard = state.geometry.shard, segment, "the last segment cannot be continued: {e}");
    }
    crate::reached!("segment continued after a start");
    state.segments.open(segment, generation);
    let fresh_from = state.geometry.segment_size;
    state.open = Some(OpenSegment { segment, generation, offset, fresh_from, recent_data: 0, reserved: true });
}

/// Erases all that could pass for the log's continuation. The remains of a torn batch have the generation and number of
/// the next one. The header of a later segment, if it became readable, would void everything that is appended.
async fn erase_after<D: Disk>(disk: &D, g: &ShardGeometry, end: LogEnd, garbled: &[u32]) -> io::Result<()> {
    for offset in (end.offset..g.segment_size).step_by(MAX_BATCH_DATA) {
        let len = MAX_BATCH_DATA.min((g.segment_size - offset) as usize);
        write_zeros(disk, g.segment_pos(end.segment) + u64::from(offset), len).await?;
    }
    for segment in garbled {
        write_zeros(disk, g.segment_pos(*segment), 2 * BLOCK).await?;
    }
    disk.sync().await
}

async fn write_zeros<D: Disk>(disk: &D, pos: u64, len: usize) -> io::Result<()> {
    let mut zeros = disk.alloc(len);
    zeros.fill(0);
    disk.write(pos, zeros).await
}
