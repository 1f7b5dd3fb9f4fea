//! Ends the sessions of replicators that are gone. Their attachments would keep volumes from being sealed or repaired.
//! Also gives up recovery points whose space guests need.

use crate::health::View;
use crate::observed::fullness::blocking_disks;
use levee_meta_state::{Command, HeldPoints, Volume};
use levee_proto::DiskId;
use levee_proto::api::{ReplicatorRequest, ReplicatorStep};
use std::collections::BTreeSet;

/// While a guest waits for space, a point is given up once it is older than two cycles and this, or than the maximum.
const GRACE_MS: u64 = 5_000;
const MAX_GRACE_MS: u64 = 30_000;
/// The points of a stuck group are given up at this age if their disks count as full, before any guest waits.
const STALE_MS: u64 = 60_000;

pub fn tend(view: &View<'_>, commands: &mut Vec<Command>) {
    for (group, session) in view.state.stale_sessions(view.now_ms, |node| view.is_down(node)) {
        let step = ReplicatorStep::Release { problem: None };
        commands.push(ReplicatorRequest { group, session, serial: 0, step }.into());
    }
    give_up_points(view, commands);
}

fn give_up_points(view: &View<'_>, commands: &mut Vec<Command>) {
    let View { state, observed, .. } = *view;
    let age = |held: &HeldPoints| view.now_ms.saturating_sub(held.since_ms);
    let is_old = |held: &HeldPoints| age(held) > (2 * held.interval_ms + GRACE_MS).min(MAX_GRACE_MS);
    let old: Vec<_> = state.held_points().filter(is_old).collect();
    if old.is_empty() {
        return;
    }
    let full = observed.full_disks(state);
    let starved = observed.notable(state, |report| report.full).filter_map(|(id, _)| state.volume(id));
    let starved = starved.filter(|volume| volume.user().is_some_and(|user| view.is_up(user.node)));
    let blocking: BTreeSet<DiskId> = starved.flat_map(|volume| blocking_disks(volume, &full)).collect();
    for held in old {
        let is_stale = held.is_stuck && age(&held) > STALE_MS.max(3 * held.interval_ms);
        let is_needed = |disk: &DiskId| blocking.contains(disk) || is_stale && full.contains(disk);
        let mut places = held.volumes.iter().filter_map(|id| state.volume(*id)).flat_map(Volume::places);
        if (!blocking.is_empty() || is_stale && !full.is_empty()) && places.any(|(_, place)| is_needed(&place.disk)) {
            commands.push(held.command.into());
        }
    }
}
