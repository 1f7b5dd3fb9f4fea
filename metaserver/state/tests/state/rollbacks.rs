//! Any number of rollbacks: views leave out the hidden ranges that were pruned.

use crate::common::*;
use levee_meta_state::{AttachRepair, DeleteSnapshot, Rollback, State, limits::KEPT_HIDDEN};
use levee_proto::api::*;
use levee_proto::view::MAX_HIDDEN;
use levee_proto::*;

/// A detached volume `v` with a chunk.
fn with_chunk() -> State {
    let mut state = cluster(&[100, 100, 100]);
    create(&mut state, "v", 1 << 30, 3).unwrap();
    let epoch = serve(&mut state);
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    state
}

fn serve(state: &mut State) -> Epoch {
    if state.volume(VolumeId(1)).unwrap().attachment.is_none() {
        state.apply(&AttachRepair { volume: VolumeId(1), node: NodeId(1) }).unwrap();
    }
    open(state, "v", 101).unwrap().epoch
}

fn take(state: &mut State, name: &str) {
    let version = snapshot(state, &[name]).unwrap()[0].version;
    let epoch = serve(state);
    sealed(state, "v", epoch, version.0).unwrap();
}

fn prune(state: &mut State) {
    let (epoch, number) = (serve(state), state.volume_versions("v").unwrap().number);
    pruned(state, "v", epoch, number).unwrap();
}

fn roll_back(state: &mut State, name: &str) -> Result<View, Problem> {
    state.apply(&Rollback(at(name)))?;
    state.check().unwrap();
    Ok(state.volume_versions("v")?.view)
}

/// Takes a snapshot, rolls back to it, and deletes it.
fn cycle(state: &mut State) -> Result<View, Problem> {
    take(state, "v@s");
    let view = roll_back(state, "v@s");
    state.apply(&DeleteSnapshot(at("v@s"))).unwrap();
    view
}

#[test]
fn the_thousandth_rollback_works_like_the_tenth() {
    let mut state = with_chunk();
    for round in 1..=1000 {
        let head = state.volume_versions("v").unwrap().version;
        let view = cycle(&mut state).unwrap();
        assert!(view.sees(head) && view.last_hidden() > head, "{view:?}");
        assert!(view.hidden.len() <= KEPT_HIDDEN && state.volume(VolumeId(1)).unwrap().history().empty.len() <= 8);
        if round % 3 == 0 {
            prune(&mut state);
        }
    }
}

#[test]
fn versions_stay_hidden_until_they_are_pruned() {
    let mut state = with_chunk();
    for round in 1..=MAX_HIDDEN {
        assert_eq!(cycle(&mut state).unwrap().hidden.len(), round);
    }
    assert!(cycle(&mut state).unwrap_err().detail.contains("still being pruned, which needs all copies"));
    prune(&mut state);
    assert_eq!(cycle(&mut state).unwrap().hidden.len(), KEPT_HIDDEN);
}

#[test]
fn versions_stay_hidden_while_a_snapshot_reads_them() {
    let mut state = with_chunk();
    for round in 1..=MAX_HIDDEN {
        take(&mut state, "v@good");
        take(&mut state, &format!("v@bad{round}"));
        assert_eq!(roll_back(&mut state, "v@good").unwrap().hidden.len(), round);
        state.apply(&DeleteSnapshot(at("v@good"))).unwrap();
        prune(&mut state);
    }
    take(&mut state, "v@full");
    assert!(roll_back(&mut state, "v@full").unwrap_err().detail.contains("delete some"));
    let version = |state: &State, name| state.snapshot_named(&at(name)).unwrap().version;
    let (deleted, kept) = (version(&state, "v@bad2"), version(&state, "v@bad1"));
    state.apply(&DeleteSnapshot(at("v@bad2"))).unwrap();
    roll_back(&mut state, "v@full").expect_err("it is not pruned yet");
    prune(&mut state);
    let view = roll_back(&mut state, "v@full").unwrap();
    assert!(view.sees(deleted) && !view.sees(kept), "{view:?}");
}

#[test]
fn an_old_snapshot_with_a_full_view_can_be_rolled_back_to_after_the_head_has_left_its_ranges_out() {
    let mut state = with_chunk();
    (0..MAX_HIDDEN).for_each(|_| drop(cycle(&mut state).unwrap()));
    take(&mut state, "v@full");
    for _ in 0..2 * KEPT_HIDDEN {
        prune(&mut state);
        cycle(&mut state).unwrap();
    }
    assert_eq!(roll_back(&mut state, "v@full").unwrap().hidden.len(), KEPT_HIDDEN);
}
