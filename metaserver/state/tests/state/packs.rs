//! The steps that replace a chunk by a pack and move a fragment, and where fragments are placed.

use crate::common::*;
use levee_meta_state::{ConfirmDeleted, Decider, EnableFeature, FreeSpace, OnVolume, Placing, State, Volume};
use levee_proto::api::*;
use levee_proto::*;
use std::collections::{BTreeMap, BTreeSet};

pub const CODE: PackCode = PackCode { data: 4, parity: 2 };
pub const POLICY: ColdPolicy = ColdPolicy { code: CODE, after_s: 60, class: None, hot_bytes: 0, single_parity: false };
pub const DATA_BLOCKS: u32 = 4000;
pub const FRAGMENT_BLOCKS: u32 = 1002;

/// Node `n<number>` of the current release, with a disk of each of these classes.
pub fn join(state: &mut State, number: u64, zone: Option<&str>, classes: &[DiskClass]) {
    let disks: Vec<_> = (1..=classes.len() as u64).map(|disk| (disk * 1000 + number, 100)).collect();
    let mut node = node_named(&format!("n{number}"), 100 + number, &disks);
    node.disks.iter_mut().zip(classes).for_each(|(disk, class)| disk.class = *class);
    register(state, &RegisterNode { zone: zone.map(Into::into), software: Some(Software::current()), ..node }).unwrap();
}

/// A node with one SSD for each entry of `zones`, and all features enabled.
pub fn cluster_in(zones: &[Option<&str>]) -> State {
    let mut state = cluster(&[]);
    (1..).zip(zones).for_each(|(number, zone)| join(&mut state, number, *zone, &[DiskClass::Ssd]));
    Software::current().features.into_iter().for_each(|feature| state.apply(&EnableFeature { feature }).unwrap());
    state
}

/// Adds an open volume with three copies, [`POLICY`], and chunks at 0 and 1.
pub fn add_cold_volume(state: &mut State, name: &str) {
    create(state, name, 1 << 30, 3).unwrap();
    set_policy(state, name, Some(POLICY)).unwrap();
    let epoch = reopen(state, name);
    allocate(state, name, epoch, &[0, 1]).unwrap();
}

/// So many nodes, and the volume `v`.
pub fn cold_cluster(nodes: usize) -> State {
    let mut state = cluster_in(&vec![None; nodes]);
    add_cold_volume(&mut state, "v");
    state
}

pub fn set_policy(state: &mut State, name: &str, policy: Option<ColdPolicy>) -> Result<VolumeInfo, Problem> {
    state.apply(&OnVolume { name: name.into(), request: SetColdPolicy { policy } })
}

/// Opens the volume on `n1` with a new epoch.
pub fn reopen(state: &mut State, name: &str) -> Epoch {
    detach(state, name);
    open_on(state, name, 1).epoch
}

/// Also finds hidden volumes.
pub fn volume<'a>(state: &'a State, name: &str) -> &'a Volume {
    state.volume_ids().filter_map(|id| state.volume(id)).find(|volume| volume.name == name).expect("a volume")
}

/// As in the response to a gateway's request.
pub fn chunk(state: &State, name: &str, index: u32) -> ChunkInfo {
    let (volume, chunk) = (volume(state, name), &volume(state, name).chunks[&index]);
    ChunkInfo { quorum: state.records_quorums().then(|| volume.quorum_of(chunk)), ..chunk.info(index) }
}

pub fn reservation(state: &State, name: &str) -> Option<PackInfo> {
    Some(volume(state, name).cold.as_ref()?.reserved.as_ref()?.pack.clone())
}

/// A request of the volume's current gateway, while all nodes are alive.
pub fn request(state: &State, name: &str, step: PackStep) -> Placing<ChangePack> {
    let request = ChangePack { epoch: volume(state, name).epoch, step };
    Placing::new(name, request, everyone(state))
}

pub fn step(state: &mut State, name: &str, step: PackStep) -> ChangedPack {
    let answer = state.apply(&request(state, name, step)).unwrap();
    state.check().unwrap();
    answer
}

