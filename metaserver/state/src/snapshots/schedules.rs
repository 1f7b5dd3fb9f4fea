//! Schedules: snapshots that are taken, and deleted, when it is time.
//!
//! The leader knows when that is. One command does all that is due for a schedule and notes it, so that another leader
//! neither does it again nor leaves it out.
//!
//! Meta servers know neither repositories nor their credentials. A host backs the snapshots up and reports on it, so
//! that a failure is visible, and so is a host that does nothing.

use crate::limits::{MAX_PROJECT_SCHEDULES, MAX_REASON, MAX_SCHEDULED, MAX_SHORT_SCHEDULE};
use crate::machine::{
    Answer, BACKUP_STATUS, BACKUPS, BackupsDue, Change, SCHEDULES, Scheduled, State, Thing, conflict, exists, invalid,
    not_found, snapshot_thing, validate_full_name, validate_same_project,
};
use crate::snapshots::delete::DeleteSnapshot;
use crate::snapshots::take::BeginSnapshots;
use levee_proto::api::*;
use levee_proto::units::counted;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

impl Change for Schedule {
    type Answer = ();
    const LEVEL: u32 = SCHEDULES;
    const OF_CLUSTER: bool = true;

    fn level(&self) -> u32 {
        if self.freeze {
            return crate::machine::FROZEN_SCHEDULES;
        }
        if self.volumes.len() > MAX_SHORT_SCHEDULE {
            return crate::machine::LONG_SCHEDULES;
        }
        if self.volumes.iter().chain([&self.name]).any(|name| levee_proto::api::project_of(name).is_some()) {
            return crate::machine::TENANTS;
        }
        if self.backup { BACKUPS } else { SCHEDULES }
    }

    /// Whether its times are any is up to who asks for it.
    fn validate(&self) -> Result<(), Problem> {
        validate_full_name("schedule", &self.name)?;
        if self.name.len() > MAX_SCHEDULE_NAME {
            return Err(invalid(format!("the name of a schedule has at most {MAX_SCHEDULE_NAME} letters")));
        }
        if self.volumes.is_empty() || self.volumes.len() > MAX_SCHEDULE_VOLUMES {
            return Err(invalid(format!("a schedule is for 1 to {MAX_SCHEDULE_VOLUMES} volumes, or name prefixes")));
        }
        for volume in &self.volumes {
            let beginning = volume.strip_suffix('*').unwrap_or(volume);
            validate_same_project(&self.name, volume)?;
            if plain_name(volume) != "*" {
                validate_full_name("volume", beginning)?;
            }
        }
        if self.at.len() > MAX_REASON {
            return Err(invalid("the times of a schedule are too long"));
        }
        let Keep { last, hourly, daily, weekly } = self.keep;
        let rules = [last, hourly, daily, weekly];
        if rules.iter().all(|n| *n == 0) || rules.iter().any(|n| *n > MAX_KEPT) {
            return Err(invalid(format!(
                "a schedule keeps 1 to {MAX_KEPT} snapshots per rule, and needs at least one rule"
            )));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        self.volumes.len() * (MAX_NAME + 32)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.tables.schedules.contains_key(&self.name) {
            return Err(exists(format!("there is a schedule named '{}' already", self.name)));
        }
        if state.tables.schedules.len() >= MAX_SCHEDULES {
            return Err(conflict(format!(
                "the cluster has reached its limit of {MAX_SCHEDULES} schedules: delete some"
            )));
        }
        if let Some(project) = project_of(&self.name) {
            state.check_project(project)?;
            if state.tables.schedules.keys().filter(|name| owner_of(name) == project).count() >= MAX_PROJECT_SCHEDULES {
                return Err(conflict(format!(
                    "project '{project}' has reached its limit of {MAX_PROJECT_SCHEDULES} schedules: delete some"
                )));
            }
        }
        let new = Scheduled {
            schedule: self.clone(),
            done_ms: state.clock_ms(),
            has_run: false,
            problem: None,
            backed_up_ms: None,
            backups_due: None,
            former_names: Vec::new(),
        };
        state.tables.schedules.insert(self.name.clone(), new);
        Ok(())
    }
}

/// The schedule ends. Its snapshots stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSchedule {
    pub name: String,
}

impl Change for DeleteSchedule {
    type Answer = ();
    const LEVEL: u32 = SCHEDULES;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.scheduled(&self.name)?;
        state.tables.schedules.remove(&self.name);
        Ok(())
    }
}

