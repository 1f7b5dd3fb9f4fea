//! When the leader evens out shards.

use super::*;
use crate::work::even_shards::Shards;
use levee_meta_state::{EndMaintenance, LEVEL};

/// Each node has two disks with two shards, and all chunks of a disk are in one of these.
fn skewed() -> Scene {
    let mut scene = Scene::well();
    let mut state = State::before_the_log();
    state.raise_level(13);
    apply(&mut state, Found { cluster: Uuid::from_u128(7) }.into());
    for node in 1..=3 {
        let mut request = registration(node, node.into());
        let second = RegisterDisk { uuid: Uuid::from_u128(200 + u128::from(node)), ..request.disks[0].clone() };
        request.disks.push(RegisterDisk { path: "/second".into(), ..second });
        request.disks.iter_mut().for_each(|disk| disk.shards = 2);
        apply(&mut state, request.into());
        let beat = scene.beats.get_mut(&node).unwrap();
        beat.disks = [2 * node - 1, 2 * node].map(|id| DiskUsage { disk: DiskId(id), ..beat.disks[0].clone() }).into();
    }
    let (name, size, options) = ("v".to_string(), 8 * CHUNK_SIZE, Default::default());
    apply(&mut state, CreateVolume { name, size, copies: 3, min_copies: 2, class: None, options }.into());
    (scene.state, scene.observed) = (state, Observed::new(1, scene.now, DOWN));
    scene.serve();
    let request = AllocateChunks { epoch: scene.report().epoch, indexes: (0..8).collect() };
    let (name, alive) = ("v".into(), scene.state.node_ids().collect());
    scene.apply(Command::Allocate(Placing { name, request, alive, full: BTreeSet::new(), space: None }));
    scene.report().healthy_chunks = 8;
    scene.pass(DOWN * 4);
    scene
}

/// Whether moves are proposed within a minute, if the disks are 40 % full and their fullest shards as given.
fn moves_at(scene: &mut Scene, fullest_shard_percent: u8, is_repairing: bool) -> bool {
    for disk in scene.beats.values_mut().flat_map(|beat| &mut beat.disks) {
        (disk.used, disk.fill) = (4 * CHUNK_SIZE, Some(DiskFill { complete_copies: 4, fullest_shard_percent }));
    }
    let (mut shards, mut commands) = (Shards::default(), Vec::new());
    for _ in 0..60 {
        scene.pass(Duration::from_secs(1));
        shards.tend(&scene.view(), is_repairing, &mut commands);
    }
    !commands.is_empty()
}

#[test]
fn uneven_shards_are_evened_out_unless_more_urgent_work_runs() {
    let mut scene = skewed();
    assert!(!moves_at(&mut scene, 80, false), "the level is too low");
    scene.state.raise_level(LEVEL);
    // The last ones are above the warning level.
    assert_eq!([43, 44, 80, 100].map(|percent| moves_at(&mut scene, percent, false)), [false, true, true, true]);
    assert!(!moves_at(&mut scene, 80, true));
    scene.apply(StartMaintenance { node: None, seconds: 3600, reason: None }.into());
    assert!(!moves_at(&mut scene, 80, false));
    scene.apply(EndMaintenance { node: None }.into());
    assert!(moves_at(&mut scene, 80, false));
    scene.degrade();
    assert!(!moves_at(&mut scene, 80, false));
}
