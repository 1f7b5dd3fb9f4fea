//! Advances changes of class and copies. Repairs and rebalances go first.

use super::optional_moves::{Destinations, in_turn};
use crate::Moment;
use crate::health::View;
use crate::limits::{MAX_REPAIRS, SETTLE};
use levee_meta_state::{Command, StepStorageChange, StoragePass, StorageStatus};
use levee_proto::VolumeId;
use levee_proto::api::NodeState;
use std::collections::{BTreeMap, BTreeSet};

/// Steps in one tick for volumes with moves under way, and as many for the others. Each looks at all disks.
const STEPS_PER_TICK: usize = 8;
/// Detached volumes with moves at a time. The other repair attachments stay free for repairs.
const MAX_DETACHED: usize = MAX_REPAIRS / 2;

#[derive(Default)]
pub struct Changes {
    watched: BTreeMap<VolumeId, Watched>,
    /// The volume that had the last turn.
    last: VolumeId,
}

#[derive(Default)]
struct Watched {
    /// Distinguishes the change from an earlier one of the volume.
    started_ms: u64,
    pass: StoragePass,
    /// The last status that was found, and since when.
    found: Option<(StorageStatus, Moment)>,
}

impl Changes {
    pub fn tend(&mut self, view: &View<'_>, is_repairing: bool, commands: &mut Vec<Command>) {
        let View { state, observed, now, .. } = *view;
        let change_of = |id| state.volume(id)?.storage_change.as_deref();
        self.watched.retain(|id, watched| change_of(*id).is_some_and(|it| it.started_ms == watched.started_ms));
        // A new leader cannot distinguish a full class from missing reports.
        let is_unknown = |node| observed.node_state(node, now) == NodeState::Unknown;
        if state.storage_changes().next().is_none() || state.is_recovering() || state.node_ids().any(is_unknown) {
            return;
        }
        let destinations = Destinations::of(view);
        let must_wait = is_repairing || state.is_rebalancing() || state.node_ids().any(|node| view.is_maintained(node));

        let mut active = state.moving_volumes();
        active.extend(state.repairs().map(|(id, _)| id));
        active.retain(|id| change_of(*id).is_some());
        let is_detached = |id: VolumeId| state.volume(id).is_some_and(|volume| view.is_unattended(volume));
        let mut detached: BTreeSet<VolumeId> = active.iter().copied().filter(|id| is_detached(*id)).collect();
        active = active.into_iter().take(STEPS_PER_TICK).collect();
        let others = in_turn(state.storage_changes().filter(|id| !active.contains(id)), &mut self.last, STEPS_PER_TICK);
        let mut planned = Vec::new();
        for id in others.into_iter().chain(active) {
            let Some(change) = change_of(id) else { continue };
            let has_gateway = !is_detached(id) || detached.contains(&id) || detached.len() < MAX_DETACHED;
            let is_whole = view.is_vouched_for(id);
            let may_move = !must_wait && (is_whole || !view.has_gateway(id)) && has_gateway;
            let targets = destinations.targets(&planned, may_move);
            let new = || Watched { started_ms: change.started_ms, ..Watched::default() };
            let watched = self.watched.entry(id).or_insert_with(new);
            let (moves, Some(status)) = state.plan_storage_step(id, &mut watched.pass, targets) else { continue };
            // The last newcomers are members before they are filled.
            let status = if status == StorageStatus::Done
                && !is_whole
                && !state.volume(id).is_some_and(|volume| volume.chunks.is_empty())
            {
                StorageStatus::Running
            } else {
                status
            };
            let is_news = watched.is_news(status, change.paused.is_some(), now);
            if !moves.is_empty() && is_detached(id) {
                detached.insert(id);
            }
            if is_news || !moves.is_empty() {
                planned.extend(&moves);
                commands.push(StepStorageChange { volume: id, moves, status }.into());
            }
        }
    }
}

impl Watched {
    /// Whether the status is to be recorded. A pause or the end must last a while, because reports lag.
    fn is_news(&mut self, status: StorageStatus, is_paused: bool, now: Moment) -> bool {
        self.found.take_if(|(before, _)| *before != status);
        let (_, since) = *self.found.get_or_insert((status, now));
        let has_settled = now.saturating_duration_since(since) >= SETTLE;
        match status {
            StorageStatus::Running => is_paused,
            StorageStatus::Paused(_) => has_settled && !is_paused,
            StorageStatus::Done => has_settled,
        }
    }
}
