//! A page of the index becomes unreadable on one copy, at any time after the fence.

use crate::cases::{N1, N2, N3, assert_heals, get, pass, put, scenario, within};
use crate::world::{Fate, TestGateway, World};
use levee_core::ports::Runtime;
use levee_proto::BLOCK_SIZE;
use levee_proto::wire::Request;
use std::cell::Cell;
use std::rc::Rc;

/// Blocks of the first chunk with data. Those of `written` lie in its first page.
const BLOCKS: u64 = 8;

/// Fills the start of the first chunk. Then node 2, whose index may take no memory, has those entries only on disk.
async fn written(world: &World) -> (TestGateway, u64) {
    let (gateway, number) = world.attach();
    for block in 0..BLOCKS {
        put(world, &gateway, block, 100 + block).await;
    }
    pass(world, 3000).await;
    world.cut_off(number);
    world.store_index(N2).await;
    let (gateway, number) = world.attach();
    pass(world, 100).await;
    (gateway, number)
}

/// Every copy has all blocks from `first` on.
async fn assert_all_copies_whole(world: &World, gateway: &TestGateway, first: u64) {
    for block in first..BLOCKS {
        assert_eq!(get(world, gateway, block).await, 100 + block);
    }
    assert_heals(world, gateway).await;
    let used = [N1, N2, N3].map(|node| world.used_blocks(node));
    assert_eq!(used, [BLOCKS - first; 3]);
}

#[test]
fn a_chunk_is_not_freed_because_one_copy_lost_its_entries() {
    scenario(2, |world| async move {
        let (gateway, _) = written(&world).await;
        world.damage_index(N2).await;
        // The damaged copy is the first to acknowledge, and so would be the one to ask.
        world.rule(|_, node, _| if node == N2 { Fate::Deliver } else { Fate::Slow(200) });
        for _ in 0..6 {
            within(&world, "a discard", gateway.discard(0, BLOCK_SIZE as u64)).await.unwrap();
            pass(&world, 300).await;
        }
        world.no_rule();
        pass(&world, 3000).await;
        assert_eq!(world.freed(), 0);
        assert_all_copies_whole(&world, &gateway, 1).await;
    });
}

#[test]
fn a_chunk_is_freed_only_when_every_copy_has_confirmed_it() {
    for silent in [N1, N2, N3] {
        scenario(2, |world| async move {
            let (gateway, _) = world.attach();
            put(&world, &gateway, 3, 7).await;
            world.kill(silent);
            within(&world, "a discard", gateway.discard(0, 1 << 20)).await.unwrap();
            pass(&world, 3000).await;
            assert_eq!(world.freed(), 0);
            world.start(silent).await;
            pass(&world, 10_000).await;
            assert_eq!(world.freed(), 1);
        });
    }
}

#[test]
fn damage_found_between_the_fence_and_the_adoption_is_repaired() {
    scenario(2, |world| async move {
        let (_, number) = written(&world).await;
        world.cut_off(number);
        let (struck, inner) = (Rc::new(Cell::new(false)), world.clone());
        let has_struck = struck.clone();
        // Node 2 has listed its replicas. While the responses are on their way, its background work finds the damage.
        world.rule(move |_, node, request| {
            if node != N2 || !matches!(request, Request::Replicas { .. }) {
                return Fate::Deliver;
            }
            if struck.replace(true) {
                return Fate::Slow(100);
            }
            let world = inner.clone();
            inner.rt().spawn(async move {
                pass(&world, 50).await;
                world.damage_index(N2).await;
                world.load_index(N2).await;
            });
            Fate::Slow(100)
        });
        let (gateway, _) = world.attach();
        pass(&world, 3000).await;
        assert!(has_struck.get());
        world.no_rule();
        assert_all_copies_whole(&world, &gateway, 0).await;
    });
}

#[test]
fn damage_that_only_a_write_finds_is_repaired() {
    scenario(2, |world| async move {
        let (gateway, _) = written(&world).await;
        world.damage_index(N2).await;
        // Without a pause, so that the disk is never probed.
        for _ in 0..100 {
            put(&world, &gateway, 0, 100).await;
            pass(&world, 20).await;
        }
        assert_eq!(world.used_blocks(N2), BLOCKS);
        assert_all_copies_whole(&world, &gateway, 0).await;
    });
}
