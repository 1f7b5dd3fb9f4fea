//! Random histories of packing, merging and moving, recovered from a backup at a random point.

use crate::common::*;
use crate::pack_scene::Scene;
use crate::packs::*;
use crate::recovery::recovered;
use levee_meta_state::{ConfirmDeleted, State};
use levee_proto::api::*;
use levee_proto::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const V: VolumeId = VolumeId(1);

struct Walk {
    scene: Scene,
    /// For each index, the chunks that have all its writes: one, and its successor until that has been created.
    current: BTreeMap<u32, Vec<ChunkId>>,
    /// This node never deletes anything.
    laggard: NodeId,
}

impl Walk {
    fn step(&mut self, (kind, index, number): (u8, u32, u8)) {
        match kind {
            0 => self.scene.back_up(),
            1 => drop(step(&mut self.scene.lost, "v", PackStep::Abort)),
            2 | 3 => self.run_deletes(|node| node.0 % 3 != u32::from(number) % 3),
            4..7 => {
                self.write(index);
                self.run_deletes(|_| true);
                self.scene.begin(index);
            }
            7 | 8 if self.current.contains_key(&index) && chunk(&self.scene.lost, "v", index).pack.is_some() => {
                self.scene.begin_move(index, number);
            }
            7..10 => self.write(index),
            _ => self.commit(),
        }
    }

    /// Creates the chunk's replicas. A pack that is being built for it would miss the write, and is dropped.
    fn write(&mut self, index: u32) {
        step(&mut self.scene.lost, "v", PackStep::Abort);
        self.current.insert(index, vec![self.scene.write(index).chunk]);
    }

    fn commit(&mut self) {
        let state = &mut self.scene.lost;
        let Some(reserved) = volume(state, "v").cold.as_ref().unwrap().reserved.clone() else { return };
        if reserved.replaces.is_none() {
            return assert_eq!(commit_move(state, "v", reserved.index, reserved.pack.fragments[0]), None);
        }
        let successor = commit(state, "v", reserved.index, &reserved.pack);
        self.current.get_mut(&reserved.index).unwrap().push(successor.chunk);
    }

    fn run_deletes(&mut self, is_chosen: impl Fn(NodeId) -> bool) {
        for node in everyone(&self.scene.lost).into_iter().filter(|node| *node != self.laggard && is_chosen(*node)) {
            let replicas = self.scene.lost.intent(node, 0).unwrap().deletes;
            self.scene.erase(&replicas.iter().map(|deleted| deleted.replica).collect());
            self.scene.lost.apply(&ConfirmDeleted { node, replicas }).unwrap();
        }
    }

    /// The volume is blocked for a reason, or each index has a chunk with all its writes.
    fn check(&self, state: &State) {
        let world = &self.scene.world;
        if state.is_blocked(V) {
            let has_reason = !world.unreadable.is_empty() || self.current.values().any(|chunks| chunks.len() > 1);
            return assert!(has_reason, "blocked without a reason: {:?}", state.recovery_info().held);
        }
        let on_disks: BTreeSet<_> = world.replicas.values().flatten().map(|held| held.replica).collect();
        let deleted: BTreeSet<_> = state.disks().flat_map(|(_, d)| &d.deletes).map(|r| (r.disk, r.chunk)).collect();
        for (index, current) in &self.current {
            let found = volume(state, "v").chunks.get(index).expect("a written chunk reads as zeros");
            assert!(current.contains(&found.id), "{found:?} has old data");
            assert!(found.places().all(|(chunk, place)| !deleted.contains(&(place.disk, chunk))), "{found:?}");
            let is_uncreated = current.get(1) == Some(&found.id);
            let members = found.replicas.iter().filter(|place| on_disks.contains(&place.replica)).count();
            // A takeover waits for the unreadable disks.
            assert!(members >= 2 || is_uncreated || !world.unreadable.is_empty(), "{found:?} is gone");
            assert_eq!(found.pack.is_some(), found.config.is_of_successor());
            if let Some(pack) = found.pack.as_ref().filter(|_| world.unreadable.is_empty()) {
                assert!(fragment_ids(pack).intersection(&on_disks).count() >= 4, "{found:?} is unreadable");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_history_of_packs_opens_a_volume_with_zeros_or_old_data(
        steps in proptest::collection::vec((0..14u8, 1..3u32, 0..6u8), 1..24),
        laggard in 1..16u32,
        absent in proptest::option::weighted(0.3, proptest::collection::vec(1..=8u32, 1..3)),
        has_freed in any::<bool>(),
    ) {
        let scene = Scene::new();
        let current = [0, 1].map(|index| (index, vec![chunk(&scene.lost, "v", index).chunk])).into();
        let mut walk = Walk { scene, current, laggard: NodeId(laggard) };
        steps.into_iter().for_each(|step| walk.step(step));
        if has_freed {
            walk.scene.mark_freeing();
        }
        walk.scene.world.unreadable.extend(absent.into_iter().flatten().map(NodeId));
        let state = walk.scene.recovered();
        walk.check(&state);
        walk.check(&recovered(&state, &walk.scene.world));
    }
}
