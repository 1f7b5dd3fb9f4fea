//! Packed volumes under deletion, rollback, drain, rebalance, salvage and accounting.

use crate::common::*;
use crate::packs::*;
use crate::rebalance::start;
use levee_meta_state::{
    Bounds, Decider, DeleteSnapshot, DeleteVolume, Reading, RemoveDisk, Rollback, Salvage, State, Surroundings,
    TrashVolume, Weights,
};
use levee_proto::api::*;
use levee_proto::*;
use std::collections::{BTreeMap, BTreeSet};

const V: VolumeId = VolumeId(1);
const BOUNDS: Bounds =
    Bounds { goal: RebalanceGoal::Space, tolerance_percent: 3, max_bytes: u64::MAX, max_moves: 1000 };

fn all_ids(state: &State, name: &str) -> BTreeSet<ReplicaId> {
    volume(state, name).places().map(|(_, place)| place.replica).collect()
}

pub fn take_snapshot(state: &mut State) {
    snapshot(state, &["v@s"]).unwrap();
    let epoch = volume(state, "v").epoch;
    sealed(state, "v", epoch, 1).unwrap();
}

/// Deletes `v`, which stays as the hidden ancestor of a clone `c`. Returns its new name.
pub fn hide_behind_clone(state: &mut State) -> String {
    take_snapshot(state);
    clone(state, "v@s", Family::single("c")).unwrap();
    detach(state, "v");
    state.apply(&DeleteSnapshot(at("v@s"))).unwrap();
    state.apply(&DeleteVolume { name: "v".into() }).unwrap();
    state.volume(V).unwrap().name.clone()
}

fn needs_gateway(state: &State) -> bool {
    crate::common::needs_repair(state, V)
}

#[test]
fn deletion_releases_packs_and_reservations() {
    let mut state = cold_cluster(7);
    pack(&mut state, "v", 0);
    begin(&mut state, "v", 1);
    let all = all_ids(&state, "v");
    detach(&mut state, "v");
    let mut trashed = state.clone();
    trashed.apply(&TrashVolume { name: "v".into() }).unwrap();
    assert_eq!((deletes(&trashed), trashed.check()), ([].into(), Ok(())));
    state.apply(&DeleteVolume { name: "v".into() }).unwrap();
    assert_eq!((all.len(), deletes(&state)), (18, all));
    confirm_deletes(&mut state);
    assert!(state.disks().all(|(_, disk)| disk.placed == 0));
}

#[test]
fn the_packs_of_a_deleted_volume_last_as_long_as_its_clones() {
    let mut state = cold_cluster(7);
    let packed = pack(&mut state, "v", 0);
    hide_behind_clone(&mut state);
    assert_eq!((deletes(&state), state.check()), ([].into(), Ok(())));
    state.apply(&DeleteVolume { name: "c".into() }).unwrap();
    assert!(deletes(&state).is_superset(&fragment_ids(&packed)));
}

#[test]
fn a_rollback_releases_the_packs_beyond_the_end_and_keeps_the_reservation_for_a_gateway() {
    let mut state = cold_cluster(7);
    let kept = pack(&mut state, "v", 0);
    take_snapshot(&mut state);
    resize(&mut state, "v", 4 << 30, false).unwrap();
    let epoch = volume(&state, "v").epoch;
    allocate(&mut state, "v", epoch, &[40]).unwrap();
    let beyond = pack(&mut state, "v", 40);
    let (successor, new) = (chunk(&state, "v", 40), begin_move(&mut state, "v", 40, 0).unwrap());
    detach(&mut state, "v");
    state.apply(&Rollback(at("v@s"))).unwrap();
    assert_eq!(deletes(&state), &fragment_ids(&beyond) | &replica_ids(&successor));
    assert_eq!((chunk(&state, "v", 0).pack, state.check()), (Some(kept.into()), Ok(())));
    reopen(&mut state, "v");
    assert!(commit_move(&mut state, "v", 40, new).is_some());
    assert!(deletes(&state).contains(&new.replica));
}

#[test]
fn a_detached_volume_is_opened_to_drop_its_reservation() {
    let mut state = cold_cluster(7);
    begin(&mut state, "v", 0);
    detach(&mut state, "v");
    assert!(needs_gateway(&state) && deletes(&state).is_empty());
}

