//! Write quorums of chunks, changes of `min_copies`, and baselines.

use crate::common::*;
use crate::recovery::{World, recovered};
use levee_meta_state::*;
use levee_proto::api::*;
use levee_proto::*;

const V: VolumeId = VolumeId(1);
const EPOCH: Epoch = Epoch(1);

fn enable_quorums(state: &mut State) {
    enable_findings(state);
    for feature in [FEATURE_SET_COPIES, FEATURE_WRITE_QUORUMS] {
        state.apply(&EnableFeature { feature: feature.into() }).unwrap();
    }
}

/// A volume `v` that is open on `n1`, and its chunk.
fn with_chunk(nodes: usize, copies: u8) -> (State, ChunkInfo) {
    let mut state = cluster(&vec![20; nodes]);
    enable_quorums(&mut state);
    create_open(&mut state, "v", GIB, copies);
    let chunk = allocate(&mut state, "v", EPOCH, &[0]).unwrap().remove(0);
    (state, chunk)
}

/// Returns the chunk afterwards.
fn set_quorum(state: &mut State, chunk: &ChunkInfo, quorum: WriteQuorum) -> ChunkInfo {
    let change = ReplicaChange { index: 0, config: chunk.config, remove: vec![], add: 0, quorum: Some(quorum) };
    let request = ChangeReplicas { epoch: EPOCH, changes: vec![change] };
    let mut changed = state.apply(&Placing::new("v", request, everyone(state))).unwrap();
    reload(state);
    changed.chunks.remove(0)
}

fn quorum(state: &State) -> WriteQuorum {
    let volume = state.volume(V).unwrap();
    volume.quorum_of(&volume.chunks[&0])
}

fn set(state: &mut State, copies: Option<u8>, min_copies: Option<u8>) -> Result<VolumeInfo, Problem> {
    let outcome =
        state.apply(&OnVolume { name: "v".into(), request: UpdateVolume { copies, min_copies, ..Default::default() } });
    state.check().unwrap();
    outcome
}

#[test]
fn a_late_repetition_does_not_restore_a_copy_that_is_behind_again() {
    let (mut state, first) = with_chunk(2, 2);
    let only = WriteQuorum::Only(first.replicas[0].disk);
    let alone = set_quorum(&mut state, &first, only);
    let both = set_quorum(&mut state, &alone, WriteQuorum::Any(2));
    assert_eq!((alone.quorum, both.quorum), (Some(only), Some(WriteQuorum::Any(2))));
    set_quorum(&mut state, &both, only);
    assert_eq!(set_quorum(&mut state, &alone, WriteQuorum::Any(2)).quorum, Some(only));
    assert_eq!(open_on(&mut state, "v", 1).chunks[0].quorum, Some(only));
}

#[test]
fn a_quorum_that_the_members_cannot_meet_is_refused() {
    let (mut state, chunk) = with_chunk(3, 2);
    for wrong in [WriteQuorum::Any(0), WriteQuorum::Any(3), WriteQuorum::Only(DiskId(9))] {
        assert_eq!(set_quorum(&mut state, &chunk, wrong), chunk);
    }
    let alone = set_quorum(&mut state, &chunk, WriteQuorum::Only(chunk.replicas[0].disk));
    let removal = change(&mut state, "v", EPOCH, &[(&alone, &[chunk.replicas[0].replica], 1)]).unwrap();
    assert!(removal.refused.unwrap().contains("write quorum"));
}

#[test]
fn two_copies_get_new_chunks_while_one_host_is_down_or_dead() {
    let (mut state, _) = with_chunk(2, 2);
    for (index, members) in [(1, 2), (2, 1)] {
        let request = AllocateChunks { epoch: EPOCH, indexes: vec![index] };
        let chunk = state.apply(&Placing::new("v", request, [NodeId(1)].into())).unwrap().chunks.remove(0);
        assert_eq!((chunk.replicas.len(), chunk.quorum), (members, Some(WriteQuorum::Only(DiskId(1)))));
        set_disk(&mut state, 2, DiskState::Dead, Decider::Operator);
    }
}

#[test]
fn the_loss_of_the_only_current_copy_is_salvaged_on_one_host() {
    let (mut state, chunk) = with_chunk(2, 2);
    set_quorum(&mut state, &chunk, WriteQuorum::Only(DiskId(1)));
    detach(&mut state, "v");
    set_disk(&mut state, 1, DiskState::Dead, Decider::Operator);
    assert!(state.has_lost_quorum(state.volume(V).unwrap()));
    assert_eq!(state.salvage_plan("v", &Default::default()).unwrap().stale_chunks, 1);
}

#[test]
fn a_single_copy_becomes_an_ordinary_volume_chunk_by_chunk() {
    let (mut state, chunk) = with_chunk(3, 1);
    assert_eq!(set(&mut state, Some(3), None).unwrap().min_copies, 2);
    assert_eq!(quorum(&state), WriteQuorum::Any(1));
    assert_eq!(allocate(&mut state, "v", EPOCH, &[1]).unwrap()[0].quorum, Some(WriteQuorum::Any(2)));
    let grown = change(&mut state, "v", EPOCH, &[(&chunk, &[], 2)]).unwrap().chunks.remove(0);
    assert_eq!(state.unsettled_chunks(V), 1);
    set_quorum(&mut state, &grown, WriteQuorum::Any(2));
    assert_eq!(state.unsettled_chunks(V), 0);

    assert!(set(&mut state, Some(1), None).unwrap_err().detail.contains("--min-copies"));
    assert_eq!(kind(set(&mut state, None, Some(4))), ProblemKind::Invalid);
    assert_eq!(set(&mut state, Some(1), Some(1)).unwrap().min_copies, 1);
    assert_eq!(quorum(&state), WriteQuorum::Any(2));
}

