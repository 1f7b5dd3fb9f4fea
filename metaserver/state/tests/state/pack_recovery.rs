//! Recoveries from a state that lacks the commit of a pack, or the move of a fragment.

use crate::common::*;
use crate::pack_operations::{begin_apart, hide_behind_clone, salvage, spread_out};
use crate::pack_scene::{Scene, V};
use crate::packs::*;
use crate::recovery::{accept, apply, recover};
use levee_meta_state::{AcceptLoss, AttachRepair, RemoveDisk};
use levee_proto::api::*;
use levee_proto::*;
use std::collections::BTreeSet;

fn fragments(successor: &ChunkInfo) -> &[FragmentInfo] {
    &successor.pack.as_ref().unwrap().fragments
}

fn first_ids(successor: &ChunkInfo, count: usize) -> BTreeSet<ReplicaId> {
    fragments(successor)[..count].iter().map(|one| one.replica).collect()
}

#[test]
fn a_lost_commit_or_merge_returns_with_or_without_its_reservation_and_the_old_chunk() {
    for case in 0..8 {
        let (is_merge, knows_reservation, is_deleted) = (case & 1 != 0, case & 2 != 0, case & 4 != 0);
        let mut scene = Scene::new();
        if is_merge {
            scene.pack(0);
            scene.back_up();
        }
        let pack = scene.begin(0);
        if knows_reservation {
            scene.back_up();
        }
        let successor = commit(&mut scene.lost, "v", 0, &pack);
        scene.world.hold(V, &successor, 1);
        if is_deleted {
            scene.run_deletes();
        }
        let mut state = scene.assert_returns(&successor);
        assert_eq!(open(&mut state, "v", 101).unwrap().versions.cold.unwrap().reserved, None);
        step(&mut state, "v", PackStep::Abort);
        assert!(deletes(&state).is_empty(), "{case}");
        assert!(begin(&mut state, "v", 0).id > successor.chunk);
    }
}

#[test]
fn the_newest_of_several_lost_packs_returns() {
    for index in [0, 5] {
        let mut scene = Scene::new();
        scene.write(index);
        let successors = [(); 3].map(|()| {
            let successor = scene.commit(index);
            scene.world.hold(V, &successor, 1);
            successor
        });
        scene.assert_returns(&successors[2]);
        scene.run_deletes();
        scene.assert_returns(&successors[2]);
    }
}

#[test]
fn a_pack_returns_to_a_state_that_lacks_the_policy_and_has_a_version_that_the_head_sees() {
    let mut scene = Scene::new();
    scene.backup = cluster_in(&[None; 8]);
    create(&mut scene.backup, "v", 1 << 30, 3).unwrap();
    let epoch = reopen(&mut scene.backup, "v");
    allocate(&mut scene.backup, "v", epoch, &[0, 1]).unwrap();
    let successor = scene.pack(0);
    let held = scene.world.replicas.values_mut().flatten();
    held.filter(|one| FragmentRole::of(one.config).is_some()).for_each(|one| one.version = Version(900_000));
    let opened = open(&mut scene.assert_returns(&successor), "v", 101).unwrap();
    assert_eq!(opened.chunks[0].pack.as_ref().unwrap().version, Version(900_000));
    assert!(opened.view.version >= Version(900_000) && opened.versions.cold.is_some());
}

#[test]
fn a_pack_returns_with_its_data_fragments_and_is_repaired() {
    let mut scene = Scene::new();
    let mut successor = scene.pack(0);
    scene.erase(&first_ids(&successor, 2));
    successor.pack.as_mut().unwrap().fragments.drain(..2);
    let mut state = scene.assert_returns(&successor);
    open(&mut state, "v", 101).unwrap();
    [1, 0].into_iter().for_each(|number| assert_eq!(move_fragment(&mut state, "v", 0, number).number, number));
    assert_eq!((fragment_nodes(&chunk(&state, "v", 0).pack.unwrap()), deletes(&state)), (6, [].into()));
}

#[test]
fn a_successor_without_its_pack_blocks_the_volume_until_the_fragments_are_back() {
    let mut scene = Scene::new();
    let successor = scene.pack(0);
    scene.erase(&first_ids(&successor, 3));
    let blocked = scene.assert_blocked();
    let mut accepted = blocked.clone();
    accept(&mut accepted);
    assert!(scene.has(&accepted, &ChunkInfo { pack: None, ..successor.clone() }) && deletes(&accepted).is_empty());

    scene.seal(0, successor.pack.as_ref().unwrap());
    scene.backup = blocked;
    scene.assert_returns(&successor);
}

