//! How many more copies the disks' free bytes allow.
//!
//! A new chunk is empty, so a disk accepts any number of them while its free bytes hold a whole one. A repair or a move
//! brings data. For these, a copy counts as a whole chunk until its daemon reports it as complete, so one that outruns
//! its copying cannot place more than the free bytes hold.

use super::bulk::{Bulk, closed_disks};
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
    let mut space = FreeSpace { limits: Vec::new(), filling: closed_disks(state, observed, Bulk::Optional) };
    for (id, disk) in state.disks().filter(|(_, disk)| disk.state() == DiskState::InService) {
        let limit = slot_limit(state, observed, id, disk, demand, now);
        if limit < disk.placed + AMPLE_SLOTS {
            space.limits.push((id, limit));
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
        _ => by_bytes(state, observed, id, disk, demand).unwrap_or(0),
    };
    state.slot_limit(disk, by_bytes, demand == Demand::Repair)
}

/// The room for new chunks on a disk.
pub struct Headroom {
    /// The most copies that it may hold, however small they are.
    pub max_copies: u64,
    /// How many more it accepts.
    pub more_copies: u64,
}

/// `None` for a disk without a report.
pub fn headroom(state: &State, observed: &Observed, id: DiskId, disk: &Disk) -> Option<Headroom> {
    observed.used(disk.node, id)?;
    let allowed = by_bytes(state, observed, id, disk, Demand::NewChunks);
    let limit = |by_bytes: Option<u64>| state.slot_limit(disk, by_bytes.unwrap_or(0), false);
    Some(Headroom {
        max_copies: limit(allowed.map(|_| u64::MAX)),
        more_copies: limit(allowed).saturating_sub(disk.live()),
    })
}

/// The total number of copies that the disk's free bytes allow.
fn by_bytes(state: &State, observed: &Observed, id: DiskId, disk: &Disk, demand: Demand) -> Option<u64> {
    let usage = observed.usage(disk.node, id)?;
    let reserve = if demand == Demand::Repair { 0 } else { state.placement().reserve_percent };
    let percent = state.limits().full_percent.unwrap_or(100).min(100 - reserve);
    let free = (disk.capacity / 100 * u64::from(percent)).saturating_sub(usage.used);
    let complete = usage.fill?.complete_copies.min(disk.placed);
    Some(match demand {
        Demand::NewChunks if free >= CHUNK_SIZE => u64::MAX,
        Demand::NewChunks => 0,
        Demand::Move | Demand::Repair => complete + free / CHUNK_SIZE,
    })
}
