//! Copies spread over all shards of their disks, so that all of each disk can be filled.

use crate::common::*;
use crate::rebalance::{obey, start};
use levee_meta_state::*;
use levee_proto::api::*;
use levee_proto::*;
use std::collections::{BTreeMap, BTreeSet};

/// Whole chunks that fit into a shard.
const SHARD: u64 = 20;

#[derive(Clone, Copy, Debug)]
struct Shape {
    nodes: u64,
    disks: u64,
    shards: u16,
}

impl Shape {
    fn slots(self) -> u64 {
        self.nodes * self.disks * u64::from(self.shards) * SHARD
    }

    fn join(self, state: &mut State, n: u64) {
        let disks: Vec<_> = (0..self.disks).map(|disk| (1000 * n + disk, SHARD * u64::from(self.shards))).collect();
        let mut node = node_named(&format!("n{n}"), 100 + n, &disks);
        node.disks.iter_mut().for_each(|disk| disk.shards = self.shards);
        register(state, &node).unwrap();
    }

    /// Volume `v` takes this percentage of the capacity, allocated in groups of four chunks as gateways do.
    fn filled(self, level: u32, percent: u64) -> State {
        let mut state = cluster_at(level, &[]);
        (1..=self.nodes).for_each(|n| self.join(&mut state, n));
        let epoch = create_open(&mut state, "v", 1 << 44, 3).epoch;
        let indexes: Vec<u32> = (0..(self.slots() * percent).div_ceil(300) as u32).collect();
        for group in indexes.chunks(4) {
            allocate(&mut state, "v", epoch, group).unwrap_or_else(|problem| panic!("{self:?}: {problem}"));
        }
        state.check().unwrap();
        state
    }

    /// The copies in the fullest shard, after these moves.
    fn fullest(self, state: &State, moves: &[PlannedMove]) -> u64 {
        let moved: BTreeMap<_, _> = moves.iter().map(|one| (one.replica, one.to)).collect();
        let mut counts = BTreeMap::new();
        for (chunk, place) in state.volume(VolumeId(1)).unwrap().places() {
            let disk = moved.get(&place.replica).copied().unwrap_or(place.disk);
            *counts.entry((disk, chunk.0 % u64::from(self.shards))).or_default() += 1;
        }
        counts.into_values().max().unwrap()
    }
}

fn check_filling(nodes: &[u64], disks: &[u64], shards: &[u16]) {
    for (&nodes, &disks) in nodes.iter().flat_map(|nodes| disks.iter().map(move |disks| (nodes, disks))) {
        for shape in shards.iter().map(|&shards| Shape { nodes, disks, shards }) {
            let fullest = shape.fullest(&shape.filled(LEVEL, 90), &[]);
            assert!(fullest <= SHARD, "{shape:?}: {fullest} copies in a shard");
        }
    }
}

#[test]
fn no_shard_overflows_at_90_percent() {
    check_filling(&[3, 4], &[1, 2, 4], &[1, 3, 4, 8]);
}

#[test]
fn no_shard_of_any_shape_overflows_at_90_percent() {
    check_filling(&[3, 4, 5, 6], &[1, 2, 3, 4, 5, 6, 7, 8], &[1, 2, 3, 4, 5, 6, 7, 8]);
}

/// `size`: the bytes of each copy of the chunk with this index.
fn plan(state: &State, is_shards_only: bool, size: impl Fn(u32) -> u64) -> RebalancePlan {
    let (mut bytes, mut used) = (BTreeMap::new(), BTreeMap::new());
    for (index, chunk) in &state.volume(VolumeId(1)).unwrap().chunks {
        for place in &chunk.replicas {
            bytes.insert(place.replica, size(*index));
            *used.entry(place.disk).or_default() += size(*index);
        }
    }
    let around = Surroundings { alive: everyone(state), full: BTreeSet::new(), used };
    let weights = Weights { around, bytes, load: BTreeMap::new() };
    let bounds = Bounds { goal: RebalanceGoal::Space, tolerance_percent: 5, max_bytes: !0, max_moves: !0 };
    state.freeze().plan_rebalance_of(Subject { class: None, is_shards_only }, &weights, bounds)
}