pub fn begin_step(state: &State, name: &str, index: u32) -> PackStep {
    PackStep::Begin { index, chunk: chunk(state, name, index).chunk, code: CODE, class: None }
}

pub fn begin(state: &mut State, name: &str, index: u32) -> PackInfo {
    let answer = step(state, name, begin_step(state, name, index));
    answer.reserved.unwrap_or_else(|| panic!("{:?}", answer.refused))
}

pub fn commit_step(state: &State, name: &str, index: u32, pack: &PackInfo) -> PackStep {
    let (config, number) = (chunk(state, name, index).config, volume(state, name).history().number);
    PackStep::Commit {
        index,
        pack: pack.id,
        config,
        number,
        data_blocks: DATA_BLOCKS,
        fragment_blocks: FRAGMENT_BLOCKS,
    }
}

/// Returns the successor.
pub fn commit(state: &mut State, name: &str, index: u32, pack: &PackInfo) -> ChunkInfo {
    let answer = step(state, name, commit_step(state, name, index, pack));
    assert_eq!(answer.refused, None);
    answer.chunk.unwrap()
}

/// Packs or merges a chunk, and confirms the deletions.
pub fn pack(state: &mut State, name: &str, index: u32) -> PackInfo {
    let reserved = begin(state, name, index);
    let successor = commit(state, name, index, &reserved);
    confirm_deletes(state);
    *successor.pack.unwrap()
}

pub fn begin_move(state: &mut State, name: &str, index: u32, fragment: u8) -> Result<FragmentInfo, String> {
    let pack = chunk(state, name, index).pack.unwrap().id;
    let answer = step(state, name, PackStep::BeginMove { index, pack, fragment, class: None });
    answer.reserved.map(|pack| pack.fragments[0]).ok_or_else(|| answer.refused.unwrap())
}

pub fn commit_move(state: &mut State, name: &str, index: u32, new: FragmentInfo) -> Option<String> {
    step(state, name, PackStep::CommitMove { index, replica: new.replica, keeps_old: false }).refused
}

pub fn move_fragment(state: &mut State, name: &str, index: u32, fragment: u8) -> FragmentInfo {
    let new = begin_move(state, name, index, fragment).unwrap();
    assert_eq!(commit_move(state, name, index, new), None);
    new
}

/// The content of all delete lists.
pub fn deletes(state: &State) -> BTreeSet<ReplicaId> {
    state.disks().flat_map(|(_, disk)| &disk.deletes).map(|deleted| deleted.replica).collect()
}

pub fn confirm_deletes(state: &mut State) {
    let lists: Vec<_> = state.disks().map(|(_, disk)| (disk.node, disk.deletes.iter().copied().collect())).collect();
    lists.into_iter().for_each(|(node, replicas)| state.apply(&ConfirmDeleted { node, replicas }).unwrap());
    state.check().unwrap();
}

pub fn fragment_ids(pack: &PackInfo) -> BTreeSet<ReplicaId> {
    pack.fragments.iter().map(|fragment| fragment.replica).collect()
}

pub fn replica_ids(chunk: &ChunkInfo) -> BTreeSet<ReplicaId> {
    chunk.replicas.iter().map(|place| place.replica).collect()
}

pub fn fragment_nodes(pack: &PackInfo) -> usize {
    pack.fragments.iter().map(|fragment| fragment.node).collect::<BTreeSet<_>>().len()
}

pub fn fail(state: &mut State, disk: DiskId) {
    set_disk(state, disk.0, DiskState::Dead, Decider::Operator);
}

fn placed(state: &State) -> u64 {
    state.disks().map(|(_, disk)| disk.placed).sum()
}

