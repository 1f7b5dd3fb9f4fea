//! How many more copies the disks' free bytes allow.
//!
//! A copy counts with its reported bytes once its daemon reports it as complete. Until then it counts as a whole chunk,
//! so neither a burst of allocations nor a repair that outruns its copying can place more than the free bytes hold.

use super::reports::{Demand, Observed};
use crate::Moment;
use levee_meta_state::{Disk, FreeSpace, State};
use levee_proto::api::{DiskState, NodeState};
use levee_proto::{CHUNK_SIZE, DiskId};

/// A disk with room for this many more copies is left out of commands, which keeps them small in large clusters.
/// Commands that are in flight together place far fewer on one disk.
const AMPLE_SLOTS: u64 = 1024;

/// What goes into a command that places copies.
pub fn for_placement(state: &State, observed: &Observed, demand: Demand, now: Moment) -> FreeSpace {
    let mut space = FreeSpace::default();
    for (id, disk) in state.disks().filter(|(_, disk)| disk.state() == DiskState::InService) {
        let limit = slot_limit(state, observed, id, disk, demand, now);
        if limit < disk.placed + AMPLE_SLOTS {
            space.limits.push((id, limit));
        }
        if fullest_percent(observed, id, disk).zip(state.limits().warn_percent).is_some_and(|(is, warn)| is >= warn) {
            space.filling.insert(id);
        }
    }
    space
}

/// How many copies the disk may hold now.
fn slot_limit(state: &State, observed: &Observed, id: DiskId, disk: &Disk, demand: Demand, now: Moment) -> u64 {
    let by_bytes = match observed.node_state(disk.node, now) {
        // It gets a copy only if no live node can take it, and guests would stall until it reports again.
        NodeState::Down => u64::MAX,
        _ if observed.is_opening(disk.node, id) => u64::MAX,
        _ => reported(state, observed, id, disk, demand).map_or(0, |(complete, free)| complete + free),
    };
    state.slot_limit(disk, by_bytes, demand == Demand::Repair)
}

/// The room for new chunks on a disk.
pub struct Headroom {
    /// The most copies that it may hold, however small they are.
    pub max_copies: u64,
    /// How many more it accepts. Incomplete copies count with their present bytes, so this is steady during a burst.
    pub more_copies: u64,
}

/// `None` for a disk without a report.
pub fn headroom(state: &State, observed: &Observed, id: DiskId, disk: &Disk) -> Option<Headroom> {
    observed.used(disk.node, id)?;
    let free = reported(state, observed, id, disk, Demand::NewChunks).map(|(_, free)| free);
    let limit = |by_bytes: Option<u64>| state.slot_limit(disk, by_bytes.unwrap_or(0), false);
    Some(Headroom {
        max_copies: limit(free.map(|_| u64::MAX)),
        more_copies: limit(free.map(|free| disk.live() + free)).saturating_sub(disk.live()),
    })
}

/// The usage of the disk's fullest shard, or of the whole disk if its daemon does not report shards.
pub fn fullest_percent(observed: &Observed, id: DiskId, disk: &Disk) -> Option<u8> {
    let whole = used_percent(observed, id, disk)?;
    Some(observed.usage(disk.node, id)?.fill.map_or(whole, |fill| fill.fullest_shard_percent.clamp(whole, 100)))
}

pub fn used_percent(observed: &Observed, id: DiskId, disk: &Disk) -> Option<u8> {
    let used = observed.usage(disk.node, id)?.used;
    Some((u128::from(used) * 100 / u128::from(disk.capacity.max(1))).min(100) as u8)
}

/// The disk's complete copies, and the whole chunks that fit into its free bytes.
fn reported(state: &State, observed: &Observed, id: DiskId, disk: &Disk, demand: Demand) -> Option<(u64, u64)> {
    let usage = observed.usage(disk.node, id)?;
    let reserve = if demand == Demand::Repair { 0 } else { state.placement().reserve_percent };
    let percent = state.limits().full_percent.unwrap_or(100).min(100 - reserve);
    let free = (disk.capacity / 100 * u64::from(percent)).saturating_sub(usage.used);
    Some((usage.fill?.complete_copies.min(disk.placed), free / CHUNK_SIZE))
}