#[test]
fn shards_of_earlier_levels_even_out_with_few_moves() {
    for (nodes, disks, shards) in [(3, 4, 4), (3, 2, 4), (4, 2, 2)] {
        let shape = Shape { nodes, disks, shards };
        let mut state = shape.filled(13, 25);
        let before = shape.fullest(&state, &[]);
        state.raise_level(LEVEL);
        let moves = plan(&state, true, |_| CHUNK_SIZE).moves;
        assert!(moves.len() as u64 <= shape.slots() / 4 * (disks - 1) / disks, "{shape:?}: {} moves", moves.len());
        start(&mut state, moves).unwrap();
        while obey(&mut state) > 0 {}
        let status = state.rebalance_status();
        assert_eq!((status.state, status.skipped), (RebalanceState::Done, 0), "{shape:?}");
        let after = shape.fullest(&state, &[]);
        assert!(after < before && after <= SHARD / 4 + 2, "{shape:?}: from {before} to {after}");
        let chunks = &state.volume(VolumeId(1)).unwrap().chunks;
        assert!(chunks.values().all(|chunk| chunk.replicas.iter().any(|place| place.node == NodeId(1))));
    }
}

#[test]
fn shards_are_evened_out_by_bytes() {
    let state = Shape { nodes: 3, disks: 2, shards: 2 }.filled(13, 50);
    let is_large = |index: u32| index >= 20;
    let moves = plan(&state, false, |index| if is_large(index) { CHUNK_SIZE } else { 4096 }).moves;
    // Each disk has ten large copies in one shard, and none in the other.
    assert_eq!(moves.len(), 6 * 5);
    assert!(moves.iter().all(|one| is_large(one.index)));
}

/// How many rebalances move something after a node has joined, up to eight.
fn rebalances(shape: Shape, percent: u64, size: impl Fn(u32) -> u64) -> usize {
    let mut state = shape.filled(LEVEL, percent);
    shape.join(&mut state, 4);
    let run = |_: &u32| {
        let moves = plan(&state, false, &size).moves;
        let has_moves = !moves.is_empty();
        has_moves.then(|| start(&mut state, moves).unwrap());
        // A move waits until its target has deleted an earlier copy of the chunk.
        for _ in 0..50 {
            obey(&mut state);
            for id in state.disks().map(|(id, _)| id).collect::<Vec<_>>() {
                let disk = state.disk(id).unwrap();
                state.apply(&ConfirmDeleted { node: disk.node, replicas: disk.due_deletes().collect() }).unwrap();
            }
        }
        has_moves
    };
    (0..8).take_while(run).count()
}

#[test]
fn repeated_rebalances_come_to_an_end() {
    // A shard holds one or two large copies, so no plan can make both the disks and their shards even.
    for (shards, percent) in [(2, 27), (2, 30), (2, 33), (4, 20), (3, 25)] {
        let shape = Shape { nodes: 3, disks: 2, shards };
        let runs = rebalances(shape, percent, |index| if index < 16 { 4096 } else { CHUNK_SIZE });
        assert!(runs <= 3, "{shape:?} at {percent} %: {runs} runs");
    }
}

#[test]
fn rebalances_of_mixed_sizes_come_to_an_end() {
    for seed in 0..40 {
        let size = |index: u32| [1, 1, 2, 5, 25][(wire::mix(seed << 8 | u64::from(index)) % 5) as usize] << 20;
        let runs = rebalances(Shape { nodes: 3, disks: 2, shards: 3 }, 40, size);
        assert!(runs < 8, "seed {seed}");
    }
}

#[test]
fn even_shards_are_left_alone_also_beside_an_empty_node() {
    let shape = Shape { nodes: 3, disks: 3, shards: 4 };
    let mut state = shape.filled(LEVEL, 50);
    assert_eq!(plan(&state, false, |_| CHUNK_SIZE).moves, []);
    shape.join(&mut state, 4);
    assert_eq!(plan(&state, true, |_| CHUNK_SIZE).moves, []);
}

#[test]
fn a_rebalance_fills_all_shards_of_new_disks() {
    for (disks, shards) in [(4, 4), (2, 4), (3, 3), (2, 8)] {
        let shape = Shape { nodes: 3, disks, shards };
        let mut state = shape.filled(LEVEL, 80);
        shape.join(&mut state, 4);
        let plan = plan(&state, false, |_| CHUNK_SIZE);
        assert!(plan.imbalance_after <= 1050, "{shape:?}: {}", plan.imbalance_after);
        // All shards have 16 copies before, and would have 12 if they were even.
        let fullest = shape.fullest(&state, &plan.moves);
        assert!(fullest <= 15, "{shape:?}: {fullest} copies in a shard");
    }
}

#[test]
fn packs_spread_over_all_shards() {
    let mut scene = crate::pack_scene::Scene::new();
    let mut counts = [0; 2];
    for _ in 0..32 {
        counts[(scene.pack(0).pack.unwrap().id.0 % 2) as usize] += 1;
        scene.run_deletes();
    }
    assert!(counts.iter().all(|count| *count >= 8), "{counts:?}");
}
