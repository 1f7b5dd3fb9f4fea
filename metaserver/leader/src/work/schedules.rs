//! Snapshots that are taken, and deleted, when their schedule says so.
//!
//! What was missed, because there was no leader or the cluster was full, is made up for once, as soon as it can be.

use crate::calendar::Times;
use crate::health::View;
use crate::observed::fullness;
use levee_meta_state::{Command, RunSchedule, Scheduled, State};
use levee_proto::api::CapacityLevel;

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
        commands.extend(view.state.schedules().filter_map(|s| due(s, view.state, view.now_ms)).map(Command::from));
    }
}

fn due(scheduled: &Scheduled, state: &State, now_ms: u64) -> Option<RunSchedule> {
    let last = Times::parse(&scheduled.schedule.at).ok()?.last(now_ms)?;
    (last > scheduled.done_ms).then(|| state.due(&scheduled.schedule, last))
}
