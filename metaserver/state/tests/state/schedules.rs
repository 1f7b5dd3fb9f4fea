//! Snapshots that are taken, and deleted, when it is time.

use crate::common::*;
use levee_meta_state::{
    DeleteSchedule, DeleteSnapshot, Found, OnSnapshot, OnVolume, ReportBackups, RunSchedule, State,
};
use levee_proto::api::*;

const HOUR: u64 = 3_600_000;

fn schedule(volumes: &[&str], keep: Keep) -> Schedule {
    let volumes = volumes.iter().map(ToString::to_string).collect();
    Schedule { name: "often".into(), volumes, at: "@hourly".into(), keep, backup: false, freeze: false }
}

/// What is due at an hour is done then.
fn run(state: &mut State, hour: u64) -> Result<(), Problem> {
    let due = state.due(&state.scheduled("often")?.schedule.clone(), hour * HOUR);
    state.set_clock(hour * HOUR);
    state.apply(&due)?;
    state.check().expect("whole");
    Ok(())
}

fn snapshots(state: &State, volume: &str) -> Vec<String> {
    let all = state.snapshots_after(Some(volume), Default::default(), 100).expect("a volume");
    all.into_iter().map(|(_, s)| s.name).collect()
}

fn problem(state: &State) -> String {
    state.scheduled("often").expect("there").problem.clone().unwrap_or_default()
}

#[test]
fn snapshots_are_taken_and_those_that_no_rule_keeps_deleted() {
    let mut state = cluster(&[100, 100, 100]);
    create(&mut state, "db-1", 1 << 30, 3).unwrap();
    create(&mut state, "web", 1 << 30, 3).unwrap();
    snapshot(&mut state, &["db-1@often-mine"]).unwrap();
    state.apply(&schedule(&["db-*"], Keep { last: 2, daily: 2, ..Keep::default() })).unwrap();
    for hour in [1, 2, 3, 4, 25, 26, 27] {
        if hour == 26 {
            create(&mut state, "db-2", 1 << 30, 3).unwrap();
        }
        run(&mut state, hour).unwrap();
        assert_eq!(problem(&state), "");
    }
    let often = |hours: &[&str]| hours.iter().map(|hour| format!("often-1970-01-{hour}00")).collect::<Vec<_>>();
    let first = [vec!["often-mine".to_string()], often(&["01-04", "02-02", "02-03"])].concat();
    assert_eq!(snapshots(&state, "db-1"), first);
    assert_eq!(snapshots(&state, "db-2"), often(&["02-02", "02-03"]));
    assert!(snapshots(&state, "web").is_empty());
    state.apply(&DeleteSchedule { name: "often".into() }).unwrap();
    assert_eq!(snapshots(&state, "db-1"), first, "they stay");
    assert_eq!(kind(run(&mut state, 30)), ProblemKind::NotFound);
}

#[test]
fn what_was_due_is_done_once_and_what_failed_is_told() {
    let mut state = cluster(&[100, 100, 100]);
    create(&mut state, "v", 1 << 30, 3).unwrap();
    state.set_clock(HOUR);
    state.apply(&schedule(&["v", "gone"], Keep { last: 1, ..Keep::default() })).unwrap();
    assert_eq!(kind(run(&mut state, 1)), ProblemKind::Conflict, "it was due before there was a schedule");
    run(&mut state, 2).unwrap();
    assert!(problem(&state).contains("no volume named 'gone'"), "{}", problem(&state));
    assert_eq!(kind(run(&mut state, 2)), ProblemKind::Conflict);
    // The old one stays where there is no new one.
    let old = SnapshotName { volume: "v".into(), snapshot: snapshots(&state, "v").remove(0) };
    let taken = vec![old.clone()];
    let again =
        RunSchedule { name: "often".into(), due_ms: 3 * HOUR, take: taken.clone(), delete: taken, problem: None };
    state.apply(&again).unwrap();
    assert!(problem(&state).contains("already"), "{}", problem(&state));
    assert_eq!(snapshots(&state, "v"), [old.snapshot]);
}

