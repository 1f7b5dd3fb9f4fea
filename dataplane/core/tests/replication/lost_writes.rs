//! Copies that lack entries and do not know it.

use crate::cases::{LONG, N1, N2, N3, content, healthy, pass, put, scenario, within};
use crate::world::{Fate, TestGateway, World};
use levee_proto::BLOCK_SIZE;
use levee_proto::wire::Request;
use levee_testing::CrashStyle;
use std::cell::Cell;
use std::rc::Rc;

/// All three copies may serve the block, and have this stamp.
async fn assert_everywhere(world: &World, gateway: &TestGateway, block: u64, stamp: u64) {
    pass(world, 1000).await;
    healthy(world, gateway).await;
    let copies = within(world, "reads", gateway.read_each_copy(block * BLOCK_SIZE as u64)).await;
    assert_eq!(Vec::from_iter(copies.iter().map(|(_, data)| data[..] == content(stamp))), [true; 3]);
}

/// A gateway that has written and committed blocks 1 and 2.
async fn committed(world: &World) -> TestGateway {
    let (gateway, _) = world.attach();
    for block in [1, 2] {
        put(world, &gateway, block, block).await;
    }
    pass(world, 5000).await;
    gateway
}

#[test]
fn the_loss_of_a_repair_is_noticed_although_a_newer_write_has_survived() {
    for is_committed in [false, true] {
        scenario(2, |world| async move {
            let gateway = committed(&world).await;
            world.kill(N3);
            put(&world, &gateway, 1, 11).await;
            let may_repair = Rc::new(Cell::new(false));
            let may = may_repair.clone();
            world.rule(move |_, _, request| match request {
                Request::Repair { .. } if !may.get() => Fate::Refuse(levee_proto::wire::Status::Full),
                Request::Commit { .. } if !is_committed => Fate::Refuse(levee_proto::wire::Status::Full),
                _ => Fate::Deliver,
            });
            world.start(N3).await;
            pass(&world, 2000).await;
            put(&world, &gateway, 2, 12).await;
            pass(&world, 100).await;
            let before = world.disk(N3).fork(CrashStyle::KeepAll, 0);
            may_repair.set(true);
            pass(&world, 5000).await;
            assert_everywhere(&world, &gateway, 1, 11).await;

            world.kill(N3);
            world.disk(N3).put_back(&before);
            world.start(N3).await;
            put(&world, &gateway, 3, 13).await;
            assert_everywhere(&world, &gateway, 1, 11).await;
        });
    }
}

#[test]
fn a_takeover_heals_a_hole_below_the_commit_point() {
    scenario(2, |world| async move {
        committed(&world).await.stop("detached");
        world.drop_entry(N1, 1).await;
        assert_everywhere(&world, &world.attach().0, 1, 1).await;
    });
}

#[test]
fn a_late_copy_does_not_adopt_a_hole_below_the_commit_point() {
    scenario(2, |world| async move {
        committed(&world).await.stop("detached");
        world.drop_entry(N3, 1).await;
        world.kill(N3);
        let (gateway, _) = world.attach();
        put(&world, &gateway, 2, 12).await;
        world.start(N3).await;
        assert_everywhere(&world, &gateway, 1, 1).await;
    });
}

#[test]
fn a_scrub_and_a_verification_heal_from_the_only_copy_that_has_a_write() {
    for is_scrub in [true, false] {
        scenario(2, |world| async move {
            let gateway = committed(&world).await;
            for node in [N1, N2] {
                world.drop_entry(node, 1).await;
            }
            let found = match is_scrub {
                true => within(&world, "a scrub", gateway.scrub(|_, _| {})).await.unwrap().different as usize,
                false => within(&world, "a verification", gateway.verify(LONG, |_| {})).await.unwrap().mismatches.len(),
            };
            assert_eq!(found, 2);
            assert_everywhere(&world, &gateway, 1, 1).await;
        });
    }
}
