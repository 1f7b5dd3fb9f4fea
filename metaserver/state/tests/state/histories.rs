//! Recovery from a state that lacks snapshots, rollbacks or deletions.

use crate::common::*;
use crate::recovery::{World, apply, recover, recovered, with_volume};
use levee_meta_state::{
    AcceptLoss, Command, Decider, DeleteSnapshot, Detach, HISTORIES, OnNode, OnSnapshot, Recover, Rollback, SetLevel,
    State,
};
use levee_proto::api::*;
use levee_proto::*;

/// The volume `v` with the complete snapshots `a` and `b`, detached; and the nodes of its chunk.
fn with_snapshots() -> (State, World, Vec<NodeId>) {
    let (mut state, mut world, opened, chunk) = with_volume();
    snapshot(&mut state, &["v@a"]).unwrap();
    snapshot(&mut state, &["v@b"]).unwrap();
    sealed(&mut state, "v", opened.epoch, 2).unwrap();
    apply(&mut state, Detach { name: "v".into() }.into());
    world.hold(opened.id, &chunk, 3);
    (state, world, chunk.replicas.iter().map(|place| place.node).collect())
}

/// A gateway of `v` sends its views to a node.
fn record(world: &mut World, state: &State, node: NodeId) {
    let versions = state.volume_versions("v").unwrap();
    let views = [versions.snapshots, vec![versions.view]].concat();
    let history = HeldHistory::of_views(state.volume_named("v").unwrap().id, &views).unwrap();
    world.histories.insert(node, vec![history]);
}

pub fn attach_and_open(state: &mut State, name: &str) -> Result<OpenedVolume, Problem> {
    attach(state, name, Some("n1"))?;
    open(state, name, 101)
}

pub fn held(state: &State) -> Vec<(String, Option<HoldReason>)> {
    state.recovery_info().held.into_iter().map(|held| (held.name.unwrap(), held.reason)).collect()
}

#[test]
fn lost_rollbacks_are_repeated_in_whatever_order_nodes_report() {
    let (old, mut world, mut nodes) = with_snapshots();
    let mut lost = old.clone();
    record(&mut world, &lost, nodes[0]);
    apply(&mut lost, Rollback(at("v@a")).into());
    record(&mut world, &lost, nodes[1]);
    apply(&mut lost, Rollback(at("v@b")).into());
    record(&mut world, &lost, nodes[2]);
    world.replicas.values_mut().flatten().for_each(|replica| replica.version = Version(5));
    nodes.extend(everyone(&old).into_iter().find(|node| !nodes.contains(node)));
    for _ in 0..2 {
        let mut state = recover(&old);
        world.tell(&mut state, &nodes);
        let opened = attach_and_open(&mut state, "v").unwrap();
        assert_eq!(opened.view.hidden, lost.volume_versions("v").unwrap().view.hidden);
        assert!(opened.view.sees(Version(5)) && opened.snapshots.len() == 2 && opened.versions.prune);
        world.all_tell(&mut state);
        assert_eq!(held(&state), []);
        nodes.reverse();
    }
}

#[test]
fn a_rollback_that_reaches_a_disk_after_its_first_report_is_repeated() {
    let (old, mut world, nodes) = with_snapshots();
    let mut lost = old.clone();
    apply(&mut lost, Rollback(at("v@a")).into());
    let mut state = recover(&old);
    for node in everyone(&state) {
        let told = world.told(&state, node);
        apply(&mut state, told);
    }
    assert!(attach_and_open(&mut state, "v").unwrap_err().detail.contains("reports its disks"));
    record(&mut world, &lost, nodes[0]);
    world.all_tell(&mut state);
    assert!(!open(&mut state, "v", 101).unwrap().view.sees(Version(2)));
}

