//! When a primary gives up its recovery points.

use super::*;
use crate::work::replicators;

fn with_point() -> Scene {
    let mut scene = Scene::well();
    let (volumes, peers) = (vec!["v".into()], vec!["127.0.0.1:1".into()]);
    let settings = ReplicationSettings { interval_seconds: 5, ..Default::default() };
    let group = scene.state.apply(&CreateReplicationGroup { name: "g".into(), volumes, peers, settings }).unwrap().id;
    let step = ReplicatorStep::Claim { node: "n1".into() };
    let session =
        scene.state.apply(&ReplicatorRequest { group, session: 0, serial: 0, step }).unwrap().session.unwrap();
    for (serial, step) in (1..).zip([ReplicatorStep::Take, ReplicatorStep::Release { problem: None }]) {
        scene.state.apply(&ReplicatorRequest { group, session, serial, step }).unwrap();
    }
    scene
}

/// Whether the point is given up at each of these ages in seconds.
fn is_given_up(scene: &mut Scene) -> [bool; 3] {
    scene.pass(Duration::from_millis(500));
    [10, 20, 70].map(|age| {
        let (now_ms, mut commands) = (scene.state.clock_ms() + age * 1000, Vec::new());
        replicators::tend(&View::new(&scene.state, &scene.observed, POLICY, scene.now, now_ms), &mut commands);
        matches!(commands[..], [Command::GiveUpPoints(_)])
    })
}

#[test]
fn points_are_given_up_only_when_their_space_is_needed() {
    let mut scene = with_point();
    assert_eq!(is_given_up(&mut scene), [false; 3]);
    scene.beats.get_mut(&2).unwrap().disks[0].used = CHUNKS * CHUNK_SIZE * 99 / 100;
    assert_eq!(is_given_up(&mut scene), [false, false, true]);
    scene.report().full = true;
    assert_eq!(is_given_up(&mut scene), [false, true, true]);
}