/// A fragment of the pack at 0 whose disk holds nothing else.
fn lone_fragment(state: &State) -> FragmentInfo {
    let fragments = chunk(state, "v", 0).pack.unwrap().fragments;
    fragments.into_iter().find(|one| state.disk(one.disk).unwrap().placed == 1).unwrap()
}

#[test]
fn a_disk_with_a_fragment_leaves_only_after_the_fragment_has_moved() {
    for force in [false, true] {
        let mut state = cold_cluster(9);
        pack(&mut state, "v", 0);
        let FragmentInfo { disk, number, .. } = lone_fragment(&state);
        detach(&mut state, "v");
        assert!(!needs_gateway(&state));
        set_disk(&mut state, disk.0, DiskState::Draining, Decider::Operator);
        assert_eq!(state.apply(&RemoveDisk { disk, force }).is_ok(), force);
        assert!(needs_gateway(&state) && state.disk(disk).is_some());
        reopen(&mut state, "v");
        move_fragment(&mut state, "v", 0, number);
        if !force {
            state.apply(&RemoveDisk { disk, force }).unwrap();
        }
        assert_eq!((state.disk(disk), state.check()), (None, Ok(())));
    }
}

#[test]
fn a_disk_with_a_reserved_fragment_leaves_when_the_reservation_is_dropped() {
    let mut state = cold_cluster(9);
    let reserved = begin(&mut state, "v", 0);
    let disk = reserved.fragments.iter().map(|one| one.disk).find(|disk| state.disk(*disk).unwrap().placed == 1);
    let disk = disk.unwrap();
    assert_eq!(kind(state.apply(&RemoveDisk { disk, force: false })), ProblemKind::Conflict);
    state.apply(&RemoveDisk { disk, force: true }).unwrap();
    step(&mut state, "v", PackStep::Abort);
    assert_eq!(state.disk(disk), None);
}

/// Every replica and fragment has 16 MiB.
fn weigh(state: &State) -> Weights {
    let bytes = all_ids(state, "v").into_iter().map(|replica| (replica, 16 << 20)).collect();
    let used = state.disks().map(|(id, disk)| (id, disk.placed << 24)).collect();
    Weights { around: Surroundings { alive: everyone(state), full: [].into(), used }, bytes, load: [].into() }
}

#[test]
fn a_forecast_counts_fragments_without_a_place() {
    for (nodes, homeless) in [(6, 1), (7, 0)] {
        let mut state = cold_cluster(nodes);
        let what = WhatIf { nodes: vec![], disks: vec![pack(&mut state, "v", 0).fragments[0].disk] };
        assert_eq!(state.freeze().what_if(&what, &weigh(&state).around).unwrap().homeless, homeless);
    }
}

#[test]
fn a_rebalance_moves_fragments_to_the_planned_disks_and_keeps_them_on_distinct_nodes() {
    let mut state = cold_cluster(6);
    let (epoch, indexes) = (volume(&state, "v").epoch, Vec::from_iter(0..16));
    allocate(&mut state, "v", epoch, &indexes).unwrap();
    indexes.iter().for_each(|index| drop(pack(&mut state, "v", *index)));
    join(&mut state, 7, None, &[DiskClass::Ssd; 2]);
    let fragments = indexes.iter().flat_map(|index| chunk(&state, "v", *index).pack.unwrap().fragments);
    let numbers: BTreeMap<ReplicaId, u8> = fragments.map(|one| (one.replica, one.number)).collect();
    let mut moves = state.freeze().plan_rebalance(&weigh(&state), BOUNDS).moves;
    moves.retain(|one| numbers.contains_key(&one.replica));
    let planned = moves.len();
    assert!(planned >= 4, "{moves:?}");
    start(&mut state, moves).unwrap();
    for _ in 0..planned {
        let one = state.moves_under_way().next().cloned().expect("no planned move is skipped");
        assert_eq!(move_fragment(&mut state, "v", one.index, numbers[&one.replica]).disk, one.to);
        assert_eq!(fragment_nodes(&chunk(&state, "v", one.index).pack.unwrap()), 6);
    }
    assert_eq!(state.moves_under_way().count(), 0);
}

