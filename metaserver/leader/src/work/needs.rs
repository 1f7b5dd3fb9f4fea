//! The reasons for which a volume needs a gateway if it has no user, or that user's node is dead.
//! Each lasts until its work is done.

use crate::health::View;
use crate::limits::{MAX_CHECKS, MAX_CHORES, MAX_PACK_PASSES, MAX_REPAIRS, MAX_SCRUBS};
use levee_probe::mutant;
use levee_proto::VolumeId;
use std::collections::BTreeSet;

/// Each kind has slots of its own, so none can starve another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Copies are to be replaced, moved, caught up or healed.
    Repair,
    /// No gateway has vouched for the copies.
    Check,
    /// A snapshot is to be completed or pruned, or a clone flattened.
    Chore,
    /// Cold chunks are to be packed.
    Pass,
    /// A scrub is overdue, or copies are to be checked after maintenance.
    Scrub,
}

impl Need {
    pub const ALL: [Need; 5] = [Need::Repair, Need::Check, Need::Chore, Need::Pass, Need::Scrub];

    /// How many volumes are open for it at a time, in the whole cluster.
    pub fn slots(self) -> usize {
        match self {
            Need::Repair => MAX_REPAIRS,
            Need::Check => MAX_CHECKS,
            Need::Chore => MAX_CHORES,
            Need::Pass => MAX_PACK_PASSES,
            Need::Scrub => MAX_SCRUBS,
        }
    }

    /// Whether somebody may be waiting for it.
    pub fn is_requested(self) -> bool {
        matches!(self, Need::Chore | Need::Pass)
    }

    /// The volumes that have this need, whether they are open or not.
    pub fn volumes(self, view: &View<'_>) -> BTreeSet<VolumeId> {
        let (state, census) = (view.state, &view.observed.census);
        let with_chores = || state.chores().filter_map(|id| Some((id, state.volume(id)?.history())));
        let mut ids: BTreeSet<VolumeId> = match self {
            Need::Repair => repairs(view),
            Need::Check => {
                // A check without the restarted disks would have to be repeated.
                let is_early = view.observed.is_any_opening(view.now);
                let is_due = |id: &VolumeId| view.is_unconfirmed(*id) && (!is_early || view.has_gateway(*id));
                census.doubtful.keys().copied().filter(is_due).collect()
            }
            Need::Chore => with_chores()
                .filter(|(_, it)| it.pack.is_none() || it.prune.is_some() || it.flatten || it.pending().is_some())
                .map(|(id, _)| id)
                .collect(),
            Need::Pass => with_chores().filter(|(_, it)| it.pack.is_some()).map(|(id, _)| id).collect(),
            Need::Scrub => census
                .all()
                .map(|(id, _)| id)
                .chain(state.doubted_volumes())
                .filter(|id| needs_scrub(view, *id))
                .collect(),
        };
        let can_open = |id| self.is_requested() || !(state.is_recovering() || state.is_blocked(id));
        ids.retain(|id| state.volume(*id).is_some_and(|volume| view.is_unattended(volume)) && can_open(*id));
        ids
    }
}

fn repairs(view: &View<'_>) -> BTreeSet<VolumeId> {
    let (state, census) = (view.state, &view.observed.census);
    let damage = view.observed.damage(state, view.now);
    let open = || state.repairs().map(|(id, _)| id);
    // Copies also catch up during maintenance, since the next node can be stopped only then.
    let flawed = census.doubtful.keys().copied().chain(open());
    let mut ids: BTreeSet<VolumeId> = flawed.filter(|id| can_mend_flaws(view, *id)).collect();
    ids.retain(|id| damage.get(id).is_none_or(|damage| !damage.is_blocking) || view.has_gateway(*id));
    ids.extend(open().filter(|id| state.volume(*id).is_some_and(|volume| state.awaits_gateway(volume))));

    // The census can lag behind a gateway.
    let replaced = census.all().filter(|(id, it)| it.needs_gateway && !view.is_at_rest(*id)).map(|(id, _)| id);
    let damaged = damage.iter().filter(|(_, damage)| !damage.is_blocking).map(|(id, _)| *id);
    let others = replaced.chain(damaged).chain(state.moving_volumes());
    ids.extend(others.filter(|id| view.may_replace_copies(*id)));
    ids
}

fn can_mend_flaws(view: &View<'_>, id: VolumeId) -> bool {
    // Nothing would reopen a volume whose flaws are not recorded.
    if view.serving(id).is_some_and(|report| report.findings.is_none() || !view.state.records_findings()) {
        return !view.is_at_rest(id);
    }
    let (flaws, reachable) = (view.flaws(id), &view.observed.census.disks.reachable);
    flaws.is_unfinished || (!flaws.behind.is_disjoint(reachable) && !mutant!("detached copies do not catch up"))
}

fn needs_scrub(view: &View<'_>, id: VolumeId) -> bool {
    view.state.volume(id).is_some_and(|volume| {
        volume.is_scrub_due(view.now_ms) || view.state.doubt_of(id).is_some_and(|doubt| doubt.recheck)
    }) && !view.state.is_maintained(view.now_ms)
        && view.redundancy(id).degraded_chunks == 0
}
