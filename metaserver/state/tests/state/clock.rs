//! The state recovers from a wrong clock, and loses nothing to an unconfirmed one.

use crate::common::*;
use levee_meta_state::{AddToken, CorrectClock, Invite, RecordMetaBackup, Secure, State, TrashVolume};
use levee_proto::api::*;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
const NOW: u64 = 20_000 * DAY;
const FUTURE: u64 = NOW + 1000 * DAY;
const PAST: u64 = NOW - 1000 * DAY;

/// A secured cluster with the volumes `v`, `old` and `p:v`, at the true time.
fn scene() -> State {
    let mut state = cluster(&[100]);
    state.set_clock(NOW);
    let (authority, key) = (Authority { id: "a".into(), certificate: "A".into() }, Secret("k".into()));
    state.apply(&Secure { authority, key, admin_hash: "0".repeat(64), stage: SecurityStage::Enforced }).unwrap();
    state.apply(&CreateProject { name: "p".into(), quotas: [].into() }).unwrap();
    for name in ["v", "old", "p:v"] {
        create(&mut state, name, GIB, 1).unwrap();
    }
    state
}

fn correct(state: &mut State, now_ms: u64, last_confirmed_ms: Option<u64>) {
    state.set_clock(now_ms);
    state.apply(&CorrectClock { now_ms, last_confirmed_ms, probation_left_ms: None }).unwrap();
    state.check().unwrap();
}

fn add_token(state: &mut State, name: &str) {
    let created_ms = state.clock_ms();
    let info =
        TokenInfo { name: name.into(), role: Role::Viewer, project: None, created_ms, expires_ms: created_ms + DAY };
    state.apply(&AddToken { hash: name.into(), info }).unwrap();
}

fn byte_hours(state: &State, project: &str, now_ms: u64) -> f64 {
    state.projects_in(Scope(Some(project)), "", now_ms).next().unwrap().usage.provisioned_byte_hours
}

#[test]
fn times_from_the_future_are_set_back() {
    let mut state = scene();
    state.set_clock(FUTURE);
    let keep = Keep { last: 9, ..Keep::default() };
    let schedule = Schedule {
        name: "s".into(),
        volumes: vec!["v".into()],
        at: "@hourly".into(),
        keep,
        backup: true,
        freeze: false,
    };
    state.apply(&schedule).unwrap();
    state.apply(&state.due(&schedule, FUTURE + 1)).unwrap();
    state.apply(&TrashVolume { name: "old".into() }).unwrap();
    state.apply(&StartMaintenance { node: None, seconds: 60, reason: None }).unwrap();
    resize(&mut state, "p:v", 2 * GIB, false).unwrap();
    resize(&mut state, "p:v", GIB, true).unwrap();
    add_token(&mut state, "new");
    state.apply(&RecordMetaBackup { is_saved: true }).unwrap();

    correct(&mut state, NOW + HOUR, None);
    assert_eq!(state.meta_backup_status(NOW + 2 * HOUR).age_seconds, Some(3600));
    assert_eq!(state.clock_ms(), NOW + HOUR);
    state.apply(&state.due(&schedule, NOW + 2 * HOUR)).unwrap();
    assert_eq!(state.scheduled("s").unwrap().backups_due.as_ref().unwrap().heard_ms, NOW + HOUR);
    let retention_ms = state.trash_policy().retention_seconds * 1000;
    assert_eq!([NOW, NOW + HOUR].map(|ms| state.expired_trash(ms + retention_ms).len()), [0, 1]);
    assert_eq!(state.maintenance(NOW + HOUR).windows[0].until_ms, NOW + HOUR + 60_000);
    assert_eq!(byte_hours(&state, "p", NOW + 2 * HOUR), (2 * GIB) as f64);
    assert_eq!(state.token_named("new").unwrap().1.expires_ms, NOW + HOUR + DAY);
    assert!(state.events_after(0, 100).events.iter().any(|event| event.text.starts_with("were set back")));
}

