//! Schedules and metadata backups that are overdue.

use super::*;
use levee_meta_state::{RecordMetaBackup, ReportBackups};

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;

fn warnings_at(scene: &Scene, now_ms: u64) -> Vec<String> {
    let mut view = scene.view();
    view.now_ms = now_ms;
    derive(&view, &scene.members).into_iter().filter(|c| c.severity == Severity::Warning).map(|c| c.text).collect()
}

#[test]
fn a_missed_run_and_backups_that_never_finish_are_overdue() {
    let mut scene = Scene::well();
    let (name, keep) = ("nightly".to_string(), Keep { last: 1, ..Keep::default() });
    let schedule = Schedule {
        name: name.clone(),
        volumes: vec!["v".into()],
        at: "@daily".into(),
        keep,
        backup: true,
        freeze: false,
    };
    scene.apply(schedule.clone().into());
    assert_eq!(warnings_at(&scene, DAY + MINUTE), [""; 0]);
    let found = warnings_at(&scene, DAY + 10 * MINUTE);
    assert!(matches!(&found[..], [text] if text.contains("nightly is overdue: a run has been due")), "{found:?}");

    scene.state.set_clock(DAY);
    scene.apply(scene.state.due(&schedule, DAY).into());
    let mut report = |hours: u64, complete| {
        let now_ms = DAY + hours * 60 * MINUTE;
        scene.state.set_clock(now_ms);
        let report = BackupReport { run_ms: DAY, complete, problem: None };
        scene.apply(ReportBackups { name: name.clone(), report }.into());
        warnings_at(&scene, now_ms)
    };
    assert_eq!(report(11, false), [""; 0]);
    let found = report(13, false);
    assert!(matches!(&found[..], [text] if text.contains("its backups are not complete after")), "{found:?}");
    assert_eq!(report(14, true), [""; 0]);
}

#[test]
fn a_metadata_backup_is_overdue_only_if_there_was_one() {
    let mut scene = Scene::well();
    assert_eq!(warnings_at(&scene, 100 * DAY), [""; 0]);
    scene.state.set_clock(100 * DAY);
    scene.apply(RecordMetaBackup { is_saved: true }.into());
    for now_ms in [DAY, 101 * DAY] {
        assert_eq!(warnings_at(&scene, now_ms), [""; 0]);
    }
    assert_eq!(warnings_at(&scene, 102 * DAY), ["cluster metadata has not been backed up for 48 h"]);
    scene.apply(RecordMetaBackup { is_saved: false }.into());
    assert_eq!(warnings_at(&scene, 102 * DAY), [""; 0]);
}

#[test]
fn a_run_waits_for_the_hosts_and_keeps_the_snapshots_that_they_took() {
    let mut scene = Scene::well();
    let keep = Keep { last: 2, ..Keep::default() };
    let (name, volumes) = ("nightly".to_string(), vec!["v".into()]);
    scene.apply(Schedule { name, volumes, at: "@daily".into(), keep, backup: false, freeze: true }.into());
    let run_at = |scene: &mut Scene, now_ms| {
        let (mut view, mut commands) = (scene.view(), Vec::new());
        view.now_ms = now_ms;
        crate::work::schedules::Schedules::default().run(&view, &mut commands);
        scene.state.set_clock(now_ms);
        let has_run = !commands.is_empty();
        commands.into_iter().for_each(|command| _ = scene.apply(command));
        has_run
    };
    let name = |day| SnapshotName { volume: "v".into(), snapshot: stamped("nightly", day * DAY) };
    for day in 1..=3 {
        assert!(!run_at(&mut scene, day * DAY + MINUTE));
        let labels = [(FROZEN_LABEL.to_string(), "true".to_string())].into();
        let request = CreateSnapshots { snapshots: vec![name(day)], labels, ..Default::default() };
        scene.apply(levee_meta_state::BeginSnapshots { request, created_ms: day * DAY }.into());
        assert!(run_at(&mut scene, day * DAY + FREEZE_WAIT_MS));
        assert_eq!(scene.state.scheduled("nightly").unwrap().problem, None);
    }
    let is_kept = |day| scene.state.snapshot_named(&name(day)).is_ok_and(|it| it.state != SnapshotState::Deleting);
    assert_eq!([2, 3].map(is_kept), [true; 2]);
    assert!(run_at(&mut scene, 4 * DAY + FREEZE_WAIT_MS));
    assert!(scene.state.snapshot_named(&name(4)).is_ok(), "no host took it");
    assert_eq!(scene.state.scheduled("nightly").unwrap().problem, None, "no guest uses the volume");

    scene.report().front_end.connected = true;
    scene.pass(DOWN);
    assert!(run_at(&mut scene, 5 * DAY + FREEZE_WAIT_MS));
    let found = warnings_at(&scene, 5 * DAY + FREEZE_WAIT_MS);
    assert!(found.iter().any(|text| text.ends_with("taken without freezing: v")), "{found:?}");
}

#[test]
fn a_snapshot_that_is_taken_after_midnight_counts_for_the_day_of_its_run() {
    let mut scene = Scene::well();
    let (name, volumes, keep) = ("late".to_string(), vec!["v".into()], Keep { daily: 7, ..Keep::default() });
    let schedule = Schedule { name, volumes, at: "59 23 * * *".into(), keep, backup: false, freeze: true };
    scene.apply(schedule.clone().into());
    for day in 1..=3 {
        scene.state.set_clock(day * DAY + MINUTE);
        let run = scene.state.due(&schedule, day * DAY - MINUTE);
        assert_eq!(run.delete, []);
        scene.apply(run.into());
    }
}
