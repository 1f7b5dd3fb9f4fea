//! Full classes, and when the leader moves copies for a change of class or by itself.

use super::*;
use crate::observed::fullness;
use crate::work::auto_rebalance::Balancer;
use crate::work::storage_changes::Changes;

/// Nodes 4 to 6 have a hard disk each.
fn mixed() -> Scene {
    let mut scene = Scene::well();
    for node in 4..=6 {
        let disk = serde_json::json!({
            "uuid": Uuid::from_u128(100 + u128::from(node)), "path": "/hdd", "capacity": 100 * CHUNK_SIZE,
            "shards": 1, "class": "hdd",
        });
        let request = serde_json::json!({
            "name": format!("n{node}"), "incarnation": Uuid::from_u128(node.into()), "admin_url": "http://h:1",
            "cores": ["h:2"], "disks": [disk],
        });
        scene.apply(Command::RegisterNode(serde_json::from_value(request).unwrap()));
        scene.beats.insert(node, beat(node));
    }
    scene.pass(DOWN);
    scene
}

fn fill(scene: &mut Scene, nodes: &[u32], percent: u64) {
    for node in nodes {
        let capacity = scene.state.disk(DiskId(*node)).unwrap().capacity;
        scene.beats.get_mut(node).unwrap().disks[0].used = (capacity * percent).div_ceil(100);
    }
    scene.pass(Duration::from_secs(1));
}

fn about(scene: &Scene, subject: &str) -> Vec<(W, Severity)> {
    let all = derive(&scene.view(), &scene.members);
    all.iter().filter(|c| c.subject == subject).map(|c| (c.word, c.severity)).collect()
}

/// Runs the leader for some seconds. Returns the number of moves under way.
fn lead(scene: &mut Scene, changes: &mut Changes, seconds: u32, is_repairing: bool) -> usize {
    for _ in 0..seconds {
        let mut commands = Vec::new();
        scene.pass(Duration::from_secs(1));
        changes.tend(&scene.view(), is_repairing, &mut commands);
        commands.into_iter().for_each(|command| _ = scene.apply(command));
    }
    scene.state.moves_under_way().count()
}

#[test]
fn full_ssds_do_not_hide_behind_empty_hard_disks() {
    let mut scene = mixed();
    assert_eq!(about(&scene, "ssd"), []);
    fill(&mut scene, &[1, 2, 3], 80);
    assert_eq!(about(&scene, "ssd"), [(W::Filling, Severity::Info)]);
    fill(&mut scene, &[1, 2, 3], 95);
    assert_eq!((about(&scene, "ssd"), about(&scene, "hdd")), (vec![(W::Full, Severity::Error)], vec![]));
    let info = fullness::info(&scene.state, &scene.observed);
    let levels: Vec<_> = info.classes.iter().map(|class| class.level).collect();
    assert_eq!((info.level, levels), (CapacityLevel::Fine, vec![CapacityLevel::Full, CapacityLevel::Fine]));
}

#[test]
fn a_change_of_class_pauses_at_the_warning_level_and_waits_for_repairs() {
    let (mut scene, mut changes) = (mixed(), Changes::default());
    let request = UpdateVolume { class: Some(ClassChoice::Hdd), ..UpdateVolume::default() };
    scene.apply(OnVolume { name: "v".into(), request }.into());
    fill(&mut scene, &[4, 5, 6], 80);
    assert_eq!(lead(&mut scene, &mut changes, 1, false), 0);
    assert_eq!(about(&scene, "storage"), [(W::Running, Severity::Info)], "a short pause is not reported");
    assert_eq!(lead(&mut scene, &mut changes, 4, false), 0);
    assert_eq!(about(&scene, "storage"), [(W::NoPlace, Severity::Warning)]);

    fill(&mut scene, &[4, 5, 6], 10);
    assert_eq!(lead(&mut scene, &mut changes, 1, true), 0);
    assert_eq!(about(&scene, "storage"), [(W::Running, Severity::Info)]);
    scene.degrade();
    assert_eq!(lead(&mut scene, &mut changes, 1, false), 0);
    scene.report().degraded_chunks = 0;
    assert_eq!(lead(&mut scene, &mut changes, 1, false), 1);
}

#[test]
fn an_automatic_rebalance_needs_a_lasting_imbalance_within_a_class_and_backs_off() {
    let (mut scene, mut balancer) = (mixed(), Balancer::default());
    let mut is_due = |scene: &mut Scene, seconds, is_repairing| {
        scene.pass(Duration::from_secs(seconds));
        balancer.due(&scene.view(), is_repairing).inspect(|class| assert_eq!(*class, DiskClass::Ssd)).is_some()
    };
    fill(&mut scene, &[1], 50);
    assert_eq!([1, 600].map(|seconds| is_due(&mut scene, seconds, false)), [false; 2], "it is off by default");
    scene.apply(ChangePlacement { auto_rebalance: Some(true), ..ChangePlacement::default() }.into());
    assert_eq!([1, 600].map(|seconds| is_due(&mut scene, seconds, true)), [false; 2]);
    let due = [1, 599, 1, 1, 1199, 1].map(|seconds| is_due(&mut scene, seconds, false));
    assert_eq!(due, [false, false, true, false, false, true]);
    fill(&mut scene, &[2, 3], 50);
    assert_eq!([1, 2400].map(|seconds| is_due(&mut scene, seconds, false)), [false; 2], "only the classes differ");
}
