//! When the leader lets copies follow a volume.

use super::*;
use crate::work::local_copies::Passes;
use levee_meta_state::{BeginSnapshots, EndMaintenance, Reassign, Reassignment};

/// The volume's user has resumed it on a fourth node, ten minutes ago.
fn resumed() -> (Scene, Passes) {
    let (mut scene, mut passes, id) = (Scene::well(), Passes::default(), VolumeId(1));
    register(&mut scene.state, 4, 4);
    let user = |scene: &Scene| scene.state.volume(id).unwrap().user().unwrap().clone();
    scene.apply(Reassign::new(id, &user(&scene), NodeId(4), Reassignment::Resume).into());
    let (attachment, incarnation) = (user(&scene).id, Uuid::from_u128(4));
    let request = OpenVolume { node: NodeId(4), incarnation, attachment, fenced: None };
    scene.report().epoch = scene.state.apply(&OnVolume { name: "v".into(), request }).unwrap().epoch;
    let volumes = scene.beats.insert(1, beat(1)).unwrap().volumes;
    scene.beats.insert(4, Heartbeat { volumes, ..beat(4) });
    assert_eq!([1, 599].map(|seconds| proposed_after(&mut scene, &mut passes, seconds)), [None, None]);
    (scene, passes)
}

fn proposed_after(scene: &mut Scene, passes: &mut Passes, seconds: u64) -> Option<Command> {
    let mut commands = Vec::new();
    scene.pass(Duration::from_secs(seconds));
    passes.tend(&scene.view(), &mut commands);
    commands.pop()
}

#[test]
fn copies_follow_after_repairs_and_maintenance() {
    let (mut scene, mut passes) = resumed();
    let mut proceeds = |scene: &mut Scene, seconds| proposed_after(scene, &mut passes, seconds).is_some();
    for degraded in [0, 1, 0] {
        scene.beats.get_mut(&4).unwrap().volumes[0].degraded_chunks = degraded;
        assert_eq!(proceeds(&mut scene, 1), degraded == 0);
    }
    scene.apply(SetDisk { disk: DiskId(3), state: DiskState::Dead, reason: None, by: Decider::Failure }.into());
    assert_eq!([1, 59, 1].map(|seconds| proceeds(&mut scene, seconds)), [false, false, true]);

    scene.apply(StartMaintenance { node: Some("n1".into()), seconds: 3600, reason: None }.into());
    assert!(!proceeds(&mut scene, 1));
    scene.apply(EndMaintenance { node: Some("n1".into()) }.into());
    assert_eq!([1, 599, 1].map(|seconds| proceeds(&mut scene, seconds)), [false, false, true]);
}

#[test]
fn a_disk_is_not_filled_up_to_its_warning_level() {
    // The only chunk takes a tenth of the disk for each of its versions.
    for (snapshots, percent, moves) in [(0, 69, 1), (0, 71, 0), (2, 49, 1), (2, 51, 0)] {
        let (mut scene, mut passes) = resumed();
        for n in 0..snapshots {
            let snapshots = vec![SnapshotName { volume: "v".into(), snapshot: format!("s{n}") }];
            let request = CreateSnapshots { snapshots, ..Default::default() };
            scene.apply(BeginSnapshots { request, created_ms: 5 }.into());
        }
        scene.beats.get_mut(&4).unwrap().disks[0].used = CHUNKS * CHUNK_SIZE * percent / 100;
        let step = proposed_after(&mut scene, &mut passes, 1);
        assert!(matches!(&step, Some(Command::MoveToGateway(step)) if step.moves.len() == moves), "{step:?}");
    }
}

#[test]
fn moves_to_a_node_that_goes_down_are_skipped() {
    let (mut scene, mut passes) = resumed();
    let step = proposed_after(&mut scene, &mut passes, 1).unwrap();
    scene.apply(step);
    assert_eq!((proposed_after(&mut scene, &mut passes, 1), scene.state.local_moves().count()), (None, 1));
    scene.beats.remove(&4);
    let skip = proposed_after(&mut scene, &mut passes, 5).unwrap();
    scene.apply(skip);
    assert_eq!(scene.state.local_moves().count(), 0);
}
