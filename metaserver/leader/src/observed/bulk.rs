//! The one rule for bulk writers: imports, restores, flattening, standbys, packing and moves.
//!
//! Each may fill a disk only up to the [limit](limit_percent) of its [kind](Bulk). The rest belongs to guests, and to
//! repairs, which are not bulk writers.
//!
//! - Before its first write, a writer has the whole of it [checked](check). That reserves nothing, since guests may
//!   take the space anyway.
//! - Those that write to a volume then need a [grant] for each second's data, and pause without one. Reports lag, so
//!   recent grants count as used.
//! - Those that place copies avoid the [closed disks](closed_disks).

use super::reports::{Observed, fullest_percent, used_percent};
use crate::Moment;
use crate::limits::{BULK_MARGIN_PERCENT, HIGHEST_BULK_PERCENT, MAX_GRANT, MIN_GRANT};
use levee_meta_state::{Disk, Node, NodeSpace, State, Volume, spread_room};
use levee_proto::api::*;
use levee_proto::units::show_size;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// A gateway gets this fraction of the free space with each heartbeat, since several may precede a report of its data.
const GATEWAY_SHARE: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bulk {
    /// Moves that can wait: changes of class or copies, local copies, and spreading.
    Optional,
    /// Adds data to a disk.
    Growing,
    /// Gives back as much as it takes. It goes further, because it may be what frees the space.
    Replacing,
}

/// The usage up to which a disk, and each of its shards, may be filled.
pub fn limit_percent(state: &State, kind: Bulk) -> u8 {
    let limits = state.limits();
    // Guests get no new chunks from here on.
    let full = limits.full_percent.unwrap_or(100).min(100 - state.placement().reserve_percent);
    let full = full.min(HIGHEST_BULK_PERCENT);
    let growing = full.saturating_sub(BULK_MARGIN_PERCENT);
    match kind {
        Bulk::Optional => limits.warn_percent.map_or(growing, |warn| warn.min(growing)),
        Bulk::Growing => growing,
        Bulk::Replacing => full,
    }
}

/// The disks that have reached the limit. A full shard closes its disk only to optional moves: a rebalance empties it
/// by moves to the other shards.
pub fn closed_disks(state: &State, observed: &Observed, kind: Bulk) -> BTreeSet<DiskId> {
    let limit = limit_percent(state, kind);
    let usage = if kind == Bulk::Optional { fullest_percent } else { used_percent };
    let is_closed = |id, disk| usage(observed, id, disk).is_some_and(|percent| percent >= limit);
    state.disks().filter(|(id, disk)| is_closed(*id, disk)).map(|(id, _)| id).collect()
}

/// The bytes that a disk takes below `percent` even if all go to its fullest shard. `None` without a report.
pub fn shard_room(observed: &Observed, id: DiskId, disk: &Disk, percent: u8) -> Option<u64> {
    let points = percent.saturating_sub(fullest_percent(observed, id, disk)?);
    let in_shard = disk.capacity / u64::from(disk.shards.max(1)) / 100 * u64::from(points);
    Some(in_shard.min(disk_room(observed, id, disk, percent)))
}

/// A disk without a report counts as empty.
fn disk_room(observed: &Observed, id: DiskId, disk: &Disk, percent: u8) -> u64 {
    (disk.capacity / 100 * u64::from(percent)).saturating_sub(observed.used(disk.node, id).unwrap_or(0))
}

fn is_working(observed: &Observed, id: DiskId, disk: &Disk, now: Moment) -> bool {
    let is_absent = observed.has_reported(disk.node) && !observed.disk_works(disk.node, id);
    disk.state() == DiskState::InService
        && observed.node_state(disk.node, now) != NodeState::Down
        && (!is_absent || observed.is_opening(disk.node, id))
}

/// The data that fits below `percent`. Unlike the [room](super::room) of guests, it holds while nodes are down, and
/// keeps no node spare: that would stop restores and standbys when they are needed most.
fn room(state: &State, observed: &Observed, copies: u8, class: Option<DiskClass>, percent: u8, now: Moment) -> u64 {
    let mut nodes = BTreeMap::<NodeId, u64>::new();
    for (id, disk) in state.disks() {
        if disk.weight > 0 && class.is_none_or(|class| class == disk.class) && is_working(observed, id, disk, now) {
            let sum = nodes.entry(disk.node).or_default();
            *sum = sum.saturating_add(disk_room(observed, id, disk, percent));
        }
    }
    let space = |(id, free)| NodeSpace { location: state.node(id).map(Node::location).unwrap_or_default(), free };
    let nodes: Vec<_> = nodes.into_iter().map(space).collect();
    // Without any disk, the writer fails for a better reason.
    if nodes.is_empty() { u64::MAX } else { spread_room(&nodes, nodes.len().min(copies.into())) }
}

