//! Packing chunks, and what reads them afterwards. Seven nodes; the first chunk's replicas are on nodes 2, 3 and 4, and
//! the fragments of 2+2 on nodes 7, 6, 5 and 4.

use crate::cases::{assert_heals, content, get, pass, put, put_later, told, within};
use crate::snapshots::{shown, snapshot, snapshot_of, until};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_buffer::Bytes;
use levee_core::ports::Runtime;
use levee_proto::api::{ColdPolicy, DiskState, PackCode};
use levee_proto::wire::{Request, mix};
use levee_proto::{BLOCK_SIZE, NodeId, Version, VolumeId};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

pub const BLOCK: u64 = BLOCK_SIZE as u64;
pub const POLICY: ColdPolicy = ColdPolicy {
    code: PackCode { data: 2, parity: 2 },
    after_s: 3600,
    class: None,
    hot_bytes: 0,
    single_parity: false,
};

pub fn scenario<F: Future<Output = ()>>(story: impl FnOnce(World, TestGateway) -> F) {
    told(11, 7, 2, async |world| {
        let (gateway, _) = world.attach_for_packs(VOLUME);
        story(world, gateway).await;
    });
}

/// Has the first chunk packed or merged.
pub async fn pack(world: &World, id: VolumeId, gateway: &TestGateway) {
    let before = world.pack_of(id).map(|pack| pack.id);
    world.set_cold(id, gateway, POLICY, true);
    until(world, "the pass", || world.versions(id).cold.is_some_and(|cold| !cold.pass)).await;
    assert_ne!(world.pack_of(id).map(|pack| pack.id), before, "{:?}", gateway.report().packs);
}

pub async fn get_all(world: &World, gateway: &TestGateway, blocks: impl IntoIterator<Item = u64>) -> Vec<u64> {
    let mut all = vec![];
    for block in blocks {
        all.push(get(world, gateway, block).await);
    }
    all
}

/// The whole first stripe unit of the first chunk, which does not compress.
pub async fn write_noise(world: &World, gateway: &TestGateway) -> Vec<u8> {
    let noise: Vec<u8> = (0..1u64 << 17).flat_map(|at| mix(at + 1).to_le_bytes()).collect();
    within(world, "a write", gateway.write(0, Bytes::from(noise.clone()))).await.unwrap();
    noise
}

pub async fn assert_reads(world: &World, gateway: &TestGateway, expected: &[u8]) {
    let read = within(world, "a read", gateway.read(0, expected.len())).await.unwrap().concat();
    assert!(read == expected, "the data differs");
}

async fn discard(world: &World, gateway: &TestGateway, block: u64) {
    within(world, "a discard", gateway.discard(block * BLOCK, BLOCK)).await.unwrap();
}

#[test]
fn a_cold_chunk_is_packed_and_a_warm_one_is_not() {
    scenario(|world, gateway| async move {
        world.set_cold(VOLUME, &gateway, ColdPolicy { after_s: 5, ..POLICY }, false);
        for _ in 0..4 {
            write_noise(&world, &gateway).await;
            pass(&world, 3000).await;
        }
        assert_eq!(world.pack_of(VOLUME), None);
        let noise = write_noise(&world, &gateway).await;
        until(&world, "the pack", || world.pack_of(VOLUME).is_some()).await;
        pass(&world, 1000).await;
        let used: u64 = world.nodes().into_iter().map(|node| world.used_blocks(node)).sum();
        assert_eq!(used, 4 * 131, "twice the data, and a header, the index and its copy");
        assert_reads(&world, &gateway, &noise).await;
        assert_eq!(within(&world, "the usage", gateway.usage(|_, _| {})).await.unwrap().on_disks, used * BLOCK);
        assert_reads(&world, &world.attach().0, &noise).await;
    });
}