#[test]
fn a_pack_without_a_successor_is_ignored_while_its_chunk_is_intact() {
    for (index, is_committed, knows_reservation) in [(0, false, false), (0, true, true), (5, true, false)] {
        let mut scene = Scene::new();
        let (old, pack) = (scene.write(index), scene.begin(index));
        if knows_reservation {
            scene.back_up();
        }
        if is_committed {
            commit(&mut scene.lost, "v", index, &pack);
        }
        assert_eq!(scene.assert_returns(&old).recovery_info().unknown_replicas, 6);
    }
}

#[test]
fn a_pack_without_a_successor_returns_with_consent_if_its_chunk_is_gone() {
    for (index, is_merge, has_freed) in [(0, false, false), (0, false, true), (0, true, true), (5, false, false)] {
        let mut scene = Scene::new();
        if is_merge {
            scene.pack(index);
            scene.back_up();
        }
        if has_freed {
            scene.mark_freeing();
        }
        scene.write(index);
        let successor = scene.commit(index);
        scene.run_deletes();
        let mut state = scene.assert_blocked();
        accept(&mut state);
        let new = open(&mut state, "v", 101).unwrap().chunks.into_iter().find(|one| one.index == index).unwrap();
        assert_eq!((new.chunk, new.config), (successor.chunk, ConfigNo::FIRST_OF_SUCCESSOR));
        assert_eq!((fragments(&new), new.replicas.len()), (fragments(&successor), 3));
        scene.world.hold(V, &new, 1);
        scene.backup = state;
        scene.assert_returns(&new);
    }
}

/// Disks delete in their own time, so the state's chunk may be whole although it was replaced long ago.
#[test]
fn the_newest_pack_returns_with_consent_if_too_little_of_the_newest_chunk_is_left() {
    for is_created in [true, false] {
        let mut scene = Scene::new();
        let first = scene.commit(0);
        scene.world.hold(V, &first, 1);
        let second = scene.commit(0);
        // Either the second successor is being created, or the first is being deleted.
        let short = if is_created { &second } else { &first };
        scene.world.hold(V, short, 1);
        scene.erase(&short.replicas[1..].iter().map(|place| place.replica).collect());
        let mut state = scene.assert_blocked();
        accept(&mut state);
        let new = chunk(&state, "v", 0);
        assert_eq!((new.chunk, new.replicas.len()), (second.chunk, 3), "{is_created}");
        assert_eq!((fragments(&new), deletes(&state)), (fragments(&second), [].into()));
    }
}

#[test]
fn an_aborted_pack_does_not_stand_in_for_a_later_one() {
    let mut scene = Scene::new();
    let old = chunk(&scene.backup, "v", 0);
    scene.begin(0);
    step(&mut scene.lost, "v", PackStep::Abort);
    let successor = scene.commit(0);
    scene.world.hold(V, &ChunkInfo { replicas: successor.replicas[..1].to_vec(), ..successor.clone() }, 1);
    scene.erase(&first_ids(&successor, 3));
    let mut state = scene.assert_blocked();
    accept(&mut state);
    assert!(scene.has(&state, &old), "{:?}", chunk(&state, "v", 0));
}

/// An earlier recovery has replaced the state's chunk by a successor, and has kept the old replicas.
#[test]
fn a_pack_of_a_later_epoch_than_its_chunk_returns_with_consent() {
    for index in [0, 5] {
        let mut scene = Scene::new();
        scene.write(index);
        let first = scene.commit(index);
        let second = scene.commit(index);
        scene.erase(&first_ids(&first, 6));
        let pack = second.pack.as_ref().unwrap().id;
        for held in scene.world.replicas.values_mut().flatten().filter(|held| held.chunk == pack) {
            held.position.as_mut().unwrap().adopted.0 += 400;
        }
        let mut state = scene.assert_blocked();
        accept(&mut state);
        assert_eq!(fragments(&chunk(&state, "v", index)), fragments(&second));
    }
}

/// Replicas that release 0.2.0 has created report no epoch, so a former member's says nothing about the chunk.
#[test]
fn an_uncommitted_pack_blocks_no_chunk_with_replicas_of_unknown_epoch() {
    let mut scene = Scene::new();
    let old = chunk(&scene.backup, "v", 0);
    let pack = scene.begin(0);
    for held in scene.world.replicas.values_mut().flatten() {
        if held.chunk == pack.id {
            held.position.as_mut().unwrap().adopted.0 += 1;
        } else if held.replica != old.replicas[0].replica {
            held.position = None;
        }
    }
    scene.assert_returns(&old);
}

