//! Chunks that were allocated after the state that a recovery starts from.

use crate::common::*;
use crate::recovery::{World, accept, apply, recover, recovered, with_volume};
use levee_meta_state::{Decider, Detach, InTrash, State, TrashVolume};
use levee_proto::api::*;
use levee_proto::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A backup of `v` with one chunk, and the state and disks that have continued from it.
struct Scene {
    backup: State,
    lost: State,
    world: World,
    opened: OpenedVolume,
    known: ChunkInfo,
}

impl Scene {
    fn new() -> Scene {
        let (backup, mut world, opened, known) = with_volume();
        world.records_positions = true;
        Scene { lost: backup.clone(), backup, world, opened, known }
    }

    fn write(&mut self, index: u32) -> ChunkInfo {
        let chunk = allocate(&mut self.lost, "v", self.opened.epoch, &[index]).unwrap().remove(0);
        self.world.hold(self.opened.id, &chunk, 1);
        chunk
    }

    /// The disks of `chunk` record the freeing, and all but the first `left` delete their replica.
    fn free(&mut self, chunk: &ChunkInfo, left: usize) {
        let all: Vec<ReplicaId> = chunk.replicas.iter().map(|place| place.replica).collect();
        change(&mut self.lost, "v", self.opened.epoch, &[(chunk, &all, 0)]).unwrap();
        let views = [self.opened.view.clone(), View::of(HeldHistory::FREEING)];
        let history = HeldHistory::of_views(self.opened.id, &views).unwrap();
        self.world.histories.insert(chunk.replicas[0].node, vec![history]);
        chunk.replicas[left..].iter().for_each(|place| self.delete(place));
    }

    fn delete(&mut self, place: &ReplicaPlace) {
        self.world.replicas.get_mut(&place.node).unwrap().retain(|held| held.replica != place.replica);
    }

    fn held(&mut self, place: &ReplicaPlace) -> &mut HeldReplica {
        self.world.replicas.values_mut().flatten().find(|held| held.replica == place.replica).unwrap()
    }

    fn recovered(&self) -> State {
        recovered(&self.backup, &self.world)
    }

    /// The id of the chunk at `index`, and its members in order.
    fn chunk(&self, state: &State, index: u32) -> Option<(ChunkId, Vec<ReplicaPlace>)> {
        let mut chunk = state.volume(self.opened.id).unwrap().chunks.get(&index)?.clone();
        chunk.replicas.sort_by_key(|place| place.replica);
        Some((chunk.id, chunk.replicas))
    }
}

fn lost_chunks(state: &State) -> Vec<u64> {
    state.recovery_info().held.iter().map(|held| held.lost_chunks).collect()
}

#[test]
fn a_new_chunk_returns_to_its_index_and_can_be_freed_later() {
    let mut scene = Scene::new();
    let new = scene.write(5);
    // A replica from before the conversion of its disk.
    scene.held(&new.replicas[0]).position = None;
    let mut state = scene.recovered();
    assert_eq!(scene.chunk(&state, 5), Some((new.chunk, new.replicas.clone())));
    let opened = open(&mut state, "v", 101).unwrap();
    // Daemons report again at each start, also while deletions are pending.
    scene.world.all_tell(&mut state);
    let all: Vec<ReplicaId> = new.replicas.iter().map(|place| place.replica).collect();
    change(&mut state, "v", opened.epoch, &[(&opened.chunks[1], &all, 0)]).unwrap();
    scene.world.all_tell(&mut state);
    assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (None, vec![]));
}

#[test]
fn a_chunk_that_has_moved_gets_all_replicas_that_may_be_current() {
    let mut scene = Scene::new();
    let first = scene.write(5);
    let evicted = first.replicas[1];
    let changed = change(&mut scene.lost, "v", scene.opened.epoch, &[(&first, &[evicted.replica], 1)]).unwrap();
    let moved = &changed.chunks[0];
    let newcomer = *moved.replicas.last().unwrap();
    scene.world.hold(scene.opened.id, &ChunkInfo { replicas: vec![newcomer], ..moved.clone() }, 1);
    let all = [&first.replicas[..], &[newcomer]].concat();
    assert_eq!(scene.chunk(&scene.recovered(), 5), Some((first.chunk, all)));
    scene.delete(&evicted);
    let mut state = scene.recovered();
    assert_eq!(scene.chunk(&state, 5), Some((first.chunk, moved.replicas.clone())));
    assert!(open(&mut state, "v", 101).unwrap().chunks[1].config > moved.config);
}

