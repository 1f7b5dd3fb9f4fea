//! Copies that have lost or garbled what they acknowledged, each case told step by step.

use crate::cases::{
    LONG, N1, N2, N3, assert_heals, content, corrupt, get, is_write, pass, put, put_later, scenario, stamp_of, within,
};
use crate::world::{DISK_SIZE, Fate, World};
use levee_core::ports::Runtime;
use levee_core::sync::timeout;
use levee_proto::wire::{Request, Status};
use levee_proto::{BLOCK_SIZE, NodeId};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

#[test]
fn blocks_that_are_bad_on_different_copies_are_all_read_and_repaired() {
    scenario(2, |world| async move {
        let (gateway, _) = world.attach();
        for block in 0..8 {
            put(&world, &gateway, block, 100 + block).await;
        }
        pass(&world, 500).await;
        corrupt(&world, N1, 101);
        corrupt(&world, N2, 105);
        corrupt(&world, N3, 103);
        let all = within(&world, "a read", gateway.read(0, 8 * BLOCK_SIZE)).await.unwrap().concat();
        let stamps: Vec<u64> = all.chunks(BLOCK_SIZE).map(stamp_of).collect();
        assert_eq!(stamps, (100..108).collect::<Vec<u64>>());
        // Every copy is read; what is bad is found and made good.
        for away in [[N2, N3], [N1, N3], [N1, N2]] {
            away.iter().for_each(|n| world.hang(*n, true));
            let read = timeout(world.rt(), LONG, gateway.read(0, 8 * BLOCK_SIZE));
            let unhang = world.clone();
            world.rt().spawn(async move {
                pass(&unhang, 5000).await;
                away.iter().for_each(|n| unhang.hang(*n, false));
            });
            assert_eq!(read.await.expect("it ends").unwrap().concat(), all);
            pass(&world, 10_000).await;
        }
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_takeover_finds_another_copy_when_one_is_bad() {
    scenario(3, |world| async move {
        let (first, number) = world.attach();
        put(&world, &first, 1, 1).await;
        // Node 1 misses the newest value, nodes 2 and 3 have it; node 2's is bad.
        world.rule(|_, node, r| if is_write(r) && node == N1 { Fate::Hold } else { Fate::Deliver });
        put_later(&world, &first, 1, content(2));
        pass(&world, 100).await;
        world.cut_off(number);
        world.no_rule();
        corrupt(&world, N2, 2);
        let (second, _) = world.attach();
        assert_eq!(get(&world, &second, 1).await, 2);
        // Finds the bad one.
        world.kill(N1);
        world.kill(N3);
        let read = second.read(BLOCK_SIZE as u64, BLOCK_SIZE);
        assert!(timeout(world.rt(), Duration::from_secs(5), read).await.is_none(), "there is no good copy");
        world.start(N1).await;
        world.start(N3).await;
        assert_eq!(get(&world, &second, 1).await, 2);
        pass(&world, 2000).await;
        assert_heals(&world, &second).await;
    });
}

/// Overwrites what the node's log holds around the block with this stamp.
fn wipe_around(world: &World, node: NodeId, stamp: u64) {
    wipe(world, node, stamp, 32 << 10, 32 << 10);
}

/// Overwrites so many bytes of the node's log before the block with this stamp and from it on.
fn wipe(world: &World, node: NodeId, stamp: u64, before: u64, from: u64) {
    let at = world.find(node, &content(stamp)).expect("the block is there");
    let (start, end) = (at.saturating_sub(before), (at + from).min(DISK_SIZE));
    world.disk(node).edit(start, (end - start) as usize, |bytes| bytes.fill(0x5a));
}

#[test]
fn a_copy_that_lost_part_of_its_log_is_no_witness_and_is_made_whole() {
    for running in [true, false] {
        scenario(2, |world| async move {
            let (first, number) = world.attach();
            for block in 0..40 {
                put(&world, &first, block, 100 + block).await;
            }
            // Node 3 misses the newest, node 2 has it and loses it.
            pass(&world, 500).await;
            world.hang(N3, true);
            for block in 0..40 {
                put(&world, &first, block, 200 + block).await;
            }
            world.kill(N2);
            wipe_around(&world, N2, 220);
            let gateway = if running {
                assert!(!world.start_damaged(N2).await, "nothing was lost");
                world.hang(N3, false);
                first
            } else {
                first.stop("killed");
                world.cut_off(number);
                world.kill(N1);
                assert!(!world.start_damaged(N2).await, "nothing was lost");
                world.hang(N3, false);
                let (second, _) = world.attach();
                pass(&world, 5000).await;
                // Those of the damaged shard: nobody can know what was written.
                assert_eq!(second.health().waiting, 4);
                world.start(N1).await;
                second
            };
            for block in 0..40 {
                assert_eq!(get(&world, &gateway, block).await, 200 + block);
            }
            assert_heals(&world, &gateway).await;
        });
    }
}

#[test]
fn a_write_that_corruption_took_back_is_sent_again() {
    scenario(2, |world| async move {
        let (gateway, _) = world.attach();
        for block in 0..20 {
            put(&world, &gateway, block, 1 + block).await;
        }
        pass(&world, 500).await;
        // Node 2 acknowledges, node 3 does not get it, node 1 is slow: then node 2 loses it.
        let held = Rc::new(RefCell::new(vec![N1, N3]));
        let holds = held.clone();
        world.rule(
            move |_, node, r| if is_write(r) && holds.borrow().contains(&node) { Fate::Hold } else { Fate::Deliver },
        );
        for block in 0..20 {
            put_later(&world, &gateway, block, content(501 + block));
        }
        pass(&world, 100).await;
        world.kill(N2);
        wipe_around(&world, N2, 510);
        let clean = world.start_damaged(N2).await;
        held.borrow_mut().clear();
        pass(&world, 10_000).await;
        println!("clean: {clean}");
        for away in [N1, N3] {
            world.kill(away);
            for block in 0..20 {
                assert_eq!(get(&world, &gateway, block).await, 501 + block);
            }
            world.start(away).await;
            pass(&world, 5000).await;
        }
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn what_a_damaged_copy_acknowledged_does_not_count() {
    scenario(2, |world| async move {
        let (first, number) = world.attach();
        for block in 0..20 {
            put(&world, &first, block, 1 + block).await;
        }
        pass(&world, 500).await;
        // Only node 2 gets the new values, and loses them.
        let held = Rc::new(RefCell::new(vec![N1, N3]));
        let holds = held.clone();
        world.rule(move |_, node, r| match r {
            Request::Write { .. } if holds.borrow().contains(&node) => Fate::Hold,
            Request::Repair { .. } if node == N3 => Fate::Refuse(Status::Full),
            _ => Fate::Deliver,
        });
        let written: Vec<_> = (0..20).map(|b| put_later(&world, &first, b, content(501 + b))).collect();
        pass(&world, 100).await;
        put_later(&world, &first, 31, content(31));
        pass(&world, 100).await;
        world.kill(N2);
        // From before the batch that the last one is in to its end; a later batch shows that it was not torn.
        wipe(&world, N2, 520, 96 << 10, BLOCK_SIZE as u64);
        assert!(!world.start_damaged(N2).await, "nothing was lost");
        // This is how the gateway hears of it.
        put_later(&world, &first, 30, content(30));
        pass(&world, 300).await;
        // Then node 1 gets them, node 3 does not. Both are late, so they are waited for first.
        held.borrow_mut().remove(0);
        pass(&world, 46_000).await;
        assert!(written.iter().all(|w| w.get()), "nodes 1 and 2 are enough");
        world.cut_off(number);
        world.kill(N1);
        world.no_rule();
        let (second, _) = world.attach();
        for block in 0..20 {
            assert_eq!(get(&world, &second, block).await, 501 + block);
        }
        world.start(N1).await;
        assert_heals(&world, &second).await;
    });
}
