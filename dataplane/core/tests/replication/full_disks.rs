//! Every way of freeing space works while disks are full, and while chunks are degraded.

use crate::cases::{N1, N2, N3, N4, N5, assert_heals, content, get, healthy, pass, put, put_later, scenario, told};
use crate::changes::fill;
use crate::snapshots::{shown, snapshot_of, until};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_proto::api::DiskState;
use levee_proto::wire::{BlockKind, Request, Status};
use levee_proto::{BLOCK_SIZE, NodeId, View};
use std::ops::Range;

const BLOCKS: u64 = 40;

/// A volume whose first blocks are in a snapshot.
async fn with_snapshot(world: &World) -> (TestGateway, View) {
    let (gateway, _) = world.attach();
    fill(world, &gateway, BLOCKS).await;
    let view = snapshot_of(world, VOLUME, &gateway).await;
    pass(world, 100).await;
    (gateway, view)
}

async fn overwrite(world: &World, gateway: &TestGateway, blocks: Range<u64>) {
    for block in blocks {
        put(world, gateway, block, 200 + block).await;
    }
}

async fn assert_holds(world: &World, gateway: &TestGateway, overwritten: u64) {
    for block in 0..BLOCKS {
        assert_eq!(get(world, gateway, block).await, if block < overwritten { 200 } else { 100 } + block);
    }
}

#[test]
fn a_copy_on_a_full_disk_catches_up_once_the_snapshot_is_deleted() {
    for room in [0, 10] {
        scenario(2, |world| async move {
            let (gateway, view) = with_snapshot(&world).await;
            world.fill_disk(N3, room).await;
            overwrite(&world, &gateway, 0..BLOCKS).await;
            pass(&world, 5000).await;
            assert_eq!(gateway.health().degraded, 1);
            assert_eq!(shown(&world, &view, [0, 39]).await, [100, 139], "a live snapshot is kept");
            let (second, _) = world.attach();
            second.set_versions(world.delete_snapshot(VOLUME, &view)).unwrap();
            healthy(&world, &second).await;
            until(&world, "pruning", || !world.versions(VOLUME).prune).await;
            assert_eq!(world.used_blocks(N1), BLOCKS);
            world.kill(N1);
            world.kill(N2);
            assert_holds(&world, &second, BLOCKS).await;
        });
    }
}

#[test]
fn deleting_a_snapshot_ends_a_stall_with_or_without_the_third_copy() {
    for is_degraded in [false, true] {
        scenario(2, |world| async move {
            let (gateway, view) = with_snapshot(&world).await;
            for node in [N1, N2, N3] {
                world.fill_disk(node, 20).await;
            }
            if is_degraded {
                world.kill(N3);
            }
            // The stalled write comes first, and pins the commit point.
            let large = put_later(&world, &gateway, 100, content(7).repeat(5));
            world.rule(|_, _, r| match r {
                Request::Write { block: 100, .. } => Fate::Refuse(Status::Full),
                _ => Fate::Deliver,
            });
            overwrite(&world, &gateway, 0..20).await;
            world.no_rule();
            pass(&world, 5000).await;
            assert!(!large.get() && gateway.report().full);
            gateway.set_versions(world.delete_snapshot(VOLUME, &view)).unwrap();
            until(&world, "the write", || large.get()).await;
            overwrite(&world, &gateway, 20..BLOCKS).await;
            if is_degraded {
                world.start(N3).await;
            }
            assert_holds(&world, &gateway, BLOCKS).await;
            assert_heals(&world, &gateway).await;
        });
    }
}