#[test]
fn schedules_are_checked() {
    let mut state = cluster(&[100]);
    let keep = Keep { last: 1, ..Keep::default() };
    let good = schedule(&["*"], keep);
    let bad = [
        Schedule { name: "a b".into(), ..good.clone() },
        Schedule { name: "x".repeat(MAX_NAME), ..good.clone() },
        schedule(&[], keep),
        schedule(&["a*b"], keep),
        schedule(&["v"], Keep::default()),
        schedule(&["v"], Keep { weekly: MAX_KEPT + 1, ..keep }),
    ];
    for schedule in bad {
        assert_eq!(kind(state.apply(&schedule)), ProblemKind::Invalid, "{schedule:?}");
    }
    state.apply(&good).unwrap();
    assert_eq!(kind(state.apply(&good)), ProblemKind::Exists);
    assert_eq!(kind(state.apply(&DeleteSchedule { name: "seldom".into() })), ProblemKind::NotFound);
    run(&mut state, 1).unwrap();
    assert!(problem(&state).contains("no volume"));
}

fn report(state: &mut State, hour: u64, complete: bool, problem: Option<&str>) -> Result<(), Problem> {
    let report = BackupReport { run_ms: hour * HOUR, complete, problem: problem.map(String::from) };
    state.apply(&ReportBackups { name: "often".into(), report })
}

#[test]
fn backups_that_fail_or_that_nobody_makes_are_reported_and_their_base_is_kept() {
    let mut state = cluster(&[100, 100, 100]);
    create(&mut state, "v", 1 << 30, 3).unwrap();
    state.apply(&Schedule { backup: true, ..schedule(&["v"], Keep { last: 1, ..Keep::default() }) }).unwrap();
    let problem = |state: &State, hour| state.scheduled("often").unwrap().backup_problem(hour * HOUR);
    assert_eq!(kind(report(&mut state, 1, true, None)), ProblemKind::Conflict);
    run(&mut state, 1).unwrap();
    assert_eq!(problem(&state, 1), None);
    run(&mut state, 2).unwrap();
    assert!(problem(&state, 2).unwrap().contains("no host"));
    report(&mut state, 2, false, None).unwrap();
    assert_eq!(problem(&state, 2), None);
    assert_eq!(kind(report(&mut state, 2, false, Some("two\nlines"))), ProblemKind::Invalid);
    report(&mut state, 2, false, Some("it is full")).unwrap();
    report(&mut state, 2, false, None).unwrap();
    assert_eq!(problem(&state, 2).unwrap(), "it is full");
    report(&mut state, 2, true, None).unwrap();
    report(&mut state, 2, false, Some("this comes late")).unwrap();
    assert_eq!(problem(&state, 9), None);
    (3..=6).for_each(|hour| run(&mut state, hour).unwrap());
    assert_eq!(snapshots(&state, "v"), [2, 5, 6].map(|hour| stamped("often", hour * HOUR)));
    report(&mut state, 5, true, None).unwrap();
    assert!(problem(&state, 9).is_some(), "the last run is still due");
}

fn with_backups(volumes: &[&str]) -> State {
    let mut state = cluster(&[100]);
    state.apply(&Found { cluster: uuid(1) }).unwrap();
    create(&mut state, "v", 1 << 30, 1).unwrap();
    state.apply(&Schedule { backup: true, ..schedule(volumes, Keep { last: 1, ..Keep::default() }) }).unwrap();
    state
}

fn rename(state: &mut State, old: &str, new: &str) {
    state.apply(&OnVolume { name: old.into(), request: Rename { name: new.into() } }).unwrap();
}

#[test]
fn later_runs_do_not_hide_that_backups_are_overdue() {
    let mut state = with_backups(&["v"]);
    let overdue = |state: &State, hour| state.scheduled("often").unwrap().backups_overdue_since(hour * HOUR);
    for hour in 1..=14 {
        run(&mut state, hour).unwrap();
        report(&mut state, hour, false, None).unwrap();
        assert_eq!(overdue(&state, hour), (hour == 14).then_some(HOUR));
    }
    report(&mut state, 13, true, None).unwrap();
    assert_eq!(overdue(&state, 14), None);
}

