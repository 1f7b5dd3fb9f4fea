//! Copies follow a volume to its new node.

use crate::common::*;
use crate::rebalance::{obey, start, to_fourth, uneven};
use crate::recovery::{World, recover, recovered};
use levee_meta_state::{
    BeginMigration, Decider, DeleteVolume, Detach, MoveToGateway, OnVolume, Reassign, Reassignment, SkipMoves, State,
};
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

const VOLUME: VolumeId = VolumeId(1);

fn migrate(state: &mut State, node: u64, keep: MigrationSide) {
    state.apply(&BeginMigration { name: "v".into(), node: format!("n{node}"), alive: everyone(state) }).unwrap();
    assert_eq!(plan(state), None, "nothing moves during a migration");
    state.apply(&OnVolume { name: "v".into(), request: EndMigration { keep, migration: None } }).unwrap();
    if keep == MigrationSide::Target {
        open(state, "v", 100 + node).unwrap();
    }
}

/// 40 chunks on three nodes, served by a fourth.
fn migrated() -> (State, Vec<ChunkInfo>) {
    let (mut state, chunks) = uneven();
    migrate(&mut state, 4, MigrationSide::Target);
    (state, chunks)
}

fn plan(state: &State) -> Option<MoveToGateway> {
    state.plan_local_step(VOLUME, &BTreeSet::new(), &[])
}

fn has_event(state: &State, text: &str) -> bool {
    format!("{:?}", state.events_after(0, 1000)).contains(text)
}

/// Completes the pass, and returns the copies on each disk.
fn finish(state: &mut State) -> Vec<u64> {
    while let Some(step) = plan(state) {
        state.apply(&step).unwrap();
        assert_eq!(kind(state.apply(&step)), ProblemKind::Conflict, "a step is taken once");
        state.check().unwrap();
        assert_eq!(obey(state), step.moves.len());
    }
    assert_eq!((state.local_pass(VOLUME), state.moves_under_way().count()), (None, 0));
    state.disks().map(|(_, disk)| disk.live()).collect()
}

#[test]
fn each_chunk_gets_a_local_copy_from_the_fullest_disk() {
    let (mut state, _) = migrated();
    let copies = finish(&mut state);
    assert!(copies[3] == 40 && copies[..3].iter().all(|count| (26..=28).contains(count)), "{copies:?}");
    assert_eq!(state.rebalance_status(), RebalanceStatus::default());
    let events = format!("{:?}", state.events_after(0, 1000));
    assert_eq!(events.matches("gets local copies").count(), 1);
}

#[test]
fn nothing_follows_a_cancelled_migration_or_against_the_policy() {
    let (mut state, _) = uneven();
    migrate(&mut state, 4, MigrationSide::Source);
    assert_eq!(plan(&state), None);
    migrate(&mut state, 4, MigrationSide::Target);
    let step = plan(&state).unwrap();
    state.apply(&ChangePlacement { local_copy: Some(false), ..Default::default() }).unwrap();
    assert_eq!((plan(&state), kind(state.apply(&step))), (None, ProblemKind::Conflict));
}

#[test]
fn copies_follow_a_user_who_takes_the_volume_to_another_node() {
    for (node, expected) in [(1, false), (4, true)] {
        for why in [Reassignment::Resume, Reassignment::Seize] {
            let (mut state, _) = uneven();
            let user = state.volume(VOLUME).unwrap().user().unwrap();
            state.apply(&Reassign::new(VOLUME, user, NodeId(node), why)).unwrap();
            assert_eq!(plan(&state).is_some(), expected, "{why:?} on node {node}");
        }
    }
}

#[test]
fn a_pass_ends_on_a_node_with_little_room_or_none() {
    for (disks, expected) in [(&[][..], 0..=0), (&[(1005, 10)], 8..=10)] {
        let (mut state, _) = uneven();
        register(&mut state, &node_named("n5", 105, disks)).unwrap();
        migrate(&mut state, 5, MigrationSide::Target);
        let copies = finish(&mut state);
        assert!(expected.contains(&copies[3..].iter().sum::<u64>()), "{copies:?}");
        let events = format!("{:?}", state.events_after(0, 1000));
        let remote = format!("keeps {} chunks without a local copy", copies[..3].iter().sum::<u64>() - 80);
        assert_eq!(events.contains(&remote), !disks.is_empty(), "{events}");
    }
    let step = migrated().0.plan_local_step(VOLUME, &[DiskId(4)].into(), &[]).unwrap();
    assert_eq!((step.moves.len(), step.next), (0, None));
}

#[test]
fn the_copy_comes_from_the_gateways_zone() {
    let (mut state, _) = migrated();
    for (i, zone) in (1..).zip(["a", "b", "c", "b"]) {
        let node = node_named(&format!("n{i}"), 100 + i, &[(1000 + i, 100)]);
        register(&mut state, &RegisterNode { zone: Some(zone.into()), ..node }).unwrap();
    }
    assert_eq!(finish(&mut state), [40, 0, 40, 40]);
}

