//! Starts a rebalance without a command, if the placement policy allows it.
//!
//! Each class is balanced by itself, so no copy changes its class. The imbalance that starts a rebalance is well above
//! the one at which it ends, and must last for `repair-after`, so disks near the threshold cause no constant copying.

use crate::Moment;
use crate::health::View;
use levee_proto::api::{DiskClass, DiskState};

/// A disk is uneven if its usage exceeds its fair share by this percentage of its capacity.
const THRESHOLD_PERCENT: u128 = 10;
/// The delay doubles with each attempt that leaves the disks uneven, at most so often. A plan examines all chunks.
const MAX_DOUBLINGS: u32 = 6;

#[derive(Default)]
pub struct Balancer {
    /// Since when a rebalance has been both needed and possible.
    since: Option<Moment>,
    /// Attempts since the disks were last even.
    attempts: u32,
}

impl Balancer {
    /// The class to rebalance now, if any.
    pub fn due(&mut self, view: &View<'_>, is_repairing: bool) -> Option<DiskClass> {
        let state = view.state;
        let is_uneven = |class: &DiskClass| state.placement().auto_rebalance && is_uneven(view, *class);
        let uneven: Vec<DiskClass> = DiskClass::ALL.into_iter().filter(is_uneven).collect();
        if uneven.is_empty() {
            (self.since, self.attempts) = (None, 0);
            return None;
        }
        let is_busy = is_repairing
            || state.is_rebalancing()
            || state.is_recovering()
            || state.node_ids().any(|node| view.is_maintained(node))
            || state.disks().any(|(_, disk)| disk.state() == DiskState::InService && !view.is_up(disk.node));
        if is_busy {
            self.since = None;
            return None;
        }
        let waited = view.now.saturating_duration_since(*self.since.get_or_insert(view.now));
        if waited < view.policy.after.saturating_mul(1 << self.attempts.min(MAX_DOUBLINGS)) {
            return None;
        }
        // Classes take turns, in case one cannot be improved.
        let class = uneven[self.attempts as usize % uneven.len()];
        (self.since, self.attempts) = (None, self.attempts.saturating_add(1));
        Some(class)
    }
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
