//! Adopting and freeing volumes that are newer than the recovered state.

use crate::common::*;
use crate::histories::attach_and_open;
use crate::pack_scene::{Scene, V};
use crate::packs::{chunk, cluster_in, deletes, replica_ids};
use crate::recovery::{apply, recover, recovered};
use levee_meta_state::{AcceptLoss, AdoptUnknown, DeleteVolume, Detach, FreeUnknown, RemoveDisk, RemoveNode, State};
use levee_proto::api::*;
use levee_proto::*;

/// The backup lacks the volume, which has chunks at 0 and 1.
fn scene() -> Scene {
    let mut scene = Scene::new();
    scene.backup = cluster_in(&[None; 8]);
    scene
}

fn named() -> AdoptVolume {
    AdoptVolume { name: "v".into(), ..AdoptVolume::default() }
}

fn adopt(state: &mut State, request: AdoptVolume) -> Result<VolumeInfo, Problem> {
    let before = state.clone();
    let outcome = state.apply(&AdoptUnknown { id: V, request });
    state.check().unwrap();
    assert!(outcome.is_ok() || *state == before);
    outcome
}

fn unknown(state: &State) -> (usize, u64) {
    (state.unknown_volumes().unwrap().volumes.len(), state.recovery_info().unknown_replicas)
}

#[test]
fn an_adopted_volume_has_its_chunks_packs_rollbacks_and_era() {
    let mut scene = scene();
    let chunks = [scene.pack(0), chunk(&scene.lost, "v", 1)];
    let head = View { version: Version(5), hidden: vec![(Version(2), Version(4))].into() };
    scene.world.histories.insert(NodeId(1), vec![HeldHistory::of_views(V, std::slice::from_ref(&head)).unwrap()]);
    scene.world.fences.insert(NodeId(1), vec![HeldFence { volume: V, era: Era(2), epoch: Epoch(9) }]);
    let mut state = scene.recovered();
    scene.world.all_tell(&mut state);
    assert_eq!(adopt(&mut state, named()).unwrap().copies, 3);
    let opened = attach_and_open(&mut state, "v").unwrap();
    assert!(opened.epoch > Epoch(9) && opened.version > head.version);
    assert_eq!((opened.era, opened.view.hidden), (Era(2), head.hidden));
    scene.world.all_tell(&mut state);
    for state in [reload(&state), recovered(&state, &scene.world)] {
        assert!(chunks.iter().all(|chunk| scene.has(&state, chunk)) && !state.is_blocked(V));
        assert_eq!(unknown(&state), (0, 0));
    }
    assert_eq!(kind(state.apply(&FreeUnknown { id: V })), ProblemKind::NotFound);
}

#[test]
fn an_absent_disk_blocks_the_adopted_volume() {
    let mut scene = scene();
    scene.world.unreadable = vec![NodeId(8)];
    let mut state = scene.recovered();
    adopt(&mut state, named()).unwrap();
    assert!(state.is_blocked(V));
    apply(&mut state, AcceptLoss { name: "v".into() }.into());
    assert_eq!((attach_and_open(&mut state, "v").unwrap().chunks.len(), unknown(&state)), (2, (0, 0)));
}

#[test]
fn settings_that_do_not_fit_are_refused() {
    let mut scene = scene();
    scene.write(Geometry::default().group_chunks.into());
    let mut state = scene.recovered();
    create(&mut state, "taken", 1 << 20, 3).unwrap();
    assert_eq!(kind(adopt(&mut state, AdoptVolume { name: "taken".into(), ..named() })), ProblemKind::Exists);
    for wrong in [
        AdoptVolume { size: Some(Geometry::default().group_size()), ..named() },
        AdoptVolume { copies: Some(1), ..named() },
        AdoptVolume { copies: Some(255), ..named() },
        AdoptVolume { copies: Some(5), min_copies: Some(4), ..named() },
    ] {
        assert_eq!(kind(adopt(&mut state, wrong)), ProblemKind::Invalid);
    }
    let mut waiting = recover(&state);
    assert_eq!(kind(adopt(&mut waiting, named())), ProblemKind::Conflict);
    assert_eq!(kind(waiting.apply(&FreeUnknown { id: V })), ProblemKind::Conflict);
    assert_eq!(adopt(&mut state, named()).unwrap().size, 2 * Geometry::default().group_size());
}