#[test]
fn a_successor_that_missed_the_takeover_after_a_recovery_returns_with_consent_unless_its_chunk_was_served() {
    // The state knows the chunk at 0, and not that at 5.
    let cases = [0, 5].map(|index| [(index, true, false), (index, false, false), (index, false, true)]);
    for (index, is_deleted, is_served) in cases.concat() {
        let mut scene = Scene::new();
        let (old, successor) = (scene.write(index), scene.commit(index));
        scene.world.hold(V, &successor, 1);
        if is_deleted {
            scene.run_deletes();
        }
        // The gateway fences one disk, and then the meta servers are lost again.
        let epoch = open(&mut scene.recovered(), "v", 101).unwrap().epoch;
        scene.world.fences.insert(old.replicas[0].node, vec![HeldFence { volume: V, era: Era(0), epoch }]);
        let served = scene.world.replicas.values_mut().flatten().filter(|held| is_served && held.chunk == old.chunk);
        served.for_each(|held| held.position = Some(HeldPosition { index, adopted: epoch }));
        let mut state = scene.assert_blocked();
        accept(&mut state);
        assert!(scene.has(&state, if is_served { &old } else { &successor }), "{index} {is_deleted} {is_served}");
    }
}

#[test]
fn a_lost_move_returns_if_the_old_fragment_is_gone() {
    for (knows_reservation, is_deleted) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut scene = Scene::new();
        let before = scene.pack(0);
        scene.back_up();
        let new = scene.begin_move(0, 4).unwrap();
        if knows_reservation {
            scene.back_up();
        }
        assert_eq!(commit_move(&mut scene.lost, "v", 0, new), None);
        if is_deleted {
            scene.run_deletes();
        }
        scene.assert_returns(&if is_deleted { chunk(&scene.lost, "v", 0) } else { before });
    }
}

#[test]
fn fragments_that_have_taken_each_others_disks_return_and_are_not_deleted() {
    let mut scene = Scene::of(cold_cluster(7), "v");
    scene.pack(0);
    scene.begin_move(0, 0).unwrap();
    step(&mut scene.lost, "v", PackStep::Abort);
    scene.back_up();
    scene.run_deletes();
    for number in [3, 1, 5, 0, 4, 2] {
        let new = scene.begin_move(0, number).unwrap();
        assert_eq!(commit_move(&mut scene.lost, "v", 0, new), None);
        scene.run_deletes();
        assert_eq!(deletes(&scene.assert_returns(&chunk(&scene.lost, "v", 0))), [].into());
    }
}

#[test]
fn the_pack_of_a_hidden_ancestor_returns_or_blocks_its_clones() {
    let mut state = cold_cluster(8);
    let name = hide_behind_clone(&mut state);
    state.apply(&AttachRepair { volume: V, node: NodeId(1) }).unwrap();
    let attachment = state.volume(V).unwrap().attachment.as_ref().unwrap().id;
    let request = OpenVolume { node: NodeId(1), incarnation: uuid(101), attachment, fenced: None };
    state.apply(&levee_meta_state::OnVolume { name: name.clone(), request }).unwrap();
    let mut scene = Scene::of(state, &name);
    let successor = scene.pack(0);
    reopen(&mut scene.assert_returns(&successor), "c");

    scene.erase(&replica_ids(&successor));
    let mut state = scene.recovered();
    assert!(state.is_blocked(state.volume_named("c").unwrap().id));
    apply(&mut state, AcceptLoss { name: "c".into() }.into());
    assert_eq!(fragments(&chunk(&state, &name, 0)), fragments(&successor));

    scene.world.hold(V, &successor, 1);
    scene.erase(&first_ids(&successor, 3));
    assert!(scene.recovered().is_blocked(state.volume_named("c").unwrap().id));
}

#[test]
fn a_late_successor_stops_the_volume_and_a_late_fragment_does_not() {
    let mut scene = Scene::new();
    let mut state = scene.recovered();
    let epoch = open(&mut state, "v", 101).unwrap().epoch;
    let successor = scene.commit(0);
    scene.world.all_tell(&mut state);
    assert!(!state.is_blocked(V) && deletes(&state).is_empty());
    scene.world.hold(V, &successor, 1);
    scene.world.all_tell(&mut state);
    assert!(state.is_blocked(V));
    assert_eq!(kind(allocate(&mut state, "v", epoch, &[9])), ProblemKind::Fenced);
}

#[test]
fn a_recovery_of_a_pack_can_be_interrupted_after_any_report() {
    let mut scene = Scene::new();
    let pack = scene.begin(0);
    let mut state = recover(&scene.lost);
    let successor = commit(&mut scene.lost, "v", 0, &pack);
    scene.world.hold(V, &successor, 1);
    scene.run_deletes();
    for node in (1..=8).cycle().take(16) {
        scene.backup = reload(&state);
        scene.assert_returns(&successor);
        let report = scene.world.told(&state, NodeId(node));
        [report.clone(), report].into_iter().for_each(|report| apply(&mut state, report));
    }
    assert!(scene.has(&state, &successor) && state.recovery_info().unknown_replicas == 0);
}

