//! How much more data fits, while the others could still take over the copies of any node.
//!
//! It is an estimate: it treats all volumes as having the default copies. Zones and racks are left out, because
//! placement gives them up before it runs out of space.

use super::reports::Observed;
use crate::Moment;
use levee_meta_state::State;
use levee_proto::NodeId;
use levee_proto::api::{DiskClass, DiskState, NodeState, Room};
use std::collections::{BTreeMap, BTreeSet};

/// Those of a volume that names none.
const COPIES: usize = 3;

/// Bytes of one node.
#[derive(Clone, Copy, Default)]
struct Space {
    used: u64,
    /// Up to where new chunks are placed.
    for_data: u64,
    /// Up to where repair places copies.
    for_repair: u64,
}

/// For volumes of a class, or of any. `None` while the usage of a disk that may work is unknown.
pub fn room(state: &State, observed: &Observed, class: Option<DiskClass>, now: Moment) -> Option<Room> {
    let full = state.limits().full_percent.unwrap_or(100);
    let open = full.min(100 - state.placement().reserve_percent);
    let (mut all, mut working, mut arriving) = (BTreeSet::new(), BTreeMap::<NodeId, Space>::new(), 0_u64);
    for (id, disk) in state.disks().filter(|(_, disk)| class.is_none_or(|class| class == disk.class)) {
        all.insert(disk.node);
        let is_absent = observed.has_reported(disk.node) && !observed.disk_works(disk.node, id);
        let is_down = observed.node_state(disk.node, now) == NodeState::Down;
        if disk.state() != DiskState::InService || is_down || is_absent && !observed.is_opening(disk.node, id) {
            // Its copies will need space on the others.
            let used = observed.used(disk.node, id).filter(|_| disk.needed() > 0);
            arriving = arriving.saturating_add(used.unwrap_or(0));
            continue;
        }
        let used = observed.used(disk.node, id)?;
        let limit =
            |percent: u8| if disk.weight == 0 { used } else { used.max(disk.capacity / 100 * u64::from(percent)) };
        let node = working.entry(disk.node).or_default();
        node.used = node.used.saturating_add(used);
        node.for_data = node.for_data.saturating_add(limit(open));
        node.for_repair = node.for_repair.saturating_add(limit(full));
    }
    let mut room = room_in(&working.into_values().collect::<Vec<_>>(), COPIES.min(all.len()))?;
    room.bytes = room.bytes.saturating_sub(arriving / u64::from(room.copies));
    Some(room)
}

fn room_in(nodes: &[Space], copies: usize) -> Option<Room> {
    let descending = |of: fn(&Space) -> u64| {
        let mut sizes: Vec<_> = nodes.iter().map(of).collect();
        sizes.sort_unstable_by(|a, b| b.cmp(a));
        sizes
    };
    let mut bytes = fit(&descending(|node| node.for_data - node.used), copies)?;
    let has_spare_node = nodes.len() > copies;
    if has_spare_node {
        let present = nodes.iter().map(|node| node.used).fold(0, u64::saturating_add) / copies as u64;
        bytes = bytes.min(fit(&descending(|node| node.for_repair)[1..], copies)?.saturating_sub(present));
    }
    Some(Room { bytes, copies: copies as u8, has_spare_node })
}

/// The data that fits into nodes of these descending sizes. Each holds at most one copy, so the largest may not fill.
fn fit(sizes: &[u64], copies: usize) -> Option<u64> {
    let without = |largest: usize| sizes.iter().skip(largest).copied().fold(0, u64::saturating_add);
    (0..copies).map(|largest| without(largest) / (copies - largest) as u64).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room_of(nodes: &[(u64, u64)]) -> (u64, u8, bool) {
        let nodes: Vec<_> =
            nodes.iter().map(|&(used, size)| Space { used, for_data: size, for_repair: size }).collect();
        let room = room_in(&nodes, COPIES.min(nodes.len())).unwrap();
        (room.bytes, room.copies, room.has_spare_node)
    }

    #[test]
    fn without_a_spare_node_the_fullest_decides() {
        assert_eq!(room_of(&[(10, 100)]), (90, 1, false));
        assert_eq!(room_of(&[(10, 100), (10, 900), (70, 100)]), (30, 3, false));
        assert!(room_in(&[], 0).is_none());
        let two_are_left = [Space { used: 0, for_data: 100, for_repair: 100 }; 2];
        assert_eq!(room_in(&two_are_left, 3), Some(Room { bytes: 0, copies: 3, has_spare_node: false }));
    }

    #[test]
    fn the_largest_node_can_be_lost() {
        assert_eq!(room_of(&[(0, 120); 4]), (120, 3, true));
        assert_eq!(room_of(&[(60, 120); 4]), (40, 3, true));
        assert_eq!(room_of(&[(100, 120); 4]), (0, 3, true));
        assert_eq!(room_of(&[(0, 900), (0, 900), (0, 60), (0, 60), (0, 60)]), (90, 3, true));
    }
}
