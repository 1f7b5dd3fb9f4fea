//! Storage daemons that are too old.

use super::*;
use crate::work::{Leader, Time};
use levee_meta_state::Sight;

const OLD: NodeId = NodeId(3);

impl Scene {
    /// As `pass`, but with heartbeats only at the end.
    fn skip(&mut self, time: Duration) {
        self.now += time;
        self.pass(DOWN);
    }

    /// The time passes, during which the daemon of [`OLD`] is refused.
    fn refuse(&mut self, time: Duration) {
        self.beats.remove(&OLD.0);
        self.skip(time);
        self.observed.refuse_outdated(Some(OLD), "n3", None, self.now);
    }

    fn declares_disks_dead(&mut self) -> bool {
        let time = Time { now: self.now, now_ms: NOW_MS, clock: ClockStatus::default() };
        let commands = Leader::default().tick(&self.state, &mut self.observed, POLICY, time).commands;
        commands.iter().any(|command| matches!(command, Command::SetDisk(_)))
    }
}

#[test]
fn the_cause_is_reported_instead_of_a_dead_node_or_a_cut_network() {
    let mut scene = Scene::well();
    scene.refuse(DOWN * 4);
    // The other nodes reach it.
    (1..=2).for_each(|node| _ = scene.observed.heartbeat(NodeId(node), beat(node), scene.now));
    let of_nodes = |scene: &Scene| Vec::from_iter(scene.found().into_iter().filter(|it| it.0 == EventKind::Node));
    assert_eq!(of_nodes(&scene), [(EventKind::Node, W::Unfit, Severity::Error)]);
    scene.beats.insert(OLD.0, beat(OLD.0));
    scene.pass(DOWN);
    assert_eq!(of_nodes(&scene), []);
}

#[test]
fn it_keeps_its_disks_and_volumes_while_it_runs() {
    let mut scene = Scene::well();
    scene.refuse(POLICY.after + DOWN);
    assert!(scene.view().is_reached(OLD) && !scene.declares_disks_dead());
    scene.skip(POLICY.after + DOWN);
    assert!(!scene.view().is_reached(OLD) && scene.declares_disks_dead());
}

#[test]
fn its_volumes_count_as_offline_only_once_it_has_stopped() {
    let mut scene = Scene::well();
    scene.beats.clear();
    scene.skip(DOWN * 4);
    (1..=3).for_each(|node| _ = scene.observed.refuse_outdated(Some(NodeId(node)), "n", None, scene.now));
    let of_volumes = |scene: &Scene| Vec::from_iter(scene.found().into_iter().filter(|it| it.0 == EventKind::Volume));
    assert_eq!(of_volumes(&scene), []);
    scene.skip(DOWN * 4);
    assert!(of_volumes(&scene).contains(&(EventKind::Volume, W::Down, Severity::Error)));
}
