//! Packs with fragments that are away, damaged or in the wrong place. See `packs.rs` for where they begin.

use crate::cases::{LONG, assert_heals, get, healthy, pass, put, told, within};
use crate::packs::{BLOCK, POLICY, assert_reads, pack, scenario, write_noise};
use crate::snapshots::{snapshot, until};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_core::gateway::Failure;
use levee_core::ports::Runtime;
use levee_proto::NodeId;
use levee_proto::api::{ColdPolicy, DiskClass, DiskState, PackInfo};
use levee_proto::wire::Request;
use std::time::Duration;

async fn packed_noise(world: &World, gateway: &TestGateway) -> (Vec<u8>, PackInfo) {
    let noise = write_noise(world, gateway).await;
    pack(world, VOLUME, gateway).await;
    (noise, world.pack_of(VOLUME).unwrap())
}

fn nodes_of(pack: &PackInfo) -> Vec<u32> {
    pack.fragments.iter().map(|fragment| fragment.node.0).collect()
}

#[test]
fn any_two_fragments_can_be_lost_and_are_rebuilt() {
    for (first, second) in [(7, 6), (7, 5), (7, 4), (6, 5), (6, 4), (5, 4)] {
        scenario(|world, gateway| async move {
            let (noise, _) = packed_noise(&world, &gateway).await;
            [first, second].into_iter().for_each(|node| world.kill(NodeId(node)));
            assert_reads(&world, &gateway, &noise).await;
            until(&world, "the report", || gateway.report().packs.is_some_and(|packs| packs.degraded == 1)).await;
            world.set_disk(NodeId(first), DiskState::Dead);
            gateway.evacuate(world.set_disk(NodeId(second), DiskState::Dead));
            healthy(&world, &gateway).await;
            let nodes = nodes_of(&world.pack_of(VOLUME).unwrap());
            assert!(!nodes.contains(&first) && !nodes.contains(&second));
            assert_heals(&world, &gateway).await;
            assert_reads(&world, &world.attach().0, &noise).await;
        });
    }
}

#[test]
fn with_too_many_fragments_away_a_read_waits() {
    scenario(|world, gateway| async move {
        let (noise, _) = packed_noise(&world, &gateway).await;
        [7, 6, 5].into_iter().for_each(|node| world.kill(NodeId(node)));
        let read = levee_core::sync::timeout(world.rt(), LONG, gateway.read(0, 4096)).await;
        assert!(read.is_none() && gateway.report().packs.unwrap().unreadable == 1);
        world.start(NodeId(5)).await;
        assert_reads(&world, &gateway, &noise).await;
    });
}

#[test]
fn a_read_waits_for_disks_that_were_declared_dead() {
    scenario(|world, gateway| async move {
        let (noise, _) = packed_noise(&world, &gateway).await;
        [7, 6, 5].into_iter().for_each(|node| world.kill(NodeId(node)));
        [7, 6, 5].into_iter().for_each(|node| gateway.evacuate(world.set_disk(NodeId(node), DiskState::Dead)));
        assert!(levee_core::sync::timeout(world.rt(), LONG, gateway.read(0, 4096)).await.is_none());
        world.start(NodeId(5)).await;
        gateway.evacuate(world.set_disk(NodeId(5), DiskState::InService));
        assert_reads(&world, &gateway, &noise).await;
    });
}

#[test]
fn a_hanging_fragment_delays_one_read() {
    scenario(|world, gateway| async move {
        let (noise, _) = packed_noise(&world, &gateway).await;
        assert_reads(&world, &gateway, &noise[..4096]).await;
        world.rule(|_, node, _| if node.0 == 7 { Fate::Hold } else { Fate::Deliver });
        for limit in [60, 5] {
            let begun = world.rt().now();
            assert_reads(&world, &gateway, &noise[..4096]).await;
            assert!(world.rt().now() - begun < Duration::from_millis(limit));
        }
    });
}

#[test]
fn blocks_that_a_fragment_lacks_are_decoded_and_rewritten() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        // Three fragments are damaged, but no stripe has more than two erasures.
        for (fragment, block) in [(0, 1), (1, 1), (2, 2), (0, 2)] {
            world.tamper(&pack, fragment, block, None).await;
        }
        assert_reads(&world, &gateway, &noise).await;
        assert_heals(&world, &gateway).await;
        assert_eq!(world.pack_of(VOLUME), Some(pack));
    });
}

#[test]
fn a_fragment_with_wrong_bytes_is_found_by_a_read() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        world.tamper(&pack, 1, 5, Some(9)).await;
        let (next, _) = world.attach();
        assert_reads(&world, &next, &noise).await;
        healthy(&world, &next).await;
        assert_eq!(within(&world, "a scrub", next.scrub(|_, _| {})).await.unwrap().different, 0);
    });
}