#[test]
fn a_clone_with_more_copies_does_not_inherit_the_min_copies_of_a_single_one() {
    let (mut state, _) = with_chunk(3, 1);
    snapshot(&mut state, &["v@s"]).unwrap();
    sealed(&mut state, "v", EPOCH, 1).unwrap();
    let (from, names, options) = (at("v@s"), Family::single("c"), VolumeOptions::default());
    state
        .apply(&CreateClones { from, names, size: None, copies: Some(3), min_copies: None, restore: None, options })
        .unwrap();
    assert_eq!(state.volume_named("c").unwrap().min_copies, 2);
}

#[test]
fn volumes_that_grew_from_one_copy_before_the_upgrade_are_mended() {
    let mut state = cluster(&[20; 3]);
    enable_findings(&mut state);
    state.apply(&EnableFeature { feature: FEATURE_SET_COPIES.into() }).unwrap();
    create_open(&mut state, "v", GIB, 1);
    allocate(&mut state, "v", EPOCH, &[0]).unwrap();
    assert_eq!(set(&mut state, Some(3), None).unwrap().min_copies, 1);
    assert!(set(&mut state, None, Some(2)).unwrap_err().detail.contains(FEATURE_WRITE_QUORUMS));
    enable_quorums(&mut state);
    reload(&state);
    assert_eq!((state.volume(V).unwrap().min_copies, quorum(&state)), (2, WriteQuorum::Any(1)));
}

#[test]
fn after_a_recovery_a_takeover_needs_both_copies() {
    let (state, chunk) = with_chunk(2, 2);
    let mut world = World::default();
    world.hold(V, &chunk, 1);
    let state = recovered(&state, &world);
    let volume = state.volume(V).unwrap();
    for absent in &chunk.replicas {
        assert!(volume.lacks_quorum(&volume.chunks[&0], |place| place == absent));
    }
}

#[test]
fn the_baseline_of_two_copies_is_recorded_every_two_seconds() {
    let (mut state, _) = with_chunk(2, 2);
    let findings = |counter| {
        let baseline =
            Baseline { epoch: EPOCH, last_replica: ReplicaId(2), writes: vec![HeldWrite { index: 0, counter }] };
        Findings { volume: V, epoch: EPOCH, baseline: Some(Box::new(baseline)), ..Findings::default() }
    };
    state.apply(&RecordFindings { findings: vec![(NodeId(1), findings(1))], is_final: false }).unwrap();
    let is_news =
        |counter, after_ms| state.are_findings_news(NodeId(1), &findings(counter), state.clock_ms() + after_ms);
    assert_eq!([is_news(2, 1999), is_news(1, 2000), is_news(2, 2000)], [false, false, true]);
}

#[test]
fn a_baseline_outlives_the_doubt_and_is_recorded_only_now_and_then() {
    let (mut state, _) = with_chunk(3, 3);
    let findings = |counter| {
        let baseline =
            Baseline { epoch: EPOCH, last_replica: ReplicaId(3), writes: vec![HeldWrite { index: 0, counter }] };
        Findings { volume: V, epoch: EPOCH, baseline: Some(Box::new(baseline)), ..Findings::default() }
    };
    assert!(state.are_findings_news(NodeId(1), &findings(1), 0));
    state.apply(&RecordFindings { findings: vec![(NodeId(1), findings(1))], is_final: false }).unwrap();
    let is_news =
        |counter, after_ms| state.are_findings_news(NodeId(1), &findings(counter), state.clock_ms() + after_ms);
    assert_eq!([is_news(2, 1000), is_news(1, 600_000), is_news(2, 600_000)], [false, false, true]);
    detach(&mut state, "v");
    state.apply(&RecordFindings { findings: vec![(NodeId(1), findings(7))], is_final: true }).unwrap();
    assert!(state.doubt_of(V).is_none());
    reload(&state);
    assert_eq!(open_on(&mut state, "v", 2).baseline, findings(7).baseline);
}

#[test]
fn a_salvage_merges_all_retired_copies() {
    let (mut state, before) = with_chunk(5, 3);
    let (old, source) = (&before.replicas[..2], before.replicas[2]);
    old.iter().for_each(|place| _ = set_disk(&mut state, place.disk.0, DiskState::Dead, Decider::Operator));
    change(&mut state, "v", EPOCH, &[(&before, &[old[0].replica, old[1].replica], 2)]).unwrap();
    old.iter().for_each(|place| _ = set_disk(&mut state, place.disk.0, DiskState::InService, Decider::Operator));
    set_disk(&mut state, source.disk.0, DiskState::Dead, Decider::Operator);
    detach(&mut state, "v");
    let SalvagePlan { disks, volumes, .. } = state.salvage_plan("v", &Default::default()).unwrap();
    let (request, alive) = (SalvageVolume { disks, volumes }, everyone(&state));
    state.apply(&Salvage { name: "v".into(), request, damaged: Default::default(), alive }).unwrap();
    state.check().unwrap();
    let chunk = state.map_page(V, None, None).unwrap().chunks.remove(0);
    assert!(old.iter().all(|place| chunk.replicas.contains(place)) && chunk.retired.is_empty());
    assert_eq!(chunk.quorum, Some(WriteQuorum::Any(1)), "no takeover may do without one of them");
}
