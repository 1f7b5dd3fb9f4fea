//! A move must not delete the last copy of a block that is unreadable for a while. Chunk 0 is on nodes 2, 3 and 4, and
//! the copy on node 2 is to move to node 5.

use crate::bad_sectors::{filled, read_error, spoil};
use crate::cases::{N1, N2, N3, N4, N5, assert_heals, content, get, pass, put, told, within};
use crate::changes::until;
use crate::moves::{sorted, until_at};
use crate::world::{Fate, TestGateway, World};
use levee_core::gateway::Failure;
use levee_proto::NodeId;
use levee_proto::api::DiskState;
use levee_proto::wire::{Request, Scope, Status};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

fn scenario<F: Future<Output = ()>>(story: impl FnOnce(World) -> F) {
    told(5, 5, 2, story);
}

/// Node 2 fails to read block 3.
fn fail_last_copy(node: NodeId, request: &Request) -> Fate {
    match request {
        Request::Read { block, count, .. } if node == N2 && (*block..block + count).contains(&3) => {
            Fate::Refuse(Status::Corrupt)
        }
        _ => Fate::Deliver,
    }
}

fn fail_block_6_too(node: NodeId, request: &Request) -> Fate {
    match request {
        Request::Read { block, count, .. } if (*block..block + count).contains(&6) => Fate::Refuse(Status::Corrupt),
        _ => fail_last_copy(node, request),
    }
}

/// Returns when the gateway knows that no copy can read block 3. Nothing moves.
async fn with_lost_block(world: &World) -> TestGateway {
    let (gateway, _) = filled(world).await;
    [N3, N4].iter().for_each(|node| spoil(world, *node, 103));
    world.rule(|_, node, request| fail_last_copy(node, request));
    assert_eq!(read_error(world, &gateway, 3).await, Failure::Lost);
    pass(world, 1000).await;
    gateway
}

/// Returns when the newcomer has joined. Only node 2 has block 3, and the gateway does not know that yet.
async fn moving(world: &World) -> TestGateway {
    let (gateway, _) = filled(world).await;
    [N3, N4].iter().for_each(|node| spoil(world, *node, 103));
    world.rule(|_, node, request| match request {
        Request::Create { .. } => Fate::Slow(200),
        _ => fail_last_copy(node, request),
    });
    gateway.move_replicas(world.move_copy(0, N2, N5));
    until(world, "a newcomer", || world.members(0).contains(&N5)).await;
    world.rule(|_, node, request| fail_last_copy(node, request));
    gateway
}

/// Returns when the newcomer is up to date, because it has accepted the loss of block 3.
async fn with_complete_newcomer(world: &World) -> TestGateway {
    let gateway = moving(world).await;
    // The newcomer has to become complete while a disk is drained, which ends before that copy is removed.
    gateway.evacuate(world.set_disk(N3, DiskState::Draining));
    let has_loss = Rc::new(Cell::new(false));
    let noted = has_loss.clone();
    world.rule(move |_, node, request| match request {
        Request::Repair { scope: Scope::Gone, .. } => {
            noted.set(true);
            Fate::Deliver
        }
        Request::Adopt { .. } if node == N5 => Fate::Slow(300),
        _ => fail_last_copy(node, request),
    });
    until(world, "a loss", || has_loss.get()).await;
    pass(world, 50).await;
    gateway.evacuate(world.set_disk(N3, DiskState::InService));
    pass(world, 2000).await;
    gateway
}

async fn assert_all_copies_stay(world: &World, gateway: &TestGateway) {
    pass(world, 30_000).await;
    assert_eq!((sorted(world), gateway.health().degraded), (vec![N2, N3, N4, N5], 0));
    put(world, gateway, 5, 9).await;
}

async fn assert_move_is_put_off(world: &World, gateway: &TestGateway) {
    pass(world, 10_000).await;
    let changes = world.changes();
    pass(world, 30_000).await;
    assert_eq!((sorted(world), world.changes()), (vec![N2, N3, N4], changes));
    assert_eq!((gateway.health().degraded, gateway.report().lost.len()), (0, 1));
    assert_eq!(read_error(world, gateway, 3).await, Failure::Lost);
    put(world, gateway, 5, 9).await;
}

