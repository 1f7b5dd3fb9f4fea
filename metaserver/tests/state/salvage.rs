//! Volumes whose chunks have lost their quorum for good.

use crate::common::*;
use levee_meta_state::{AttachRepair, Decider, Detach, OnVolume, State};
use levee_proto::api::*;
use levee_proto::*;

/// A detached volume `v` with one chunk, which has a copy on each of the nodes.
fn written(copies: u8, min_copies: u8) -> State {
    let mut state = cluster(&vec![10; copies.into()]);
    let options = Default::default();
    state.apply(&CreateVolume { name: "v".into(), size: 1 << 30, copies, min_copies, class: None, options }).unwrap();
    attach(&mut state, "v", Some("n1")).unwrap();
    let epoch = open(&mut state, "v", 101).unwrap().epoch;
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    detach(&mut state);
    state
}

fn detach(state: &mut State) {
    state.apply(&Detach { name: "v".into() }).unwrap();
}

fn salvage(state: &mut State, name: &str, disks: &[DiskId]) -> Result<VolumeInfo, Problem> {
    let outcome = state.apply(&OnVolume { name: name.into(), request: SalvageVolume { disks: disks.to_vec() } });
    state.check().unwrap();
    outcome
}

fn reopen(state: &mut State) -> OpenedVolume {
    attach(state, "v", Some("n1")).unwrap();
    open(state, "v", 101).unwrap()
}

#[test]
fn every_survivor_stays_and_the_dead_that_stay_are_no_quorum() {
    for (copies, min) in (1..=5).flat_map(|copies| (1..=copies).map(move |min| (copies, min))) {
        for dead in 0..=copies {
            let mut state = written(copies, min);
            let is_dead = |disk: DiskId| disk.0 > u32::from(copies - dead);
            for disk in (1..=u32::from(copies)).filter(|disk| is_dead(DiskId(*disk))) {
                set_disk(&mut state, disk, DiskState::Dead, Decider::Operator);
            }
            let plan = state.salvage_plan("v").unwrap();
            let expected = ((min..copies).contains(&dead).into(), (dead == copies).into());
            assert_eq!((plan.stale_chunks, plan.lost_chunks), expected, "{dead} of {copies}, {min} needed");
            salvage(&mut state, "v", &plan.disks).unwrap();
            let chunks = reopen(&mut state).chunks;
            assert_eq!(chunks.is_empty(), dead == copies);
            let members = chunks.iter().flat_map(|chunk| &chunk.replicas);
            let (gone, left): (Vec<&ReplicaPlace>, Vec<_>) = members.partition(|place| is_dead(place.disk));
            assert!(left.len() == usize::from(copies - dead) && gone.len() < usize::from(min), "{chunks:?}");
            let deleted: usize = state.disks().map(|(_, disk)| disk.deletes.len()).sum();
            assert_eq!(deleted + gone.len(), usize::from(dead));
        }
    }
}

#[test]
fn it_is_refused_while_attached_for_unreachable_disks_and_for_another_plan() {
    let mut state = written(3, 2);
    set_disk(&mut state, 2, DiskState::Dead, Decider::Failure);
    set_disk(&mut state, 3, DiskState::Dead, Decider::Silence);
    let disks = [DiskId(2), DiskId(3)];
    assert!(salvage(&mut state, "v", &disks).unwrap_err().detail.contains("levee disk fail 3"));
    set_disk(&mut state, 3, DiskState::Dead, Decider::Operator);
    assert!(salvage(&mut state, "v", &disks[..1]).unwrap_err().detail.contains("other disks"));
    let opened = reopen(&mut state);
    assert_eq!((opened.chunks[0].replicas.len(), opened.salvage), (3, None));
    assert!(salvage(&mut state, "v", &disks).unwrap_err().detail.contains("detached"));
}

#[test]
fn the_consent_lasts_through_repairs_and_ends_with_the_first_user() {
    let mut state = written(1, 1);
    let repair = AttachRepair { volume: VolumeId(1), node: NodeId(1) };
    state.apply(&repair).unwrap();
    let before = open(&mut state, "v", 101).unwrap().epoch;
    salvage(&mut state, "v", &[]).unwrap();
    assert_eq!(kind(allocate(&mut state, "v", before, &[1])), ProblemKind::Fenced);
    state.apply(&repair).unwrap();
    assert_eq!(open(&mut state, "v", 101).unwrap().salvage, Some(before));
    assert_eq!(reopen(&mut state).salvage, Some(before));
    assert_eq!(open(&mut state, "v", 101).unwrap().salvage, Some(before), "the same request, repeated");
    detach(&mut state);
    assert_eq!(reopen(&mut state).salvage, None);
}