#[test]
fn wrong_parity_is_found_by_a_scrub() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        world.tamper(&pack, 2, 5, Some(9)).await;
        let (next, _) = world.attach();
        healthy(&world, &next).await;
        assert_eq!(within(&world, "a scrub", next.scrub(|_, _| {})).await.unwrap().different, 1);
        healthy(&world, &next).await;
        [7, 6].into_iter().for_each(|node| world.kill(NodeId(node)));
        assert_reads(&world, &next, &noise).await;
    });
}

#[test]
fn a_fragment_that_its_disk_has_lost_returns_without_a_read() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        world.delete(pack.id, pack.fragments[2].place());
        pass(&world, 1000).await;
        world.kill(NodeId(5));
        world.start(NodeId(5)).await;
        pass(&world, 20_000).await;
        [7, 6].into_iter().for_each(|node| world.kill(NodeId(node)));
        assert_reads(&world, &gateway, &noise).await;
    });
}

#[test]
fn lost_blocks_fail_alone_until_they_are_overwritten() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        for fragment in [0, 2, 3] {
            world.tamper(&pack, fragment, 1, None).await;
        }
        assert_eq!(within(&world, "a read", gateway.read(0, 4096)).await.unwrap_err(), Failure::Lost);
        assert!(gateway.read(BLOCK, 8192).await.unwrap().concat() == noise[4096..][..8192]);
        until(&world, "the problem", || gateway.report().packs.unwrap().problem.is_some()).await;
        put(&world, &gateway, 0, 7).await;
        crate::packs::pack(&world, VOLUME, &gateway).await;
        assert_eq!(get(&world, &gateway, 0).await, 7);
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_lost_block_that_was_overwritten_does_not_fail_its_neighbours() {
    scenario(|world, gateway| async move {
        let (mut noise, pack) = packed_noise(&world, &gateway).await;
        for fragment in [0, 2, 3] {
            world.tamper(&pack, fragment, 5, None).await;
        }
        assert_eq!(within(&world, "a read", gateway.read(0, 8 * 4096)).await.unwrap_err(), Failure::Lost);
        noise[3 * 4096..5 * 4096].fill(7);
        gateway.write(3 * BLOCK, vec![7; 2 * 4096].into()).await.unwrap();
        assert_reads(&world, &gateway, &noise).await;
    });
}

#[test]
fn a_difference_does_not_wait_for_a_lost_index() {
    scenario(|world, gateway| async move {
        let before = snapshot(&world, &gateway).await;
        let (_, pack) = packed_noise(&world, &gateway).await;
        for (fragment, back) in (0..4).flat_map(|fragment| [(fragment, 1), (fragment, 2)]) {
            world.tamper(&pack, fragment, pack.fragment_blocks - back, None).await;
        }
        let (next, _) = world.attach();
        let changed = within(&world, "the difference", next.changed(0, &before, &next.head_view())).await.unwrap();
        assert_eq!(changed.iter().map(|range| range.end - range.start).sum::<u64>(), levee_proto::CHUNK_SIZE);
        assert_eq!(within(&world, "a read", next.read(0, 4096)).await.unwrap_err(), Failure::Lost);
    });
}

async fn lose_nodes(world: &World, gateway: &TestGateway, nodes: &[u32]) {
    for node in nodes {
        world.kill(NodeId(*node));
        gateway.evacuate(world.set_disk(NodeId(*node), DiskState::Dead));
    }
    until(world, "the rebuild", || nodes_of(&world.pack_of(VOLUME).unwrap()).iter().all(|n| !nodes.contains(n))).await;
}

#[test]
fn one_bad_block_beside_dead_disks_fails_alone_and_stops_no_rebuild() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        world.tamper(&pack, 2, 1, None).await;
        lose_nodes(&world, &gateway, &[7, 6]).await;
        assert_eq!(within(&world, "a read", gateway.read(0, 4096)).await.unwrap_err(), Failure::Lost);
        world.kill(NodeId(5));
        assert!(gateway.read(BLOCK, 8192).await.unwrap().concat() == noise[4096..][..8192]);
    });
}

#[test]
fn wrong_parity_does_not_spread_to_a_rewritten_fragment() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        world.tamper(&pack, 2, 70, Some(9)).await;
        world.tamper(&pack, 0, 1, None).await;
        assert_reads(&world, &gateway, &noise[..4096]).await;
        healthy(&world, &gateway).await;
        [6, 4].into_iter().for_each(|node| world.kill(NodeId(node)));
        assert_reads(&world, &gateway, &noise).await;
    });
}

#[test]
fn wrong_parity_does_not_spread_to_a_rebuilt_fragment() {
    scenario(|world, gateway| async move {
        let (noise, pack) = packed_noise(&world, &gateway).await;
        world.tamper(&pack, 2, 70, Some(9)).await;
        lose_nodes(&world, &gateway, &[7]).await;
        assert_reads(&world, &gateway, &noise).await;
    });
}

