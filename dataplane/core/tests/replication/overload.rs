//! Load and short pauses are no failures: copies that work slow the guest down, and those that recover are used again.

use crate::cases::{N1, N2, N3, assert_heals, get, healthy, pass, put, scenario};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_buffer::Bytes;
use levee_core::gateway::Options;
use levee_core::ports::Runtime;
use levee_core::sync::join_all;
use levee_proto::wire::Request;
use levee_proto::{BLOCK_SIZE, DiskId, NodeId};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const REQUEST: usize = 128 << 10;

/// Disks take 1 ms for an operation, and the third one `third_ms`.
async fn gateway_with_paces(world: &World, third_ms: u64) -> TestGateway {
    let options = Options { write_window: 1 << 20, ..Options::default() };
    let (gateway, _) = world.attach_with(world.opened(VOLUME), options);
    put(world, &gateway, 1, 1).await;
    healthy(world, &gateway).await;
    for (node, ms) in [(1, 1), (2, 1), (3, third_ms)] {
        world.disk(NodeId(node)).set_pace(world.rt(), Duration::from_millis(ms), Duration::from_millis(ms));
    }
    gateway
}

/// Writes so many requests, four at a time, as fast as it can. Returns the longest time that one took.
async fn stream(world: &World, gateway: &TestGateway, requests: usize) -> Duration {
    let (data, longest) = (Bytes::from(vec![7; REQUEST]), Cell::new(Duration::ZERO));
    let worker = async |n: usize| {
        for _ in 0..requests / 4 {
            let begun = world.rt().now();
            gateway.write((n * REQUEST) as u64, data.clone()).await.unwrap();
            longest.set(longest.get().max(world.rt().now() - begun));
        }
    };
    join_all((0..4).map(worker)).await;
    longest.get()
}