#[test]
fn the_newest_chunk_of_an_index_wins_and_nothing_is_deleted() {
    for left in 0..=3 {
        let mut scene = Scene::new();
        scene.free(&scene.known.clone(), left);
        let second = scene.write(0);
        scene.free(&second, left);
        let third = scene.write(0);
        let mut state = scene.recovered();
        scene.world.all_tell(&mut state);
        assert_eq!((scene.chunk(&state, 0), lost_chunks(&state)), (Some((third.chunk, third.replicas)), vec![]));
        assert!(everyone(&state).iter().all(|node| state.intent(*node, 0).unwrap().deletes.is_empty()));
    }
}

#[test]
fn replicas_of_a_moved_and_freed_chunk_do_not_join_its_successor() {
    let mut scene = Scene::new();
    let (known, epoch) = (scene.known.clone(), scene.opened.epoch);
    let moved = change(&mut scene.lost, "v", epoch, &[(&known, &[known.replicas[0].replica], 1)]).unwrap().chunks;
    scene.world.hold(scene.opened.id, &moved[0], 1);
    scene.free(&moved[0], 3);
    let new = scene.write(0);
    assert_eq!(scene.chunk(&scene.recovered(), 0), Some((new.chunk, new.replicas)));
}

#[test]
fn an_older_chunk_does_not_stand_in_for_a_doubtful_one() {
    let mut scene = Scene::new();
    let older = scene.write(5);
    scene.free(&older, 3);
    let newer = scene.write(5);
    newer.replicas[1..].iter().for_each(|place| scene.delete(place));
    let state = scene.recovered();
    assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (None, vec![1]));
}

#[test]
fn a_quorum_is_enough_unless_it_may_be_left_over_from_a_freed_chunk() {
    let mut scene = Scene::new();
    let new = scene.write(5);
    scene.delete(&new.replicas[2]);
    assert_eq!(scene.chunk(&scene.recovered(), 5), Some((new.chunk, new.replicas[..2].to_vec())));
    scene.free(&new, 2);
    let state = scene.recovered();
    assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (None, vec![1]));
}

#[test]
fn a_doubtful_chunk_blocks_its_volume_and_the_others_return() {
    let doubts: [fn(&mut Scene, &ChunkInfo); 5] = [
        |scene, chunk| chunk.replicas[1..].iter().for_each(|place| scene.delete(place)),
        |scene, chunk| chunk.replicas.iter().for_each(|place| scene.held(place).position = None),
        |scene, chunk| scene.held(&chunk.replicas[0]).position.as_mut().unwrap().index = 7,
        |scene, chunk| chunk.replicas.iter().for_each(|p| scene.held(p).position.as_mut().unwrap().adopted = Epoch(0)),
        |scene, chunk| scene.held(&chunk.replicas[0]).replica = ReplicaId(MAX_SEEN_ID),
    ];
    for (number, doubt) in doubts.into_iter().enumerate() {
        let mut scene = Scene::new();
        let (sound, doubtful) = (scene.write(4), scene.write(5));
        doubt(&mut scene, &doubtful);
        let mut state = scene.recovered();
        assert_eq!(lost_chunks(&state), [1], "{number}");
        assert!(open(&mut state, "v", 101).unwrap_err().detail.contains("volume 'v' is blocked"));
        accept(&mut state);
        assert_eq!((scene.chunk(&state, 4), scene.chunk(&state, 5)), (Some((sound.chunk, sound.replicas)), None));
    }
}

#[test]
fn a_chunk_beyond_the_known_size_returns_after_a_resize_and_another_recovery() {
    let mut scene = Scene::new();
    resize(&mut scene.lost, "v", 2 << 30, false).unwrap();
    let new = scene.write(20);
    let mut state = scene.recovered();
    assert_eq!(lost_chunks(&state), [1]);
    resize(&mut state, "v", 2 << 30, false).unwrap();
    let state = recovered(&state, &scene.world);
    assert_eq!((scene.chunk(&state, 20), lost_chunks(&state)), (Some((new.chunk, new.replicas)), vec![]));
}

