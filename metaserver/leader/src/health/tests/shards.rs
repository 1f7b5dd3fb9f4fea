//! When the leader evens out shards.

use super::*;
use crate::work::auto_rebalance::ShardBalancer;

/// The seconds at which an attempt is made within five minutes, if the disks are 50 % full.
fn attempts(scene: &mut Scene, balancer: &mut ShardBalancer, fullest_shard_percent: u8) -> Vec<u32> {
    for disk in scene.beats.values_mut().flat_map(|beat| &mut beat.disks) {
        (disk.used, disk.fill) = (5 * CHUNK_SIZE, Some(DiskFill { complete_copies: 1, fullest_shard_percent }));
    }
    let is_due = |_: &u32| {
        scene.pass(Duration::from_secs(10));
        balancer.is_due(&scene.view(), false)
    };
    (0..300).step_by(10).filter(is_due).collect()
}

#[test]
fn attempts_become_rare_until_a_shard_grows() {
    let (mut scene, mut balancer) = (Scene::well(), ShardBalancer::default());
    // A full shard can be what keeps a volume degraded.
    scene.degrade();
    assert_eq!(attempts(&mut scene, &mut balancer, 53), [0; 0]);
    assert_eq!(attempts(&mut scene, &mut balancer, 54), [10, 40, 90, 180]);
    assert_eq!(attempts(&mut scene, &mut balancer, 57), [50]);
    assert_eq!(attempts(&mut scene, &mut balancer, 61)[0], 0);
    scene.apply(StartMaintenance { node: None, seconds: 3600, reason: None }.into());
    assert_eq!(attempts(&mut scene, &mut balancer, 100), [0; 0]);
}