#[test]
fn a_rebalance_waits_only_for_the_moves_that_have_begun() {
    let (mut state, chunks) = migrated();
    state.apply(&plan(&state).unwrap()).unwrap();
    let status = start(&mut state, vec![to_fourth(&chunks[0], 3), to_fourth(&chunks[30], 3)]).unwrap();
    assert_eq!((status.state, status.under_way), (RebalanceState::Running, 0));
    assert_eq!(obey(&mut state), 2);
    assert_eq!(kind(state.apply(&plan(&state).unwrap())), ProblemKind::Conflict);
    assert_eq!(obey(&mut state), 1);
    let status = state.rebalance_status();
    assert_eq!((status.state, status.done, status.skipped), (RebalanceState::Done, 1, 1));
    assert_eq!(finish(&mut state)[3], 40);
}

#[test]
fn a_rebalance_off_the_node_is_not_undone() {
    let (mut state, _) = migrated();
    let step = plan(&state).unwrap();
    assert_eq!(state.plan_local_step(VOLUME, &BTreeSet::new(), &step.moves), None, "the disk is taken");
    state.apply(&step).unwrap();
    obey(&mut state);
    register(&mut state, &node_named("n5", 105, &[(1005, 100)])).unwrap();
    let replica = state.volume(VOLUME).unwrap().chunks[&0].replicas[2].replica;
    start(&mut state, vec![PlannedMove { replica, from: DiskId(4), to: DiskId(5), ..step.moves[0] }]).unwrap();
    assert_eq!(obey(&mut state), 1);
    assert_eq!(finish(&mut state)[3..], [1, 1]);
    assert!(has_event(&state, "keeps 38 chunks without a local copy"));
}

#[test]
fn turning_local_copies_off_cancels_their_moves() {
    let (mut state, chunks) = migrated();
    state.apply(&plan(&state).unwrap()).unwrap();
    start(&mut state, vec![to_fourth(&chunks[30], 3)]).unwrap();
    state.apply(&ChangePlacement { local_copy: Some(false), ..Default::default() }).unwrap();
    assert_eq!((state.local_moves().count(), state.rebalance_status().under_way), (0, 1));
}

#[test]
fn moves_end_with_their_target_or_their_volume() {
    let (mut state, _) = migrated();
    state.apply(&plan(&state).unwrap()).unwrap();
    set_disk(&mut state, 4, DiskState::Dead, Decider::Failure);
    assert_eq!(finish(&mut state), [40, 40, 40, 0]);

    let (mut state, _) = migrated();
    state.apply(&plan(&state).unwrap()).unwrap();
    state.apply(&Detach { name: "v".into() }).unwrap();
    assert_eq!((plan(&state), state.moving_volumes().len()), (None, 1));
    state.apply(&DeleteVolume { name: "v".into() }).unwrap();
    assert_eq!(state.moves_under_way().count(), 0);
}

#[test]
fn a_recovery_ends_moves_that_the_lost_changes_may_have_completed() {
    let (mut old, _) = migrated();
    let step = plan(&old).unwrap();
    assert_eq!(kind(recover(&old).apply(&step)), ProblemKind::Conflict);
    old.apply(&step).unwrap();
    let (mut lost, mut world) = (old.clone(), World::default());
    obey(&mut lost);
    for (index, chunk) in lost.volume(VOLUME).unwrap().chunks.iter() {
        let replicas = chunk.replicas.clone();
        world.hold(VOLUME, &ChunkInfo { replicas, ..chunk.info(*index) }, 1);
    }
    assert_eq!(recovered(&old, &world).local_moves().count(), 0);
}

#[test]
fn a_move_ends_when_its_newcomer_replaces_a_dead_copy() {
    for is_rebalance in [false, true] {
        let (mut state, chunks) = migrated();
        let step = plan(&state).unwrap();
        let one = step.moves[0];
        match is_rebalance {
            true => drop(start(&mut state, vec![one]).unwrap()),
            false => state.apply(&step).unwrap(),
        }
        let is_moving = |state: &State| state.moves_under_way().any(|other| *other == one);
        let (chunk, epoch) = (&chunks[one.index as usize], state.volume_named("v").unwrap().epoch);
        let grown = change(&mut state, "v", epoch, &[(chunk, &[], 1)]).unwrap().chunks.remove(0);
        let dead = chunk.replicas.iter().find(|place| place.replica != one.replica).unwrap();
        set_disk(&mut state, dead.disk.0, DiskState::Dead, Decider::Failure);
        assert!(is_moving(&state));
        change(&mut state, "v", epoch, &[(&grown, &[dead.replica], 0)]).unwrap();
        assert!(!is_moving(&state) && !state.is_rebalancing());
        state.check().unwrap();
    }
}

#[test]
fn a_move_that_is_abandoned_after_the_last_step_is_reported() {
    for (has_begun, is_turned_off) in [(false, false), (true, false), (true, true)] {
        let (mut state, chunks) = migrated();
        while state.local_pass(VOLUME).is_some() {
            obey(&mut state);
            state.apply(&plan(&state).unwrap()).unwrap();
        }
        let (one, epoch) = (*state.local_moves().next().unwrap(), state.volume_named("v").unwrap().epoch);
        if has_begun {
            change(&mut state, "v", epoch, &[(&chunks[one.index as usize], &[], 1)]).unwrap();
        }
        assert!(!has_event(&state, "without a local copy"));
        if is_turned_off {
            state.apply(&ChangePlacement { local_copy: Some(false), ..Default::default() }).unwrap();
            assert!(has_event(&state, "keeps 2 chunks without a local copy"));
        } else {
            state.apply(&SkipMoves { replicas: [one.replica].into() }).unwrap();
            assert!(has_event(&state, "keeps 1 chunk without a local copy"));
        }
    }
}
