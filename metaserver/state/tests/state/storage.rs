//! Changes of a volume's class and copies.

use crate::common::*;
use crate::rebalance::obey;
use crate::recovery::{World, recover, recovered};
use levee_meta_state::*;
use levee_proto::api::*;
use levee_proto::{CHUNK_SIZE, DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

pub const VOLUME: VolumeId = VolumeId(1);
pub const HDD: Option<ClassChoice> = Some(ClassChoice::Hdd);
const CHUNKS: u32 = 8;

/// A node for each zone, with an SSD and, if its number is in `hdds`, a hard disk. `v` has three copies on SSDs.
pub fn mixed(zones: &[Option<&str>], hdds: &[u64]) -> State {
    let mut state = cluster(&[]);
    for (n, zone) in (1..).zip(zones) {
        let mut node = node_named(&format!("n{n}"), 100 + n, &[(1000 + n, 100), (2000 + n, 100)]);
        node.disks[1].class = DiskClass::Hdd;
        node.disks.truncate(1 + usize::from(hdds.contains(&n)));
        let (zone, software) = (zone.map(Into::into), Some(Software::current()));
        register(&mut state, &RegisterNode { zone, software, ..node }).unwrap();
    }
    state.apply(&EnableFeature { feature: FEATURE_SET_COPIES.into() }).unwrap();
    let (name, class, options) = ("v".into(), Some(DiskClass::Ssd), Default::default());
    state.apply(&CreateVolume { name, size: 1 << 30, copies: Some(3), min_copies: 2, class, options }).unwrap();
    let epoch = open_on(&mut state, "v", 1).epoch;
    allocate(&mut state, "v", epoch, &Vec::from_iter(0..CHUNKS)).unwrap();
    state
}

pub fn five_nodes() -> State {
    mixed(&[None; 5], &[1, 2, 3, 4, 5])
}

fn update(name: &str, class: Option<ClassChoice>, copies: Option<u8>) -> OnVolume<UpdateVolume> {
    OnVolume { name: name.into(), request: UpdateVolume { class, copies, ..UpdateVolume::default() } }
}

pub fn set(state: &mut State, class: Option<ClassChoice>, copies: Option<u8>) -> Result<VolumeInfo, Problem> {
    let outcome = state.apply(&update("v", class, copies));
    state.check().unwrap();
    outcome
}

/// Plans and applies one step of a new pass.
fn step_with(state: &mut State, full: &BTreeSet<DiskId>, may_move: bool) -> (usize, StorageStatus) {
    let targets = Targets { alive: &everyone(state), full, space: None, planned: &[], may_move };
    let (moves, status) = state.plan_storage_step(VOLUME, &mut StoragePass::default(), targets);
    let step = StepStorageChange { volume: VOLUME, moves, status: status.unwrap() };
    state.apply(&step).unwrap();
    state.check().unwrap();
    (step.moves.len(), step.status)
}

pub fn step(state: &mut State) -> (usize, StorageStatus) {
    step_with(state, &BTreeSet::new(), true)
}

/// Steps until the change is done or paused.
pub fn finish(state: &mut State) -> StorageStatus {
    for _ in 0..100 {
        match step(state) {
            (moves, StorageStatus::Running) => assert_eq!(obey(state), moves),
            (_, status) => return status,
        }
    }
    panic!("the change does not end");
}

fn chunk(state: &State, index: u32) -> ChunkInfo {
    let chunk = state.volume(VOLUME).unwrap().chunks[&index].clone();
    chunk.info(index)
}

/// Requests the removal of the chunk's last members, and new ones. Returns the refusal.
fn resize_set(state: &mut State, index: u32, remove: usize, add: u8) -> Option<String> {
    let (info, epoch) = (chunk(state, index), state.volume(VOLUME).unwrap().epoch);
    let leaving: Vec<_> = info.replicas.iter().rev().take(remove).map(|place| place.replica).collect();
    change(state, "v", epoch, &[(&info, &leaving, add)]).unwrap().refused
}

fn disks_of(state: &State, class: DiskClass) -> BTreeSet<DiskId> {
    state.disks().filter(|(_, disk)| disk.class == class).map(|(id, _)| id).collect()
}

fn copies_on(state: &State, class: DiskClass) -> u64 {
    state.disks().filter(|(_, disk)| disk.class == class).map(|(_, disk)| disk.live()).sum()
}

fn events(state: &State, text: &str) -> usize {
    format!("{:?}", state.events_after(0, 1000)).matches(text).count()
}

#[test]
fn new_chunks_and_repairs_follow_at_once_and_old_copies_move() {
    let mut state = five_nodes();
    let epoch = set(&mut state, HDD, None).unwrap().epoch;
    allocate(&mut state, "v", epoch, &[CHUNKS]).unwrap();
    assert_eq!(resize_set(&mut state, 0, 1, 1), None);
    assert_eq!((copies_on(&state, DiskClass::Hdd), state.unsettled_chunks(VOLUME)), (4, CHUNKS));
    let done = StepStorageChange { volume: VOLUME, moves: vec![], status: StorageStatus::Done };
    assert_eq!(kind(state.apply(&done)), ProblemKind::Conflict);
    assert_eq!(step_with(&mut state, &BTreeSet::new(), false), (0, StorageStatus::Running), "repairs go first");

    assert_eq!(finish(&mut state), StorageStatus::Done);
    assert_eq!((copies_on(&state, DiskClass::Ssd), copies_on(&state, DiskClass::Hdd)), (0, 27));
    assert!((0..CHUNKS).all(|index| chunk(&state, index).replicas.iter().any(|place| place.node == NodeId(1))));
    assert_eq!(state.volume_named("v").unwrap().storage_change, None);
    assert_eq!(events(&state, "has class hdd and 3 copies in all chunks"), 1);
}

#[test]
fn a_reversal_cancels_the_moves_and_a_skipped_move_is_planned_again() {
    let mut state = five_nodes();
    set(&mut state, HDD, None).unwrap();
    let (moves, _) = step(&mut state);
    state.apply(&SkipMoves { replicas: state.local_moves().map(|one| one.replica).collect() }).unwrap();
    assert!(moves > 0 && step(&mut state).0 == moves);
    set(&mut state, Some(ClassChoice::Ssd), None).unwrap();
    assert_eq!((state.moves_under_way().count(), events(&state, "without a local copy")), (0, 0));
    assert_eq!(step(&mut state), (0, StorageStatus::Done));
}

#[test]
fn a_full_class_pauses_the_change_until_it_has_room() {
    let mut state = five_nodes();
    set(&mut state, HDD, None).unwrap();
    let full = disks_of(&state, DiskClass::Hdd);
    for _ in 0..2 {
        assert_eq!(step_with(&mut state, &full, true), (0, StorageStatus::Paused(Obstacle::NoRoom)));
    }
    let paused = state.volume_named("v").unwrap().storage_change.unwrap().paused.unwrap();
    assert!(paused.contains("hdd disks with room"), "{paused}");
    assert_eq!(finish(&mut state), StorageStatus::Done);
    assert_eq!((events(&state, "pauses its change"), events(&state, "resumes its change")), (1, 1));
}

fn forecast(state: &State, command: &OnVolume<UpdateVolume>, hdd_used: u64, copy: u64) -> Result<(), Problem> {
    let used = disks_of(state, DiskClass::Hdd).into_iter().map(|id| (id, hdd_used)).collect();
    let bytes = (0..CHUNKS).flat_map(|index| chunk(state, index).replicas).map(|place| (place.replica, copy)).collect();
    let around = Surroundings { alive: everyone(state), full: BTreeSet::new(), used };
    state.freeze().check_storage_room(command, &Weights { around, bytes, load: BTreeMap::new() }, 80)
}

#[test]
fn a_change_needs_room_below_the_warning_level() {
    let state = mixed(&[None; 3], &[1, 2, 3]);
    // The disks have 100 chunks, so 8 more copies fit on each up to a usage of 72.
    forecast(&state, &update("v", HDD, None), 72 * CHUNK_SIZE, CHUNK_SIZE).unwrap();
    let refused = forecast(&state, &update("v", HDD, None), 73 * CHUNK_SIZE, CHUNK_SIZE).unwrap_err();
    assert!(refused.kind == ProblemKind::NoSpace && refused.detail.contains("the hdd disks have room"), "{refused}");
    forecast(&state, &update("v", HDD, None), 79 * CHUNK_SIZE, 1 << 20).expect("thin copies fit");
    forecast(&state, &update("v", None, Some(2)), 100 * CHUNK_SIZE, CHUNK_SIZE).expect("fewer copies need no room");
}

#[test]
fn no_move_lowers_the_spread_over_zones() {
    let mut state = mixed(&["a", "b", "c", "a"].map(Some), &[1, 2, 4]);
    let refused = forecast(&state, &update("v", HDD, None), 0, 1).unwrap_err();
    assert!(refused.detail.contains("span 3 zones, and the hdd disks only 2"), "{refused}");
    forecast(&state, &update("v", HDD, Some(2)), 0, 1).expect("two copies need two zones");

    set(&mut state, HDD, None).unwrap();
    assert_eq!(finish(&mut state), StorageStatus::Paused(Obstacle::Spread));
    assert_eq!((copies_on(&state, DiskClass::Ssd), copies_on(&state, DiskClass::Hdd)), (8, 16));
    assert!((0..CHUNKS).all(|index| chunk(&state, index).replicas.iter().any(|place| place.node == NodeId(3))));
}

#[test]
fn gateways_learn_of_copies_and_sets_follow_one_member_at_a_time() {
    let mut state = five_nodes();
    let before = state.volume_versions("v").unwrap();
    set(&mut state, None, Some(5)).unwrap();
    let told = state.volume_versions("v").unwrap();
    assert!(told.number > before.number && told.copies == Some(5) && told.domains.is_some(), "{told:?}");
    assert_eq!(state.provisioned(), 5 << 30);
    assert!(resize_set(&mut state, 0, 1, 0).is_some(), "a gateway that has not heard of it removes nothing");
    assert_eq!([0, 0].map(|index| resize_set(&mut state, index, 0, 1)), [None, None]);

    set(&mut state, None, Some(2)).unwrap();
    assert!(resize_set(&mut state, 0, 0, 1).is_some() && resize_set(&mut state, 0, 1, 1).is_some());
    for index in [0, 0].into_iter().chain(0..CHUNKS) {
        assert_eq!(step(&mut state), (0, StorageStatus::Running));
        assert_eq!(resize_set(&mut state, index, 1, 0), None);
    }
    assert!(resize_set(&mut state, 0, 1, 0).is_some());
    assert_eq!(step(&mut state), (0, StorageStatus::Done));
    assert_eq!((state.provisioned(), state.volume_versions("v").unwrap().domains), (2 << 30, None));
}

#[test]
fn further_copies_stop_at_the_warning_level_and_purge_no_trash() {
    let mut state = five_nodes();
    let epoch = set(&mut state, None, Some(4)).unwrap().epoch;
    let changes =
        vec![ReplicaChange { index: 0, config: chunk(&state, 0).config, remove: vec![], add: 1, quorum: None }];
    let space = Some(FreeSpace { limits: vec![], filling: disks_of(&state, DiskClass::Ssd) });
    let (request, alive) = (ChangeReplicas { epoch, changes }, everyone(&state));
    let refused = state.apply(&Placing { name: "v".into(), request, alive, full: BTreeSet::new(), space }).unwrap();
    assert!(refused.refused.is_some_and(|why| why.contains("warning level") && !lacks_room(&why)));
}

#[test]
fn a_detached_volume_is_opened_for_more_copies_unless_they_are_paused_or_repairs_wait() {
    let mut state = five_nodes();
    state.apply(&Detach { name: "v".into() }).unwrap();
    set(&mut state, None, Some(4)).unwrap();
    let is_due = |state: &State| needs_repair(state, VOLUME);
    assert!(is_due(&state));
    let full = disks_of(&state, DiskClass::Ssd);
    step_with(&mut state, &full, true);
    assert!(!is_due(&state));
    step(&mut state);
    assert!(is_due(&state));

    let (name, class, options) = ("w".into(), Some(DiskClass::Hdd), Default::default());
    state.apply(&CreateVolume { name, size: 1 << 30, copies: Some(2), min_copies: 1, class, options }).unwrap();
    let epoch = open_on(&mut state, "w", 1).epoch;
    let disk = allocate(&mut state, "w", epoch, &[0]).unwrap()[0].replicas[0].disk;
    set_disk(&mut state, disk.0, DiskState::Dead, Decider::Operator);
    assert!(!is_due(&state));
}

#[test]
fn a_volume_that_is_detached_before_its_new_copies_are_filled_is_opened_again() {
    let mut state = five_nodes();
    set(&mut state, None, Some(4)).unwrap();
    let indexes: Vec<u32> = state.volume(VOLUME).unwrap().chunks.keys().copied().collect();
    indexes.into_iter().for_each(|index| assert_eq!(resize_set(&mut state, index, 0, 1), None));
    state.apply(&Detach { name: "v".into() }).unwrap();
    assert!(needs_repair(&state, VOLUME));
}

#[test]
fn two_copies_on_one_node_are_separated_after_copies_were_raised_during_a_move() {
    let mut state = five_nodes();
    set(&mut state, HDD, None).unwrap();
    step(&mut state);
    let on_first = |disk| state.disk(disk).unwrap().node == NodeId(1);
    let index = state.local_moves().find(|one| on_first(one.from) && on_first(one.to)).unwrap().index;
    assert_eq!(resize_set(&mut state, index, 0, 1), None);
    set(&mut state, Some(ClassChoice::Any), Some(4)).unwrap();
    assert_eq!(step_with(&mut state, &BTreeSet::new(), false).0, 1);
    obey(&mut state);
    let nodes: BTreeSet<_> = chunk(&state, index).replicas.iter().map(|place| place.node).collect();
    assert_eq!((nodes.len(), chunk(&state, index).replicas.len()), (4, 4));
}

#[test]
fn a_second_copy_on_a_node_leaves_although_another_node_has_two_as_well() {
    let mut state = mixed(&[None; 4], &[1, 2, 3, 4]);
    let nodes = |state: &State| chunk(state, 0).replicas.iter().map(|place| place.node).collect::<BTreeSet<_>>().len();
    let members = chunk(&state, 0).replicas;
    let spare = state.disks().find(|(_, disk)| members.iter().all(|place| place.node != disk.node)).unwrap().1.node;
    set(&mut state, Some(ClassChoice::Any), Some(4)).unwrap();
    let others: Vec<_> = state.disks().filter(|(_, disk)| disk.node == spare).map(|(id, _)| id).collect();
    others.iter().for_each(|disk| _ = set_disk(&mut state, disk.0, DiskState::Dead, Decider::Operator));
    for place in &members[..2] {
        set_disk(&mut state, place.disk.0, DiskState::Draining, Decider::Operator);
        assert_eq!(resize_set(&mut state, 0, 0, 1), None);
    }
    members.iter().for_each(|place| _ = set_disk(&mut state, place.disk.0, DiskState::InService, Decider::Operator));
    assert_eq!((chunk(&state, 0).replicas.len(), nodes(&state)), (5, 3));
    assert_eq!(resize_set(&mut state, 0, 1, 0), None);
    assert_eq!((chunk(&state, 0).replicas.len(), nodes(&state)), (4, 3));
}

#[test]
fn impossible_changes_are_refused_and_change_nothing() {
    let mut state = mixed(&[None; 4], &[1, 2]);
    let limit = Some(Limit::Percent(9));
    state.apply(&ChangeLimits { over_provision: limit, ..Default::default() }).unwrap();
    let before = state.clone();
    let cases = [
        (HDD, None, "3 nodes with HDD disks"),
        (None, Some(5), "5 nodes with SSD disks"),
        (None, Some(1), "min_copies"),
        (None, Some(6), "1 to 5"),
        (None, Some(4), "--over-provision"),
    ];
    for (class, copies, reason) in cases {
        let refused = set(&mut state, class, copies).unwrap_err();
        assert!(refused.detail.contains(reason) && state == before, "{refused}");
    }
    assert_eq!(kind(set(&mut recover(&state), None, Some(2))), ProblemKind::Unavailable);
}

#[test]
fn older_daemons_allow_a_change_of_class_only_and_older_meta_servers_none() {
    let mut state = cluster(&[100; 3]);
    create(&mut state, "v", 1 << 30, 2).unwrap();
    assert!(set(&mut state, None, Some(3)).unwrap_err().detail.contains(FEATURE_SET_COPIES));
    assert_eq!(set(&mut state, Some(ClassChoice::Ssd), Some(2)).unwrap().class, Some(DiskClass::Ssd));

    let mut state = cluster_at(12, &[100; 3]);
    create(&mut state, "v", 1 << 30, 2).unwrap();
    assert_eq!(kind(set(&mut state, Some(ClassChoice::Ssd), None)), ProblemKind::Unavailable);
    assert_eq!(state.volume_versions("v").unwrap().copies, None);
}

#[test]
fn a_recovery_keeps_chunks_whose_copies_were_raised_in_the_lost_part() {
    let old = five_nodes();
    let mut lost = old.clone();
    let epoch = set(&mut lost, None, Some(5)).unwrap().epoch;
    assert_eq!(resize_set(&mut lost, 0, 0, 2), None);
    allocate(&mut lost, "v", epoch, &[CHUNKS]).unwrap();
    let mut world = World { records_positions: true, ..World::default() };
    (0..=CHUNKS).for_each(|index| world.hold(VOLUME, &chunk(&lost, index), 1));

    let mut state = recovered(&old, &world);
    assert_eq!(state.recovery_info().held, []);
    assert_eq!([0, 1, CHUNKS].map(|index| chunk(&state, index).replicas.len()), [5, 3, 5]);
    let opened = open(&mut state, "v", 101).unwrap();
    assert!(opened.copies == 3 && opened.versions.domains.is_some(), "a gateway accepts the surplus");
    assert_eq!(events(&state, "more copies than the recovered state"), 1);
}

#[test]
fn a_rebalance_of_one_class_leaves_the_other_alone() {
    let mut state = five_nodes();
    set(&mut state, Some(ClassChoice::Any), None).unwrap();
    let used = state.disks().map(|(id, disk)| (id, disk.live() * CHUNK_SIZE)).collect();
    let around = Surroundings { alive: everyone(&state), full: BTreeSet::new(), used };
    let weights = Weights { around, bytes: BTreeMap::new(), load: BTreeMap::new() };
    let bounds = Bounds { goal: RebalanceGoal::Space, tolerance_percent: 20, max_bytes: u64::MAX, max_moves: 100 };
    let targets = |class| -> BTreeSet<DiskId> {
        state
            .freeze()
            .plan_rebalance_of(levee_meta_state::Subject { class, is_shards_only: false }, &weights, bounds)
            .moves
            .iter()
            .map(|one| one.to)
            .collect()
    };
    let ssds = disks_of(&state, DiskClass::Ssd);
    assert!(!targets(None).is_subset(&ssds));
    assert!(!targets(Some(DiskClass::Ssd)).is_empty() && targets(Some(DiskClass::Ssd)).is_subset(&ssds));
}
