//! Advice for dead disks.

use super::*;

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