#[test]
fn an_unconfirmed_clock_that_is_ahead_deletes_no_credentials() {
    let mut state = scene();
    add_token(&mut state, "kept");
    let invite =
        |name: &str, expires_ms| Invite { principal: Principal::Node(name.into()), hash: name.into(), expires_ms };
    let revoke = |name: &str| RevokeCertificates { principal: Principal::Node(name.into()) };
    state.apply(&invite("stolen", NOW + DAY)).unwrap();
    state.apply(&revoke("stolen")).unwrap();
    state.apply(&invite("invited", NOW + DAY)).unwrap();

    correct(&mut state, FUTURE, Some(NOW));
    add_token(&mut state, "new");
    state.apply(&invite("other", FUTURE + DAY)).unwrap();
    state.apply(&revoke("other")).unwrap();

    correct(&mut state, NOW + HOUR, None);
    assert_eq!(state.token_named("kept").unwrap().1.expires_ms, NOW + DAY);
    assert!(state.signer().unwrap().0.is_revoked(&Principal::Node("stolen".into()), 1));
    state.apply(&revoke("invited")).expect("its invitation is still known");
}

#[test]
fn an_unconfirmed_clock_that_is_behind_shortens_no_retention_and_bills_nothing() {
    let mut state = scene();
    state.apply(&TrashVolume { name: "old".into() }).unwrap();
    correct(&mut state, PAST, Some(NOW));
    assert_eq!(state.clock_ms(), PAST);
    state.apply(&TrashVolume { name: "v".into() }).unwrap();
    state.apply(&CreateProject { name: "q".into(), quotas: [].into() }).unwrap();
    create(&mut state, "q:v", GIB, 1).unwrap();

    correct(&mut state, NOW + HOUR, None);
    assert_eq!((state.trash().len(), state.expired_trash(NOW + HOUR)), (2, vec![]));
    assert_eq!(["p", "q"].map(|project| byte_hours(&state, project, NOW + HOUR)), [GIB as f64; 2]);
}

#[test]
fn schedules_keep_earlier_snapshots_while_the_clock_is_unconfirmed() {
    for wrong_ms in [FUTURE, PAST] {
        let mut state = scene();
        let (volumes, keep) = (vec!["v".into()], Keep { last: 1, ..Keep::default() });
        let schedule = Schedule { name: "s".into(), volumes, at: "@hourly".into(), keep, backup: false, freeze: false };
        state.apply(&schedule).unwrap();
        // Returns the snapshots that were there before the run.
        let run = |state: &mut State, ms: u64| {
            state.set_clock(ms);
            let due = state.due(&schedule, ms);
            state.apply(&due).unwrap();
            due.delete.into_iter().map(|name| name.snapshot).collect::<Vec<_>>()
        };
        run(&mut state, NOW + HOUR);
        correct(&mut state, wrong_ms, Some(NOW + HOUR));
        run(&mut state, wrong_ms + HOUR);
        run(&mut state, wrong_ms + 2 * HOUR);

        correct(&mut state, NOW + 2 * HOUR, None);
        let named_ms = (wrong_ms + 2 * HOUR).min(NOW + 2 * HOUR - 60_000);
        assert_eq!(run(&mut state, NOW + 3 * HOUR), [named_ms, NOW + HOUR].map(|ms| stamped("s", ms)));
        assert_eq!(run(&mut state, NOW + 4 * HOUR), [stamped("s", NOW + 3 * HOUR)]);
    }
}

#[test]
fn a_snapshot_from_the_future_does_not_take_the_name_of_a_real_run() {
    let mut state = scene();
    let (volumes, keep) = (vec!["v".into()], Keep { last: 9, ..Keep::default() });
    let schedule = Schedule { name: "s".into(), volumes, at: "@daily".into(), keep, backup: false, freeze: false };
    state.apply(&schedule).unwrap();
    for _ in 0..2 {
        state.set_clock(NOW + 3 * DAY);
        state.apply(&state.due(&schedule, NOW + 3 * DAY)).unwrap();
        assert_eq!(state.scheduled("s").unwrap().problem, None);
        correct(&mut state, NOW + HOUR, Some(NOW + 3 * DAY));
        correct(&mut state, NOW + HOUR, None);
    }
    let snapshots = state.snapshots_after(None, Default::default(), 9).unwrap();
    let names: Vec<_> = snapshots.into_iter().map(|(_, snapshot)| snapshot.name).collect();
    assert_eq!(names, [1, 2].map(|minutes| stamped("s", NOW + HOUR - minutes * 60_000)));
}