#[test]
fn a_commit_installs_the_pack_and_deletes_only_the_old_replicas() {
    let mut state = cold_cluster(7);
    let old = chunk(&state, "v", 0);
    let reserved = begin(&mut state, "v", 0);
    assert_eq!((chunk(&state, "v", 0), fragment_nodes(&reserved), placed(&state)), (old.clone(), 6, 12));
    let new = commit(&mut state, "v", 0, &reserved);
    assert_eq!((new.chunk, new.config), (reserved.successor(), ConfigNo::FIRST_OF_SUCCESSOR));
    assert!(new.replicas.iter().map(|place| place.disk).eq(old.replicas.iter().map(|place| place.disk)));
    let version = volume(&state, "v").version;
    let expected = PackInfo { version, data_blocks: DATA_BLOCKS, fragment_blocks: FRAGMENT_BLOCKS, ..reserved };
    assert_eq!((new.pack.as_deref(), deletes(&state)), (Some(&expected), replica_ids(&old)));
    let cold = state.volume_named("v").unwrap().cold.unwrap();
    assert_eq!((cold.packs, cold.data_bytes, cold.disk_bytes), (1, 4000 * 4096, 6 * 1002 * 4096));
    assert_eq!(cold.max_fragments, 6);
    let epoch = volume(&state, "v").epoch;
    assert!(allocate(&mut state, "v", epoch, &[2]).unwrap()[0].chunk > new.chunk);
}

#[test]
fn a_thousand_merges_leave_one_pack() {
    let mut state = cold_cluster(7);
    let first = pack(&mut state, "v", 0);
    let (successor, second) = (chunk(&state, "v", 0), begin(&mut state, "v", 0));
    commit(&mut state, "v", 0, &second);
    assert_eq!(deletes(&state), &fragment_ids(&first) | &replica_ids(&successor));
    (0..1000).for_each(|_| drop(pack(&mut state, "v", 0)));
    assert_eq!(placed(&state), 3 + 3 + 6);
}

#[test]
fn a_repeated_commit_changes_nothing_and_returns_the_successor() {
    let mut state = cold_cluster(7);
    let (first_begin, reserved) = (begin_step(&state, "v", 0), begin(&mut state, "v", 0));
    let repeated = commit_step(&state, "v", 0, &reserved);
    let successor = commit(&mut state, "v", 0, &reserved);
    let before = state.clone();
    assert!(step(&mut state, "v", first_begin).refused.is_some());
    step(&mut state, "v", PackStep::Abort);
    assert_eq!(step(&mut state, "v", repeated.clone()).chunk, Some(successor.clone()));
    assert_eq!(state, before);

    let merge = begin(&mut state, "v", 0);
    assert_eq!(step(&mut state, "v", repeated).chunk, Some(successor));
    assert_eq!(reservation(&state, "v"), Some(merge));
}

#[test]
fn a_delayed_begin_or_abort_makes_the_commit_fail() {
    for is_abort in [false, true] {
        let mut state = cold_cluster(7);
        let (old, reserved) = (chunk(&state, "v", 0), begin(&mut state, "v", 0));
        let delayed = if is_abort { PackStep::Abort } else { begin_step(&state, "v", 0) };
        step(&mut state, "v", delayed);
        let late = commit_step(&state, "v", 0, &reserved);
        let answer = step(&mut state, "v", late);
        assert_eq!((answer.refused.is_some(), answer.chunk), (true, Some(old)));
        assert_eq!(deletes(&state), fragment_ids(&reserved));
    }
}

fn add_replica(state: &mut State) {
    let (chunk, epoch) = (chunk(state, "v", 0), volume(state, "v").epoch);
    assert_eq!(change(state, "v", epoch, &[(&chunk, &[], 1)]).unwrap().chunks[0].replicas.len(), 4);
}

fn replace_replica(state: &mut State) {
    let (chunk, epoch) = (chunk(state, "v", 0), volume(state, "v").epoch);
    change(state, "v", epoch, &[(&chunk, &[chunk.replicas[0].replica], 1)]).unwrap();
}

fn free_and_allocate(state: &mut State) {
    let (chunk, epoch) = (chunk(state, "v", 0), volume(state, "v").epoch);
    change(state, "v", epoch, &[(&chunk, &Vec::from_iter(replica_ids(&chunk)), 0)]).unwrap();
    assert_ne!(allocate(state, "v", epoch, &[0]).unwrap()[0].chunk, chunk.chunk);
}