#[test]
fn with_an_absent_disk_a_chunk_returns_only_with_consent_or_in_another_recovery() {
    for is_dead in [false, true] {
        let mut scene = Scene::new();
        let new = scene.write(5);
        let absent = new.replicas[2];
        let mut state = recover(&scene.backup);
        let mut nodes = Vec::from_iter(everyone(&state));
        if is_dead {
            set_disk(&mut state, absent.disk.0, DiskState::Dead, Decider::Operator);
            nodes.retain(|node| *node != absent.node);
        }
        scene.world.unreadable = vec![absent.node];
        scene.world.tell(&mut state, &nodes);
        assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (None, vec![1]));
        assert!(state.recovery_info().held[0].explain().1.contains("with 1 of them"));

        scene.world.unreadable.clear();
        let again = recovered(&state, &scene.world);
        assert_eq!((scene.chunk(&again, 5), lost_chunks(&again)), (Some((new.chunk, new.replicas.clone())), vec![]));
        accept(&mut state);
        assert_eq!(
            (scene.chunk(&state, 5), lost_chunks(&state)),
            (Some((new.chunk, new.replicas[..2].into())), vec![])
        );
    }
}

#[test]
fn a_chunk_that_has_missed_a_takeover_returns_only_with_consent() {
    let mut scene = Scene::new();
    let new = scene.write(5);
    // An earlier recovery has opened the volume, and the chunk was not taken over.
    let epoch = open(&mut recovered(&scene.backup, &with_volume().1), "v", 101).unwrap().epoch;
    let fence = HeldFence { volume: scene.opened.id, era: Era(0), epoch };
    scene.world.fences.insert(scene.known.replicas[0].node, vec![fence]);
    let mut state = scene.recovered();
    assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (None, vec![1]));
    accept(&mut state);
    assert_eq!(scene.chunk(&state, 5), Some((new.chunk, new.replicas.clone())));
    scene.held(&new.replicas[0]).position.as_mut().unwrap().adopted = epoch;
    assert!(scene.chunk(&scene.recovered(), 5).is_some());
}

#[test]
fn a_recovery_can_be_interrupted_after_any_report() {
    let mut scene = Scene::new();
    let new = scene.write(5);
    for reports in 0..=8 {
        let mut state = recover(&scene.backup);
        for node in (1..=4).cycle().take(reports) {
            let told = scene.world.told(&state, NodeId(node));
            apply(&mut state, told);
        }
        assert_eq!(scene.chunk(&state, 5).is_some(), reports == 8);
        let state = recovered(&reload(&state), &scene.world);
        assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (Some((new.chunk, new.replicas.clone())), vec![]));
    }
}

#[test]
fn a_chunk_that_only_the_first_reports_have_is_lost() {
    let mut scene = Scene::new();
    let new = scene.write(5);
    let mut state = recover(&scene.backup);
    for node in everyone(&state) {
        let told = scene.world.told(&state, node);
        apply(&mut state, told);
    }
    new.replicas.iter().for_each(|place| scene.delete(place));
    scene.world.all_tell(&mut state);
    assert_eq!(lost_chunks(&state), [1]);
}

#[test]
fn late_replicas_stop_the_volume_if_they_may_have_other_writes() {
    for (index, has_second, is_stopped) in [(5, false, false), (5, true, true), (6, false, true)] {
        let mut scene = Scene::new();
        let new = scene.write(5);
        scene.delete(&new.replicas[2]);
        let mut state = scene.recovered();
        let epoch = open(&mut state, "v", 101).unwrap().epoch;
        scene.write(index);
        if has_second {
            let moved = change(&mut scene.lost, "v", scene.opened.epoch, &[(&new, &[new.replicas[0].replica], 1)]);
            let moved = moved.unwrap().chunks.remove(0);
            scene.world.hold(scene.opened.id, &moved, 1);
        }
        scene.world.all_tell(&mut state);
        if is_stopped {
            assert_eq!(lost_chunks(&state), [1]);
            assert_eq!(kind(allocate(&mut state, "v", epoch, &[9])), ProblemKind::Fenced);
        } else {
            assert_eq!((lost_chunks(&state), state.recovery_info().unknown_replicas), (vec![], 1));
            allocate(&mut state, "v", epoch, &[9]).unwrap();
        }
    }
}