/// Refuses a write that does not fit.
pub fn check(state: &State, observed: &Observed, write: &BulkWrite, now: Moment) -> Result<(), Problem> {
    for (bytes, kind) in [(write.bytes.saturating_sub(write.freed), Bulk::Growing), (write.bytes, Bulk::Replacing)] {
        let percent = limit_percent(state, kind);
        let room = room(state, observed, write.copies, write.class, percent, now);
        if bytes > room {
            let disks = write.class.map_or("the disks".into(), |class| format!("the {} disks", class.name()));
            let trash = if state.trash().len() > 0 { "empty the trash, " } else { "" };
            let (bytes, room) = (show_size(bytes), show_size(room));
            let detail = format!(
                "{bytes} are to be written, and {disks} have room for {room} below {percent} % usage; the rest is kept \
                 for guests: {trash}add disks, or free space"
            );
            return Err(Problem::new(ProblemKind::NoSpace, detail));
        }
    }
    Ok(())
}

/// How many of the requested bytes a command or a replicator may write to a volume.
pub fn grant(state: &State, observed: &mut Observed, id: VolumeId, request: SpaceRequest, now: Moment) -> u64 {
    let kind = if request.replaces { Bulk::Replacing } else { Bulk::Growing };
    let wanted = request.bytes.clamp(MIN_GRANT, MAX_GRANT);
    let bytes = available(state, observed, id, kind, wanted, now);
    // A writer completes the request that it has begun.
    let bytes = if bytes == 0 { 0 } else { bytes.max(MIN_GRANT) };
    observed.bulk.add(bytes, now);
    bytes
}

/// The grants for the volumes that a node's gateways flatten or restore. Each replaces the one before it.
pub fn gateway_grants(state: &State, observed: &mut Observed, node: NodeId, now: Moment) -> Option<Vec<SpaceGrant>> {
    if !state.features().contains(FEATURE_SPACE_GRANTS) {
        return None;
    }
    let is_flattened = |id: &VolumeId| state.volume(*id).is_some_and(|volume| volume.history().flatten);
    let busy = observed.reports_of(node).filter(|report| report.versions_progress > 0);
    let ids: Vec<VolumeId> = busy.map(|report| report.volume).filter(is_flattened).collect();
    let share = GATEWAY_SHARE * ids.len() as u64;
    let wanted = MAX_GRANT * share;
    let grant = |volume| SpaceGrant {
        volume,
        bytes: available(state, observed, volume, Bulk::Growing, wanted, now).div_ceil(share),
    };
    Some(ids.into_iter().map(grant).collect())
}

/// What can be written to the volume beside recent grants, at most `wanted`.
fn available(state: &State, observed: &mut Observed, id: VolumeId, kind: Bulk, wanted: u64, now: Moment) -> u64 {
    observed.bulk.expire(now);
    // A new leader cannot distinguish full disks from empty ones.
    let is_unknown = |node| observed.node_state(node, now) == NodeState::Unknown;
    let Some(volume) = state.volume(id).filter(|_| !state.node_ids().any(is_unknown)) else { return 0 };
    let granted = observed.bulk.recent();
    let room = room_of(state, observed, volume, limit_percent(state, kind), wanted.saturating_add(granted), now);
    observed.bulk.set_paused(id, room == 0, now);
    room.saturating_sub(granted)
}

/// At most `wanted`. The writes may all go to one of the volume's present chunks, or to new ones.
fn room_of(state: &State, observed: &Observed, volume: &Volume, percent: u8, wanted: u64, now: Moment) -> u64 {
    let working = state.disks().filter(|(id, disk)| is_working(observed, *id, disk, now));
    let rooms = working.filter_map(|(id, disk)| Some((id, shard_room(observed, id, disk, percent)?)));
    let tight: BTreeMap<DiskId, u64> = rooms.filter(|(_, room)| *room < wanted).collect();
    // The chunks are visited only if it can matter.
    let places = (!tight.is_empty()).then(|| volume.places()).into_iter().flatten();
    let of_own = places.filter_map(|(_, place)| tight.get(&place.disk).copied()).fold(wanted, u64::min);
    of_own.min(room(state, observed, volume.copies, volume.class, percent, now))
}