#[test]
fn every_view_reads_the_same_after_packing_and_merging() {
    scenario(|world, gateway| async move {
        for block in 0..4 {
            put(&world, &gateway, block, 10 + block).await;
        }
        let first = snapshot(&world, &gateway).await;
        put(&world, &gateway, 0, 20).await;
        discard(&world, &gateway, 1).await;
        pack(&world, VOLUME, &gateway).await;
        let second = snapshot(&world, &gateway).await;
        put(&world, &gateway, 4, 34).await;
        discard(&world, &gateway, 2).await;
        within(&world, "a partial write", gateway.write(3 * BLOCK, Bytes::from(content(13)).slice(..512)))
            .await
            .unwrap();
        for round in 0..2 {
            assert_eq!(get_all(&world, &gateway, 0..6).await, [20, 0, 0, 13, 34, 0]);
            assert_eq!(shown(&world, &first, 0..5).await, [10, 11, 12, 13, 0]);
            assert_eq!(shown(&world, &second, 0..5).await, [20, 0, 12, 13, 0]);
            assert_eq!(gateway.changed(0, &first, &second).await.unwrap(), [0..2 * BLOCK; 1]);
            assert_eq!(gateway.changed(0, &second, &gateway.head_view()).await.unwrap(), [2 * BLOCK..5 * BLOCK; 1]);
            let ranges = gateway.data_map(0).await.unwrap().ranges;
            assert_eq!(
                ranges.iter().map(|r| (r.offset / BLOCK, r.length / BLOCK)).collect::<Vec<_>>(),
                [(0, 1), (3, 2)]
            );
            let usage = gateway.usage(|_, _| {}).await.unwrap();
            let exclusive: Vec<u64> = usage.snapshots.iter().map(|snapshot| snapshot.exclusive / BLOCK).collect();
            assert_eq!(
                (usage.written / BLOCK, usage.stored / BLOCK, usage.exclusive / BLOCK, exclusive),
                (3, 7, 2, vec![2, 0])
            );
            if round == 0 {
                pack(&world, VOLUME, &gateway).await;
            }
        }
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn a_successor_without_data_is_kept() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        put(&world, &gateway, 1, 2).await;
        pack(&world, VOLUME, &gateway).await;
        discard(&world, &gateway, 0).await;
        pass(&world, 3000).await;
        assert_eq!((world.freed(), get_all(&world, &world.attach().0, 0..2).await), (0, vec![0, 2]));
    });
}

#[test]
fn clones_with_old_maps_follow_the_pack() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        put(&world, &gateway, 1, 2).await;
        let base = snapshot(&world, &gateway).await;
        let middle_id = world.clone_volume(VOLUME, &base);
        let (middle, _) = world.attach_for_packs(middle_id);
        put(&world, &middle, 2, 3).await;
        discard(&world, &middle, 1).await;
        let view = snapshot_of(&world, middle_id, &middle).await;
        let (early, _) = world.attach_volume(world.clone_volume(middle_id, &view));
        let (unread, _) = world.attach_volume(world.clone_volume(middle_id, &view));
        pack(&world, VOLUME, &gateway).await;
        pack(&world, middle_id, &middle).await;
        let (late, _) = world.attach_volume(world.clone_volume(middle_id, &view));
        // A merge replaces the pack that the late one knows.
        put(&world, &gateway, 0, 9).await;
        pack(&world, VOLUME, &gateway).await;
        assert_eq!(unread.usage(|_, _| {}).await.unwrap().written, 2 * BLOCK);
        for clone in [&early, &late, &middle] {
            assert_eq!(get_all(&world, clone, 0..4).await, [1, 0, 3, 0]);
        }
        assert_eq!(late.usage(|_, _| {}).await.unwrap().written, 2 * BLOCK);
    });
}

#[test]
fn a_clone_follows_a_merge_although_a_read_was_cancelled() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let base = snapshot(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        let (clone, _) = world.attach_volume(world.clone_volume(VOLUME, &base));
        put(&world, &gateway, 0, 9).await;
        pack(&world, VOLUME, &gateway).await;
        pass(&world, 1000).await;
        world.fail_lookups(true);
        for limit in (1..30).map(|n| Duration::from_micros(100 * n)) {
            assert!(levee_core::sync::timeout(world.rt(), limit, clone.read(0, BLOCK_SIZE)).await.is_none());
        }
        world.fail_lookups(false);
        assert_eq!(get(&world, &clone, 0).await, 1);
    });
}