#[test]
fn the_base_of_a_backup_is_never_deleted() {
    let mut state = cluster(&[100]);
    create(&mut state, "v", 1 << 30, 1).unwrap();
    let often = schedule(&["v"], Keep { last: 1, ..Keep::default() });
    state.apply(&often).unwrap();
    run(&mut state, 1).unwrap();
    let base = stamped("often", HOUR);
    let label = |state: &mut State, value: Option<&str>| {
        let labels = [(format!("{BACKUP_BASE_LABEL}offsite"), value.map(String::from))].into();
        let request = UpdateVolume { labels, ..UpdateVolume::default() };
        state.apply(&OnSnapshot { name: at(&format!("v@{base}")), request }).unwrap();
    };
    let planned_before_the_label = state.due(&often, 2 * HOUR);
    label(&mut state, Some("yes"));
    assert_eq!(state.due(&often, 2 * HOUR).delete, []);
    state.apply(&planned_before_the_label).unwrap();
    assert!(snapshots(&state, "v").contains(&base));
    label(&mut state, None);
    run(&mut state, 3).unwrap();
    assert!(!snapshots(&state, "v").contains(&base));
}

#[test]
fn a_volume_that_takes_over_a_scheduled_name_is_uncovered_until_a_schedule_backs_it_up() {
    let uncovered = |state: &State| state.uncovered_volumes(state.scheduled("often").unwrap());
    for entry in ["v", "v*"] {
        let mut state = with_backups(&[entry]);
        rename(&mut state, "v", "broken");
        assert_eq!(uncovered(&state), [""; 0]);
        create(&mut state, "v", 1 << 30, 1).unwrap();
        assert_eq!(uncovered(&state).is_empty(), entry == "v*");
    }
    let mut state = with_backups(&["v"]);
    rename(&mut state, "v", "old-0");
    create(&mut state, "v", 1 << 30, 1).unwrap();
    (0..2 * levee_meta_state::limits::MAX_FORMER_NAMES)
        .for_each(|n| rename(&mut state, &format!("old-{n}"), &format!("old-{}", n + 1)));
    assert_eq!(state.scheduled("often").unwrap().former_names.len(), levee_meta_state::limits::MAX_FORMER_NAMES);
    let other = Schedule { name: "snapshots".into(), ..schedule(&["*"], Keep { last: 1, ..Keep::default() }) };
    state.apply(&other).unwrap();
    assert_eq!(uncovered(&state), ["v"]);
    state.apply(&Schedule { name: "backups".into(), backup: true, ..other }).unwrap();
    assert_eq!(uncovered(&state), [""; 0]);
}

#[test]
fn the_last_backup_is_the_newest_snapshot_and_never_a_namesake() {
    let mut state = with_backups(&["v"]);
    let take = |state: &mut State, name| snapshot(state, &[name]).unwrap().remove(0);
    let record = |state: &mut State, of: &SnapshotInfo| {
        let request = RecordBackup { snapshot: of.name.clone(), uuid: of.uuid.unwrap() };
        state.apply(&OnVolume { name: "v".into(), request }).map(|volume| volume.last_backup.unwrap().snapshot)
    };
    let [first, second, third] = ["v@a", "v@b", "v@c"].map(|name| take(&mut state, name));
    assert_eq!(record(&mut state, &second).unwrap(), "b");
    assert_eq!(record(&mut state, &first).unwrap(), "b");
    state.apply(&DeleteSnapshot(at("v@c"))).unwrap();
    take(&mut state, "v@c");
    assert_eq!(kind(record(&mut state, &third)), ProblemKind::Conflict);
    state.apply(&DeleteSnapshot(at("v@b"))).unwrap();
    assert_eq!(state.volume_named("v").unwrap().last_backup.unwrap().snapshot, "b");
}

#[test]
fn a_long_schedule_needs_meta_servers_that_accept_it() {
    let named = |count| Schedule {
        volumes: (0..count).map(|n| format!("v-{n}")).collect(),
        ..schedule(&[], Keep { last: 1, ..Keep::default() })
    };
    let mut released = cluster_at(12, &[100, 100, 100]);
    assert!(released.apply(&named(101)).is_err());
    released.apply(&named(100)).unwrap();
    let mut state = cluster(&[100, 100, 100]);
    assert_eq!(state.apply(&named(1001)).unwrap_err().kind, ProblemKind::Invalid);
    state.apply(&named(1000)).unwrap();
}
