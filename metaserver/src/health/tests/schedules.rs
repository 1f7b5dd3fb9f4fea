//! Schedules that are overdue.

use super::*;
use levee_meta_state::ReportBackups;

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
