//! Placement by the free bytes that the proposer knows of.

use crate::common::*;
use levee_meta_state::{Change, FreeSpace, OVERCOMMIT, Placing, State, Surroundings};
use levee_proto::api::*;
use levee_proto::*;
use std::collections::BTreeSet;

/// Disks of ten whole chunks without a reserve, and an open volume with one copy.
fn served(nodes: usize) -> State {
    let mut state = cluster(&vec![10; nodes]);
    state.apply(&ChangePlacement { reserve_percent: Some(0), ..Default::default() }).unwrap();
    create_open(&mut state, "v", 1 << 40, 1);
    state
}

fn placing(state: &State, index: u32, space: Option<&FreeSpace>) -> Placing<AllocateChunks> {
    let request = AllocateChunks { epoch: Epoch(1), indexes: vec![index] };
    Placing { name: "v".into(), request, alive: everyone(state), full: BTreeSet::new(), space: space.cloned() }
}

/// Allocates up to `count` chunks; returns the copies on each disk.
fn fill(state: &mut State, count: u32, space: Option<&FreeSpace>) -> Vec<u64> {
    (0..count).for_each(|index| drop(state.apply(&placing(state, index, space))));
    state.check().unwrap();
    state.disks().map(|(_, disk)| disk.placed).collect()
}

#[test]
fn the_limit_lies_between_whole_chunks_and_the_bound() {
    let space = FreeSpace { limits: vec![(DiskId(1), 0), (DiskId(2), 25), (DiskId(3), 999)], ..Default::default() };
    assert_eq!(fill(&mut served(4), 400, Some(&space)), [10, 25, 160, 160]);
    assert_eq!(fill(&mut served(4), 400, None), [10; 4], "as in the logs of earlier levels");
    let mut state = served(4);
    state.apply(&ChangePlacement { chunk_overcommit: Some(2), ..Default::default() }).unwrap();
    assert_eq!(fill(&mut state, 400, Some(&space)), [10, 20, 20, 20]);
}

#[test]
fn the_local_disk_is_not_overcommitted_before_others() {
    assert_eq!(fill(&mut served(3), 16, Some(&FreeSpace::default())), [10, 3, 3]);
}

#[test]
fn disks_above_the_warning_level_come_last() {
    let space = FreeSpace { limits: vec![(DiskId(2), 12)], filling: [DiskId(1)].into() };
    assert_eq!(fill(&mut served(2), 15, Some(&space)), [3, 12]);
}

#[test]
fn overcommit_needs_its_level_and_a_valid_factor() {
    let mut state = served(1);
    assert!(placing(&state, 0, Some(&FreeSpace::default())).check_level(OVERCOMMIT - 1).is_err());
    let change = |factor| ChangePlacement { chunk_overcommit: Some(factor), ..Default::default() };
    assert!(change(2).check_level(OVERCOMMIT - 1).is_err());
    for factor in [0, MAX_CHUNK_OVERCOMMIT + 1] {
        assert_eq!(state.apply(&change(factor)).unwrap_err().kind, ProblemKind::Invalid);
    }
}

#[test]
fn a_forecast_moves_thin_copies_by_their_bytes() {
    let mut state = served(2);
    assert_eq!(fill(&mut state, 40, Some(&FreeSpace::default())), [20, 20]);
    let homeless = |used: u64| {
        let used = [1, 2].map(|id| (DiskId(id), used * CHUNK_SIZE)).into();
        let around = Surroundings { alive: everyone(&state), full: BTreeSet::new(), used };
        state.freeze().what_if(&WhatIf { nodes: vec![], disks: vec![DiskId(1)] }, &around).unwrap().homeless
    };
    assert_eq!([homeless(4), homeless(8)], [0, 17]);
}
