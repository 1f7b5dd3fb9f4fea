//! Writes that fail instead of waiting for space.

use crate::cases::{N1, N2, N3, content, get, healthy, pass, put, scenario};
use crate::changes::{fill, until};
use crate::snapshots::{snapshot, snapshot_of};
use crate::world::{TestGateway, VOLUME, World};
use levee_core::gateway::{NoSpace, Trace};
use levee_core::sync::{join_all, timeout};
use levee_proto::{BLOCK_SIZE, VolumeId};
use std::pin::pin;
use std::time::Duration;

async fn try_put(gateway: &TestGateway, block: u64, value: u64) -> Result<(), NoSpace> {
    let trace = Trace::default();
    let write = pin!(gateway.write_traced(block * BLOCK_SIZE as u64, content(value).into(), None, &trace));
    gateway.unless_full(write).await.map(Result::unwrap)
}

async fn clone_of_filled(world: &World) -> (VolumeId, TestGateway) {
    let (parent, _) = world.attach();
    fill(world, &parent, 8).await;
    let view = snapshot_of(world, VOLUME, &parent).await;
    let id = world.clone_volume(VOLUME, &view);
    let (clone, _) = world.attach_volume(id);
    put(world, &clone, 0, 200).await;
    for block in 100..164 {
        put(world, &clone, block, 1).await;
    }
    pass(world, 100).await;
    (id, clone)
}

async fn with_two_full_disks(world: &World) -> TestGateway {
    let (gateway, _) = world.attach();
    fill(world, &gateway, 8).await;
    pass(world, 100).await;
    for node in [N2, N3] {
        world.fill_disk(node, 0).await;
    }
    gateway
}

#[test]
fn a_write_that_all_copies_refuse_fails_and_leaves_no_trace() {
    scenario(2, |world| async move {
        let (id, clone) = clone_of_filled(&world).await;
        for node in [N1, N2, N3] {
            world.fill_disk(node, 0).await;
        }
        assert_eq!(try_put(&clone, 1, 201).await, Err(NoSpace));
        assert_eq!(try_put(&clone, 0, 300).await, Ok(()), "an overwrite needs no space");
        assert_eq!([get(&world, &clone, 0).await, get(&world, &clone, 1).await], [300, 101]);

        clone.discard(100 * BLOCK_SIZE as u64, 64 * BLOCK_SIZE as u64).await.unwrap();
        clone.set_versions(world.flatten(id)).unwrap();
        until(&world, "flattening", || !world.versions(id).flatten).await;
        assert_eq!(get(&world, &clone, 1).await, 101, "flattening has copied the parent's block");
    });
}

#[test]
fn a_failed_write_that_a_copy_holds_keeps_its_place() {
    scenario(2, |world| async move {
        let gateway = with_two_full_disks(&world).await;
        assert_eq!(try_put(&gateway, 100, 7).await, Err(NoSpace));
        let read = gateway.read(100 * BLOCK_SIZE as u64, BLOCK_SIZE);
        assert!(timeout(world.rt(), Duration::from_secs(5), read).await.is_none(), "a takeover could reveal it");
        gateway.discard(0, 8 * BLOCK_SIZE as u64).await.unwrap();
        assert_eq!(get(&world, &gateway, 100).await, 7);
        healthy(&world, &gateway).await;
    });
}

#[test]
fn overwrites_succeed_after_thousands_of_writes_have_failed() {
    scenario(2, |world| async move {
        let gateway = with_two_full_disks(&world).await;
        for batch in 1..=15 {
            let results = join_all((0..256).map(|n| try_put(&gateway, batch * 1024 + n, 7))).await;
            assert!(results.iter().all(Result::is_err));
        }
        assert!(join_all((0..8).map(|block| try_put(&gateway, block, 9))).await.iter().all(Result::is_ok));
    });
}

#[test]
fn the_space_of_recovery_points_includes_what_they_share() {
    crate::packs::scenario(|world, gateway| async move {
        let overwrite = async |blocks: std::ops::Range<u64>| {
            for block in blocks {
                put(&world, &gateway, block, 7).await;
            }
        };
        overwrite(0..8).await;
        snapshot(&world, &gateway).await;
        // The points hold six blocks that this snapshot of a user lacks.
        overwrite(0..6).await;
        let first = snapshot(&world, &gateway).await.version;
        overwrite(0..1).await;
        let second = snapshot(&world, &gateway).await.version;
        overwrite(0..4).await;
        overwrite(7..8).await;
        assert_eq!(gateway.usage(|_, _| {}).await.unwrap().recovery_points, None);
        gateway.set_versions(world.change_versions(VOLUME, |versions| versions.points = vec![first, second])).unwrap();
        // Block 0 of each, and blocks 1 to 3 of both.
        assert_eq!(gateway.usage(|_, _| {}).await.unwrap().recovery_points, Some(5 * 4096));
    });
}
