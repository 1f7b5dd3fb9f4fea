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
    let schedule = Schedule { name: name.clone(), volumes: vec!["v".into()], at: "@daily".into(), keep, backup: true };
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
