//! A node that has joined before its disks are open.

use super::*;
use crate::observed::free_space::for_placement;
use crate::observed::reports::Demand;
use crate::observed::successor::check_rejoin;
use levee_meta_state::Recover;

impl Scene {
    fn begin_opening(&mut self, node: u32) {
        let beat = self.beats.get_mut(&node).unwrap();
        (beat.disks, beat.opening) = (vec![], vec![DiskId(node)]);
        self.pass(DOWN);
    }

    fn may_rejoin(&self, node: u32) -> bool {
        check_rejoin(&self.state, &self.observed, NodeId(node), &registration(node, 99)).is_ok()
    }
}

#[test]
fn a_disk_that_is_being_opened_counts_as_away() {
    let mut scene = Scene::well();
    let space = |scene: &Scene| for_placement(&scene.state, &scene.observed, Demand::NewChunks, scene.now);
    scene.beats.remove(&2);
    scene.pass(DOWN * 2);
    scene.observed.registered(NodeId(2), vec![], BTreeSet::new(), Moment::default());
    let while_down = space(&scene);
    scene.beats.insert(2, beat(2));
    scene.begin_opening(2);
    assert!(scene.found().contains(&(EventKind::Disk, W::Opening, Severity::Warning)));
    assert!(!scene.observed.census.disks.reachable.contains(&DiskId(2)));
    assert_eq!(scene.observed.best(&scene.state, scene.now), [NodeId(1), NodeId(3)].into());
    assert_eq!(space(&scene), while_down);
    scene.beats.insert(2, beat(2));
    scene.pass(DOWN * 4);
    assert_eq!(scene.found(), []);
}

#[test]
fn a_node_rejoins_only_with_disks_that_this_leader_has_seen_in_use() {
    let mut scene = Scene::well();
    scene.begin_opening(2);
    scene.beats.get_mut(&3).unwrap().disks[0].failed = Some("missing".into());
    scene.pass(DOWN);
    assert_eq!([1, 2, 3, 4].map(|node| scene.may_rejoin(node)), [true, true, false, false]);
    let mut request = registration(1, 99);
    request.disks.extend(registration(5, 99).disks);
    assert!(check_rejoin(&scene.state, &scene.observed, NodeId(1), &request).is_err());
    scene.beats.remove(&1);
    scene.observed.enter(2, scene.now);
    scene.pass(DOWN);
    assert!(!scene.may_rejoin(1));
}

#[test]
fn no_node_rejoins_during_a_recovery() {
    let mut scene = Scene::well();
    scene.apply(Recover { at_ms: NOW_MS }.into());
    assert!(!scene.may_rejoin(1));
}
