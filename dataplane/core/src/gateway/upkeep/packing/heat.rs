//! Which packs are read so often that their fragments belong on SSDs.
//!
//! Only guests' reads of the head count. A pack must be busy in several windows in a row, so one pass over the whole
//! volume heats nothing.

use super::Packing;
use super::watch::Heat;
use crate::gateway::chunk::{Chunk, Mark, Pack};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{ColdOrders, DiskClass};
use std::time::Duration;

/// Reads that make a window busy, and busy windows in a row that make a pack hot.
const BUSY_READS: u64 = 16;
const HOT_WINDOWS: u32 = 3;
/// A pack is cold again after so many windows without a busy one: a day.
const QUIET_WINDOWS: u32 = 8640;
/// The same for a pack that is found on SSDs: an hour.
const INHERITED_WINDOWS: u32 = 360;

impl Heat {
    /// Returns whether the pack is to be sampled again even if it does not change.
    fn sample(&mut self, pack: &Pack, now: Duration, window: Duration) -> bool {
        if !std::mem::replace(&mut self.is_known, true) {
            // An earlier gateway may have moved it.
            self.is_hot = pack.info().fragments.iter().any(|fragment| fragment.class == DiskClass::Ssd);
            self.until = if self.is_hot { now + window * INHERITED_WINDOWS } else { now };
        }
        if now >= *self.since.get_or_insert(now) + window {
            self.since = Some(now);
            self.busy_windows = if pack.reads.take() >= BUSY_READS { self.busy_windows.saturating_add(1) } else { 0 };
            if self.busy_windows >= if self.is_hot { 1 } else { HOT_WINDOWS } {
                (self.until, self.is_measured) = (now + window * QUIET_WINDOWS, true);
            }
        }
        let is_warm = now < self.until || self.busy_windows > 0 || pack.reads.get() > 0;
        self.since = self.since.filter(|_| is_warm);
        is_warm
    }
}

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// Packs that are hot keep their place in the budget, and others get what is left.
    pub(super) async fn sample_heat(&self, orders: &ColdOrders) {
        self.collect_changes();
        let (budget, now) = (orders.policy.map_or(0, |policy| policy.hot_bytes), self.volume.rt.now());
        if budget == 0 {
            return self.volume.counters.hot_packs.set(0);
        }
        let (mut warm, mut candidates) = (std::mem::take(&mut self.watches.borrow_mut().warm), vec![]);
        warm.add_all(self.volume.census().marked(Mark::Active));
        for (count, chunk) in self.volume.chunks.at(warm.iter()).enumerate() {
            self.yield_after(count).await;
            let (Some(pack), watches) = (&chunk.pack, &mut *self.watches.borrow_mut()) else { continue };
            let heat = &mut watches.of(chunk.index).heat;
            let is_warm = heat.sample(pack, now, self.volume.options.heat_window);
            if now < heat.until {
                let has_moved = pack.info().fragments.iter().all(|fragment| fragment.class == DiskClass::Ssd);
                candidates.push(((!heat.is_measured, !heat.is_hot), chunk.index, disk_bytes(pack), has_moved));
            }
            if std::mem::take(&mut heat.is_hot) {
                watches.to_check.insert(chunk.index);
            }
            watches.warm.set(chunk.index, is_warm);
        }
        candidates.sort_unstable();
        let (watches, mut left, mut count) = (&mut *self.watches.borrow_mut(), budget, 0);
        for (_, index, bytes, has_moved) in candidates {
            if let Some(rest) = left.checked_sub(bytes) {
                (left, count) = (rest, count + u32::from(has_moved));
                watches.of(index).heat.is_hot = true;
                watches.to_check.insert(index);
            }
        }
        self.volume.counters.hot_packs.set(count);
    }

    /// The class of disks for the chunk's fragments; `None`: any.
    pub(super) fn class_of(&self, chunk: &Chunk, orders: &ColdOrders) -> Option<DiskClass> {
        let is_tiered = orders.policy.is_some_and(|policy| policy.hot_bytes > 0);
        if is_tiered && self.watches.borrow_mut().of(chunk.index).heat.is_hot {
            return Some(DiskClass::Ssd);
        }
        orders.class
    }
}

/// A pack that a recovery has found counts as a whole chunk.
fn disk_bytes(pack: &Pack) -> u64 {
    let blocks = Some(pack.info().fragment_blocks).filter(|blocks| *blocks > 0);
    let blocks = blocks.unwrap_or(levee_proto::BLOCKS_PER_CHUNK / u32::from(pack.code.data));
    u64::from(blocks) * u64::from(pack.code.width()) * BLOCK_SIZE as u64
}