#[test]
fn a_stream_is_slowed_to_the_rate_of_the_slowest_normal_copy() {
    scenario(2, |world| async move {
        let gateway = gateway_with_paces(&world, 20).await;
        let longest = stream(&world, &gateway, 400).await;
        assert_eq!((gateway.report().evictions, gateway.health().degraded), (0, 0));
        assert!(longest < Duration::from_millis(200), "{longest:?}");
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_copy_is_not_abnormally_slow_if_most_others_are_nearly_as_slow() {
    for (seed, paces) in (0..8).flat_map(|seed| [(seed, [110, 130, 250]), (seed, [1, 150, 300])]) {
        crate::cases::told(seed, 3, 2, move |world| async move {
            let gateway = gateway_with_paces(&world, 1).await;
            for (node, ms) in (1..).zip(paces) {
                world.disk(NodeId(node)).set_pace(world.rt(), Duration::from_millis(ms), Duration::from_millis(ms));
            }
            stream(&world, &gateway, 400).await;
            assert_eq!((gateway.report().evictions, gateway.health().degraded), (0, 0), "seed {seed}, {paces:?}");
        });
    }
}

#[test]
fn a_first_write_evicts_no_copy_that_is_twice_as_slow_as_the_others() {
    for ms in [300, 450, 600] {
        scenario(2, move |world| async move {
            let gateway = gateway_with_paces(&world, 1).await;
            pass(&world, 6000).await;
            for (node, ms) in (1..).zip([ms, ms, 2 * ms]) {
                world.disk(NodeId(node)).set_pace(world.rt(), Duration::from_millis(ms), Duration::from_millis(ms));
            }
            put(&world, &gateway, 2, 2).await;
            pass(&world, 5000).await;
            assert_eq!((gateway.report().evictions, gateway.health().degraded), (0, 0), "{ms} ms");
        });
    }
}

#[test]
fn a_copy_is_not_evicted_while_its_link_works_off_earlier_requests() {
    scenario(2, |world| async move {
        let (gateway, queued) = (gateway_with_paces(&world, 1).await, Rc::new(Cell::new(0)));
        let place = queued.clone();
        world.rule(move |_, node, request| match request {
            Request::Read { .. } if node == N1 => Fate::Slow(300 * (place.replace(place.get() + 1) + 1)),
            _ => Fate::Deliver,
        });
        join_all((0..8).map(|_| get(&world, &gateway, 1))).await;
        pass(&world, 3000).await;
        assert_eq!((queued.get(), gateway.report().evictions), (8, 0));
    });
}

#[test]
fn a_busy_copy_misses_nothing_of_a_new_chunk() {
    scenario(2, |world| async move {
        world.enlarge(1 << 30);
        let gateway = gateway_with_paces(&world, 20).await;
        stream(&world, &gateway, 40).await;
        let copied = gateway.report().copied_bytes;
        for block in 0..8 {
            put(&world, &gateway, (3 << 16) + block, 1).await;
        }
        healthy(&world, &gateway).await;
        assert_eq!(gateway.report().copied_bytes, copied);
    });
}

#[test]
fn an_abnormally_slow_copy_is_evicted_from_under_a_stream() {
    scenario(2, |world| async move {
        let gateway = gateway_with_paces(&world, 300).await;
        let begun = world.rt().now();
        stream(&world, &gateway, 400).await;
        assert!(gateway.report().evictions > 0);
        assert!(world.rt().now() - begun < Duration::from_secs(3), "the copy alone needs 15 s");
    });
}

#[test]
fn a_hung_node_does_not_stall_a_guest_that_fits_the_widened_window() {
    scenario(2, |world| async move {
        let gateway = gateway_with_paces(&world, 1).await;
        stream(&world, &gateway, 16).await;
        world.hang(N3, true);
        let longest = stream(&world, &gateway, 48).await;
        assert!(longest < Duration::from_millis(200), "{longest:?}");
    });
}

/// Writes a block every 20 ms for so long; returns after how many of the writes the volume was degraded.
async fn trickle(world: &World, gateway: &TestGateway, ms: u64) -> u32 {
    let (end, mut degraded) = (world.rt().now() + Duration::from_millis(ms), 0);
    while world.rt().now() < end {
        put(world, gateway, world.below(256), 5).await;
        degraded += gateway.health().degraded;
        pass(world, 20).await;
    }
    degraded
}

fn pause(world: &World, node: NodeId, ms: u64) {
    world.hang(node, true);
    let world = world.clone();
    world.rt().clone().spawn(async move {
        pass(&world, ms).await;
        world.hang(node, false);
    });
}

#[test]
fn a_node_that_pauses_regularly_is_used_again_soon_and_reported() {
    scenario(2, |world| async move {
        let gateway = gateway_with_paces(&world, 1).await;
        for round in 1..=7 {
            pause(&world, N3, 1500);
            trickle(&world, &gateway, 4500).await;
            assert_eq!(trickle(&world, &gateway, 2000).await, 0, "3 s after pause {round}");
            let report = gateway.report();
            assert_eq!((report.evictions, report.evicted_disks.contains(&DiskId(3))), (round, round >= 3));
        }
        pass(&world, 300_000).await;
        assert_eq!(gateway.report().evicted_disks, []);
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn nodes_that_pause_together_are_not_evicted() {
    scenario(2, |world| async move {
        let gateway = gateway_with_paces(&world, 1).await;
        for later_ms in [0, 30, 300] {
            pause(&world, N2, 1500);
            pause(&world, N3, 1500 + later_ms);
            assert_eq!(trickle(&world, &gateway, 4000).await, 0);
        }
        assert_eq!(gateway.report().evictions, 0);
    });
}

#[test]
fn a_copy_in_quarantine_catches_up_and_takes_over_when_another_fails() {
    scenario(2, |world| async move {
        let gateway = gateway_with_paces(&world, 600).await;
        while gateway.report().evictions < 5 {
            trickle(&world, &gateway, 100).await;
        }
        let copied = gateway.report().copied_bytes;
        trickle(&world, &gateway, 10_000).await;
        let report = gateway.report();
        assert!(report.evictions == 5 && report.copied_bytes > copied + 10 * BLOCK_SIZE as u64, "{report:?}");
        world.disk(N3).set_pace(world.rt(), Duration::ZERO, Duration::ZERO);
        world.kill(N2);
        put(&world, &gateway, 300 * 4, 9).await;
        world.start(N2).await;
        assert_eq!(get(&world, &gateway, 300 * 4).await, 9);
        assert_heals(&world, &gateway).await;
    });
}

/// Chunk 0 is on nodes 2, 3 and 4, chunk 1 on nodes 3, 4 and 5.
#[test]
fn a_hung_disk_that_one_chunk_needs_does_not_stall_the_others() {
    crate::cases::told(5, 5, 2, |world| async move {
        let gateway = gateway_with_paces(&world, 1).await;
        world.kill(N2);
        world.hang(N3, true);
        let waiting = crate::cases::put_later(&world, &gateway, 1, crate::cases::content(2));
        let (begun, data) = (world.rt().now(), Bytes::from(vec![7; 1 << 20]));
        for _ in 0..20 {
            gateway.write(1 << 20, data.clone()).await.unwrap();
        }
        assert!(world.rt().now() - begun < Duration::from_secs(2) && !waiting.get());
        world.hang(N3, false);
        world.start(N2).await;
        assert_eq!(get(&world, &gateway, 1).await, 2);
        assert_heals(&world, &gateway).await;
    });
}