/// What was due at a time, all at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSchedule {
    pub name: String,
    /// Milliseconds since 1970.
    pub due_ms: u64,
    pub take: Vec<SnapshotName>,
    /// Those that no rule keeps once the new one of their volume is there.
    pub delete: Vec<SnapshotName>,
    /// What keeps it from doing all that it should.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Change for RunSchedule {
    type Answer = ();
    const LEVEL: u32 = SCHEDULES;

    fn validate(&self) -> Result<(), Problem> {
        if self.take.len() > MAX_SCHEDULED || self.delete.len() > MAX_SCHEDULED {
            return Err(invalid(format!("a schedule takes and deletes at most {MAX_SCHEDULED} snapshots at a time")));
        }
        let mut volumes = BTreeSet::new();
        if !self.take.iter().all(|name| volumes.insert(&name.volume)) {
            return Err(invalid("a schedule takes one snapshot of each volume"));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        (self.take.len() + self.delete.len()) * 2 * (MAX_NAME + 32)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if self.due_ms <= state.scheduled(&self.name)?.done_ms {
            return Err(conflict(format!("schedule '{}' has already run for that time", self.name)));
        }
        let created_ms = state.clock_ms();
        let has_status = state.level() >= BACKUP_STATUS;
        let (mut taken, mut problems) = (BTreeSet::new(), Vec::new());
        let is_taken_by_hosts = state.scheduled(&self.name)?.schedule.freeze;
        for name in &self.take {
            if is_taken_by_hosts && state.snapshot_named(name).is_ok_and(|it| it.state != SnapshotState::Deleting) {
                taken.insert(&name.volume);
                continue;
            }
            let request = CreateSnapshots { snapshots: vec![name.clone()], ..Default::default() };
            match state.apply(&BeginSnapshots { request, created_ms }) {
                Ok(_) => _ = taken.insert(&name.volume),
                Err(problem) => problems.push(problem.detail),
            }
        }
        for name in self.delete.iter().filter(|name| taken.contains(&name.volume)) {
            if state.precedes_unconfirmed_clock(name) {
                continue;
            }
            // It may have been labelled since the leader chose it.
            if has_status && state.snapshot_named(name).is_ok_and(|snapshot| is_backup_base(&snapshot.labels)) {
                continue;
            }
            // One that is in use stays until the next time.
            _ = state.apply(&DeleteSnapshot(name.clone()));
        }
        let failed = problems.first().map(|first| match problems.len() {
            1 => first.clone(),
            n => format!("{} could not be taken: {first}", counted(n as u64, "snapshot", "snapshots")),
        });
        if let Some(scheduled) = state.tables.schedules.get_mut(&self.name) {
            (scheduled.done_ms, scheduled.has_run) = (self.due_ms, true);
            scheduled.problem = self.problem.clone().or(failed);
            if scheduled.schedule.backup {
                let new = BackupsDue { heard_ms: created_ms, problem: None, since_ms: None };
                let due = scheduled.backups_due.get_or_insert(new);
                due.since_ms = due.since_ms.or(has_status.then_some(created_ms));
            }
        }
        Ok(())
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        self.take.iter().chain(&self.delete).map(|name| snapshot_thing(name, state)).collect()
    }
}

/// A host reports on the backups of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportBackups {
    pub name: String,
    pub report: BackupReport,
}

impl Change for ReportBackups {
    type Answer = ();
    const LEVEL: u32 = BACKUPS;
    const OF_CLUSTER: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        let Some(problem) = &self.report.problem else { return Ok(()) };
        if self.report.complete {
            return Err(invalid("backups that are complete have no problem"));
        }
        if problem.len() > MAX_REASON || problem.chars().any(char::is_control) {
            return Err(invalid(format!("a problem is described in at most {MAX_REASON} bytes of plain text")));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        self.report.problem.as_ref().map_or(0, String::len)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let BackupReport { run_ms, complete, problem } = self.report.clone();
        let mut scheduled = state.scheduled(&self.name)?.clone();
        if !scheduled.schedule.backup || !scheduled.has_run || run_ms > scheduled.done_ms {
            return Err(conflict(format!("schedule '{}' has no backups to make for that time", self.name)));
        }
        // A late report does not undo what another one has completed.
        let Some(due) = scheduled.backups_due.take().filter(|_| scheduled.backed_up_ms < Some(run_ms)) else {
            return Ok(());
        };
        if complete {
            scheduled.backed_up_ms = Some(run_ms);
        }
        if scheduled.backed_up_ms < Some(scheduled.done_ms) {
            let problem = problem.or(due.problem).filter(|_| !complete);
            let since_ms = due.since_ms.map(|since_ms| if complete { state.clock_ms() } else { since_ms });
            scheduled.backups_due = Some(BackupsDue { heard_ms: state.clock_ms(), problem, since_ms });
        }
        state.tables.schedules.insert(self.name.clone(), scheduled);
        Ok(())
    }
}

impl State {
    /// All schedules, by name.
    pub fn schedules(&self) -> impl Iterator<Item = &Scheduled> {
        self.tables.schedules.values()
    }