#[test]
fn a_rollback_that_a_dead_disk_reports_late_blocks_the_volume_until_it_is_accepted() {
    let (old, mut world, nodes) = with_snapshots();
    let mut lost = old.clone();
    apply(&mut lost, Rollback(at("v@a")).into());
    record(&mut world, &lost, nodes[1]);
    let mut state = recover(&old);
    set_disk(&mut state, nodes[1].0, DiskState::Dead, Decider::Operator);
    world.tell(&mut state, &everyone(&old).into_iter().filter(|node| *node != nodes[1]).collect::<Vec<_>>());
    let before = attach_and_open(&mut state, "v").unwrap();
    clone(&mut state, "v@a", Family::single("c")).unwrap();

    world.all_tell(&mut state);
    assert_eq!(held(&state), [("v".into(), Some(HoldReason::RolledBack))]);
    assert!(open(&mut state, "v", 101).unwrap_err().detail.contains("`levee volume accept-loss v`"));
    attach_and_open(&mut state, "c").expect("the snapshot is intact");
    apply(&mut state, AcceptLoss { name: "v".into() }.into());
    world.all_tell(&mut state);
    assert_eq!(open(&mut state, "v", 101).unwrap().view, before.view);
    assert_eq!(held(&recovered(&state, &world)), []);
}

#[test]
fn a_snapshot_that_was_deleted_is_deleted_again_even_if_it_is_protected_and_attached() {
    let (mut old, mut world, nodes) = with_snapshots();
    let mut lost = old.clone();
    let request = UpdateVolume { protected: Some(true), ..Default::default() };
    old.apply(&OnSnapshot { name: at("v@a"), request }).unwrap();
    attach(&mut old, "v@a", Some("n2")).unwrap();
    record(&mut world, &lost, nodes[0]);
    apply(&mut lost, DeleteSnapshot(at("v@a")).into());
    record(&mut world, &lost, nodes[1]);
    let mut state = recover(&old);
    world.all_tell(&mut state);
    assert_eq!(kind(state.snapshot_named(&at("v@a"))), ProblemKind::NotFound);
    assert_eq!(state.snapshot_named(&at("v@b")), old.snapshot_named(&at("v@b")));
    assert_eq!(state.attached_volumes(NodeId(2)).count(), 0);

    // The old history does not apply to a later snapshot.
    snapshot(&mut state, &["v@a"]).unwrap();
    apply(&mut state, Recover { at_ms: 2000 }.into());
    world.all_tell(&mut state);
    assert_eq!(attach_and_open(&mut state, "v").unwrap().snapshots.len(), 2);
}

#[test]
fn clones_of_a_snapshot_that_was_deleted_are_blocked() {
    let (mut old, mut world, nodes) = with_snapshots();
    let mut lost = old.clone();
    clone(&mut old, "v@a", Family::single("c")).unwrap();
    apply(&mut lost, DeleteSnapshot(at("v@a")).into());
    record(&mut world, &lost, nodes[0]);
    let mut state = recover(&old);
    world.all_tell(&mut state);
    assert_eq!(state.snapshot_named(&at("v@a")).unwrap().state, SnapshotState::Deleting);
    assert_eq!(held(&state), [("c".into(), Some(HoldReason::ParentDeleted))]);
    assert!(attach_and_open(&mut state, "c").unwrap_err().detail.contains("its parent snapshot"));
    attach_and_open(&mut state, "v").unwrap();
    apply(&mut state, AcceptLoss { name: "c".into() }.into());
    world.all_tell(&mut state);
    open(&mut state, "c", 101).unwrap();
    assert_eq!(held(&recovered(&state, &world)), []);
}

#[test]
fn a_clone_that_has_freed_chunks_is_blocked_once_for_each_lost_flatten() {
    let (mut old, mut world, nodes) = with_snapshots();
    clone(&mut old, "v@a", Family::single("c")).unwrap();
    for _ in 0..2 {
        let VolumeInfo { id, version, .. } = old.volume_named("c").unwrap();
        let history = HeldHistory::of_views(id, &[View::of(version), View::of(HeldHistory::FREEING)]).unwrap();
        world.histories.insert(nodes[0], vec![history]);
        old = recovered(&old, &world);
        assert_eq!(held(&old), [("c".into(), Some(HoldReason::Flattened))]);
        apply(&mut old, AcceptLoss { name: "c".into() }.into());
        old = recovered(&old, &world);
        assert_eq!(held(&old), []);
    }
}