#[test]
fn a_takeover_frees_the_space_that_it_needs() {
    for is_degraded in [false, true] {
        scenario(2, |world| async move {
            let (first, view) = with_snapshot(&world).await;
            for (node, room) in [(N1, 21), (N2, 20), (N3, 20)] {
                world.fill_disk(node, room).await;
            }
            if is_degraded {
                world.kill(N3);
            }
            overwrite(&world, &first, 0..20).await;
            let in_doubt = put_later(&world, &first, 20, content(220));
            pass(&world, 500).await;
            first.stop("it is detached");
            let (second, _) = world.attach();
            pass(&world, 3000).await;
            assert!(!in_doubt.get() && second.health().waiting == 1);
            second.set_versions(world.delete_snapshot(VOLUME, &view)).unwrap();
            assert_holds(&world, &second, 21).await;
            if is_degraded {
                world.start(N3).await;
            }
            assert_heals(&world, &second).await;
        });
    }
}

#[test]
fn a_full_copy_gets_the_discards_that_it_missed_before_the_new_data() {
    scenario(2, |world| async move {
        let (gateway, _) = world.attach();
        overwrite(&world, &gateway, 100..100 + BLOCKS).await;
        healthy(&world, &gateway).await;
        world.fill_disk(N3, 0).await;
        world.kill(N3);
        overwrite(&world, &gateway, 0..BLOCKS).await;
        gateway.discard(100 * BLOCK_SIZE as u64, BLOCKS * BLOCK_SIZE as u64).await.unwrap();
        world.start(N3).await;
        healthy(&world, &gateway).await;
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_full_disk_can_be_drained() {
    told(5, 5, 2, |world| async move {
        let gateway = with_full_copy(&world).await;
        gateway.evacuate(world.set_disk(N3, DiskState::Draining));
        until(&world, "the move", || !world.members(0).contains(&N3)).await;
        healthy(&world, &gateway).await;
        assert_eq!(world.used_blocks(N1) + world.used_blocks(N5), 2 * BLOCKS);
        assert_heals(&world, &gateway).await;
    });
}

/// Chunk 0 is on nodes 2, 3 and 4, and node 3 is behind because its disk is full.
async fn with_full_copy(world: &World) -> TestGateway {
    let (gateway, _) = world.attach();
    fill(world, &gateway, BLOCKS).await;
    world.fill_disk(N3, 0).await;
    overwrite(world, &gateway, BLOCKS..2 * BLOCKS).await;
    pass(world, 1000).await;
    assert_eq!((world.members(0), gateway.health().degraded), (vec![N2, N3, N4], 1));
    gateway
}

/// Waits until chunk 0 is whole on these nodes. Meanwhile, two of its members hold all of the old data at any time.
async fn assert_ends_on(world: &World, gateway: &TestGateway, nodes: [NodeId; 3]) {
    until(world, "the change", || {
        let members = world.members(0);
        let filled = members.iter().filter(|node| world.is_up(**node) && world.used_blocks(**node) >= BLOCKS);
        assert!(filled.count() >= 2, "{members:?}");
        members.len() == 3 && nodes.iter().all(|node| members.contains(node))
    })
    .await;
    healthy(world, gateway).await;
    for block in 0..2 * BLOCKS {
        assert_eq!(get(world, gateway, block).await, if block < BLOCKS { 100 } else { 200 } + block);
    }
}

#[test]
fn a_dead_copy_is_replaced_although_another_is_behind_on_a_full_disk() {
    told(5, 5, 2, |world| async move {
        let gateway = with_full_copy(&world).await;
        world.kill(N2);
        let stalled = put_later(&world, &gateway, 100, content(7));
        gateway.evacuate(world.set_disk(N2, DiskState::Dead));
        assert_ends_on(&world, &gateway, [N1, N4, N5]).await;
        assert!(stalled.get());
    });
}

#[test]
fn two_copies_on_full_disks_do_not_block_each_other() {
    told(5, 5, 2, |world| async move {
        let gateway = with_full_copy(&world).await;
        world.rule(|_, node, r| match r {
            Request::Write { .. } | Request::Repair { .. } if node == N2 => Fate::Refuse(Status::Full),
            _ => Fate::Deliver,
        });
        put(&world, &gateway, 0, 100).await;
        pass(&world, 1000).await;
        let stalled = put_later(&world, &gateway, 100, content(7));
        world.set_disk(N2, DiskState::Draining);
        gateway.evacuate(world.set_disk(N3, DiskState::Draining));
        assert_ends_on(&world, &gateway, [N1, N4, N5]).await;
        assert!(stalled.get());
    });
}

#[test]
fn a_degraded_volume_frees_hidden_data_although_its_own_writes_have_room() {
    scenario(2, |world| async move {
        let (gateway, view) = with_snapshot(&world).await;
        gateway.set_versions(world.delete_snapshot(VOLUME, &view)).unwrap();
        until(&world, "pruning", || !world.versions(VOLUME).prune).await;
        world.kill(N3);
        for written in [BLOCKS / 2, BLOCKS] {
            overwrite(&world, &gateway, 0..written).await;
            assert_eq!(world.used_blocks(N1), BLOCKS + BLOCKS / 2);
            pass(&world, 62_000).await;
            assert_eq!((world.used_blocks(N1), world.used_blocks(N2)), (BLOCKS, BLOCKS));
        }
        world.start(N3).await;
        assert_holds(&world, &gateway, BLOCKS).await;
        assert_heals(&world, &gateway).await;
    });
}

/// Such a write may be void after the next takeover, and what it has hidden is read again.
#[test]
fn an_unacknowledged_write_hides_nothing() {
    scenario(2, |world| async move {
        let (first, view) = with_snapshot(&world).await;
        world.rule(|_, node, r| match r {
            Request::Write { .. } if node != N1 => Fate::Refuse(Status::Full),
            _ => Fate::Deliver,
        });
        let done = put_later(&world, &first, 0, content(200));
        first.set_versions(world.delete_snapshot(VOLUME, &view)).unwrap();
        pass(&world, 10_000).await;
        first.stop("its node dies");
        world.kill(N1);
        let (second, _) = world.attach();
        assert_eq!(get(&world, &second, 0).await, 100);
        assert!(!done.get());
    });
}

/// Nodes 1 and 2 hold a write that node 3, which is away, has adopted a state without.
#[test]
fn a_takeover_keeps_what_an_absent_member_may_bring_back() {
    scenario(2, |world| async move {
        let (first, view) = with_snapshot(&world).await;
        pass(&world, 5000).await;
        first.set_versions(world.delete_snapshot(VOLUME, &view)).unwrap();
        world.rule(|_, node, r| match r {
            Request::Write { block: 0, .. } if node != N1 => Fate::Refuse(Status::Full),
            Request::Write { block: 100, .. } | Request::Repair { .. } if node == N1 => Fate::Refuse(Status::Full),
            _ => Fate::Deliver,
        });
        put_later(&world, &first, 0, content(200));
        put(&world, &first, 100, 7).await;
        pass(&world, 100).await;
        first.stop("its node dies");
        world.kill(N1);
        world.rule(
            |_, node, r| if matches!(r, Request::Adopt { .. }) && node != N3 { Fate::Hold } else { Fate::Deliver },
        );
        let (second, _) = world.attach();
        pass(&world, 500).await;
        second.stop("its node dies");
        world.no_rule();
        world.kill(N3);
        world.start(N1).await;
        world.rule(|_, node, r| match r {
            Request::Repair { entries, .. } if node == N1 && entries.iter().any(|e| e.kind == BlockKind::Data) => {
                Fate::Refuse(Status::Full)
            }
            _ => Fate::Deliver,
        });
        let (third, _) = world.attach();
        pass(&world, 3000).await;
        world.start(N3).await;
        until(&world, "the takeover", || third.health().waiting == 0).await;
        world.no_rule();
        healthy(&world, &third).await;
        assert_holds(&world, &third, 0).await;
        assert_heals(&world, &third).await;
    });
}
