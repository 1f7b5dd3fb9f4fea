//! Projects: quotas on every way to grow, borders between them, and usage.

use crate::common::*;
use levee_meta_state::{
    Command, DeleteProject, DeleteVolume, Flatten, Reading, RecordUsage, Rollback, SetQuotas, State,
};
use levee_proto::NodeId;
use levee_proto::api::*;
use serde_json::{Value, json};

const HOUR_MS: u64 = 3_600_000;

/// Project `p` has volume `v` of 1 GiB in two copies, with a snapshot `s`.
fn with_project() -> State {
    let mut state = cluster(&[100, 100, 100]);
    state.apply(&CreateProject { name: "p".into(), quotas: Default::default() }).unwrap();
    create(&mut state, "p:v", GIB, 2).unwrap();
    snapshot(&mut state, &["p:v@s"]).unwrap();
    state
}

fn limit(state: &mut State, resource: Resource, quota: u64) {
    let request = UpdateProject { quotas: [(resource, Some(quota))].into() };
    state.apply(&SetQuotas { name: "p".into(), request }).unwrap();
}

fn record(state: &mut State, reading: Reading) {
    state.apply(&RecordUsage(vec![("p".into(), reading)])).unwrap();
}

fn command(json: Value) -> Command {
    serde_json::from_value(json).unwrap()
}

fn restore(name: &str) -> Command {
    let source = json!({ "repository": "r", "id": uuid(1), "content": "a".repeat(64), "size": GIB });
    command(json!({ "create-clones": { "from": at("b@s"), "name": name, "copies": 2, "restore": source } }))
}

#[test]
fn every_way_to_grow_stops_exactly_at_the_quota() {
    use Resource::*;
    let mut before = with_project();
    resize(&mut before, "p:v", GIB / 2, true).unwrap();
    create(&mut before, "p:w", GIB, 1).unwrap();
    let volume = |name| json!({ "name": name, "size": GIB });
    let both = json!({ "snapshots": [at("p:v@t"), at("p:w@t")] });
    let new = [
        command(json!({ "create-volume": volume("p:a") })),
        command(
            json!({ "create-volumes": { "volumes": [volume("p:a"), volume("b"), volume("p:c")], "atomic": true } }),
        ),
        command(json!({ "create-clones": { "from": at("p:v@s"), "name": "p:c", "count": 3 } })),
        restore("p:a"),
    ];
    let others = [
        (command(json!({ "resize": { "name": "p:v", "request": { "size": 2 * GIB } } })), ProvisionedBytes),
        (Rollback(at("p:v@s")).into(), ProvisionedBytes),
        (command(json!({ "begin-snapshots": { "request": both, "created_ms": 0 } })), Snapshots),
    ];
    for (grow, resource) in new.into_iter().flat_map(|c| [(c.clone(), Volumes), (c, ProvisionedBytes)]).chain(others) {
        let (mut free, mut state) = (before.clone(), before.clone());
        free.apply(&grow).unwrap();
        let needed = free.project_named("p", 0).unwrap().used[&resource];
        limit(&mut state, resource, needed - 1);
        let unchanged = state.clone();
        assert_eq!(kind(state.apply(&grow)), ProblemKind::OverQuota, "{grow:?}");
        assert_eq!(state, unchanged);
        limit(&mut state, resource, needed);
        state.apply(&grow).unwrap();
        state.check().unwrap();
    }
}