#[test]
fn a_commit_is_refused_for_good_after_any_change_of_the_chunk_or_the_versions() {
    let changes: [fn(&mut State); 6] = [
        add_replica,
        replace_replica,
        free_and_allocate,
        |state| drop(snapshot(state, &["v@s"]).unwrap()),
        |state| drop(set_policy(state, "v", None).unwrap()),
        |state| assert!(reopen(state, "v") > Epoch(1)),
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut state = cold_cluster(7);
        let reserved = begin(&mut state, "v", 0);
        let stale = commit_step(&state, "v", 0, &reserved);
        change(&mut state);
        let retired = state.retired_of(&volume(&state, "v").chunks[&0]).map(|(_, retired)| retired).collect();
        let (old, current) = (ChunkInfo { retired, ..chunk(&state, "v", 0) }, commit_step(&state, "v", 0, &reserved));
        for attempt in [stale, current] {
            let answer = step(&mut state, "v", attempt);
            assert_eq!((answer.refused.is_some(), answer.chunk.as_ref()), (true, Some(&old)), "{case}");
            assert!(deletes(&state).is_superset(&fragment_ids(&reserved)), "{case}");
            assert!(deletes(&state).is_disjoint(&replica_ids(&old)), "{case}");
        }
    }
}

#[test]
fn a_chunk_with_a_surplus_member_is_not_replaced() {
    let mut state = cold_cluster(7);
    add_replica(&mut state);
    let reserved = begin(&mut state, "v", 0);
    let current = commit_step(&state, "v", 0, &reserved);
    assert!(step(&mut state, "v", current).refused.unwrap().contains("being moved"));
}

#[test]
fn a_replaced_gateway_can_neither_commit_nor_abort() {
    let mut state = cold_cluster(7);
    let reserved = begin(&mut state, "v", 0);
    let steps = [commit_step(&state, "v", 0, &reserved), PackStep::Abort, begin_step(&state, "v", 1)];
    let stale = steps.map(|step| request(&state, "v", step));
    reopen(&mut state, "v");
    let before = state.clone();
    stale.iter().for_each(|request| assert_eq!(kind(state.apply(request)), ProblemKind::Fenced));
    assert_eq!(state, before);
    assert_eq!(state.volume_versions("v").unwrap().cold.unwrap().reserved, Some(0));
}

#[test]
fn a_move_replaces_one_fragment_once() {
    let mut state = cold_cluster(8);
    let mut expected = pack(&mut state, "v", 0);
    let (dropped, new) = (begin_move(&mut state, "v", 0, 2).unwrap(), begin_move(&mut state, "v", 0, 2).unwrap());
    assert_ne!(dropped.disk, new.disk, "the first disk has not confirmed its deletion");
    assert!(commit_move(&mut state, "v", 0, dropped).is_some());
    let as_pack = commit_step(&state, "v", 0, &expected);
    assert!(step(&mut state, "v", as_pack).refused.is_some());
    assert_eq!(commit_move(&mut state, "v", 0, new), None);
    assert!(commit_move(&mut state, "v", 0, new).is_some());
    let old = std::mem::replace(&mut expected.fragments[2], new);
    assert_eq!(chunk(&state, "v", 0).pack.as_deref(), Some(&expected));
    assert_eq!((deletes(&state), fragment_nodes(&expected)), ([dropped.replica, old.replica].into(), 6));
}

#[test]
fn stale_moves_are_refused() {
    let mut state = cold_cluster(7);
    let first = pack(&mut state, "v", 0);
    assert!(begin_move(&mut state, "v", 0, CODE.width()).is_err());
    let new = begin_move(&mut state, "v", 0, 0).unwrap();
    reopen(&mut state, "v");
    assert!(commit_move(&mut state, "v", 0, new).is_some());
    assert_eq!((deletes(&state), reservation(&state, "v")), ([new.replica].into(), None));

    let merged = begin(&mut state, "v", 0);
    assert!(commit_move(&mut state, "v", 0, merged.fragments[0]).is_some());
    commit(&mut state, "v", 0, &merged);
    let stale = PackStep::BeginMove { index: 0, pack: first.id, fragment: 0, class: None };
    assert_eq!(step(&mut state, "v", stale).reserved, None);
}

