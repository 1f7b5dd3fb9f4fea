//! Advice for dead disks.

use super::*;

pub fn recover_with_unknown_copy(scene: &mut Scene) {
    scene.recover(ChunkId(55), VolumeId(77));
    assert_eq!(scene.found(), [(EventKind::Volume, W::Held, Severity::Error)], "a blocked volume may need the copy");
    scene.apply(levee_meta_state::AcceptLoss { name: "v".into() }.into());
}

#[test]
fn a_failed_disk_that_works_again_can_be_returned_to_service() {
    let mut scene = Scene::well();
    let reason = Some("it cannot be opened".to_string());
    scene.apply(
        SetDisk { disk: DiskId(2), state: DiskState::Dead, reason: reason.clone(), by: Decider::Failure }.into(),
    );
    for failed in [reason, None] {
        scene.beats.get_mut(&2).unwrap().disks[0].failed = failed.clone();
        scene.pass(DOWN);
        let dead = derive(&scene.view(), &scene.members).into_iter().find(|c| c.word == W::Dead).unwrap();
        assert_eq!(dead.doing.iter().any(|line| line.contains("`levee disk undrain 2`")), failed.is_none(), "{dead:?}");
    }
}

#[test]
fn a_disk_that_is_evicted_repeatedly_is_named() {
    let mut scene = Scene::well();
    let slow = |scene: &Scene| derive(&scene.view(), &scene.members).into_iter().find(|c| c.word == W::Slow);
    scene.report().evicted_disks = vec![DiskId(2), DiskId(77)];
    scene.pass(DOWN);
    let found = slow(&scene).expect("a warning");
    assert_eq!((found.kind, found.subject.as_str(), found.severity), (EventKind::Disk, "2", Severity::Warning));
    assert!(found.doing[0].contains("`levee disk drain 2`"), "{found:?}");
    scene.report().evicted_disks.clear();
    scene.pass(DOWN);
    assert_eq!(slow(&scene), None);
}

#[test]
fn a_missing_disk_is_a_problem_even_if_no_volume_is_attached() {
    let mut scene = Scene::well();
    scene.apply(Detach { name: "v".into() }.into());
    scene.apply(RegisterNode { disks: vec![], ..registration(2, 22) }.into());
    scene.beats.get_mut(&2).unwrap().disks.clear();
    scene.pass(DOWN);
    assert_eq!(
        scene.found(),
        [(EventKind::Disk, W::Down, Severity::Warning), (EventKind::Repair, W::Degraded, Severity::Warning)]
    );
    for state in [DiskState::Draining, DiskState::Dead, DiskState::InService] {
        scene.set_disk(2, state);
        assert!(!health(&scene.view(), &scene.members).healthy, "{state:?}");
    }
    register(&mut scene.state, 2, 23);
    scene.pass(DOWN);
    assert_eq!(scene.found(), []);
}
