//! Changes of a volume's class or copies. Of five nodes, chunk 0 is on 2, 3 and 4.

use crate::cases::{N2, N3, N4, N5, assert_heals, get, pass, told};
use crate::changes::{fill, until};
use crate::moves::{starve, until_at};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_proto::api::DiskState;
use levee_proto::wire::Request;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId};
use std::cell::Cell;
use std::rc::Rc;

fn set_copies(world: &World, gateway: &TestGateway, copies: u8) {
    let versions = world.change_versions(VOLUME, |v| (v.copies, v.domains) = (Some(copies), Some(vec![])));
    gateway.set_versions(versions).unwrap();
}

/// Counts the steps of chunk 0's scrubs, and gives each of them this fate.
fn count_scrub_steps(world: &World, fate: impl Fn() -> Fate + 'static) -> Rc<Cell<u32>> {
    let steps = Rc::new(Cell::new(0));
    let counted = steps.clone();
    world.rule(move |_, _, request| match request {
        Request::Scan { target, count: 1.., .. } if target.chunk == ChunkId(1) => {
            counted.set(counted.get() + 1);
            fate()
        }
        _ => Fate::Deliver,
    });
    steps
}

async fn with_four_copies(world: &World) -> TestGateway {
    let (gateway, _) = world.attach();
    fill(world, &gateway, 20).await;
    set_copies(world, &gateway, 4);
    until(world, "a fourth copy", || world.members(0).len() == 4 && gateway.health().degraded == 0).await;
    gateway
}

#[test]
fn a_move_to_another_class_scrubs_nothing() {
    told(5, 5, 2, |world| async move {
        let (gateway, _) = world.attach();
        fill(&world, &gateway, 20).await;
        let steps = count_scrub_steps(&world, || Fate::Deliver);
        set_copies(&world, &gateway, 3);
        gateway.move_replicas(world.move_copy(0, N2, N5));
        until_at(&world, &gateway, &[N3, N4, N5]).await;
        assert_eq!(steps.get(), 0);
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_newcomer_that_stays_as_a_further_copy_spares_no_later_scrub() {
    told(5, 5, 2, |world| async move {
        let (gateway, _) = world.attach();
        fill(&world, &gateway, 20).await;
        set_copies(&world, &gateway, 3);
        starve(&world, N5);
        gateway.move_replicas(world.move_copy(0, N2, N5));
        until(&world, "a newcomer", || world.members(0).len() == 4).await;
        set_copies(&world, &gateway, 4);
        gateway.move_replicas(world.move_nothing());
        let steps = count_scrub_steps(&world, || Fate::Deliver);
        until_at(&world, &gateway, &[N2, N3, N4, N5]).await;

        set_copies(&world, &gateway, 3);
        until(&world, "fewer copies", || world.members(0).len() == 3).await;
        assert!(steps.get() >= 4 * BLOCKS_PER_CHUNK / 256, "{} steps", steps.get());
    });
}

#[test]
fn a_sparse_chunk_is_scrubbed_in_long_steps_before_a_copy_leaves() {
    told(5, 5, 2, |world| async move {
        let gateway = with_four_copies(&world).await;
        let steps = count_scrub_steps(&world, || Fate::Deliver);
        set_copies(&world, &gateway, 3);
        while world.members(0).len() > 3 {
            get(&world, &gateway, 0).await;
            pass(&world, 10).await;
        }
        let fewest = 4 * BLOCKS_PER_CHUNK / 256;
        assert!((fewest..fewest + 20).contains(&steps.get()), "{} steps", steps.get());
    });
}

#[test]
fn a_repair_does_not_wait_for_the_scrub_before_a_copy_leaves() {
    told(5, 5, 2, |world| async move {
        let gateway = with_four_copies(&world).await;
        let steps = count_scrub_steps(&world, || Fate::Slow(100));
        set_copies(&world, &gateway, 3);
        until(&world, "a scrub", || steps.get() > 0).await;
        world.set_disk(N3, DiskState::Dead);
        gateway.evacuate(world.set_disk(N4, DiskState::Dead));
        until(&world, "the repair", || !world.members(0).contains(&N4)).await;
        assert!(steps.get() < BLOCKS_PER_CHUNK / 256, "{} steps came first", steps.get());
    });
}