#[test]
fn flattening_keeps_what_the_clone_has_packed() {
    scenario(|world, gateway| async move {
        for block in 0..3 {
            put(&world, &gateway, block, 1 + block).await;
        }
        let id = world.clone_volume(VOLUME, &snapshot(&world, &gateway).await);
        let (clone, _) = world.attach_for_packs(id);
        put(&world, &clone, 0, 7).await;
        discard(&world, &clone, 1).await;
        pack(&world, id, &clone).await;
        clone.set_versions(world.flatten(id)).unwrap();
        until(&world, "flattening", || world.parent(id).is_none()).await;
        assert_eq!(get_all(&world, &world.attach_volume(id).0, 0..3).await, [7, 0, 3]);
    });
}

#[test]
fn writes_during_packing_are_in_the_pack_and_hardly_wait() {
    scenario(|world, gateway| async move {
        let mut expected = write_noise(&world, &gateway).await;
        discard(&world, &gateway, 5).await;
        world.rule(|_, node, _| if node.0 == 7 { Fate::Slow(300) } else { Fate::Deliver });
        world.set_cold(VOLUME, &gateway, POLICY, true);
        until(&world, "the reservation", || world.is_reserved(VOLUME)).await;
        put(&world, &gateway, 5, 999).await;
        expected[5 * BLOCK_SIZE..][..BLOCK_SIZE].copy_from_slice(&content(999));
        world.no_rule();
        let mut stamp = 0;
        while world.pack_of(VOLUME).is_none() {
            let (begun, block) = (world.rt().now(), world.below(256));
            stamp += 1;
            put(&world, &gateway, block, stamp).await;
            assert!(world.rt().now() - begun < Duration::from_millis(100) && stamp < 200);
            expected[(block * BLOCK) as usize..][..BLOCK_SIZE].copy_from_slice(&content(stamp));
            pass(&world, 100).await;
        }
        assert!(world.pack_of(VOLUME).unwrap().data_blocks > 255, "no write was appended");
        assert_reads(&world, &world.attach().0, &expected).await;
    });
}

#[test]
fn a_chunk_with_steady_writes_is_packed_at_the_first_attempt() {
    scenario(|world, gateway| async move {
        let mut expected = write_noise(&world, &gateway).await;
        // One member lists its entries later than the others, so it has seen more writes.
        world.rule(|_, node, request| match request {
            Request::List { .. } if node.0 == 3 => Fate::Slow(15),
            _ => Fate::Deliver,
        });
        world.set_cold(VOLUME, &gateway, POLICY, true);
        for stamp in 1..=40 {
            let block = world.below(256);
            put(&world, &gateway, block, stamp).await;
            expected[(block * BLOCK) as usize..][..BLOCK_SIZE].copy_from_slice(&content(stamp));
            pass(&world, 8).await;
        }
        assert!(world.pack_of(VOLUME).is_some());
        assert_reads(&world, &world.attach().0, &expected).await;
    });
}

#[test]
fn a_pass_reports_a_chunk_that_it_gives_up() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        // Every pack is finished too late, and meets a write.
        world.rule(
            |_, _, request| if matches!(request, Request::Seal { .. }) { Fate::Slow(100) } else { Fate::Deliver },
        );
        world.set_cold(VOLUME, &gateway, POLICY, true);
        while world.versions(VOLUME).cold.is_some_and(|cold| cold.pass) {
            put(&world, &gateway, 0, 2).await;
            pass(&world, 20).await;
        }
        assert!(gateway.report().packs.unwrap().problem.unwrap().contains("was being written"));
    });
}

