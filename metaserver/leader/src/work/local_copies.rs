//! Decides when copies follow a volume that has migrated or failed over. Repairs and rebalances go first.

use crate::Moment;
use crate::health::View;
use crate::observed::bulk::{self, Bulk};
use levee_meta_state::limits::MAX_MOVES_PER_DISK;
use levee_meta_state::{Command, SkipMoves, Volume};
use levee_proto::api::{DiskState, NodeCondition, PlannedMove};
use levee_proto::{CHUNK_SIZE, DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Planning a step looks at all disks.
const STEPS_PER_TICK: usize = 16;
/// A step begins only if the disk is at least so many points below the limit of optional moves.
const MARGIN_PERCENT: u8 = 10;
/// A repair or drain that has moved no copy for so long is not waited for.
const REPAIR_STALL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Passes {
    /// From when each volume with an unfinished pass may take its next step.
    due: BTreeMap<(NodeId, VolumeId), Moment>,
    /// The number of copies on dead or draining disks, and since when it has been the same.
    leaving: Option<(u64, Moment)>,
}

impl Passes {
    pub fn tend(&mut self, view: &View<'_>, commands: &mut Vec<Command>) {
        let View { state, now, .. } = *view;
        commands.extend(blocked_moves(view).map(Command::from));
        // A guest that only made way for its host's maintenance or restart is back before the delay is over.
        if state.node_ids().any(|node| view.is_maintained(node)) {
            return self.due.clear();
        }
        let with_time = |key| (key, self.due.get(&key).copied().unwrap_or(now + view.policy.after));
        self.due = state.attachments().filter(|(_, id)| state.local_pass(*id).is_some()).map(with_time).collect();
        if self.due.is_empty() || self.is_repairing(view) || state.is_rebalancing() || state.is_recovering() {
            return;
        }
        let mut due: Vec<_> = self.due.iter_mut().filter(|(key, at)| **at <= now && is_ready(view, **key)).collect();
        // Volumes take turns, so one that cannot proceed holds up no other.
        due.sort_by_key(|(_, at)| **at);
        let mut busy: BTreeSet<_> = state.local_moves().filter_map(|one| Some(state.disk(one.to)?.node)).collect();
        let mut planned = Vec::new();
        for ((node, id), at) in due.into_iter().filter(|((node, _), _)| busy.insert(*node)).take(STEPS_PER_TICK) {
            *at = now;
            if let Some(step) = state.plan_local_step(*id, &disks_without_room(view, *node, *id), &planned) {
                planned.extend(&step.moves);
                commands.push(step.into());
            }
        }
    }

    /// Whether a repair or drain runs that has not stalled.
    pub fn is_repairing(&mut self, view: &View<'_>) -> bool {
        let out_of_service = view.state.disks().filter(|(_, disk)| disk.state() != DiskState::InService);
        let count = out_of_service.map(|(_, disk)| disk.live()).sum();
        self.leaving.take_if(|(before, _)| *before != count);
        let (_, since) = *self.leaving.get_or_insert((count, view.now));
        count > 0 && view.now < since + REPAIR_STALL
    }
}

/// Whether the volume has all its copies, and its node works and has reported on its disks.
fn is_ready(view: &View<'_>, (node, id): (NodeId, VolumeId)) -> bool {
    let is_known = |disk| {
        view.observed.disk_works(node, disk) || view.state.disk(disk).is_none_or(|d| d.state() != DiskState::InService)
    };
    view.is_at_rest(id)
        && view.serving(id).is_some_and(|report| !report.full)
        && view.is_up(node)
        && view.condition_of(node).0 == NodeCondition::Fine
        && view.state.node(node).is_some_and(|node| node.disks.iter().copied().all(is_known))
}

/// The node's disks that one step of the volume could take to the limit of optional moves.
fn disks_without_room(view: &View<'_>, node: NodeId, id: VolumeId) -> BTreeSet<DiskId> {
    let limit = bulk::limit_percent(view.state, Bulk::Optional);
    let bytes = view.state.volume(id).map_or(0, largest_step);
    let has_room = |id: DiskId| {
        let room = |percent| bulk::shard_room(view.observed, id, view.state.disk(id)?, percent);
        Some(room(limit)? > bytes && room(limit.saturating_sub(MARGIN_PERCENT))? > 0)
    };
    let disks = view.state.node(node).into_iter().flat_map(|node| node.disks.iter().copied());
    disks.filter(|id| has_room(*id) != Some(true)).collect()
}

/// The most bytes that one step adds to a disk. The leader does not know the sizes of copies, so it assumes that each
/// snapshot has its own version of every block.
fn largest_step(volume: &Volume) -> u64 {
    let versions = 1 + volume.history().snapshots.len() as u64;
    let chunks = volume.chunks.len().min(MAX_MOVES_PER_DISK) as u64;
    (chunks * CHUNK_SIZE).min(volume.size) * versions
}

/// Moves to a node that accepts no copies now. They would hold up a rebalance.
fn blocked_moves(view: &View<'_>) -> Option<SkipMoves> {
    view.state.local_moves().next()?;
    let is_troubled = |node| view.is_down(node) || view.condition_of(node).0 != NodeCondition::Fine;
    let is_blocked = |one: &&PlannedMove| view.state.disk(one.to).is_none_or(|it| is_troubled(it.node));
    let replicas: BTreeSet<_> = view.state.local_moves().filter(is_blocked).map(|one| one.replica).collect();
    (!replicas.is_empty()).then_some(SkipMoves { replicas })
}