#[test]
fn a_successor_is_never_freed() {
    let mut state = cold_cluster(7);
    pack(&mut state, "v", 0);
    let (successor, epoch) = (chunk(&state, "v", 0), volume(&state, "v").epoch);
    let answer = change(&mut state, "v", epoch, &[(&successor, &Vec::from_iter(replica_ids(&successor)), 0)]).unwrap();
    assert_eq!((answer.chunks, deletes(&state)), (vec![successor.clone()], [].into()));
    replace_replica(&mut state);
    let moved = chunk(&state, "v", 0);
    assert!(moved.config > successor.config && moved.config.is_of_successor());
    assert_eq!(moved.pack, successor.pack);
}

#[test]
fn a_node_with_several_disks_gets_one_fragment() {
    let mut state = cluster_in(&[None; 5]);
    join(&mut state, 6, None, &[DiskClass::Ssd; 4]);
    add_cold_volume(&mut state, "v");
    for round in 0..12 {
        let packed = pack(&mut state, "v", round % 2);
        assert_eq!(fragment_nodes(&packed), 6);
        for old in packed.fragments {
            let new = begin_move(&mut state, "v", round % 2, old.number);
            assert_eq!(new.ok().map(|new| new.node), Some(old.node).filter(|node| *node == NodeId(6)));
        }
    }
}

#[test]
fn a_new_pack_needs_live_nodes_with_room_and_a_merge_may_use_full_disks() {
    let mut state = cold_cluster(6);
    pack(&mut state, "v", 0);
    for (index, is_merge) in [(0, true), (1, false)] {
        let begin = request(&state, "v", begin_step(&state, "v", index));
        let refused = state.apply(&Placing { alive: (1..6).map(NodeId).collect(), ..begin.clone() }).unwrap().refused;
        assert!(refused.unwrap().contains("needs 6 live nodes"));
        let reserved = state.apply(&Placing { full: [DiskId(3)].into(), ..begin }).unwrap().reserved;
        assert_eq!(reserved.is_some(), is_merge);
    }
}

#[test]
fn a_merge_may_use_disks_that_are_full_of_fragments() {
    let mut state = cold_cluster(6);
    pack(&mut state, "v", 0);
    let (name, space) = (String::from("big"), Some(FreeSpace::default()));
    create(&mut state, &name, 16 << 30, 3).unwrap();
    let request = AllocateChunks { epoch: reopen(&mut state, &name), indexes: (0..240).collect() };
    state.apply(&Placing { name, request, alive: everyone(&state), full: [].into(), space: space.clone() }).unwrap();
    assert!(state.disks().all(|(_, disk)| disk.placed > disk.slots()));
    let full = state.disks().map(|(id, _)| id).collect();
    let merge = Placing { full, space, ..self::request(&state, "v", begin_step(&state, "v", 0)) };
    assert_eq!(state.apply(&merge).unwrap().refused, None);
}

#[test]
fn only_a_fragment_that_must_leave_goes_to_a_filling_disk() {
    let mut state = cold_cluster(7);
    let PackInfo { id: pack, fragments, .. } = pack(&mut state, "v", 0);
    let space = Some(FreeSpace { limits: vec![], filling: state.disks().map(|(id, _)| id).collect() });
    let step = PackStep::BeginMove { index: 0, pack, fragment: 0, class: None };
    let begin = Placing { space, ..request(&state, "v", step) };
    assert!(state.apply(&begin).unwrap().refused.is_some());
    set_disk(&mut state, fragments[0].disk.0, DiskState::Draining, Decider::Operator);
    assert_eq!(state.apply(&begin).unwrap().refused, None);
}

#[test]
fn a_move_does_not_delete_the_pack_that_an_earlier_gateway_has_reserved() {
    let mut state = cold_cluster(7);
    pack(&mut state, "v", 0);
    let reserved = fragment_ids(&begin(&mut state, "v", 1));
    reopen(&mut state, "v");
    begin_move(&mut state, "v", 0, 0).unwrap();
    assert!(deletes(&state).is_disjoint(&reserved));
}

