//! Tells the disk which segments are free: TRIM for a device, holes for a file.
//!
//! Invariants:
//! - A segment is neither free nor in use while it is discarded, so a late discard never hits new data.
//! - Nothing depends on what a discarded block reads as, or on whether the discard succeeded.

use super::inner::Inner;
use super::limits::*;
use super::state::State;
use crate::ports::{Disk, Runtime};
use std::io;
use std::time::Duration;

/// Segments in one request.
fn batch(s: &State) -> u32 {
    (max_discard() / u64::from(s.geometry.segment_size)).max(1) as u32
}

/// When the next request is due, if there is anything to discard.
///
/// What the log fills between two checkpoints is freed and reused all the time, so twice that much is left alone.
pub fn due_at(s: &State) -> Option<Duration> {
    let churn = (2 * s.checkpoint_interval() / u64::from(s.geometry.segment_size)) as u32;
    let kept = if is_scaled_down() { 0 } else { churn };
    let has_surplus = || s.segments.free_list().undiscarded() > kept && s.can_spare(batch(s));
    s.discard_at.filter(|_| !s.closing && has_surplus())
}

/// Discards one run of adjacent segments.
pub async fn step<D: Disk, R: Runtime>(inner: &Inner<D, R>) {
    crate::reached!("segment discarded");
    let (g, begun) = (&inner.geometry, inner.rt.now());
    let run = {
        let s = &mut *inner.state.borrow_mut();
        let max = batch(s);
        s.segments.begin_discard(max)
    };
    let mut result = Ok(());
    for area in g.areas(run.clone()) {
        result = result.and(inner.disk.discard(area.start, (area.end - area.start) as usize).await);
    }
    let (s, now) = (&mut *inner.state.borrow_mut(), inner.rt.now());
    let is_unsupported = result.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::Unsupported);
    s.segments.end_discard(run, inner.disk.needs_allocation() && !is_unsupported);
    let pause = Duration::from_millis(DISCARD_PAUSE_MS).max((now - begun) * DISCARD_REST);
    s.discard_at = match result {
        // The limits hold for the whole disk.
        Ok(()) => Some(now + pause * inner.shards.into()),
        Err(_) if is_unsupported => None,
        Err(e) => {
            tracing::warn!(shard = g.shard, "discarding free space failed: {e}");
            Some(now + Duration::from_millis(DISCARD_RETRY_MS))
        }
    };
}
