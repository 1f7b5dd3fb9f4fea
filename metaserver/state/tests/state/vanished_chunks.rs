//! Chunks of a recovered state of which no disk has a filled replica.

use crate::common::*;
use crate::histories::held;
use crate::pack_scene::{self, V};
use crate::recovery::{World, apply, recovered};
use levee_meta_state::{AcceptLoss, Decider, LEVEL, State};
use levee_proto::api::*;
use levee_proto::*;

/// `v` has a whole chunk at 0, and at 1 a chunk that was moved once and is on no disk. They share only node 1.
fn with_freed_chunk(level: u32) -> (State, World, ChunkInfo) {
    let mut state = cluster_at(level, &[100; 6]);
    let epoch = create_open(&mut state, "v", 1 << 30, 3).epoch;
    let mut world = World { records_positions: true, ..World::default() };
    world.hold(V, &allocate(&mut state, "v", epoch, &[0, 1]).unwrap()[0], 1);
    let moved = move_copy(&mut state, 1);
    (state, world, moved)
}

fn move_copy(state: &mut State, index: u32) -> ChunkInfo {
    let (epoch, before) = (state.volume(V).unwrap().epoch, chunk(state, index).unwrap());
    change(state, "v", epoch, &[(&before, &[before.replicas[2].replica], 1)]).unwrap();
    chunk(state, index).filter(|after| !after.config.is_first()).unwrap()
}

fn chunk(state: &State, index: u32) -> Option<ChunkInfo> {
    state.volume(V).unwrap().chunks.get(&index).map(|chunk| chunk.info(index))
}

fn accept(state: &mut State) {
    assert!(state.is_blocked(V));
    apply(state, AcceptLoss { name: "v".into() }.into());
    assert!(!state.is_blocked(V));
}

#[test]
fn a_freed_chunk_is_dropped_except_in_released_logs() {
    for level in [13, LEVEL] {
        let (old, world, _) = with_freed_chunk(level);
        let state = recovered(&old, &world);
        assert_eq!((held(&state), chunk(&state, 0)), (vec![], chunk(&old, 0)));
        assert_eq!(chunk(&state, 1).is_some(), level == 13);
    }
}

#[test]
fn a_purged_volume_keeps_its_chunks_until_the_loss_is_accepted() {
    let (old, _, moved) = with_freed_chunk(LEVEL);
    let mut state = recovered(&old, &World::default());
    assert_eq!(chunk(&state, 1), Some(moved));
    accept(&mut state);
    assert_eq!((chunk(&state, 0), chunk(&state, 1)), (None, None));
}

#[test]
fn a_chunk_with_an_absent_dead_or_unfilled_member_restarts_with_consent() {
    for case in ["absent", "dead", "unfilled"] {
        let (mut old, mut world, moved) = with_freed_chunk(LEVEL);
        let last = moved.replicas[2];
        if case == "unfilled" {
            world.hold(V, &ChunkInfo { replicas: vec![last], ..moved.clone() }, 1);
            let replica = world.replicas.get_mut(&last.node).unwrap().last_mut().unwrap();
            replica.position = Some(HeldPosition { index: 1, adopted: Epoch(0) });
        } else {
            world.unreadable = vec![last.node];
        }
        if case == "dead" {
            set_disk(&mut old, last.disk.0, DiskState::Dead, Decider::Operator);
        }
        let mut state = recovered(&old, &world);
        assert_eq!(chunk(&state, 1).as_ref(), Some(&moved), "{case}");
        accept(&mut state);
        assert_eq!(chunk(&state, 1), Some(ChunkInfo { config: ConfigNo::FIRST, ..moved }), "{case}");
    }
}

#[test]
fn late_reports_decide_about_a_chunk_on_absent_disks() {
    for is_freed in [false, true] {
        let (old, mut world, moved) = with_freed_chunk(LEVEL);
        if !is_freed {
            world.hold(V, &ChunkInfo { replicas: moved.replicas[2..].to_vec(), ..moved.clone() }, 1);
        }
        world.unreadable = moved.replicas[1..].iter().map(|place| place.node).collect();
        let mut state = recovered(&old, &world);
        assert_eq!((held(&state), chunk(&state, 1)), (vec![], Some(moved.clone())));
        let epoch = open(&mut state, "v", 101).unwrap().epoch;
        let late = std::mem::take(&mut world.unreadable);
        world.tell(&mut state, &late);
        // The second missing copy blocks the volume, as it does in a timely report.
        accept(&mut state);
        assert_eq!((held(&state), chunk(&state, 1)), (vec![], (!is_freed).then_some(moved)));
        assert!(open(&mut state, "v", 101).unwrap().epoch > epoch, "the gateway needs the new map");
    }
}

#[test]
fn a_dropped_chunk_that_had_only_moved_blocks_its_volume_and_can_return() {
    let (old, mut world, mut moved) = with_freed_chunk(LEVEL);
    let mut state = recovered(&old, &world);
    moved.config.0 += 3;
    moved.replicas.iter_mut().for_each(|place| place.replica.0 += 100);
    world.hold(V, &moved, 1);
    world.all_tell(&mut state);
    assert!(state.is_blocked(V));
    let state = recovered(&state, &world);
    assert_eq!((held(&state), chunk(&state, 1).map(|found| found.chunk)), (vec![], Some(moved.chunk)));
}

#[test]
fn a_pack_outlives_its_vanished_successor() {
    let mut scene = pack_scene::Scene::new();
    scene.pack(0);
    let moved = move_copy(&mut scene.lost, 0);
    scene.run_deletes();
    scene.back_up();
    scene.erase(&moved.replicas.iter().map(|place| place.replica).collect());
    let mut state = scene.recovered();
    accept(&mut state);
    assert_eq!(chunk(&state, 0), Some(ChunkInfo { config: ConfigNo::FIRST_OF_SUCCESSOR, ..moved }));

    let mut purged = recovered(&scene.backup, &World::default());
    accept(&mut purged);
    assert_eq!(chunk(&purged, 0), None);
}