#[test]
fn a_volume_that_is_reported_late_is_adopted_only_after_another_recovery() {
    let mut scene = scene();
    scene.world.unreadable = scene.world.replicas.keys().copied().collect();
    let mut state = scene.recovered();
    scene.world.unreadable.clear();
    scene.world.all_tell(&mut state);
    assert_eq!(kind(adopt(&mut state, named())), ProblemKind::Conflict);
    adopt(&mut recovered(&state, &scene.world), named()).unwrap();
}

#[test]
fn freeing_deletes_replicas_and_fragments_but_nothing_of_a_known_volume() {
    let mut scene = scene();
    scene.pack(0);
    let all = scene.world.replicas.values().flatten().map(|held| held.replica).collect();
    let mut state = scene.recovered();
    create(&mut state, "other", 1 << 30, 3).unwrap();
    let epoch = attach_and_open(&mut state, "other").unwrap().epoch;
    let other = allocate(&mut state, "other", epoch, &[0]).unwrap().remove(0);
    scene.world.hold(V, &ChunkInfo { chunk: ChunkId(99), ..other.clone() }, 1);
    scene.world.all_tell(&mut state);
    apply(&mut state, FreeUnknown { id: V }.into());
    scene.erase(&replica_ids(&other));
    scene.world.all_tell(&mut state);
    assert_eq!((deletes(&state), unknown(&state)), (all, (0, 0)));
}

#[test]
fn what_an_adoption_leaves_behind_can_be_freed_after_a_purge() {
    let mut scene = scene();
    scene.erase(&replica_ids(&chunk(&scene.lost, "v", 1)).into_iter().skip(1).collect());
    let mut state = scene.recovered();
    adopt(&mut state, named()).unwrap();
    assert!(state.is_blocked(V) && unknown(&state) == (0, 1));
    apply(&mut state, DeleteVolume { name: "v".into() }.into());
    apply(&mut state, FreeUnknown { id: V }.into());
    assert_eq!((deletes(&state).len(), unknown(&state)), (4, (0, 0)));
}

#[test]
fn a_fragment_of_a_lost_move_can_be_freed_after_a_purge() {
    let mut scene = Scene::new();
    scene.pack(0);
    scene.back_up();
    let leftover = scene.begin_move(0, 0).unwrap();
    let mut state = scene.recovered();
    assert_eq!((unknown(&state), kind(state.apply(&FreeUnknown { id: V }))), ((0, 1), ProblemKind::NotFound));
    apply(&mut state, Detach { name: "v".into() }.into());
    apply(&mut state, DeleteVolume { name: "v".into() }.into());
    assert!(adopt(&mut state, named()).is_err());
    apply(&mut state, FreeUnknown { id: V }.into());
    assert!(deletes(&state).contains(&leftover.replica) && unknown(&state) == (0, 0));
}

#[test]
fn a_disk_with_its_copies_is_removed_only_by_force() {
    let scene = scene();
    let (mut state, place) = (scene.recovered(), chunk(&scene.lost, "v", 0).replicas[0]);
    assert_eq!(kind(state.apply(&RemoveDisk { disk: place.disk, force: false })), ProblemKind::Conflict);
    assert_eq!(kind(state.apply(&RemoveNode { node: place.node, force: false })), ProblemKind::Conflict);
    let before = unknown(&state);
    apply(&mut state, RemoveDisk { disk: place.disk, force: true }.into());
    assert!(unknown(&state) < before);
}
