//! Chunks whose remaining copies are too few or damaged, and an operator who accepts the loss.

use crate::cases::{N1, N2, N3, assert_heals, get, healthy, is_write, pass, put, scenario, told};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_core::gateway::Options;
use levee_proto::api::{DiskState, OpenedVolume};
use levee_proto::wire::Request;
use levee_proto::{Epoch, NodeId};

/// The node with a copy of the first chunk whose index may take no memory, so that it can lose a page.
const PAGED: NodeId = N2;

fn attach_salvaged(world: &World, consent: u32) -> (TestGateway, u64) {
    let opened = OpenedVolume { salvage: Some(Epoch(consent)), ..world.opened(VOLUME) };
    world.attach_with(opened, Options::default())
}

async fn lose_page(world: &World) {
    world.store_index(PAGED).await;
    pass(world, 100).await;
    world.damage_index(PAGED).await;
    world.load_index(PAGED).await;
}

fn lose_for_good(world: &World, node: NodeId) {
    world.kill(node);
    world.set_disk(node, DiskState::Dead);
}

async fn assert_blocked(world: &World, (gateway, number): (TestGateway, u64)) {
    pass(world, 10_000).await;
    assert!(gateway.report().degraded.iter().any(|chunk| chunk.index == 0 && !chunk.served));
    world.cut_off(number);
}

/// Epoch 1 writes enough blocks to all copies that their page is stored by itself.
async fn written(world: &World) -> (TestGateway, u64) {
    let (gateway, number) = world.attach();
    for block in 0..16 {
        put(world, &gateway, block, 10 + block).await;
    }
    pass(world, 3000).await;
    (gateway, number)
}

#[test]
fn one_survivor_is_served_and_copied_and_a_lost_node_that_returns_changes_nothing() {
    told(5, 5, 2, |world| async move {
        let (gateway, number) = written(&world).await;
        let [survivor, dropped, kept] = world.members(0)[..] else { panic!() };
        world.kill(survivor);
        put(&world, &gateway, 1, 91).await;
        world.cut_off(number);
        [dropped, kept].into_iter().for_each(|node| lose_for_good(&world, node));
        world.start(survivor).await;
        assert_blocked(&world, world.attach()).await;

        world.give_up(dropped);
        let (gateway, number) = attach_salvaged(&world, 2);
        assert_eq!([get(&world, &gateway, 0).await, get(&world, &gateway, 1).await], [10, 11]);
        put(&world, &gateway, 0, 90).await;
        pass(&world, 10_000).await;
        world.cut_off(number);
        world.kill(survivor);
        for node in [dropped, kept] {
            world.start(node).await;
            world.set_disk(node, DiskState::InService);
        }
        let (gateway, _) = world.attach();
        assert_eq!([get(&world, &gateway, 0).await, get(&world, &gateway, 1).await], [90, 11]);
    });
}

/// Block 1 is overwritten on nodes 2 and 3. Then node 2 loses that page.
async fn one_stale_and_one_damaged(world: &World) {
    let (gateway, number) = written(world).await;
    world.rule(|_, node, request| if is_write(request) && node == N1 { Fate::Hold } else { Fate::Deliver });
    put(world, &gateway, 1, 91).await;
    world.cut_off(number);
    world.no_rule();
    lose_page(world).await;
}

#[test]
fn a_damaged_copy_is_merged_with_a_stale_one_only_with_consent() {
    told(5, 3, 2, |world| async move {
        one_stale_and_one_damaged(&world).await;
        lose_for_good(&world, N3);
        assert_blocked(&world, world.attach()).await;
        let (gateway, _) = attach_salvaged(&world, 2);
        pass(&world, 3000).await;
        world.start(N3).await;
        gateway.evacuate(world.set_disk(N3, DiskState::InService));
        assert_eq!([get(&world, &gateway, 0).await, get(&world, &gateway, 1).await], [10, 11]);
        healthy(&world, &gateway).await;
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_copy_that_may_return_is_waited_for() {
    scenario(2, |world| async move {
        one_stale_and_one_damaged(&world).await;
        world.kill(N3);
        let (gateway, _) = attach_salvaged(&world, 1);
        pass(&world, 10_000).await;
        world.start(N3).await;
        assert_eq!(get(&world, &gateway, 1).await, 91);
    });
}

#[test]
fn an_interrupted_salvage_keeps_what_the_undamaged_copy_holds() {
    scenario(2, |world| async move {
        one_stale_and_one_damaged(&world).await;
        lose_for_good(&world, N3);
        world.rule(
            |_, node, r| if matches!(r, Request::Adopt { .. }) && node == N1 { Fate::Hold } else { Fate::Deliver },
        );
        let (_, number) = attach_salvaged(&world, 1);
        pass(&world, 1000).await;
        world.cut_off(number);
        world.no_rule();
        let (gateway, _) = attach_salvaged(&world, 1);
        pass(&world, 3000).await;
        world.start(N3).await;
        gateway.evacuate(world.set_disk(N3, DiskState::InService));
        assert_eq!(get(&world, &gateway, 0).await, 10);
    });
}

#[test]
fn damage_after_a_later_takeover_needs_a_new_consent() {
    scenario(2, |world| async move {
        world.cut_off(written(&world).await.1);
        let (gateway, number) = attach_salvaged(&world, 1);
        put(&world, &gateway, 1, 91).await;
        pass(&world, 3000).await;
        world.cut_off(number);
        lose_page(&world).await;
        lose_for_good(&world, N3);
        let (gateway, _) = attach_salvaged(&world, 1);
        pass(&world, 10_000).await;
        assert!(gateway.report().degraded.iter().any(|chunk| chunk.index == 0 && chunk.current == 0));
    });
}