async fn assert_move_ends_with_the_block(world: &World, gateway: &TestGateway) {
    world.no_rule();
    until_at(world, gateway, &[N3, N4, N5]).await;
    assert_eq!((get(world, gateway, 3).await, get(world, gateway, 5).await), (103, 9));
    assert_heals(world, gateway).await;
}

async fn assert_next_gateway_keeps_the_block(world: &World) {
    world.fail_changes(false);
    let (next, _) = world.attach();
    next.move_replicas(world.move_copy(0, N2, N5));
    assert_move_is_put_off(world, &next).await;
    assert_move_ends_with_the_block(world, &next).await;
}

#[test]
fn a_move_is_put_off_until_the_block_is_readable() {
    scenario(|world| async move {
        let gateway = moving(&world).await;
        assert_move_is_put_off(&world, &gateway).await;
        assert_move_ends_with_the_block(&world, &gateway).await;
    });
}

#[test]
fn the_next_gateway_puts_the_move_off_too() {
    scenario(|world| async move {
        let gateway = moving(&world).await;
        world.fail_changes(true);
        pass(&world, 5000).await;
        gateway.stop("another takes over");
        assert_eq!(sorted(&world), [N2, N3, N4, N5]);
        assert_next_gateway_keeps_the_block(&world).await;
    });
}

#[test]
fn a_takeover_does_not_complete_the_move() {
    scenario(|world| async move {
        let gateway = moving(&world).await;
        // Two copies each miss a write, and their first repair fails. So the takeover needs a second attempt, in
        // which it knows that nobody can read the block.
        world.rule(|_, node, request| match (node, request) {
            (N3, Request::Write { block: 6, .. }) | (N4, Request::Write { block: 7, .. }) => Fate::Hold,
            (_, Request::Repair { .. }) => Fate::Hold,
            _ => fail_last_copy(node, request),
        });
        world.fail_changes(true);
        put(&world, &gateway, 6, 16).await;
        put(&world, &gateway, 7, 17).await;
        gateway.stop("another takes over");
        let failed = RefCell::new(BTreeSet::new());
        world.rule(move |_, node, request| match request {
            Request::Repair { .. } if node != N5 && failed.borrow_mut().insert(node) => Fate::Lose,
            _ => fail_last_copy(node, request),
        });
        assert_next_gateway_keeps_the_block(&world).await;
    });
}

#[test]
fn a_newcomer_that_has_accepted_the_loss_gets_the_block_before_the_old_copy_leaves() {
    scenario(|world| async move {
        let gateway = with_complete_newcomer(&world).await;
        assert_all_copies_stay(&world, &gateway).await;
        assert_move_ends_with_the_block(&world, &gateway).await;
    });
}

#[test]
fn a_restarted_replica_does_not_complete_the_move() {
    scenario(|world| async move {
        let gateway = with_complete_newcomer(&world).await;
        // The old copy returns last, so that no attempt to repair it finds the others unreadable.
        [N2, N3, N4, N5].into_iter().for_each(|node| world.kill(node));
        for node in [N5, N4, N3, N2] {
            pass(&world, 3000).await;
            world.start(node).await;
        }
        assert_all_copies_stay(&world, &gateway).await;
        assert_move_ends_with_the_block(&world, &gateway).await;
    });
}

#[test]
fn a_repair_that_waits_for_an_absent_replica_does_not_complete_the_move() {
    scenario(|world| async move {
        let gateway = with_complete_newcomer(&world).await;
        world.kill(N3);
        put(&world, &gateway, 6, 16).await;
        world.rule(|_, node, request| fail_block_6_too(node, request));
        world.kill(N4);
        world.start(N3).await;
        pass(&world, 20_000).await;
        world.rule(|_, node, request| fail_last_copy(node, request));
        world.start(N4).await;
        assert_all_copies_stay(&world, &gateway).await;
        assert_move_ends_with_the_block(&world, &gateway).await;
    });
}

