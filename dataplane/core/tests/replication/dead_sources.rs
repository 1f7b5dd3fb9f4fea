//! The only readable copy of a block is on a node that is down. Of five nodes, chunk 0 is on 2, 3 and 4.

use crate::bad_sectors::{filled, read_error, spoil};
use crate::cases::{N2, N3, N4, assert_heals, get, healthy, pass, put, told, within};
use crate::changes::until;
use crate::world::{TestGateway, VOLUME, World};
use levee_core::gateway::Failure;
use levee_core::sync::timeout;
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{DiskState, Flaws};
use std::time::Duration;

/// Node 3 misses block 3, node 2 cannot read it, and node 4 is down.
async fn without_source(world: &World) -> TestGateway {
    let (gateway, _) = filled(world).await;
    world.kill(N3);
    put(world, &gateway, 3, 9).await;
    spoil(world, N2, 9);
    world.kill(N4);
    world.start(N3).await;
    pass(world, 5000).await;
    gateway
}

fn record_findings(world: &World, gateway: &TestGateway) {
    gateway.set_versions(world.change_versions(VOLUME, |it| it.scrub = Some(Box::default()))).unwrap();
}

fn flaws(gateway: &TestGateway) -> Flaws {
    gateway.report().findings.expect("the gateway is ready").flaws
}

#[test]
fn a_dead_source_is_replaced_once_the_meta_servers_would_keep_it() {
    told(5, 5, 2, |world| async move {
        let gateway = without_source(&world).await;
        gateway.evacuate(world.set_disk(N4, DiskState::Dead));
        pass(&world, 30_000).await;
        assert!(world.members(0).contains(&N4));

        record_findings(&world, &gateway);
        until(&world, "the replacement", || !world.members(0).contains(&N4)).await;
        healthy(&world, &gateway).await;
        assert_eq!(read_error(&world, &gateway, 3).await, Failure::Lost);
        assert_eq!(get(&world, &gateway, 2).await, 102);
    });
}

#[test]
fn a_dead_source_that_cannot_be_replaced_is_awaited_by_reads() {
    told(5, 5, 2, |world| async move {
        let gateway = without_source(&world).await;
        record_findings(&world, &gateway);
        world.fail_changes(true);
        gateway.evacuate(world.set_disk(N4, DiskState::Dead));
        let read = gateway.read(3 * BLOCK_SIZE as u64, BLOCK_SIZE);
        assert!(timeout(world.rt(), Duration::from_secs(30), read).await.is_none());

        gateway.evacuate(world.set_disk(N4, DiskState::InService));
        world.start(N4).await;
        assert_eq!(get(&world, &gateway, 3).await, 9);
    });
}

#[test]
fn a_takeover_without_a_source_opens_the_volume_and_reports_the_chunk() {
    told(5, 5, 2, |world| async move {
        without_source(&world).await.stop("another takes over");
        let (next, _) = world.attach();
        within(&world, "the other chunks", next.ready()).await.unwrap();
        let found = flaws(&next);
        assert_eq!((found.undecided_chunks, found.damaged.len(), found.behind.len()), (1, 1, 1));

        world.start(N4).await;
        until(&world, "the repair", || flaws(&next).is_empty()).await;
        assert_eq!(within(&world, "a scrub", next.scrub(|_, _| {})).await.unwrap().bad, 0);
        assert_eq!(get(&world, &next, 3).await, 9);
        assert_heals(&world, &next).await;
    });
}
