//! How much more data fits, while the others could still take over the copies of any node.
//!
//! It is an estimate: it treats all volumes as having the default copies. New data has to fit with its copies
//! spread over zones and racks. The repair of a lost node does not, because it gives up the spread before it runs out
//! of space.

use super::reports::Observed;
use crate::Moment;
use levee_meta_state::{NodeSpace, State, spread_room};
use levee_proto::NodeId;
use levee_proto::api::{DiskClass, DiskState, FailureDomain, Location, NodeState, Room};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes of one node.
#[derive(Clone, Copy, Default)]
struct Space<'a> {
    location: Location<'a>,
    /// See the scatter width.
    group: Option<u32>,
    /// Placement skips a node whose disks have no weight.
    has_weight: bool,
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
    let (mut all, mut working, mut arriving) = (BTreeSet::new(), BTreeMap::<NodeId, Space<'_>>::new(), Vec::new());
    for (id, disk) in state.disks().filter(|(_, disk)| class.is_none_or(|class| class == disk.class)) {
        all.insert(disk.node);
        let (location, group) = state.node(disk.node).map(|node| (node.location(), node.group)).unwrap_or_default();
        let is_absent = observed.has_reported(disk.node) && !observed.disk_works(disk.node, id);
        let is_down = observed.node_state(disk.node, now) == NodeState::Down;
        if disk.state() != DiskState::InService || is_down || is_absent && !observed.is_opening(disk.node, id) {
            // Its copies will need space on the others.
            let used = observed.used(disk.node, id).filter(|_| disk.needed() > 0);
            arriving.extend(used.map(|used| (location, used)));
            continue;
        }
        let used = observed.used(disk.node, id)?;
        let limit =
            |percent: u8| if disk.weight == 0 { used } else { used.max(disk.capacity / 100 * u64::from(percent)) };
        let node = working.entry(disk.node).or_insert(Space { location, group, ..Space::default() });
        node.has_weight |= disk.weight > 0;
        node.used = node.used.saturating_add(used);
        node.for_data = node.for_data.saturating_add(limit(open));
        node.for_repair = node.for_repair.saturating_add(limit(full));
    }
    room_in(&working.into_values().collect::<Vec<_>>(), &arriving, usize::from(state.default_copies()).min(all.len()))
}

/// `arriving`: the bytes on disks that are out of service, and where these are.
fn room_in(nodes: &[Space<'_>], arriving: &[(Location<'_>, u64)], copies: usize) -> Option<Room> {
    let per_copy = |bytes: u64| bytes.checked_div(copies as u64);
    let arrivals = per_copy(arriving.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add))?;
    let mut bytes = for_new_data(nodes, arriving, copies);
    let has_spare_node = nodes.len() > copies;
    if has_spare_node {
        let anywhere = |node: &Space<'_>| NodeSpace { location: Location::default(), free: node.for_repair };
        let mut left: Vec<_> = nodes.iter().map(anywhere).collect();
        left.sort_unstable_by_key(|node| node.free);
        left.pop();
        let present = per_copy(nodes.iter().map(|node| node.used).fold(0, u64::saturating_add))?;
        bytes = bytes.min(spread_room(&left, copies).saturating_sub(present).saturating_sub(arrivals));
    }
    Some(Room { bytes, copies: copies as u8, has_spare_node })
}