#[test]
fn too_few_fragments_without_a_chunk_block_the_volume() {
    for index in [0, 5] {
        let mut scene = Scene::new();
        scene.mark_freeing();
        scene.write(index);
        let successor = scene.commit(index);
        scene.run_deletes();
        scene.erase(&first_ids(&successor, 3));
        scene.backup = scene.assert_blocked();
        scene.seal(index, successor.pack.as_ref().unwrap());
        let mut state = scene.assert_blocked();
        accept(&mut state);
        assert_eq!(fragments(&chunk(&state, "v", index)), fragments(&successor));
    }
}

#[test]
fn a_missing_successor_is_not_taken_for_a_freed_chunk() {
    let mut scene = Scene::new();
    let successor = scene.pack(0);
    scene.back_up();
    scene.mark_freeing();
    scene.erase(&replica_ids(&successor));
    scene.assert_blocked();
}

#[test]
fn a_successor_that_a_salvage_gave_up_does_not_rejoin_in_a_recovery() {
    let (mut state, first) = spread_out();
    let epoch = reopen(&mut state, "v");
    let old = change(&mut state, "v", epoch, &[(&first, &[first.replicas[0].replica], 1)]).unwrap().chunks.remove(0);
    detach(&mut state, "v");
    let mut scene = Scene::of(state, "v");
    scene.seal(0, old.pack.as_ref().unwrap());
    old.replicas.iter().for_each(|place| fail(&mut scene.lost, place.disk));
    salvage(&mut scene.lost);
    let new = chunk(&scene.lost, "v", 0);
    scene.world.hold(V, &new, 1);
    scene.back_up();
    let mut state = recover(&scene.backup);
    // The dead disks are back, and report before the last of the others.
    let mut nodes = Vec::from_iter(everyone(&state));
    nodes.sort_by_key(|node| old.replicas.iter().all(|place| place.node != *node));
    scene.world.tell(&mut state, &nodes);
    assert!(!state.is_recovering() && scene.has(&state, &new), "{:?}", chunk(&state, "v", 0));
}

#[test]
fn a_pack_returns_with_consent_after_one_of_its_disks_was_removed() {
    let mut scene = Scene::of(cold_cluster(12), "v");
    let successor = scene.commit(0);
    scene.run_deletes();
    let mut state = scene.assert_blocked();
    let gone = *fragments(&successor).iter().find(|one| state.disk(one.disk).unwrap().placed == 0).unwrap();
    state.apply(&RemoveDisk { disk: gone.disk, force: false }).unwrap();
    accept(&mut state);
    let new = chunk(&state, "v", 0);
    assert_eq!((new.chunk, new.replicas.len()), (successor.chunk, 3));
    assert!(fragments(&new).iter().eq(fragments(&successor).iter().filter(|one| **one != gone)));
}

#[test]
fn a_pack_returns_for_a_salvage_if_most_or_all_of_its_successor_is_on_dead_disks() {
    for dead in [2, 3] {
        let (mut state, first) = spread_out();
        reopen(&mut state, "v");
        let mut scene = Scene::of(state, "v");
        scene.seal(0, first.pack.as_ref().unwrap());
        let pack = begin_apart(&mut scene.lost);
        scene.seal(0, &pack);
        let successor = scene.finish(0, &pack);
        let gone = &successor.replicas[3 - dead..];
        gone.iter().for_each(|place| _ = scene.world.replicas.remove(&place.node));
        gone.iter().for_each(|place| fail(&mut scene.backup, place.disk));
        let mut state = scene.assert_blocked();
        accept(&mut state);
        let new = chunk(&state, "v", 0);
        assert_eq!((new.chunk, new.replicas.len()), (successor.chunk, 3));
        assert!(fragments(&new).len() >= 4 && new.replicas.contains(&successor.replicas[0]) == (dead == 2));
    }
}

#[test]
fn an_uncommitted_pack_does_not_displace_an_unverified_chunk() {
    let mut scene = Scene::of(cold_cluster(12), "v");
    let (old, pack) = (scene.write(5), scene.begin(5));
    let is_unused = |node: &NodeId| !scene.world.replicas.contains_key(node);
    let absent = everyone(&scene.lost).into_iter().find(is_unused).unwrap_or(pack.fragments[0].node);
    scene.world.unreadable.push(absent);
    let mut state = scene.assert_blocked();
    accept(&mut state);
    assert!(scene.has(&state, &old), "{:?}", chunk(&state, "v", 5));
}

#[test]
fn fragments_that_return_with_consent_are_not_unknown() {
    let mut scene = Scene::new();
    let successor = scene.pack(0);
    scene
        .world
        .unreadable
        .extend(everyone(&scene.lost).into_iter().rfind(|node| successor.replicas.iter().all(|at| at.node != *node)));
    let mut state = scene.assert_blocked();
    assert!(state.recovery_info().unknown_replicas > 0);
    accept(&mut state);
    assert!(chunk(&state, "v", 0).pack.is_some());
    assert_eq!(state.recovery_info().unknown_replicas, 0);
}
