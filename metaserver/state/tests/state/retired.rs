//! Replaced copies on dead disks are kept until they are released or given up.

use crate::common::*;
use levee_meta_state::{Decider, Detach, RemoveDisk, RemoveNode, Salvage, State};
use levee_proto::api::*;
use levee_proto::*;

const EPOCH: Epoch = Epoch(1);

/// A chunk before and after its second copy was replaced. That copy's disk is back.
fn replaced() -> (State, ChunkInfo, ChunkInfo) {
    let mut state = cluster(&[20; 5]);
    enable_findings(&mut state);
    create_open(&mut state, "v", 1 << 30, 3);
    let before = allocate(&mut state, "v", EPOCH, &[0]).unwrap().remove(0);
    let old = before.replicas[1];
    set_disk(&mut state, old.disk.0, DiskState::Dead, Decider::Silence);
    let after = change(&mut state, "v", EPOCH, &[(&before, &[old.replica], 1)]).unwrap().chunks.remove(0);
    assert_eq!(set_disk(&mut state, old.disk.0, DiskState::InService, Decider::Silence).replicas, 1);
    assert_eq!(after.retired, [RetiredReplica { place: old, fragment: None }]);
    (state, before, after)
}

fn is_deleted(state: &State, place: ReplicaPlace) -> bool {
    state.intent(place.node, 0).unwrap().deletes.iter().any(|it| it.replica == place.replica)
}

#[test]
fn a_release_deletes_it_and_a_repeated_removal_does_not() {
    let (mut state, before, after) = replaced();
    let old = before.replicas[1];
    reload(&state);
    for (chunk, is_released) in [(&before, false), (&after, true)] {
        change(&mut state, "v", EPOCH, &[(chunk, &[old.replica], 0)]).unwrap();
        assert_eq!(is_deleted(&state, old), is_released);
    }
}

#[test]
fn it_is_kept_if_its_disk_has_returned_just_before_its_replacement() {
    let (mut state, _, after) = replaced();
    let old = after.replicas[0];
    let changed = change(&mut state, "v", EPOCH, &[(&after, &[old.replica], 1)]).unwrap().chunks.remove(0);
    assert!(!changed.replicas.contains(&old) && !is_deleted(&state, old));
    state.check().unwrap();
}

#[test]
fn it_goes_with_its_chunk() {
    let (mut state, before, after) = replaced();
    let all: Vec<_> = after.replicas.iter().map(|place| place.replica).collect();
    change(&mut state, "v", EPOCH, &[(&after, &all, 0)]).unwrap();
    assert!(is_deleted(&state, before.replicas[1]));
}

#[test]
fn its_disk_is_removed_only_by_force() {
    let (mut state, before, _) = replaced();
    let ReplicaPlace { node, disk, .. } = before.replicas[1];
    assert!(state.apply(&RemoveDisk { disk, force: false }).unwrap_err().detail.contains("not complete"));
    assert!(state.apply(&RemoveNode { node, force: false }).unwrap_err().detail.contains("not complete"));
    assert!(!state.node(node).unwrap().removed);
    state.apply(&RemoveDisk { disk, force: true }).unwrap();
    state.check().unwrap();
    assert_eq!(open(&mut state, "v", 101).unwrap().chunks[0].retired, []);
}

#[test]
fn a_salvage_merges_it_when_the_sources_of_its_replacement_are_lost() {
    let (mut state, before, _) = replaced();
    state.apply(&Detach { name: "v".into() }).unwrap();
    for source in [0, 2] {
        set_disk(&mut state, before.replicas[source].disk.0, DiskState::Dead, Decider::Operator);
    }
    let SalvagePlan { disks, volumes, .. } = state.salvage_plan("v", &Default::default()).unwrap();
    let (request, alive) = (SalvageVolume { disks, volumes }, everyone(&state));
    state.apply(&Salvage { name: "v".into(), request, damaged: Default::default(), alive }).unwrap();
    state.check().unwrap();
    let chunk = state.map_page(VolumeId(1), None, None).unwrap().chunks.remove(0);
    assert!(chunk.replicas.contains(&before.replicas[1]) && chunk.retired.is_empty());
    assert!(!is_deleted(&state, before.replicas[1]));
}
