//! Recovery from a wrong clock.
//!
//! The state's clock only moves forward by itself, so one entry from the future would stop all schedules. The leader
//! sets it back. As long as the leader's own time is unconfirmed, nothing changes that would lose data or money if that
//! time proved wrong.
//!
//! Some times stay in the future: that of a snapshot is part of its UUID, and generations, trust versions and serial
//! numbers must never decrease.

use crate::limits::{CLOCK_SLACK_MS, CLOCK_WARNING_MS, JOIN_TOKEN_LIFE_S};
use crate::machine::{CLOCK_CORRECTION, Change, Parent, State};
use levee_proto::VolumeId;
use levee_proto::api::{EventKind, MAX_MAINTENANCE_S, Problem, Severity, is_stamped, stamped};
use levee_proto::units::{counted, utc};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The leader states its time, and whether that is confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorrectClock {
    pub now_ms: u64,
    /// Present if `now_ms` is unconfirmed.
    pub last_confirmed_ms: Option<u64>,
    /// How much longer the leader must run to confirm `now_ms` by itself. It is stored so that it survives a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probation_left_ms: Option<u64>,
}

impl Change for CorrectClock {
    type Answer = ();
    const LEVEL: u32 = CLOCK_CORRECTION;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (now_ms, before_ms) = (self.now_ms, state.clock_ms());
        let was_confirmed = state.is_clock_confirmed();
        state.tables.last_confirmed_ms = self.last_confirmed_ms;
        state.tables.probation_left_ms = self.probation_left_ms;
        if before_ms > now_ms.saturating_add(CLOCK_SLACK_MS) {
            state.tables.clock_ms = now_ms;
            state.rewind_schedules();
            state.rewind_activities();
            let text = format!("were set back from {} to {}", utc(before_ms), utc(now_ms));
            state.note(EventKind::Cluster, Severity::Warning, "clocks", text);
        } else if let Some(last_ms) = self.last_confirmed_ms
            && was_confirmed
            && now_ms.saturating_sub(last_ms) > CLOCK_WARNING_MS
        {
            let text = format!("have advanced from {} to {}, which no other host confirms", utc(last_ms), utc(now_ms));
            state.note(EventKind::Cluster, Severity::Warning, "clocks", text);
        }
        if state.is_clock_confirmed() {
            state.rewind_snapshot_names();
            state.rewind_trash();
            state.rewind_usage();
            state.rewind_tokens();
        }
        Ok(())
    }
}

impl State {
    pub fn probation_left_ms(&self) -> Option<u64> {
        self.tables.probation_left_ms
    }

    fn rewind_schedules(&mut self) {
        let now_ms = self.clock_ms();
        for scheduled in self.tables.schedules.values_mut().filter(|scheduled| scheduled.done_ms > now_ms) {
            // Snapshots are found by the time of their run, so backups resume with the next one.
            (scheduled.done_ms, scheduled.backups_due) = (now_ms, None);
            scheduled.backed_up_ms.take_if(|run_ms| *run_ms > now_ms);
        }
    }

    /// Frees the names of runs that are still to come.
    fn rewind_snapshot_names(&mut self) {
        let schedules: Vec<_> = self.schedules().map(|s| (s.schedule.clone(), s.done_ms)).collect();
        for (schedule, done_ms) in schedules {
            let mut renamed = 0;
            for volume in self.scheduled_volumes(&schedule) {
                let Ok(id) = self.user_volume_id(&volume) else { continue };
                renamed += self.rename_future_snapshots(id, &schedule.name, done_ms);
            }
            if renamed > 0 {
                let snapshots = counted(renamed, "snapshot", "snapshots");
                let text = format!("were wrong: renamed {snapshots} of schedule '{}' to past times", schedule.name);
                self.note(EventKind::Cluster, Severity::Warning, "clocks", text);
            }
        }
    }

