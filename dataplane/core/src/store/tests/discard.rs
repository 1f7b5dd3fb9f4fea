//! Free segments are discarded, and nothing else is.

use super::world::*;
use crate::ports::Runtime;
use crate::store::limits::{DISCARD_PAUSE_MS, ROOT_AREA, SHARDS_START, max_discard};
use levee_proto::ChunkId;
use levee_testing::CrashStyle;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const KEPT: ChunkId = ChunkId(12);

fn stored(w: &World) -> u64 {
    w.disk.used_pages().len() as u64 * 4096
}

fn must(w: &World, shard: &TestShard, model: &mut Model, op: Op) {
    model.apply(&op);
    w.run(shard, op).expect("works");
}

/// A file in which 60 MiB are about to be free, and 1 MiB is live.
fn emptied(seed: u64) -> (World, TestShard, Model) {
    let (w, mut model) = (World::sized(seed, 64), Model::default());
    w.disk.allow_discards();
    let shard = w.open();
    must(&w, &shard, &mut model, Op::Create(CHUNK, 1));
    must(&w, &shard, &mut model, Op::Create(KEPT, 2));
    for i in 0..60 {
        must(&w, &shard, &mut model, write(i + 1, i as u32 * 256, 256));
        if i == 30 {
            let op = Op::Write { chunk: KEPT, version: 1, seq: seq(1, 1), block: 0, count: 256, n: 7 };
            must(&w, &shard, &mut model, op);
        }
    }
    (0..2).for_each(|_| w.rt.block_on(shard.checkpoint()).expect("works"));
    must(&w, &shard, &mut model, Op::Delete(CHUNK, 1));
    (w, shard, model)
}

#[test]
fn the_space_of_a_deleted_replica_is_returned_at_a_limited_rate_also_after_a_crash() {
    for crashes in [false, true] {
        let (w, mut shard, model) = emptied(2);
        let before = stored(&w);
        w.rt.block_on(w.rt.sleep(Duration::from_millis(3 * DISCARD_PAUSE_MS - 1)));
        assert!((1..=3 * max_discard()).contains(&(before - stored(&w))), "{before}, then {}", stored(&w));
        if crashes {
            w.crash(CrashStyle::Random);
            shard = w.open();
        }
        w.rt.block_on(w.rt.sleep(Duration::from_secs(10)));
        assert!(stored(&w) < 24 * MIB, "{} are left of {before}", stored(&w));
        w.assert_state(&shard, &model);
        w.crash(CrashStyle::Random);
        w.assert_state(&w.open(), &model);
    }
}

#[test]
fn writes_never_land_in_a_segment_that_is_being_discarded() {
    for seed in 0..6 {
        let (w, shard, mut model) = emptied(seed);
        w.crash(CrashStyle::KeepAll);
        drop(shard);
        if seed % 2 == 0 {
            w.disk.become_device();
        }
        w.disk.set_pace(&w.rt, Duration::from_millis(1), Duration::from_millis(20));
        let shard = w.open();
        must(&w, &shard, &mut model, Op::Create(CHUNK, 3));
        (0..50).for_each(|i| must(&w, &shard, &mut model, write(i + 100, i as u32 * 256, 256)));
        w.rt.block_on(w.rt.sleep(Duration::from_secs(10)));
        w.crash(CrashStyle::Random);
        w.assert_state(&w.open(), &model);
    }
}

/// Another program takes all space that the shard has returned.
#[test]
fn a_file_keeps_the_space_that_its_data_needs_to_be_overwritten() {
    let (w, mut model) = (World::sized(2, 64), Model::default());
    let limit = |bytes| w.disk.limit_space(SHARDS_START + ROOT_AREA, Some(bytes));
    limit(128 * MIB);
    w.disk.allow_discards();
    let shard = w.open();
    must(&w, &shard, &mut model, Op::Create(CHUNK, 1));
    for round in 0..6 {
        (0..20).for_each(|i| must(&w, &shard, &mut model, write(round * 20 + i + 1, i as u32 * 256, 256)));
        w.rt.block_on(w.rt.sleep(Duration::from_secs(10)));
        if round >= 2 {
            limit(0);
        }
    }
    w.crash(CrashStyle::Random);
    w.assert_state(&w.open(), &model);
}

#[test]
fn a_file_with_holes_finds_its_reserve_after_a_restart_in_a_full_file_system() {
    let (w, mut model) = (World::sized(2, 128), Model::default());
    let limit = |bytes| w.disk.limit_space(SHARDS_START + ROOT_AREA, Some(bytes));
    let settle = || w.rt.block_on(w.rt.sleep(Duration::from_secs(10)));
    let allocated = |shard: &TestShard| shard.inner().state.borrow().segments.allocated();
    let mut counter = 0;
    let mut fill = |shard: &TestShard, model: &mut Model, mib: u32| {
        for i in 0..mib {
            counter += 1;
            must(&w, shard, model, write(counter, i * 256, 256));
        }
    };
    limit(1024 * MIB);
    w.disk.allow_discards();
    let shard = w.open();
    must(&w, &shard, &mut model, Op::Create(CHUNK, 1));
    fill(&shard, &mut model, 60);
    must(&w, &shard, &mut model, Op::Delete(CHUNK, 1));
    (0..2).for_each(|_| w.rt.block_on(shard.checkpoint()).expect("works"));
    settle();
    must(&w, &shard, &mut model, Op::Create(CHUNK, 2));
    fill(&shard, &mut model, 20);
    settle();
    limit(0);
    let before = allocated(&shard);
    w.crash(CrashStyle::KeepAll);
    let shard = w.open();
    assert_eq!(allocated(&shard), before);
    (0..4).for_each(|_| fill(&shard, &mut model, 20));
    w.assert_state(&shard, &model);
}