#[test]
fn a_merge_ends_the_moves_of_its_fragments() {
    let mut state = cold_cluster(6);
    let FragmentInfo { replica, disk, .. } = pack(&mut state, "v", 0).fragments[0];
    join(&mut state, 7, None, &[DiskClass::Ssd]);
    start(&mut state, vec![PlannedMove { volume: V, index: 0, replica, from: disk, to: DiskId(7), bytes: 1 }]).unwrap();
    assert_eq!(state.moves_under_way().count(), 1);
    pack(&mut state, "v", 0);
    assert_eq!(state.moves_under_way().count(), 0);
}

/// Reserves a pack for the first chunk, on other nodes than its replicas.
pub fn begin_apart(state: &mut State) -> PackInfo {
    let members = chunk(state, "v", 0).replicas;
    let mut begin = request(state, "v", begin_step(state, "v", 0));
    begin.alive.retain(|node| members.iter().all(|place| place.node != *node));
    state.apply(&begin).unwrap().reserved.unwrap()
}

/// A detached volume whose only chunk has a 4+2 pack and a successor on nine different disks.
pub fn spread_out() -> (State, ChunkInfo) {
    let mut state = cold_cluster(12);
    let (other, epoch) = (chunk(&state, "v", 1), volume(&state, "v").epoch);
    change(&mut state, "v", epoch, &[(&other, &Vec::from_iter(replica_ids(&other)), 0)]).unwrap();
    let reserved = begin_apart(&mut state);
    let successor = commit(&mut state, "v", 0, &reserved);
    confirm_deletes(&mut state);
    detach(&mut state, "v");
    (state, successor)
}

/// Returns the numbers of stale and lost chunks.
pub fn salvage(state: &mut State) -> (u64, u64) {
    let plan = state.salvage_plan("v", &BTreeSet::new()).unwrap();
    let request = SalvageVolume { disks: plan.disks, volumes: plan.volumes };
    state.apply(&Salvage { name: "v".into(), request, damaged: [].into(), alive: [NodeId(1)].into() }).unwrap();
    state.check().unwrap();
    (plan.stale_chunks, plan.lost_chunks)
}

#[test]
fn a_salvage_keeps_every_readable_pack_and_every_surviving_successor() {
    for (fragments, members) in [(2, 0), (2, 3), (3, 0), (3, 3)] {
        let (mut state, old) = spread_out();
        let packed = old.pack.clone().unwrap();
        packed.fragments[..fragments].iter().for_each(|one| fail(&mut state, one.disk));
        old.replicas[..members].iter().for_each(|place| fail(&mut state, place.disk));
        let (is_readable, is_new) = (fragments == 2, members == 3);
        assert_eq!(state.has_lost_quorum(volume(&state, "v")), !is_readable || is_new);
        assert_eq!(salvage(&mut state), ((is_readable && is_new).into(), (!is_readable).into()));
        let Some(new) = volume(&state, "v").chunks.get(&0).map(|chunk| chunk.info(0)) else {
            assert_eq!((is_readable, is_new, deletes(&state).len()), (false, true, 9));
            continue;
        };
        assert_eq!((new.chunk, new.pack.as_ref()), (old.chunk, is_readable.then_some(&packed)));
        assert_eq!((new.replicas.len(), new.replicas != old.replicas), (3, is_new));
        assert!(new.replicas.iter().all(|place| !state.is_on_dead_disk(place)));
        assert!(deletes(&state).is_disjoint(&all_ids(&state, "v")));
    }
}

#[test]
fn a_pack_on_disks_that_are_only_unreachable_is_not_given_up() {
    let (mut state, successor) = spread_out();
    for one in &successor.pack.unwrap().fragments[..3] {
        set_disk(&mut state, one.disk.0, DiskState::Dead, Decider::Silence);
    }
    assert!(state.salvage_plan("v", &BTreeSet::new()).unwrap_err().detail.contains("only unreachable"));
}