#[test]
fn a_narrow_scatter_width_does_not_prevent_packs() {
    let mut state = cluster_in(&[None; 12]);
    state.apply(&ChangePlacement { scatter_width: Some(4), ..Default::default() }).unwrap();
    add_cold_volume(&mut state, "v");
    (0..8).for_each(|_| assert_eq!(fragment_nodes(&pack(&mut state, "v", 0)), 6));
}

fn most_in_a_zone(state: &State) -> usize {
    let mut zones = BTreeMap::<_, usize>::new();
    for fragment in chunk(state, "v", 0).pack.unwrap().fragments {
        *zones.entry(state.node(fragment.node).unwrap().zone.clone()).or_default() += 1;
    }
    zones.into_values().max().unwrap()
}

#[test]
fn no_zone_gets_more_than_the_parity_fragments_except_to_restore_a_lost_one() {
    let mut state = cluster_in(&["a", "a", "a", "a", "b", "b", "c", "c"].map(Some));
    add_cold_volume(&mut state, "v");
    for _ in 0..6 {
        pack(&mut state, "v", 0);
        assert_eq!(most_in_a_zone(&state), 2);
    }
    let in_c = *chunk(&state, "v", 0).pack.unwrap().fragments.iter().find(|one| one.node == NodeId(8)).unwrap();
    set_disk(&mut state, in_c.disk.0, DiskState::Draining, Decider::Operator);
    assert!(begin_move(&mut state, "v", 0, in_c.number).unwrap_err().contains("a zone would hold"));
    let other = begin_step(&state, "v", 1);
    assert!(step(&mut state, "v", other).refused.unwrap().contains("a zone would hold"));
    fail(&mut state, in_c.disk);
    move_fragment(&mut state, "v", 0, in_c.number);
    assert_eq!(most_in_a_zone(&state), 3);
}

#[test]
fn malformed_steps_are_invalid() {
    let mut state = cold_cluster(7);
    let (chunk, code) = (chunk(&state, "v", 0).chunk, PackCode { data: 255, parity: 255 });
    let (config, fragment_blocks) = (ConfigNo::FIRST, BLOCKS_PER_CHUNK + 1);
    for step in [
        PackStep::Begin { index: 0, chunk, code, class: None },
        PackStep::Commit { index: 0, pack: chunk, config, number: 0, data_blocks: 1, fragment_blocks },
    ] {
        assert_eq!(kind(state.apply(&request(&state, "v", step))), ProblemKind::Invalid);
    }
}

#[test]
fn a_snapshot_of_the_state_keeps_packs_and_reservations() {
    let mut state = cold_cluster(7);
    pack(&mut state, "v", 0);
    let reserved = begin(&mut state, "v", 1);
    let mut state = reload(&state);
    commit(&mut state, "v", 1, &reserved);
    let new = begin_move(&mut state, "v", 0, 5).unwrap();
    assert_eq!(commit_move(&mut reload(&state), "v", 0, new), None);
}

#[test]
fn fragments_on_a_disk_that_has_died_replace_nothing() {
    let mut state = cold_cluster(8);
    let packed = pack(&mut state, "v", 1);
    let (old, reserved) = (chunk(&state, "v", 0), begin(&mut state, "v", 0));
    fail(&mut state, reserved.fragments[3].disk);
    let late = commit_step(&state, "v", 0, &reserved);
    assert_eq!(step(&mut state, "v", late).chunk, Some(old));
    assert_eq!(deletes(&state), fragment_ids(&reserved));

    confirm_deletes(&mut state);
    let new = begin_move(&mut state, "v", 1, 0).unwrap();
    fail(&mut state, new.disk);
    assert!(commit_move(&mut state, "v", 1, new).is_some());
    assert_eq!((chunk(&state, "v", 1).pack, deletes(&state)), (Some(packed.into()), [new.replica].into()));
}