#[test]
fn a_volume_in_the_trash_with_new_chunks_does_not_expire() {
    let mut scene = Scene::new();
    scene.backup.apply(&Detach { name: "v".into() }).unwrap();
    scene.backup.apply(&TrashVolume { name: "v".into() }).unwrap();
    let new = scene.write(5);
    let mut state = scene.recovered();
    assert_eq!((state.expired_trash(u64::MAX), lost_chunks(&state)), (vec![], vec![1]));
    state.apply(&InTrash { project: None, request: UndeleteVolume { id: scene.opened.id, name: None } }).unwrap();
    accept(&mut state);
    assert_eq!((scene.chunk(&state, 5), lost_chunks(&state)), (Some((new.chunk, new.replicas)), vec![]));
}

#[test]
fn a_volume_that_is_newer_than_the_backup_is_named() {
    let mut scene = Scene::new();
    let id = create(&mut scene.lost, "w", 1 << 30, 3).unwrap().id;
    let epoch = open_on(&mut scene.lost, "w", 2).epoch;
    scene.world.hold(id, &allocate(&mut scene.lost, "w", epoch, &[0]).unwrap()[0], 1);
    let state = scene.recovered();
    let events = format!("{:?}", state.events_after(0, 1000));
    assert_eq!(events.matches(&format!("the volume with id {id} is newer")).count(), 1, "{events}");
    assert_eq!(state.recovery_info().unknown_replicas, 3);
}

/// Random allocations, moves and freeings, whose deletions may never reach the disks.
struct Walk {
    scene: Scene,
    live: BTreeMap<u32, ChunkInfo>,
    /// The last replica set of each freed chunk. Only these replicas have seen its discards.
    freed: BTreeMap<ChunkId, Vec<ReplicaPlace>>,
    has_stale_replicas: bool,
}

impl Walk {
    fn step(&mut self, (kind, index, pick, is_deleted): (u8, u32, usize, bool)) {
        let scene = &mut self.scene;
        match self.live.get(&index).cloned() {
            _ if kind == 0 => scene.backup = scene.lost.clone(),
            None => drop(self.live.insert(index, scene.write(index))),
            Some(chunk) if chunk.replicas.len() < 3 => {}
            Some(chunk) if kind < 4 => {
                scene.free(&chunk, pick);
                self.live.remove(&index);
                self.freed.insert(chunk.chunk, chunk.replicas);
            }
            Some(chunk) => {
                let evicted = chunk.replicas[pick % 3];
                let changed = change(&mut scene.lost, "v", scene.opened.epoch, &[(&chunk, &[evicted.replica], 1)]);
                let moved = changed.unwrap().chunks.remove(0);
                if is_deleted {
                    scene.delete(&evicted);
                }
                self.has_stale_replicas |= !is_deleted;
                scene.world.hold(scene.opened.id, &moved, 1);
                self.live.insert(index, moved);
            }
        }
    }

    /// The volume is blocked, or a takeover finds every acknowledged write and discard of the newer chunks.
    fn check(&self, state: &State) {
        if !lost_chunks(state).is_empty() {
            let is_plain = self.scene.world.unreadable.is_empty() && self.freed.is_empty() && !self.has_stale_replicas;
            return assert!(!is_plain, "blocked without a reason: {:?}", state.recovery_info().held);
        }
        for index in 1..4 {
            let known = self.scene.chunk(&self.scene.backup, index).map(|(id, _)| id);
            match (self.live.get(&index), self.scene.chunk(state, index)) {
                (Some(live), found) => {
                    let (id, members) = found.expect("a written chunk reads as zeros");
                    assert_eq!(id, live.chunk);
                    assert!(known == Some(id) || live.replicas.iter().all(|place| members.contains(place)));
                }
                (None, Some((id, members))) if known != Some(id) => {
                    assert!(members.iter().filter(|place| self.freed[&id].contains(place)).count() >= 2);
                }
                (None, _) => {}
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn no_history_opens_a_volume_without_its_newest_data(
        steps in proptest::collection::vec((0..8u8, 1..4u32, 0..4usize, any::<bool>()), 1..14),
        absent in proptest::option::weighted(0.25, 1..=4u32),
    ) {
        let (live, freed) = Default::default();
        let mut walk = Walk { scene: Scene::new(), live, freed, has_stale_replicas: false };
        steps.into_iter().for_each(|step| walk.step(step));
        walk.scene.world.unreadable.extend(absent.map(NodeId));
        let state = walk.scene.recovered();
        walk.check(&state);
        if absent.is_none() {
            walk.check(&recovered(&state, &walk.scene.world));
        }
    }
}