fn for_new_data(nodes: &[Space<'_>], arriving: &[(Location<'_>, u64)], copies: usize) -> u64 {
    let usable = nodes.iter().filter(|node| node.has_weight);
    let mut free: Vec<_> =
        usable.map(|it| (it.group, NodeSpace { location: it.location, free: it.for_data - it.used })).collect();
    let mut anywhere = 0_u64;
    for &(from, bytes) in arriving {
        // A copy is replaced within its rack, or else its zone, since the others have the chunk's other copies.
        let is_near = |domain: FailureDomain, node: &NodeSpace<'_>| domain.is_shared(from, node.location);
        let near = |domain| free.iter().filter(|(_, node)| is_near(domain, node)).count() as u64;
        match FailureDomain::ALL.into_iter().rev().map(|it| (it, near(it))).find(|(_, count)| *count > 0) {
            Some((domain, count)) => (free.iter_mut().filter(|(_, node)| is_near(domain, node)))
                .for_each(|(_, node)| node.free = node.free.saturating_sub(bytes / count)),
            None => anywhere = anywhere.saturating_add(bytes),
        }
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    free.iter().for_each(|(group, node)| groups.entry(*group).or_default().push(*node));
    // A chunk stays within a group, if one is large enough.
    if groups.values().all(|nodes| nodes.len() < copies) {
        groups = BTreeMap::from([(None, free.iter().map(|(_, node)| *node).collect())]);
    }
    let rooms = groups.values().map(|nodes| spread_room(nodes, copies));
    rooms.fold(0, u64::saturating_add).saturating_sub(anywhere / copies as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(used: u64, size: u64) -> Space<'static> {
        Space { has_weight: true, used, for_data: size, for_repair: size, ..Space::default() }
    }

    fn in_racks(racks: &[&'static str]) -> Vec<Space<'static>> {
        racks
            .iter()
            .map(|rack| Space { location: Location { zone: None, rack: Some(rack) }, ..space(0, 120) })
            .collect()
    }

    #[test]
    fn the_smallest_rack_decides_unless_it_gets_no_copies() {
        let mut nodes = in_racks(&["a", "a", "b", "b", "c"]);
        assert_eq!(room_in(&nodes, &[], 3).unwrap().bytes, 120);
        nodes[4].used = 100;
        assert_eq!(room_in(&nodes, &[], 3).unwrap().bytes, 20);
        nodes[4].has_weight = false;
        assert_eq!(room_in(&nodes, &[], 3).unwrap().bytes, 127);
    }

    #[test]
    fn the_copies_of_a_lost_node_take_the_room_of_its_rack() {
        let nodes = in_racks(&["a", "a", "b", "b", "c"]);
        assert_eq!(room_in(&nodes, &[(nodes[4].location, 60)], 3).unwrap().bytes, 60);
    }

    #[test]
    fn each_group_has_its_own_smallest_rack() {
        let mut nodes = in_racks(&["a", "a", "b", "c", "a", "b", "b", "c", "a", "b", "c", "c"]);
        assert_eq!(room_in(&nodes, &[], 3).unwrap().bytes, 440);
        nodes.iter_mut().zip(0..).for_each(|(node, number)| node.group = Some(number / 4));
        assert_eq!(room_in(&nodes, &[], 3).unwrap().bytes, 360);
    }

    fn room_of(nodes: &[(u64, u64)]) -> (u64, u8, bool) {
        let nodes: Vec<_> = nodes.iter().map(|&(used, size)| space(used, size)).collect();
        let room = room_in(&nodes, &[], nodes.len().min(3)).unwrap();
        (room.bytes, room.copies, room.has_spare_node)
    }

    #[test]
    fn without_a_spare_node_the_fullest_decides() {
        assert_eq!(room_of(&[(10, 100)]), (90, 1, false));
        assert_eq!(room_of(&[(10, 100), (10, 900), (70, 100)]), (30, 3, false));
        assert!(room_in(&[], &[], 0).is_none());
        let two_are_left = [space(0, 100); 2];
        assert_eq!(room_in(&two_are_left, &[], 3), Some(Room { bytes: 0, copies: 3, has_spare_node: false }));
    }

    #[test]
    fn the_largest_node_can_be_lost() {
        assert_eq!(room_of(&[(0, 120); 4]), (120, 3, true));
        assert_eq!(room_of(&[(60, 120); 4]), (40, 3, true));
        assert_eq!(room_of(&[(100, 120); 4]), (0, 3, true));
        assert_eq!(room_of(&[(0, 900), (0, 900), (0, 60), (0, 60), (0, 60)]), (90, 3, true));
    }
}