    pub fn scheduled(&self, name: &str) -> Result<&Scheduled, Problem> {
        let shown = shown_name(name);
        self.tables.schedules.get(name).ok_or_else(|| not_found(format!("there is no schedule named '{shown}'")))
    }

    /// What a schedule has to do that is due at `due_ms`.
    pub fn due(&self, schedule: &Schedule, due_ms: u64) -> RunSchedule {
        let volumes = self.scheduled_volumes(schedule);
        let snapshot = stamped(&schedule.name, due_ms);
        let mut run = RunSchedule { name: schedule.name.clone(), due_ms, take: vec![], delete: vec![], problem: None };
        if volumes.is_empty() {
            run.problem = Some("no volume matches it".into());
        } else if volumes.len() > MAX_SCHEDULED {
            let count = volumes.len();
            run.problem =
                Some(format!("it covers {count} volumes, of which only {MAX_SCHEDULED} get a snapshot: split it"));
        }
        let is_standby = |name: &String| self.volume_id(name).is_ok_and(|id| self.is_standby(id));
        for volume in volumes.into_iter().filter(|name| !is_standby(name)).take(MAX_SCHEDULED) {
            run.delete.extend(self.not_kept(schedule, &volume, due_ms));
            run.take.push(SnapshotName { volume, snapshot: snapshot.clone() });
        }
        run.delete.truncate(MAX_SCHEDULED);
        run
    }

    /// Runs at a wrong time must not displace older snapshots. Later ones are still pruned, which bounds their number.
    fn precedes_unconfirmed_clock(&self, name: &SnapshotName) -> bool {
        let Some(confirmed_ms) = self.tables.last_confirmed_ms else { return false };
        let Ok(id) = self.user_volume_id(&name.volume) else { return false };
        let now_ms = self.clock_ms();
        let is_older = |ms: u64| if now_ms < confirmed_ms { ms > now_ms } else { ms <= confirmed_ms };
        let history = self.tables.volumes[&id].history();
        history.snapshots.values().rev().skip_while(|s| !is_older(s.created_ms)).any(|s| s.name == name.snapshot)
    }

    pub(crate) fn scheduled_volumes(&self, schedule: &Schedule) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for wanted in &schedule.volumes {
            let Some(beginning) = wanted.strip_suffix('*') else {
                found.insert(wanted.clone());
                continue;
            };
            let from = self.index.volume_by_name.range(beginning.to_string()..).map(|(name, _)| name);
            let all = from.take_while(|name| name.starts_with(beginning));
            let all = all.filter(|name| owner_of(name) == owner_of(&schedule.name));
            // Neither what was deleted nor what serves a snapshot.
            let is_users = |id| !self.tables.volumes[&id].labels.contains_key(MOUNT_CLONE_LABEL);
            found.extend(all.filter(|name| self.user_volume_id(name).is_ok_and(is_users)).cloned());
        }
        found
    }

    /// Its snapshots of a volume that no rule keeps once there is another.
    fn not_kept(&self, schedule: &Schedule, volume: &str, due_ms: u64) -> Vec<SnapshotName> {
        let Ok(id) = self.user_volume_id(volume) else { return vec![] };
        let history = self.tables.volumes[&id].history();
        let own = history.snapshots.values().rev().filter(|s| is_stamped(&s.name, &schedule.name));
        // Hosts may have taken the snapshots of this run and of the next ones already.
        let newest = stamped(&schedule.name, due_ms);
        let is_earlier = |name: &String| !schedule.freeze || *name < newest;
        let own: Vec<_> = own.filter(|s| s.state != SnapshotState::Deleting && is_earlier(&s.name)).collect();
        // A run that is late still belongs to the hour and the day for which it was due.
        let earlier = own.iter().map(|s| stamp_ms(&s.name).map_or(s.created_ms, |due| due.min(s.created_ms)));
        let times: Vec<u64> = [due_ms].into_iter().chain(earlier).collect();
        let kept = schedule.keep.choose(&times);
        // The next backup reads the changes since the last one, which may still be under way.
        let scheduled = self.tables.schedules.get(&schedule.name).filter(|_| schedule.backup);
        let runs = scheduled.into_iter().flat_map(|s| s.backed_up_ms.into_iter().chain([s.done_ms]));
        let bases: Vec<String> = runs.map(|run_ms| stamped(&schedule.name, run_ms)).collect();
        let dropped =
            own.iter().zip(&kept[1..]).filter(|(s, kept)| !**kept && !s.protected && !bases.contains(&s.name));
        let dropped = dropped.filter(|(s, _)| !is_backup_base(&s.labels));
        dropped.map(|(s, _)| SnapshotName { volume: volume.into(), snapshot: s.name.clone() }).collect()
    }
}

fn is_backup_base(labels: &BTreeMap<String, String>) -> bool {
    labels.keys().any(|key| key.starts_with(BACKUP_BASE_LABEL))
}
