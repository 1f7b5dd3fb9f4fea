//! Packs after many snapshots, discards and losses. See `packs.rs` for where they begin.

use crate::cases::{get, put, within};
use crate::packs::{BLOCK, POLICY, assert_reads, get_all, pack, scenario, write_noise};
use crate::snapshots::{shown, snapshot, until};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_core::gateway::Failure;
use levee_proto::wire::Request;
use std::cell::Cell;
use std::rc::Rc;

async fn run_pass(world: &World, gateway: &TestGateway) {
    world.set_cold(VOLUME, gateway, POLICY, true);
    until(world, "the pass", || world.versions(VOLUME).cold.is_some_and(|cold| !cold.pass)).await;
}

/// Requests to fragments for a read of the first MiB.
async fn scan_cost(world: &World, gateway: &TestGateway) -> u32 {
    within(world, "the index", gateway.read(0, 4096)).await.unwrap();
    let count = Rc::new(Cell::new(0));
    let counted = count.clone();
    world.rule(move |_, _, request| {
        counted.update(|count| count + u32::from(matches!(request, Request::ReadShared { .. })));
        Fate::Deliver
    });
    within(world, "a read", gateway.read(0, 1 << 20)).await.unwrap();
    count.get()
}

#[test]
fn a_scan_of_a_merged_pack_costs_the_same_after_many_snapshots() {
    scenario(|world, gateway| async move {
        write_noise(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        let (fresh, size) = (scan_cost(&world, &gateway).await, world.pack_of(VOLUME).unwrap().fragment_blocks);
        let mut kept = Vec::new();
        for day in 1..=30 {
            kept.push(snapshot(&world, &gateway).await);
            if kept.len() > 7 {
                gateway.set_versions(world.delete_snapshot(VOLUME, &kept.remove(0))).unwrap();
            }
            for block in (0..5).map(|at| (day * 7 + at * 51) % 256) {
                put(&world, &gateway, block, day).await;
            }
        }
        pack(&world, VOLUME, &gateway).await;
        assert!(scan_cost(&world, &gateway).await <= fresh + 1);
        assert!(world.pack_of(VOLUME).unwrap().fragment_blocks <= size + 35 / 2 + 1);
        assert_eq!(shown(&world, &kept[0], [23 * 7]).await, [23]);
        assert_eq!(get(&world, &gateway, 30 * 7).await, 30);
    });
}

#[test]
fn what_is_written_after_a_rollback_survives_a_merge() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let view = snapshot(&world, &gateway).await;
        put(&world, &gateway, 0, 2).await;
        gateway.stop("it is detached");
        world.roll_back(VOLUME, &view);
        let (next, _) = world.attach_for_packs(VOLUME);
        put(&world, &next, 1, 3).await;
        pack(&world, VOLUME, &next).await;
        assert_eq!(get_all(&world, &next, 0..2).await, [1, 3]);
    });
}

#[test]
fn an_operators_pass_frees_a_single_discarded_block() {
    scenario(|world, gateway| async move {
        write_noise(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        within(&world, "a discard", gateway.discard(0, BLOCK)).await.unwrap();
        pack(&world, VOLUME, &gateway).await;
        assert_eq!(world.pack_of(VOLUME).unwrap().data_blocks, 255);
    });
}

#[test]
fn one_copy_of_the_index_is_enough() {
    scenario(|world, gateway| async move {
        let noise = write_noise(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        let pack = world.pack_of(VOLUME).unwrap();
        for fragment in 0..4 {
            world.tamper(&pack, fragment, pack.fragment_blocks - 2, None).await;
        }
        for fragment in [0, 2, 3] {
            world.tamper(&pack, fragment, pack.fragment_blocks - 1, None).await;
        }
        assert_reads(&world, &world.attach().0, &noise[..1 << 19]).await;
    });
}

#[test]
fn a_pack_without_an_index_goes_once_it_is_overwritten() {
    scenario(|world, gateway| async move {
        write_noise(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        let lost = world.pack_of(VOLUME).unwrap();
        for (fragment, back) in (0..4).flat_map(|fragment| [(fragment, 1), (fragment, 2)]) {
            world.tamper(&lost, fragment, lost.fragment_blocks - back, None).await;
        }
        let (next, _) = world.attach_for_packs(VOLUME);
        put(&world, &next, 0, 7).await;
        run_pass(&world, &next).await;
        assert_eq!(within(&world, "a read", next.read(BLOCK, 4096)).await.unwrap_err(), Failure::Lost);
        assert_eq!(world.pack_of(VOLUME).unwrap().id, lost.id);
        within(&world, "a discard", next.discard(BLOCK, next.size() - BLOCK)).await.unwrap();
        pack(&world, VOLUME, &next).await;
        assert_eq!(get_all(&world, &next, 0..2).await, [7, 0]);
    });
}
