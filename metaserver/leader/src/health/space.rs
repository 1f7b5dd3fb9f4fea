//! Limits of single disks that stall writes while the cluster as a whole still has space, and paused bulk writers.

use super::condition::{Doing, condition};
use super::view::View;
use crate::observed::bulk::{Bulk, limit_percent};
use crate::observed::free_space::{Headroom, headroom};
use crate::observed::fullness;
use crate::observed::reports::{fullest_percent, is_full};
use levee_meta_state::Disk;
use levee_proto::api::*;
use levee_proto::units::counted;
use levee_proto::{DiskId, Geometry, NodeId};
use std::collections::BTreeMap;

/// A shard counts as full from here on if the cluster has no `full` limit.
const FULL_SHARD_PERCENT: u8 = 95;
/// Nodes that a new chunk of a volume with the default number of copies needs.
const USUAL_COPIES: usize = 3;

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    all.extend(bytes(view));
    all.extend(chunks(view));
    all.extend(paused(view));
}

fn paused(view: &View<'_>) -> Option<Condition> {
    let volumes: Vec<_> = view.observed.bulk.paused().filter_map(|id| view.state.volume(id)).collect();
    let example = volumes.iter().find(|volume| !volume.is_hidden()).map(|it| format!(", such as {}", it.name));
    let what = format!(
        "imports, restores, flattening or replication are paused for {}{}: disks are at least {} % full",
        counted(volumes.len() as u64, "volume", "volumes"),
        example.unwrap_or_default(),
        limit_percent(view.state, Bulk::Growing)
    );
    let found = condition(EventKind::Capacity, "bulk writes", ConditionWord::Waiting, Severity::Warning, what);
    (!volumes.is_empty()).then(|| found.doing("the rest is kept for guests: add disks or free space, and they resume"))
}

fn in_service<'a>(view: &View<'a>) -> impl Iterator<Item = (DiskId, &'a Disk)> {
    view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService)
}

/// A full disk has a condition of its own.
fn is_reported_full(view: &View<'_>, id: DiskId, disk: &Disk) -> bool {
    view.observed.used(disk.node, id).is_some_and(|used| is_full(view.state, used, disk.capacity))
}

/// Disks, or single shards of them, that run out of bytes.
fn bytes(view: &View<'_>) -> Option<Condition> {
    let limits = view.state.limits();
    let full = limits.full_percent.unwrap_or(FULL_SHARD_PERCENT);
    let is_told_of_cluster = fullness::info(view.state, view.observed).level != CapacityLevel::Fine;
    let least = limits.warn_percent.filter(|_| !is_told_of_cluster).map_or(full, |warn| warn.min(full));
    let disks = in_service(view).filter(|(id, disk)| !is_reported_full(view, *id, disk));
    let usage = disks.filter_map(|(id, disk)| Some((fullest_percent(view.observed, id, disk)?, id, disk.node)));
    let found: Vec<_> = usage.filter(|(percent, ..)| *percent >= least).collect();
    let (percent, id, node) = *found.iter().max()?;
    let what = format!(
        "{} running out of space: the fullest shard of disk {id} of {} is {percent} % full",
        counted(found.len() as u64, "disk is", "disks are"),
        view.name(node)
    );
    let found =
        capacity("disks", percent >= full, what).doing("writes to a full shard wait, even if others have space");
    Some(found.doing("add disks or nodes, run `levee rebalance run`, or delete volumes or snapshots"))
}

/// Disks that accept few more copies.
fn chunks(view: &View<'_>) -> Option<Condition> {
    let group = u64::from(Geometry::default().group_chunks);
    let warn = view.state.limits().warn_percent;
    let mut room_of_nodes: BTreeMap<NodeId, u64> = BTreeMap::new();
    let mut found = Vec::new();
    for (id, disk) in in_service(view).filter(|(_, disk)| disk.weight > 0) {
        let room = headroom(view.state, view.observed, id, disk);
        // Without a report there is no reason to warn.
        *room_of_nodes.entry(disk.node).or_default() += room.as_ref().map_or(group, |room| room.more_copies);
        let Some(Headroom { max_copies, more_copies }) = room else { continue };
        let is_near_max = warn.is_some_and(|warn| disk.live() * 100 >= max_copies * u64::from(warn));
        if (is_near_max || more_copies < group) && !is_reported_full(view, id, disk) {
            found.push((more_copies, id, disk.node, disk.live(), is_near_max));
        }
    }
    let (more, id, node, held, is_near_max) = *found.iter().min()?;
    let what = format!(
        "{} running out of room for new chunks: disk {id} of {} holds {} and accepts {more} more",
        counted(found.len() as u64, "disk is", "disks are"),
        view.name(node),
        counted(held, "copy", "copies")
    );
    let nodes_with_room = room_of_nodes.values().filter(|room| **room >= group).count();
    let is_exhausted = nodes_with_room < USUAL_COPIES.min(room_of_nodes.len());
    let raise = if is_near_max { ", raise the chunk overcommit (see `levee cluster placement --help`)" } else { "" };
    let found = capacity("chunks", is_exhausted, what).doing("without room, writes to new parts of volumes wait");
    let found = found.doing(format!("add disks or nodes{raise}, or delete volumes"));
    if is_near_max && view.observed.packs.packs > 0 {
        return Some(
            found.doing("each fragment counts as a copy: disks full of packs need a chunk overcommit of 6 or more"),
        );
    }
    Some(found)
}

fn capacity(subject: &str, is_imminent: bool, what: String) -> Condition {
    match is_imminent {
        true => condition(EventKind::Capacity, subject, ConditionWord::Full, Severity::Warning, what),
        false => condition(EventKind::Capacity, subject, ConditionWord::Filling, Severity::Info, what),
    }
}
