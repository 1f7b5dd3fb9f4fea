//! The steps between opening a shard's disk and its first request.

use super::error::StoreError;
use super::layout::ShardGeometry;
use super::recovery::{self, Recovered, RecoveryReport};
use super::scan::{self, Found, Scan};
use super::state::State;
use super::{convert, resume, rewrite};
use crate::ports::{Disk, is_no_space};
use std::ops::Range;
use std::time::Duration;

/// Recovers the shard's state, and prepares its log for writing.
pub async fn prepare<D: Disk>(
    disk: &D,
    geometry: &ShardGeometry,
    index_memory: u64,
) -> Result<(State, RecoveryReport), StoreError> {
    let converted_roots = convert::convert_roots(disk, geometry).await?;
    let mut recovered = recovery::recover(disk, geometry, index_memory).await?;
    if recovered.scan.is_full {
        write_first_list(disk, &mut recovered).await?;
    }
    rewrite::make_durable(disk, geometry, &recovered).await?;
    let (mut state, report) = (recovered.state, RecoveryReport { converted_roots, ..recovered.report });
    state.thin = disk.is_thin();
    state.discard_at = disk.can_discard().then_some(Duration::ZERO);
    find_ready(disk, &mut state, &recovered.scan).await;
    if let Some(end) = recovered.end {
        resume::reopen(disk, &mut state, end, &recovered.garbled).await;
    }
    Ok((state, report))
}

/// In a full file system there may be no space for it. The shard then runs without a list, so that it can be emptied.
pub async fn write_first_list<D: Disk>(disk: &D, recovered: &mut Recovered) -> Result<(), StoreError> {
    let Recovered { state, root, .. } = recovered;
    match state.segments.list(&[]).write(disk, &state.geometry).await {
        Ok(()) => {}
        Err(e) if is_no_space(&e) => state.listed = None,
        Err(e) => return Err(StoreError::Failed(format!("writing the segment list: {e}").into())),
    }
    root.has_list = state.listed.is_some();
    Ok(())
}

/// Finds the free segments that need no allocation. In a full file system, they are all that the shard can use.
async fn find_ready<D: Disk>(disk: &D, state: &mut State, scan: &Scan) {
    if !disk.needs_allocation() {
        return state.segments.use_as_they_are(|_| true);
    }
    let is_unknown = |segment: &u32| *segment < scan.used_below && scan.found[*segment as usize] == Found::Skipped;
    let unknown = state.segments.free_list().in_order().filter(is_unknown).collect();
    let allocated = scan::with_header(disk, &state.geometry, unknown).await;
    state.segments.use_as_they_are(|segment| allocated.contains(&segment));
    // Segments that were allocated ahead have no header, and may lie anywhere between the holes that discards leave.
    let g = &state.geometry;
    match disk.allocated(g.segment_pos(0)..g.segment_pos(g.segments - 1) + u64::from(g.segment_size)).await {
        Ok(_) if crate::mutant!("a start forgets the space that was allocated ahead") => {}
        Ok(extents) => {
            let extents = merge_adjacent(extents);
            state.segments.mark_allocated(|segment| g.areas(segment..segment + 1).all(|area| covers(&extents, area)));
        }
        Err(e) => tracing::debug!(shard = g.shard, "the file system does not list the allocated space: {e}"),
    }
}

fn merge_adjacent(mut extents: Vec<Range<u64>>) -> Vec<Range<u64>> {
    extents.dedup_by(|next, merged| {
        let is_adjacent = merged.end == next.start;
        if is_adjacent {
            merged.end = next.end;
        }
        is_adjacent
    });
    extents
}

fn covers(extents: &[Range<u64>], range: Range<u64>) -> bool {
    let first = extents.get(extents.partition_point(|extent| extent.end <= range.start));
    first.is_some_and(|extent| extent.start <= range.start && range.end <= extent.end)
}