#[test]
fn a_project_above_its_quotas_writes_and_shrinks() {
    let mut state = with_project();
    clone(&mut state, "p:v@s", Family::single("p:c")).unwrap();
    limit(&mut state, Resource::StoredBytes, 4096);
    record(&mut state, Reading::Stored(4096));
    assert_eq!(kind(create(&mut state, "p:w", GIB, 1)), ProblemKind::OverQuota);
    assert_eq!(kind(snapshot(&mut state, &["p:v@t"])), ProblemKind::OverQuota);
    assert_eq!(kind(state.apply(&Flatten { name: "p:c".into() })), ProblemKind::OverQuota);
    limit(&mut state, Resource::ProvisionedBytes, 0);
    resize(&mut state, "p:v", GIB / 2, true).unwrap();
    let epoch = open_on(&mut state, "p:v", 1).epoch;
    let copy = allocate(&mut state, "p:v", epoch, &[0]).unwrap()[0].replicas[0];
    let stored = |sizes, answered| state.freeze().stored(&sizes, &answered, 0).projects.pop().unwrap().1;
    assert_eq!(stored([(copy.replica, 100)].into(), [copy.node].into()), Reading::Stored(200));
    assert_eq!(stored([].into(), [].into()), Reading::Stored(4096), "no copy can be measured");
}

#[test]
fn nothing_crosses_into_another_project() {
    let mut state = with_project();
    assert_eq!(kind(clone(&mut state, "p:v@s", Family::single("c"))), ProblemKind::Invalid);
    assert_eq!(kind(create(&mut state, "q:v", GIB, 1)), ProblemKind::NotFound);
    assert_eq!(kind(create(&mut state, "default:v", GIB, 1)), ProblemKind::Invalid);
    let parents = ["r", "p:r"].map(|name| {
        state.apply(&restore(name)).unwrap();
        state.volume_named(name).unwrap().parent
    });
    assert_ne!(parents[0], parents[1]);
    let keep = Keep { last: 1, ..Keep::default() };
    let of = |name: &str, volumes: &str| Schedule {
        name: name.into(),
        volumes: vec![volumes.into()],
        at: "@daily".into(),
        keep,
        backup: false,
        freeze: false,
    };
    assert_eq!(state.due(&of("all", "*"), 0).take, [at("r@all-1970-01-01-0000")]);
    assert_eq!(state.due(&of("p:all", "p:r*"), 0).take, [at("p:r@all-1970-01-01-0000")]);
    assert_eq!(kind(state.apply(&of("p:all", "*"))), ProblemKind::Invalid);
    state.check().unwrap();
}

#[test]
fn byte_hours_follow_each_change_and_outlast_the_project() {
    let mut state = cluster(&[100]);
    let (new, delete) = (CreateProject { name: "p".into(), quotas: [].into() }, DeleteProject { name: "p".into() });
    state.apply(&new).unwrap();
    state.set_clock(HOUR_MS);
    create(&mut state, "p:v", GIB, 1).unwrap();
    state.set_clock(3 * HOUR_MS);
    resize(&mut state, "p:v", 5 * GIB, false).unwrap();
    record(&mut state, Reading::Stored(700));
    assert_eq!(kind(state.apply(&delete)), ProblemKind::Conflict);
    state.set_clock(4 * HOUR_MS);
    state.apply(&DeleteVolume { name: "p:v".into() }).unwrap();
    state.apply(&delete).unwrap();
    let usage = state.projects_in(Scope(Some("p")), "", 99 * HOUR_MS).next().unwrap().usage;
    assert_eq!((usage.provisioned_byte_hours, usage.stored_byte_hours), ((7 * GIB) as f64, 700.0));
    assert_eq!(kind(state.apply(&new)), ProblemKind::Exists);
}

#[test]
fn repeated_and_late_readings_count_once() {
    let mut state = with_project();
    let read = |state: &mut State, (process, reads)| {
        let totals = IoTotals { reads, ..IoTotals::default() };
        record(state, Reading::Io { node: NodeId(1), incarnation: uuid(process), totals });
        state.project_named("p", 0).unwrap().usage.io.reads
    };
    assert_eq!([(101, 5), (101, 5), (101, 3), (101, 9)].map(|one| read(&mut state, one)), [5, 5, 5, 9]);
    register(&mut state, &node_named("n1", 201, &[(1001, 100)])).unwrap();
    assert_eq!([(201, 2), (101, 9), (201, 3)].map(|one| read(&mut state, one)), [11, 11, 12]);
}