#[test]
fn a_replaced_gateway_takes_no_merged_pack_for_lost() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        pack(&world, VOLUME, &gateway).await;
        // It does not hear of the fence.
        world.rule(|from, _, request| match request {
            Request::ReadShared { .. } => Fate::Deliver,
            _ if from == 0 => Fate::Hold,
            _ => Fate::Deliver,
        });
        let (next, _) = world.attach_for_packs(VOLUME);
        put(&world, &next, 1, 2).await;
        pack(&world, VOLUME, &next).await;
        assert!(matches!(within(&world, "a read", gateway.read(0, 4096)).await, Err(Failure::Stopped(_))));
    });
}

#[test]
fn a_clone_finds_fragments_that_have_moved() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let view = snapshot(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        let (clone, _) = world.attach_volume(world.clone_volume(VOLUME, &view));
        for node in [7, 6, 5] {
            gateway.evacuate(world.set_disk(NodeId(node), DiskState::Draining));
        }
        until(&world, "the drain", || gateway.leaving_replicas() == 0).await;
        assert_eq!(get(&world, &clone, 0).await, 1);
    });
}

#[test]
fn often_read_packs_move_to_ssds_within_the_budget_and_back() {
    told(11, 11, 2, async |world| {
        let (gateway, _) = world.attach_for_packs(VOLUME);
        put(&world, &gateway, 0, 1).await;
        let policy = |hot_bytes| ColdPolicy { class: Some(DiskClass::Hdd), hot_bytes, ..POLICY };
        let is_on = |class| world.pack_of(VOLUME).is_some_and(|pack| pack.fragments.iter().all(|f| f.class == class));
        let read_for = async |seconds| {
            let end = world.rt().now() + Duration::from_secs(seconds);
            while world.rt().now() < end {
                assert_eq!(get(&world, &gateway, 0).await, 1);
                pass(&world, 5).await;
            }
        };
        world.set_cold(VOLUME, &gateway, policy(4096), true);
        read_for(3).await;
        assert!(is_on(DiskClass::Hdd));
        world.set_cold(VOLUME, &gateway, policy(1 << 20), false);
        read_for(3).await;
        assert!(is_on(DiskClass::Ssd) && gateway.report().packs.unwrap().hot == 1);
        pass(&world, 80_000).await;
        assert!(is_on(DiskClass::Ssd));
        until(&world, "the way back", || is_on(DiskClass::Hdd)).await;
        assert_heals(&world, &gateway).await;
    });
}

/// A gateway that has read its pack until the pack moved to SSDs.
async fn with_hot_pack(world: &World) -> TestGateway {
    let (gateway, _) = world.attach_for_packs(VOLUME);
    put(world, &gateway, 0, 1).await;
    let policy = ColdPolicy { class: Some(DiskClass::Hdd), hot_bytes: 1 << 20, ..POLICY };
    world.set_cold(VOLUME, &gateway, policy, true);
    while gateway.report().packs.is_none_or(|packs| packs.hot == 0) {
        assert_eq!(get(world, &gateway, 0).await, 1);
        pass(world, 5).await;
    }
    gateway
}

#[test]
fn a_pack_that_an_earlier_gateway_put_on_ssds_stays_there_for_a_while() {
    told(11, 11, 2, async |world| {
        let _first = with_hot_pack(&world).await;
        let is_on = |class| world.pack_of(VOLUME).unwrap().fragments.iter().all(|f| f.class == class);
        let (second, _) = world.attach_for_packs(VOLUME);
        pass(&world, 3000).await;
        assert!(is_on(DiskClass::Ssd));
        pass(&world, 10_000).await;
        assert!(is_on(DiskClass::Hdd));
        assert_eq!(get(&world, &second, 0).await, 1);
    });
}

#[test]
fn a_hot_pack_leaves_a_draining_ssd_even_if_no_other_has_room() {
    told(11, 11, 2, async |world| {
        let gateway = with_hot_pack(&world).await;
        assert_eq!(nodes_of(&world.pack_of(VOLUME).unwrap()), [7, 6, 5, 4]);
        // Only the last of these is announced to the gateway.
        let undisclosed = [1, 2, 3].map(|node| world.set_disk(NodeId(node), DiskState::Draining));
        let mut leaving = world.set_disk(NodeId(7), DiskState::Draining);
        leaving.retain(|disk, _| !undisclosed[2].contains_key(disk));
        gateway.evacuate(leaving);
        until(&world, "the drain", || !nodes_of(&world.pack_of(VOLUME).unwrap()).contains(&7)).await;
        pass(&world, 5000).await;
        let report = gateway.report().packs.unwrap();
        assert_eq!((report.hot, report.problem), (0, None));
    });
}