    /// They get unused minutes before the last run, so that the schedule still prunes them. Returns their number.
    fn rename_future_snapshots(&mut self, volume: VolumeId, schedule: &str, done_ms: u64) -> u64 {
        let latest = stamped(schedule, self.clock_ms().max(done_ms));
        let snapshots = &self.tables.volumes[&volume].history().snapshots;
        let used: BTreeSet<&String> = snapshots.values().map(|snapshot| &snapshot.name).collect();
        // An attached snapshot is in use under its name.
        let future = snapshots.iter().rev().filter(|(_, s)| s.reader.is_none() && is_stamped(&s.name, schedule));
        let future = future.filter(|(_, snapshot)| snapshot.name > latest).map(|(version, _)| *version);
        let minutes = (0..self.clock_ms().min(done_ms) / 60_000).rev().take(2 * snapshots.len());
        let free = minutes.map(|minute| stamped(schedule, minute * 60_000)).filter(|name| !used.contains(name));
        let renames: Vec<_> = future.zip(free).collect();
        for (version, name) in &renames {
            self.update_snapshot(Parent { volume, version: *version }, |snapshot| snapshot.name.clone_from(name));
        }
        renames.len() as u64
    }

    fn rewind_activities(&mut self) {
        let (now_ms, tables) = (self.clock_ms(), &mut self.tables);
        for window in tables.maintenance.values_mut() {
            let left_ms = window.until_ms.saturating_sub(window.since_ms.max(now_ms)).min(MAX_MAINTENANCE_S * 1000);
            window.until_ms = window.until_ms.min(now_ms.saturating_add(left_ms));
            window.since_ms = window.since_ms.min(now_ms);
        }
        let jobs = tables.jobs.values_mut().flat_map(|job| [&mut job.since_ms, &mut job.renewed_ms]);
        let backups = tables.schedules.values_mut().filter_map(|s| Some(&mut s.backups_due.as_mut()?.heard_ms));
        let others = tables.conditions.0.values_mut().chain(&mut tables.meta_backup_ms);
        for time_ms in jobs.chain(backups).chain(others) {
            *time_ms = now_ms.min(*time_ms);
        }
        let keys = &mut tables.keys.by_age;
        let future: Vec<_> = keys.iter().filter(|(_, key)| key.at_ms > now_ms).map(|(number, _)| *number).collect();
        for number in future {
            keys.get_mut(&number).expect("it was just listed").at_ms = now_ms;
        }
    }

    /// The retention starts again.
    fn rewind_trash(&mut self) {
        let now_ms = self.clock_ms();
        let future: Vec<_> = self.index.trash.iter().rev().take_while(|(ms, _)| *ms > now_ms).copied().collect();
        for (_, id) in future {
            self.update_volume(id, |volume| volume.trashed.as_mut().map(|trashed| trashed.since_ms = now_ms));
        }
    }

    /// Refunds the time that has not passed, at the project's present size.
    fn rewind_usage(&mut self) {
        let now_ms = self.clock_ms();
        let future = self.tables.projects.iter().filter(|(_, project)| project.accrued.until_ms > now_ms);
        for name in future.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let provisioned = self.index.tallies.project(&name).provisioned;
            let Some(project) = self.tables.projects.get_mut(&name) else { continue };
            let (stored, accrued) = (u128::from(project.stored), &mut project.accrued);
            let excess_ms = u128::from(accrued.until_ms - now_ms);
            accrued.provisioned = accrued.provisioned.saturating_sub(provisioned.saturating_mul(excess_ms));
            accrued.stored = accrued.stored.saturating_sub(stored.saturating_mul(excess_ms));
            accrued.until_ms = now_ms;
        }
    }

    /// A token from the future keeps the lifetime that it was given.
    fn rewind_tokens(&mut self) {
        let now_ms = self.clock_ms();
        let Some(security) = &mut self.tables.security else { return };
        let future = security.tokens.iter().filter(|(_, token)| token.created_ms > now_ms);
        for hash in future.map(|(hash, _)| hash.clone()).collect::<Vec<_>>() {
            let Some(token) = security.tokens.get_mut(&hash) else { continue };
            token.expires_ms = token.expires_ms.saturating_sub(token.created_ms - now_ms);
            token.created_ms = now_ms;
        }
        let latest_ms = now_ms.saturating_add(JOIN_TOKEN_LIFE_S.1 * 1000);
        for invitation in security.invitations.values_mut() {
            invitation.expires_ms = invitation.expires_ms.min(latest_ms);
        }
    }
}
