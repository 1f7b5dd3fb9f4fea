//! Confirmed reads: a gateway that was replaced returns no old data, although its local copy does not know.

use crate::cases::{N1, N2, N3, get, pass, put, told, within};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_core::gateway::{Options, Trace};
use levee_core::sync::{join_all, timeout};
use levee_proto::api::{DiskState, OpenedVolume};
use levee_proto::wire::Request;
use levee_proto::{BLOCK_SIZE, NodeId};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

fn attach(world: &World) -> (TestGateway, u64) {
    world.attach_with(OpenedVolume { confirm_reads: true, ..world.opened(VOLUME) }, Options::default())
}

/// The old gateway reaches only these nodes, and later ones only the others.
fn partition(world: &World, old: u64, nodes: &'static [NodeId]) {
    world.rule(
        move |gateway, node, _| if (gateway == old) == nodes.contains(&node) { Fate::Deliver } else { Fate::Hold },
    );
}

/// Whether a read of the block, or of a part of it, succeeds on either path within five seconds.
async fn reads(world: &World, gateway: &TestGateway, block: u64) -> bool {
    let (offset, trace) = (block * BLOCK_SIZE as u64, Trace::default());
    let read = async |len, is_general| match is_general {
        true => gateway.read_traced(offset, len, &trace).await.is_ok(),
        false => gateway.read(offset, len).await.is_ok(),
    };
    let reads = [(BLOCK_SIZE, false), (512, false), (512, true)]
        .map(|(len, is_general)| timeout(world.rt(), Duration::from_secs(5), read(len, is_general)));
    join_all(reads).await.contains(&Some(true))
}

#[test]
fn only_an_unconfirmed_read_returns_overwritten_data() {
    for confirms in [false, true] {
        told(5, 3, 2, |world| async move {
            let (old, number) = if confirms { attach(&world) } else { world.attach() };
            put(&world, &old, 0, 1).await;
            assert_eq!(get(&world, &old, 0).await, 1);
            partition(&world, number, &[N1]);
            put(&world, &world.attach().0, 0, 2).await;
            assert_eq!(reads(&world, &old, 0).await, !confirms);
        });
    }
}

#[test]
fn a_deposed_gateway_reads_no_outdated_zeros() {
    told(5, 3, 2, |world| async move {
        let (old, _) = attach(&world);
        assert_eq!(get(&world, &old, 0).await, 0);
        put(&world, &world.attach().0, 0, 2).await;
        assert!(!reads(&world, &old, 0).await);
    });
}

#[test]
fn the_members_of_a_chunk_that_may_be_freed_confirm_nothing() {
    told(5, 3, 2, |world| async move {
        let (gateway, _) = attach(&world);
        put(&world, &gateway, 0, 1).await;
        world.mute_changes(true);
        within(&world, "a discard", gateway.discard(0, 1 << 20)).await.unwrap();
        pass(&world, 10_000).await;
        assert_eq!(world.freed(), 1);
        // A successor would not fence them, although they all respond.
        assert!(!reads(&world, &gateway, 0).await);
        world.mute_changes(false);
        assert_eq!(get(&world, &gateway, 0).await, 0);
    });
}

#[test]
fn while_the_set_changes_all_members_that_stay_confirm() {
    told(5, 4, 2, |world| async move {
        let (gateway, _) = attach(&world);
        put(&world, &gateway, 0, 1).await;
        let members = world.members(0);
        world.mute_changes(true);
        gateway.evacuate(world.set_disk(members[0], DiskState::Dead));
        pass(&world, 500).await;
        assert!(!world.members(0).contains(&members[0]));
        // The gateway has not heard of the change. The members that it cannot reach are a quorum of the new set.
        let reached = [members[0], members[1]];
        world.rule(move |_, node, _| if reached.contains(&node) { Fate::Deliver } else { Fate::Hold });
        assert!(!reads(&world, &gateway, 0).await);
    });
}

#[test]
fn concurrent_reads_share_a_probe_and_need_no_meta_server() {
    told(5, 3, 2, |world| async move {
        let (gateway, _) = attach(&world);
        put(&world, &gateway, 0, 1).await;
        pass(&world, 500).await;
        let probes = Rc::new(Cell::new(0));
        let counted = probes.clone();
        world.rule(move |_, _, request| {
            counted.set(counted.get() + u32::from(matches!(request, Request::Scan { .. })));
            Fate::Deliver
        });
        world.mute_changes(true);
        assert_eq!(join_all((0..32).map(|_| get(&world, &gateway, 0))).await, [1; 32]);
        assert_eq!(probes.get(), 1);
    });
}

#[test]
fn a_silent_member_is_bypassed_and_the_meta_server_stands_in_for_two() {
    told(5, 3, 2, |world| async move {
        let (gateway, _) = attach(&world);
        put(&world, &gateway, 0, 1).await;
        pass(&world, 500).await;
        for silent in [&[N2][..], &[N3], &[N2, N3]] {
            world.mute_changes(silent.len() == 1);
            world.rule(move |_, node, _| if silent.contains(&node) { Fate::Slow(700) } else { Fate::Deliver });
            assert_eq!(timeout(world.rt(), Duration::from_millis(400), get(&world, &gateway, 0)).await, Some(1));
            pass(&world, 6000).await;
        }
    });
}

#[test]
fn a_flush_waits_until_the_earlier_gateway_is_fenced() {
    told(5, 3, 2, |world| async move {
        let (old, number) = attach(&world);
        put(&world, &old, 0, 1).await;
        partition(&world, number, &[N1, N2]);
        let (new, _) = attach(&world);
        assert_eq!(timeout(world.rt(), Duration::from_secs(5), new.flush()).await, None);
        put(&world, &old, 0, 2).await;
        world.no_rule();
        within(&world, "a flush", new.flush()).await.unwrap();
        assert_eq!(get(&world, &new, 0).await, 2);
    });
}
