//! Starts a rebalance without a command: of disks if the placement policy allows it, and of their shards always.
//!
//! Each class is balanced by itself, so no copy changes its class. The imbalance that starts a rebalance is well above
//! the one at which it ends, and must last for `repair-after`, so disks near the threshold cause no constant copying.

use crate::Moment;
use crate::health::View;
use crate::observed::reports::{fullest_percent, used_percent};
use levee_proto::api::{DiskClass, DiskState};
use std::time::Duration;

/// A disk is uneven if its usage exceeds its fair share by this percentage of its capacity.
const THRESHOLD_PERCENT: u128 = 10;
/// The delay doubles with each attempt that leaves the disks uneven, at most so often. A plan examines all chunks.
const MAX_DOUBLINGS: u32 = 6;
/// A shard is uneven from this use on, if that is [`SHARD_POINTS`] above the use of its whole disk.
const SHARD_MIN_PERCENT: u8 = 50;
const SHARD_POINTS: u8 = 4;
/// Short, since guests may be waiting for a full shard.
const SHARD_DELAY: Duration = Duration::from_secs(10);

/// The delay before an attempt, which doubles with each one.
#[derive(Default)]
struct Backoff {
    /// Since when an attempt has been both needed and possible.
    since: Option<Moment>,
    attempts: u32,
}

impl Backoff {
    /// Call it while an attempt is needed. If one is due, it is counted, and the number of earlier ones is returned.
    fn next_attempt(&mut self, view: &View<'_>, is_repairing: bool, first_delay: Duration) -> Option<u32> {
        if is_busy(view, is_repairing) {
            self.since = None;
            return None;
        }
        let waited = view.now.saturating_duration_since(*self.since.get_or_insert(view.now));
        if waited < first_delay.saturating_mul(1 << self.attempts.min(MAX_DOUBLINGS)) {
            return None;
        }
        let earlier = self.attempts;
        *self = Backoff { since: None, attempts: earlier.saturating_add(1) };
        Some(earlier)
    }
}

#[derive(Default)]
pub struct Balancer(Backoff);

impl Balancer {
    /// The class to rebalance now, if any.
    pub fn due(&mut self, view: &View<'_>, is_repairing: bool) -> Option<DiskClass> {
        let state = view.state;
        let is_uneven = |class: &DiskClass| state.placement().auto_rebalance && is_uneven(view, *class);
        let uneven: Vec<DiskClass> = DiskClass::ALL.into_iter().filter(is_uneven).collect();
        if uneven.is_empty() {
            *self = Balancer::default();
            return None;
        }
        let attempt = self.0.next_attempt(view, is_repairing, view.policy.after)?;
        // Classes take turns, in case one cannot be improved.
        Some(uneven[attempt as usize % uneven.len()])
    }
}

#[derive(Default)]
pub struct ShardBalancer {
    /// Starts again when the shards are even, or the fullest one has grown by [`SHARD_POINTS`].
    backoff: Backoff,
    /// The use of the fullest uneven shard at the last attempt, in percent.
    fullest: u8,
}

impl ShardBalancer {
    /// Whether to even out shards now.
    pub fn is_due(&mut self, view: &View<'_>, is_repairing: bool) -> bool {
        let in_service = view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService);
        let percents = in_service.filter_map(|(id, disk)| {
            fullest_percent(view.observed, id, disk).zip(used_percent(view.observed, id, disk))
        });
        let uneven = percents.filter(|(fullest, whole)| *fullest >= SHARD_MIN_PERCENT.max(whole + SHARD_POINTS));
        let Some((fullest, _)) = uneven.max() else {
            *self = ShardBalancer::default();
            return false;
        };
        if fullest >= self.fullest + SHARD_POINTS {
            self.backoff.attempts = 0;
        }
        let is_due = self.backoff.next_attempt(view, is_repairing, SHARD_DELAY).is_some();
        if is_due {
            self.fullest = fullest;
        }
        is_due
    }
}

fn is_busy(view: &View<'_>, is_repairing: bool) -> bool {
    let state = view.state;
    is_repairing
        || state.is_rebalancing()
        || state.is_recovering()
        || state.node_ids().any(|node| view.is_maintained(node))
        || state.disks().any(|(_, disk)| disk.state() == DiskState::InService && !view.is_up(disk.node))
}

fn is_uneven(view: &View<'_>, class: DiskClass) -> bool {
    let disks = view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService && disk.class == class);
    let usage = disks.filter_map(|(id, disk)| Some((view.observed.used(disk.node, id)?, disk.capacity, disk.weight)));
    exceeds_threshold(&usage.collect::<Vec<_>>())
}

/// `disks`: used bytes, capacity and weight.
fn exceeds_threshold(disks: &[(u64, u64, u32)]) -> bool {
    let size = |capacity: u64, weight: u32| u128::from(capacity) * u128::from(weight);
    let all_used: u128 = disks.iter().map(|(used, ..)| u128::from(*used)).sum();
    let all_sizes: u128 = disks.iter().map(|(_, capacity, weight)| size(*capacity, *weight)).sum();
    disks.iter().any(|&(used, capacity, weight)| {
        let share = all_used.saturating_mul(size(capacity, weight)).checked_div(all_sizes);
        let excess = share.map_or(0, |share| u128::from(used).saturating_sub(share));
        excess * 100 > u128::from(capacity) * THRESHOLD_PERCENT
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_must_be_ten_points_above_its_share_by_size_and_weight() {
        assert!(!exceeds_threshold(&[(60, 100, 100), (40, 100, 100)]));
        assert!(exceeds_threshold(&[(62, 100, 100), (40, 100, 100)]));
        assert!(!exceeds_threshold(&[(50, 100, 100), (500, 1000, 100)]));
        assert!(!exceeds_threshold(&[(80, 100, 100), (40, 100, 50)]));
        assert!(exceeds_threshold(&[(20, 100, 0), (20, 100, 100)]));
        assert!(!exceeds_threshold(&[(90, 100, 0)]) && !exceeds_threshold(&[]));
    }
}
