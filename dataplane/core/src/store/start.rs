//! The steps between opening a shard's disk and its first request.

use super::error::StoreError;
use super::layout::ShardGeometry;
use super::recovery::{self, RecoveryReport};
use super::state::State;
use super::{convert, resume, rewrite};
use crate::ports::Disk;

/// Recovers the shard's state, and prepares its log for writing.
pub async fn prepare<D: Disk>(
    disk: &D,
    geometry: &ShardGeometry,
    index_memory: u64,
) -> Result<(State, RecoveryReport), StoreError> {
    let converted_roots = convert::convert_roots(disk, geometry).await?;
    let recovered = recovery::recover(disk, geometry, index_memory).await?;
    rewrite::make_durable(disk, geometry, &recovered).await?;
    let (mut state, report) = (recovered.state, RecoveryReport { converted_roots, ..recovered.report });
    state.thin = disk.is_thin();
    if !disk.needs_allocation() {
        state.segments.use_as_they_are();
    }
    if let Some(end) = recovered.end {
        resume::reopen(disk, &mut state, end, &recovered.garbled).await;
    }
    Ok((state, report))
}
