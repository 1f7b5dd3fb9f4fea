//! What the fast path accepts, and what it leaves to the general path.

use crate::cases::{N1, N2, N3, content, get, pass, told};
use crate::world::{Fate, TestGateway, World};
use levee_core::gateway::Completed;
use levee_core::ports::Completions;
use levee_proto::wire::{Request, Status};
use levee_proto::{BLOCK_SIZE, NodeId};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

const BLOCK: u64 = BLOCK_SIZE as u64;

/// A gateway whose first block is written on all copies.
async fn written(world: &World) -> TestGateway {
    let (gateway, _) = world.attach();
    gateway.write(0, content(1).into()).await.unwrap();
    pass(world, 500).await;
    gateway
}

fn start_write(gateway: &TestGateway, offset: u64, queue: &Completions<Completed>) -> bool {
    gateway.start_write(offset, BLOCK_SIZE, |_| Some((content(2).into(), None)), queue, 0)
}

#[test]
fn a_batch_of_writes_completes_into_one_queue() {
    told(5, 3, 2, |world| async move {
        let (gateway, queue, mut results) = (written(&world).await, Completions::default(), Vec::new());
        assert!((0..32).all(|n| start_write(&gateway, n * BLOCK, &queue)));
        pass(&world, 500).await;
        queue.take(&mut results);
        assert_eq!(results.iter().filter(|(_, result)| result.is_some()).count(), 32);
        assert!(gateway.start_read(0, 32 * BLOCK_SIZE, &queue, 0));
        assert!(queue.single().await.unwrap().0.into_plain() == content(2).repeat(32));
    });
}

#[test]
fn a_read_of_partial_blocks_returns_exactly_its_sectors() {
    told(5, 3, 2, |world| async move {
        let gateway = written(&world).await;
        let mut expected: Vec<u8> = (1..=16).flat_map(|sector| [sector; 512]).collect();
        gateway.write(0, expected.clone().into()).await.unwrap();
        expected.resize(3 * BLOCK_SIZE, 0);
        for start in (0..expected.len()).step_by(512) {
            for end in (start + 512..=expected.len()).step_by(512) {
                let queue = Completions::default();
                assert!(gateway.start_read(start as u64, end - start, &queue, 0), "{start}..{end} was declined");
                assert!(queue.single().await.unwrap().0.into_plain() == expected[start..end], "{start}..{end}");
            }
        }
    });
}

#[test]
fn a_read_of_partial_blocks_is_ordered_with_writes_of_all_their_sectors() {
    told(5, 3, 2, |world| async move {
        let (gateway, queue) = (written(&world).await, Completions::default());
        assert!(gateway.start_read(BLOCK - 512, 1024, &queue, 0));
        assert!(!start_write(&gateway, 0, &queue) && !start_write(&gateway, BLOCK, &queue));
        assert!(start_write(&gateway, 2 * BLOCK, &queue));
        assert!(!gateway.start_read(2 * BLOCK - 512, 1024, &queue, 0));
        assert!(!gateway.start_read(3 * BLOCK - 512, 1024, &queue, 0));
    });
}

#[test]
fn requests_that_must_wait_or_merge_are_declined_without_effect() {
    told(5, 3, 2, |world| async move {
        let (gateway, queue, mut results) = (written(&world).await, Completions::default(), Vec::new());
        assert!(gateway.start_read(0, BLOCK_SIZE, &queue, 0) && start_write(&gateway, BLOCK, &queue));
        assert!(!gateway.start_read(BLOCK, BLOCK_SIZE, &queue, 0));
        for offset in [0, BLOCK, 4 * BLOCK + 512, gateway.size(), u64::MAX - BLOCK + 1] {
            assert!(!gateway.start_write(offset, BLOCK_SIZE, |_| panic!("a needless copy"), &queue, 0), "{offset}");
        }
        assert!(!gateway.start_write(2 * BLOCK, BLOCK_SIZE, |_| None, &queue, 0));
        assert!(start_write(&gateway, 2 * BLOCK, &queue), "a failed copy keeps no lock");
        pass(&world, 500).await;
        queue.take(&mut results);
        assert_eq!(results.len(), 3);
    });
}