#[test]
fn a_pass_right_after_a_refused_one_tries_again() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let set_disks = |state| [1, 5, 6, 7].map(|node| world.set_disk(NodeId(node), state));
        set_disks(DiskState::Draining);
        world.set_cold(VOLUME, &gateway, POLICY, true);
        until(&world, "the first pass", || world.versions(VOLUME).cold.is_some_and(|cold| !cold.pass)).await;
        assert_eq!(world.pack_of(VOLUME), None);
        set_disks(DiskState::InService);
        pack(&world, VOLUME, &gateway).await;
    });
}

#[test]
fn each_pass_reports_a_fragment_that_has_no_place() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        pack(&world, VOLUME, &gateway).await;
        let [.., leaving] = [1, 5, 6, 7].map(|node| world.set_disk(NodeId(node), DiskState::Draining));
        gateway.evacuate(leaving);
        for _ in 0..3 {
            world.set_cold(VOLUME, &gateway, POLICY, true);
            until(&world, "the pass", || world.versions(VOLUME).cold.is_some_and(|cold| !cold.pass)).await;
            assert!(gateway.report().packs.unwrap().problem.is_some());
        }
    });
}

#[test]
fn a_slow_fragment_holds_no_write_and_its_pack_misses_none() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let sealing = Rc::new(Cell::new(false));
        let seen = sealing.clone();
        world.rule(move |_, _, request| {
            let is_first_seal = matches!(request, Request::Seal { .. }) && !seen.replace(true);
            if is_first_seal { Fate::Slow(500) } else { Fate::Deliver }
        });
        world.set_cold(VOLUME, &gateway, POLICY, true);
        until(&world, "the seal", || sealing.get()).await;
        let done = put_later(&world, &gateway, 0, content(2));
        pass(&world, 60).await;
        assert!(done.get());
        until(&world, "the pack", || world.pack_of(VOLUME).is_some()).await;
        assert_eq!(get(&world, &world.attach().0, 0).await, 2);
    });
}

/// The pack is committed, and the gateway does not learn of it.
async fn commit_in_doubt(world: &World, gateway: &TestGateway) {
    put(world, gateway, 0, 1).await;
    world.mute_commits();
    world.set_cold(VOLUME, gateway, POLICY, true);
    until(world, "the commit", || world.pack_of(VOLUME).is_some()).await;
}

#[test]
fn while_the_commit_is_in_doubt_nothing_is_written_or_taken_for_empty() {
    scenario(|world, gateway| async move {
        commit_in_doubt(&world, &gateway).await;
        let (reader, read) = (gateway.clone(), Rc::new(Cell::new(None)));
        let (result, inner) = (read.clone(), world.clone());
        world.rt().spawn(async move { result.set(Some(get(&inner, &reader, 0).await)) });
        let written = put_later(&world, &gateway, 1, content(2));
        pass(&world, 5000).await;
        assert!(!written.get());
        world.mute_changes(false);
        until(&world, "the requests", || written.get() && read.get().is_some()).await;
        assert_eq!((read.get(), get_all(&world, &world.attach().0, 0..2).await), (Some(1), vec![1, 2]));
    });
}

#[test]
fn a_read_during_the_commit_ends_no_session() {
    scenario(|world, gateway| async move {
        commit_in_doubt(&world, &gateway).await;
        pass(&world, 50).await;
        world.rule(|_, _, request| {
            assert!(!matches!(request, Request::Fence { .. }));
            Fate::Deliver
        });
        assert!(
            levee_core::sync::timeout(world.rt(), Duration::from_millis(500), gateway.read(0, 4096)).await.is_none()
        );
        world.no_rule();
    });
}

#[test]
fn a_read_that_outlasts_its_chunk_starts_over() {
    scenario(|world, gateway| async move {
        commit_in_doubt(&world, &gateway).await;
        pass(&world, 50).await;
        world.rule(
            |_, _, request| if matches!(request, Request::Read { .. }) { Fate::Slow(800) } else { Fate::Deliver },
        );
        let later = world.clone();
        world.rt().spawn(async move {
            pass(&later, 300).await;
            later.mute_changes(false);
        });
        assert_eq!(get(&world, &gateway, 0).await, 1);
    });
}