#[test]
fn reports_of_disks_with_histories_wait_for_the_level() {
    let (state, mut world, nodes) = with_snapshots();
    record(&mut world, &state, nodes[0]);
    let Command::Inventory(OnNode { request, .. }) = world.told(&state, nodes[0]) else { panic!("no inventory") };
    let request = Inventory { disks: Some(vec![DiskId(1)]), ..request };
    let mut old = State::before_the_log();
    old.raise_level(HISTORIES - 1);
    let fitted = old.fit_inventory(request.clone()).unwrap();
    assert_eq!((fitted.histories, fitted.disks), (vec![], None));
    let stored = Inventory { stores_histories: true, ..request };
    assert_eq!(kind(old.fit_inventory(stored.clone())), ProblemKind::Unavailable);
    old.apply(&SetLevel { level: HISTORIES }).unwrap();
    assert_eq!(old.fit_inventory(stored.clone()).unwrap(), stored);
}

#[test]
fn outside_of_a_recovery_a_node_cannot_delete_snapshots() {
    let (mut state, mut world, nodes) = with_snapshots();
    let volume = state.volume_named("v").unwrap().id;
    let honest = World { replicas: world.replicas.clone(), ..World::default() };
    let history =
        HeldHistory { volume, head: View::of(Version(u32::MAX - 1)), snapshots: vec![], freed_at: Version(0) };
    world.histories.insert(nodes[0], vec![history]);
    world.all_tell(&mut state);
    // The test's snapshots are taken at 5 ms, so after this recovery.
    apply(&mut state, Recover { at_ms: 1 }.into());
    honest.all_tell(&mut state);
    world.all_tell(&mut state);
    assert_eq!(attach_and_open(&mut state, "v").unwrap().snapshots.len(), 2);
    world.histories.values_mut().flatten().for_each(|history| history.snapshots = vec![Version(2), Version(1)]);
    assert_eq!(kind(state.apply(&world.told(&state, nodes[0]))), ProblemKind::Invalid);
}

#[test]
fn a_volume_whose_copies_were_deleted_is_blocked() {
    let (mut old, mut world, opened, chunk) = with_volume();
    allocate(&mut old, "v", opened.epoch, &[1]).unwrap();
    let mut state = recover(&old);
    world.all_tell(&mut state);
    assert_eq!(held(&state), [], "the second chunk may have been freed");
    // One node was down during the deletion.
    world.replicas.retain(|node, _| *node == chunk.replicas[0].node);
    let mut state = recover(&old);
    world.all_tell(&mut state);
    assert_eq!(held(&state), [("v".into(), Some(HoldReason::CopiesDeleted))]);
}

#[test]
fn versions_and_uuids_are_not_reused_even_if_no_disk_has_seen_them() {
    const NOW: u64 = 1_800_000_000_000;
    let mut old = cluster(&[100, 100, 100]);
    create(&mut old, "v", 1 << 30, 3).unwrap();
    let mut taken = snapshot(&mut old.clone(), &["v@s"]).unwrap();
    for at_ms in [NOW, NOW + 60_000] {
        let mut state = old.clone();
        apply(&mut state, Recover { at_ms }.into());
        World::default().all_tell(&mut state);
        taken.extend(snapshot(&mut state, &["v@s"]).unwrap());
    }
    assert!(taken.is_sorted_by(|a, b| a.version < b.version && a.uuid != b.uuid), "{taken:?}");
}

/// Backups refer to these UUIDs, so they must be the same in every release.
#[test]
fn the_uuid_of_a_snapshot_never_changes() {
    let (mut state, ..) = with_snapshots();
    let uuid = |state: &State, name| state.snapshot_named(&at(name)).unwrap().uuid.unwrap().to_string();
    assert_eq!(
        [uuid(&state, "v@a"), uuid(&state, "v@b")],
        ["8ef664f6-1d3d-85e3-8469-c940efd7aa8a", "cebd0729-f340-8c98-934e-84a72b063d88"]
    );
    let before = uuid(&state, "v@a");
    state.apply(&OnSnapshot { name: at("v@a"), request: Rename { name: "z".into() } }).unwrap();
    assert_eq!(uuid(&state, "v@z"), before);
}