#[test]
fn a_late_read_releases_its_blocks_and_the_next_one_avoids_the_disk() {
    told(5, 3, 2, |world| async move {
        let (gateway, [late, write, read]) = (written(&world).await, [(); 3].map(|()| Completions::default()));
        world.disk(NodeId(1)).set_pace(world.rt(), Duration::from_millis(800), Duration::from_millis(800));
        assert!(gateway.start_read(0, BLOCK_SIZE, &late, 0) && late.single().await.is_none());
        assert!(gateway.start_read(0, BLOCK_SIZE, &read, 0));
        assert!(read.single().await.unwrap().0.into_plain() == content(1));
        assert!(start_write(&gateway, 0, &write) && write.single().await.is_some());
    });
}

#[test]
fn a_late_read_is_not_repeated_on_the_same_disk_while_all_are_slow() {
    told(5, 3, 2, |world| async move {
        let gateway = written(&world).await;
        let reads = Rc::new(RefCell::new(Vec::new()));
        let delay_reads = |slow: &'static [NodeId]| {
            let reads = reads.clone();
            world.rule(move |_, node, request| {
                let is_read = matches!(request, Request::Read { .. });
                reads.borrow_mut().extend(is_read.then_some(node));
                if is_read && slow.contains(&node) { Fate::Slow(400) } else { Fate::Deliver }
            });
        };
        delay_reads(&[N1]);
        get(&world, &gateway, 0).await;
        pass(&world, 3000).await;
        delay_reads(&[N2, N3]);
        get(&world, &gateway, 0).await;
        // The local disk is the first choice again, while the others are still avoided.
        pass(&world, 2500).await;
        reads.take();
        delay_reads(&[N1]);
        assert_eq!(get(&world, &gateway, 0).await, 1);
        assert_eq!(reads.take().iter().map(|node| *node == N1).collect::<Vec<_>>(), [true, false]);
    });
}

#[test]
fn a_block_that_is_corrupt_only_once_is_counted() {
    told(5, 3, 2, |world| async move {
        let (gateway, has_failed) = (written(&world).await, Cell::new(false));
        world.rule(move |_, _, request| match request {
            Request::Read { .. } if !has_failed.replace(true) => Fate::Refuse(Status::Corrupt),
            _ => Fate::Deliver,
        });
        assert_eq!(get(&world, &gateway, 0).await, 1);
        assert_eq!(gateway.report().bad_blocks, 1);
    });
}

#[test]
fn a_late_read_of_the_only_copy_is_not_repeated() {
    told(5, 3, 1, |world| async move {
        let gateway = written(&world).await;
        [2, 3].into_iter().for_each(|node| world.kill(NodeId(node)));
        gateway.write(0, content(2).into()).await.unwrap();
        world.disk(NodeId(1)).set_pace(world.rt(), Duration::from_millis(300), Duration::from_millis(300));
        // The second read finds the disk avoided.
        for queue in [(); 2].map(|()| Completions::default()) {
            assert!(gateway.start_read(0, BLOCK_SIZE, &queue, 0));
            assert!(queue.single().await.unwrap().0.into_plain() == content(2));
        }
    });
}

#[test]
fn a_stopped_gateway_completes_nothing() {
    told(5, 3, 2, |world| async move {
        let (gateway, [write, read]) = (written(&world).await, [(); 2].map(|()| Completions::default()));
        assert!(start_write(&gateway, BLOCK, &write) && gateway.start_read(0, BLOCK_SIZE, &read, 0));
        gateway.stop("a test");
        assert!(!start_write(&gateway, 2 * BLOCK, &write) && !gateway.start_read(0, BLOCK_SIZE, &read, 0));
        assert!(write.single().await.is_none() && read.single().await.is_none());
    });
}