/// Deletions never arrive here, so the old replicas could still be written.
#[test]
fn no_write_is_acknowledged_in_a_replaced_chunk() {
    scenario(|world, gateway| async move {
        world.keep_deleted();
        commit_in_doubt(&world, &gateway).await;
        let written = put_later(&world, &gateway, 0, content(2));
        pass(&world, 1000).await;
        assert!(!written.get());
    });
}

#[test]
fn a_snapshot_waits_for_the_successor() {
    scenario(|world, gateway| async move {
        world.keep_deleted();
        commit_in_doubt(&world, &gateway).await;
        let (versions, view) = world.begin_snapshot(VOLUME);
        gateway.set_versions(versions).unwrap();
        pass(&world, 3000).await;
        assert_eq!(world.versions(VOLUME).pending, Some(Version::FIRST));
        world.mute_changes(false);
        until(&world, "the snapshot", || world.versions(VOLUME).pending.is_none()).await;
        gateway.stop("it is detached");
        assert_eq!(shown(&world, &view, [0]).await, [1]);
    });
}

#[test]
fn pruning_removes_what_a_rollback_has_hidden_from_packs() {
    scenario(|world, gateway| async move {
        for block in 0..8 {
            put(&world, &gateway, block, 1).await;
        }
        let view = snapshot(&world, &gateway).await;
        put(&world, &gateway, 0, 2).await;
        pack(&world, VOLUME, &gateway).await;
        gateway.stop("it is detached");
        world.roll_back(VOLUME, &view);
        world.change_versions(VOLUME, |v| v.prune = true);
        let (next, _) = world.attach_for_packs(VOLUME);
        next.set_background_rate(Some(4096));
        until(&world, "pruning", || !world.versions(VOLUME).prune).await;
        next.stop("it is detached");
        // As a later rollback may do.
        world.change_versions(VOLUME, |v| v.view.hidden = Default::default());
        assert_eq!(get(&world, &world.attach().0, 0).await, 1);
    });
}

#[test]
fn an_encrypted_volume_is_packed_without_its_keys() {
    told(11, 7, 2, async |world| {
        world.encrypt_from(VOLUME);
        put(&world, &world.attach().0, 0, 5).await;
        let mut opened = world.opened(VOLUME);
        opened.encryption.as_mut().unwrap().keys.clear();
        let options = levee_core::gateway::Options { min_pack_blocks: 1, ..Default::default() };
        pack(&world, VOLUME, &world.attach_with(opened, options).0).await;
        assert_eq!(get(&world, &world.attach().0, 0).await, 5);
    });
}

#[test]
fn a_pack_holds_no_write_while_the_meta_server_is_down() {
    scenario(|world, gateway| async move {
        write_noise(&world, &gateway).await;
        world.fail_changes(true);
        world.set_cold(VOLUME, &gateway, POLICY, true);
        pass(&world, 5000).await;
        assert!(world.is_reserved(VOLUME) && world.pack_of(VOLUME).is_none());
        put(&world, &gateway, 3, 7).await;
        world.fail_changes(false);
        until(&world, "the pack", || world.pack_of(VOLUME).is_some()).await;
        assert_eq!(get(&world, &gateway, 3).await, 7);
    });
}

#[test]
fn a_merge_frees_discarded_blocks_on_full_disks() {
    scenario(|world, gateway| async move {
        let noise = write_noise(&world, &gateway).await;
        pack(&world, VOLUME, &gateway).await;
        for node in world.nodes() {
            world.fill_disk(node, 0).await;
        }
        gateway.discard(64 * BLOCK, 192 * BLOCK).await.unwrap();
        pack(&world, VOLUME, &gateway).await;
        assert_eq!(world.pack_of(VOLUME).unwrap().data_blocks, 64);
        assert_reads(&world, &gateway, &noise[..64 * BLOCK_SIZE]).await;
    });
}
