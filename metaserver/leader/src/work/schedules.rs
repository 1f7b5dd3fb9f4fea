//! Snapshots that are taken, and deleted, when their schedule says so.
//!
//! What was missed, because there was no leader or the cluster was full, is made up for once, as soon as it can be.

use crate::calendar::Times;
use crate::health::View;
use crate::health::schedules::UNFROZEN;
use crate::observed::fullness;
use levee_meta_state::{Command, RunSchedule, Scheduled};
use levee_proto::api::{CapacityLevel, FREEZE_WAIT_MS, FROZEN_LABEL, Schedule, SnapshotName};

/// The last minute that was looked at: no schedule has times between minutes.
#[derive(Default)]
pub struct Schedules(Option<u64>);

impl Schedules {
    pub fn run(&mut self, view: &View<'_>, commands: &mut Vec<Command>) {
        let minute = view.now_ms / 60_000;
        let is_seen = self.0.replace(minute) == Some(minute);
        if is_seen || fullness::info(view.state, view.observed).level == CapacityLevel::Full {
            return;
        }
        commands.extend(view.state.schedules().filter_map(|scheduled| due(scheduled, view)).map(Command::from));
    }
}

/// The time of the newest run up to `now_ms`, unless that has happened.
pub fn pending_run(scheduled: &Scheduled, now_ms: u64) -> Option<u64> {
    Times::parse(&scheduled.schedule.at).ok()?.last(now_ms).filter(|last| *last > scheduled.done_ms)
}

fn due(scheduled: &Scheduled, view: &View<'_>) -> Option<RunSchedule> {
    let schedule = &scheduled.schedule;
    let wait_ms = if schedule.freeze { FREEZE_WAIT_MS } else { 0 };
    let mut run = view.state.due(schedule, pending_run(scheduled, view.now_ms.checked_sub(wait_ms)?)?);
    let unfrozen: Vec<_> =
        run.take.iter().filter(|name| schedule.freeze && is_unfrozen(schedule, name, view)).collect();
    if let (Some(first), None) = (unfrozen.first(), &run.problem) {
        let others = if unfrozen.len() > 1 { format!(" and {} more", unfrozen.len() - 1) } else { String::new() };
        run.problem = Some(format!("{UNFROZEN}: {}{others}", first.volume));
    }
    Some(run)
}

/// Whether the volume may be in use, and no host has taken this snapshot while it was frozen.
fn is_unfrozen(schedule: &Schedule, name: &SnapshotName, view: &View<'_>) -> bool {
    let Ok(volume) = view.state.volume_named(&name.volume) else { return false };
    let is_used = view.observed.report(view.state, volume.id).is_none_or(|report| report.front_end.connected);
    let is_frozen = || view.state.snapshot_named(name).is_ok_and(|it| it.labels.contains_key(FROZEN_LABEL));
    volume.is_frozen_by(schedule) && is_used && !is_frozen()
}