#[test]
fn a_project_is_charged_for_all_fragments_and_not_for_reservations() {
    let mut state = cluster_in(&[None; 7]);
    state.apply(&CreateProject { name: "p".into(), quotas: Default::default() }).unwrap();
    add_cold_volume(&mut state, "p:v");
    let (packed, reserved) = (pack(&mut state, "p:v", 0), begin(&mut state, "p:v", 1));
    let stored = |sizes| state.freeze().stored(&sizes, &everyone(&state), 0).projects.pop().unwrap().1;
    let member = chunk(&state, "p:v", 0).replicas[0].replica;
    let sizes = [(member, 10), (packed.fragments[1].replica, 1000), (reserved.fragments[0].replica, 7777)];
    assert_eq!(stored(sizes.into()), Reading::Stored(3 * 10 + 6 * 1000));
    assert_eq!(stored([].into()), Reading::Stored(6 * 4096 * u64::from(FRAGMENT_BLOCKS)));
}

#[test]
fn a_volume_is_not_opened_for_a_fragment_that_has_no_place() {
    let mut state = cold_cluster(6);
    pack(&mut state, "v", 0);
    detach(&mut state, "v");
    let disk = lone_fragment(&state).disk;
    fail(&mut state, disk);
    assert!(!needs_gateway(&state));
    join(&mut state, 7, None, &[DiskClass::Ssd]);
    assert!(needs_gateway(&state));
}

#[test]
fn a_forecast_applies_the_rule_of_zones() {
    let mut state = cluster_in(&["a", "a", "a", "b", "b", "c", "c"].map(Some));
    add_cold_volume(&mut state, "v");
    pack(&mut state, "v", 0);
    let what = WhatIf { nodes: vec!["n7".into()], disks: vec![] };
    assert_eq!(state.freeze().what_if(&what, &weigh(&state).around).unwrap().homeless, 1);
}

#[test]
fn a_change_of_class_needs_room_for_the_packs() {
    let mut state = cold_cluster(6);
    pack(&mut state, "v", 0);
    (7..=12).for_each(|number| join(&mut state, number, None, &[DiskClass::Hdd]));
    let request = UpdateVolume { class: Some(ClassChoice::Hdd), ..Default::default() };
    let fits = |free: u64| {
        let mut weights = weigh(&state);
        weights.bytes.values_mut().for_each(|bytes| *bytes = 4096);
        weights.around.used.values_mut().for_each(|used| *used = 80 * CHUNK_SIZE - free);
        let change = levee_meta_state::OnVolume { name: "v".into(), request: request.clone() };
        state.freeze().check_storage_room(&change, &weights, 80).is_ok()
    };
    assert_eq!([1 << 20, 8 << 20].map(fits), [false, true]);
}

#[test]
fn a_change_of_class_ends_when_the_packs_have_moved() {
    use crate::storage::{finish, set, step as plan};
    use levee_meta_state::{Obstacle, StorageStatus};
    let mut state = cold_cluster(6);
    let pack = pack(&mut state, "v", 0).id;
    set_policy(&mut state, "v", None).unwrap();
    let move_to_hdd = |state: &mut State, fragment| {
        let begin = PackStep::BeginMove { index: 0, pack, fragment, class: Some(DiskClass::Hdd) };
        let new = step(state, "v", begin).reserved.unwrap().fragments[0];
        assert_eq!(commit_move(state, "v", 0, new), None);
    };
    (7..=11).for_each(|number| join(&mut state, number, None, &[DiskClass::Hdd]));
    assert!(set(&mut state, Some(ClassChoice::Hdd), None).unwrap_err().detail.contains("needs 6 live nodes"));
    join(&mut state, 12, None, &[DiskClass::Hdd]);
    set(&mut state, Some(ClassChoice::Hdd), None).unwrap();
    fail(&mut state, DiskId(12));
    (0..5).for_each(|fragment| move_to_hdd(&mut state, fragment));
    assert_eq!(finish(&mut state), StorageStatus::Paused(Obstacle::NoRoom));

    join(&mut state, 13, None, &[DiskClass::Hdd]);
    assert_eq!(plan(&mut state), (0, StorageStatus::Running));
    assert!(state.awaits_gateway(volume(&state, "v")));
    move_to_hdd(&mut state, 5);
    assert_eq!(plan(&mut state), (0, StorageStatus::Done));
}