#[test]
fn a_newcomer_that_holds_a_lost_block_does_not_stay_behind() {
    scenario(|world| async move {
        let gateway = with_complete_newcomer(&world).await;
        // The newcomer fails first, so it is to be repaired from the others.
        spoil(&world, N5, 106);
        world.rule(|_, node, request| fail_block_6_too(node, request));
        within(&world, "a scrub", gateway.scrub(|_, _| {})).await.unwrap();
        assert_all_copies_stay(&world, &gateway).await;
        assert_eq!(gateway.report().lost.len(), 2);
        assert_move_ends_with_the_block(&world, &gateway).await;
    });
}

#[test]
fn a_restart_that_makes_a_block_readable_ends_the_loss() {
    scenario(|world| async move {
        let gateway = with_lost_block(&world).await;
        world.kill(N2);
        world.no_rule();
        world.start(N2).await;
        pass(&world, 5000).await;
        assert_eq!((gateway.health().degraded, gateway.report().lost), (0, vec![]));
        world.kill(N2);
        assert_eq!(get(&world, &gateway, 3).await, 103);
    });
}

#[test]
fn a_repair_goes_on_when_its_only_reachable_source_becomes_readable() {
    scenario(|world| async move {
        let (gateway, _) = filled(&world).await;
        world.kill(N3);
        put(&world, &gateway, 3, 13).await;
        world.kill(N4);
        world.rule(|_, node, request| fail_last_copy(node, request));
        world.start(N3).await;
        pass(&world, 20_000).await;
        assert!(world.find(N3, &content(13)).is_none());
        world.no_rule();
        pass(&world, 6000).await;
        assert!(world.find(N3, &content(13)).is_some());
    });
}

#[test]
fn an_unreadable_block_that_hangs_its_disk_is_retried_less_and_less_often() {
    scenario(|world| async move {
        let gateway = with_lost_block(&world).await;
        let reads = Rc::new(Cell::new(0));
        let counted = reads.clone();
        world.rule(move |_, node, request| match request {
            Request::Read { block: 3, .. } if node == N2 => {
                counted.set(counted.get() + 1);
                Fate::Lose
            }
            _ => Fate::Deliver,
        });
        world.kill(N2);
        world.start(N2).await;
        pass(&world, 120_000).await;
        // The pauses are 10, 20, 40 and 80 s.
        assert_eq!((reads.get(), gateway.health().degraded), (4, 0));
    });
}

#[test]
fn an_overwrite_or_a_drain_lets_the_move_go_on() {
    for is_drained in [false, true] {
        scenario(|world| async move {
            let gateway = moving(&world).await;
            assert_move_is_put_off(&world, &gateway).await;
            match is_drained {
                true => gateway.evacuate(world.set_disk(N2, DiskState::Draining)),
                false => put(&world, &gateway, 3, 10).await,
            }
            until_at(&world, &gateway, &[N3, N4, N5]).await;
            assert_eq!((get(&world, &gateway, 2).await, get(&world, &gateway, 5).await), (102, 9));
        });
    }
}

#[test]
fn another_copy_is_replaced_while_the_move_is_put_off() {
    for state in [DiskState::Dead, DiskState::Draining] {
        scenario(|world| async move {
            let gateway = moving(&world).await;
            assert_move_is_put_off(&world, &gateway).await;
            if state == DiskState::Dead {
                world.kill(N3);
            }
            gateway.evacuate(world.set_disk(N3, state));
            pass(&world, 30_000).await;
            let members = sorted(&world);
            assert!(members == [N1, N2, N4] || members == [N2, N4, N5], "{members:?}");
            assert_eq!(gateway.health().degraded, 0);
            world.no_rule();
            assert_eq!(get(&world, &gateway, 3).await, 103);
        });
    }
}
