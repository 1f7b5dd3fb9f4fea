//! The store reports the bad blocks that it finds by itself.

use super::world::*;
use crate::ports::Runtime;
use crate::store::compact::{self, BadBlocks};
use crate::store::*;
use levee_proto::api::{ChunkRange, MAX_FINDINGS};
use levee_proto::{BLOCK_SIZE, ChunkId, Epoch};
use levee_testing::{CrashStyle, MemDisk};
use std::time::Duration;

const INDEX: u32 = 5;
const OTHER: ChunkId = ChunkId(12);

fn corrupt(disk: &MemDisk, pos: u64) {
    disk.flip_bit(pos + 5, 5);
}

/// Two chunks, in a segment that is no longer written to. Returns the position of a block of the one at [`INDEX`].
fn written(w: &World) -> (TestShard, u64) {
    let shard = w.open();
    w.rt.block_on(shard.create_replica_at(new_replica(CHUNK, 1), Some(INDEX))).expect("creates");
    w.rt.block_on(shard.create_replica_at(new_replica(OTHER, 2), Some(INDEX + 2))).expect("creates");
    w.run(&shard, write(1, 0, 8)).expect("writes");
    for n in 2..14 {
        let op = Op::Write { chunk: OTHER, version: 1, seq: seq(1, n), block: n as u32 * 64, count: 64, n: n << 20 };
        w.run(&shard, op).expect("writes");
    }
    let pos = w.disk.used_pages().into_iter().find(|pos| w.disk.peek(*pos, BLOCK_SIZE) == block(1003));
    (shard, pos.expect("it is stored"))
}

fn compact(w: &World, shard: &TestShard, bad_blocks: BadBlocks) {
    w.rt.block_on(shard.load(CHUNK, 0..8)).expect("reads");
    let slot = shard.inner().state.borrow().index.get(CHUNK).expect("exists").chains.get(3, levee_proto::Version(1));
    let segment = shard.inner().geometry.segment_of(slot.place.location().expect("it has data"));
    w.rt.block_on(compact::empty(shard.inner(), segment, bad_blocks));
}

fn reported(w: &World, shard: &TestShard) -> Vec<ChunkRange> {
    w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
    let all = shard.take_findings();
    assert!(all.iter().all(|it| (it.volume, it.epoch) == (VOLUME, Epoch(0)) && it.is_within_limits()), "{all:?}");
    all.into_iter().flat_map(|it| it.flaws.damaged).collect()
}

#[test]
fn compaction_reports_a_bad_block_once() {
    let faults: [fn(&MemDisk, u64); 2] = [corrupt, MemDisk::make_unreadable];
    for (fault, bad_blocks) in faults.into_iter().flat_map(|it| [(it, BadBlocks::Stay), (it, BadBlocks::AreLost)]) {
        let w = World::new(2);
        let (shard, pos) = written(&w);
        fault(&w.disk, pos);
        assert_eq!(reported(&w, &shard), []);
        compact(&w, &shard, bad_blocks);
        assert_eq!(reported(&w, &shard), [ChunkRange::of(INDEX)], "{bad_blocks:?}");
        assert_eq!(reported(&w, &shard), []);
    }
}

#[test]
fn a_sound_disk_has_nothing_to_report() {
    let w = World::new(2);
    let (shard, _) = written(&w);
    // The second attempt succeeds.
    w.disk.flip_read(0);
    compact(&w, &shard, BadBlocks::Stay);
    assert_eq!(reported(&w, &shard), []);
    w.crash(CrashStyle::LoseAll);
    assert_eq!(reported(&w, &w.open()), []);
}

/// The entry is in the replayed log, in a checkpoint, or in a page that the checkpoint refers to.
#[test]
fn a_block_that_was_given_up_is_reported_by_each_start_until_it_is_repaired() {
    for seed in [1, 2] {
        let w = World::new(seed);
        let (mut shard, pos) = written(&w);
        corrupt(&w.disk, pos);
        compact(&w, &shard, BadBlocks::Stay);
        for life in 0..4 {
            w.crash(CrashStyle::LoseAll);
            shard = w.open();
            assert_eq!(reported(&w, &shard), [ChunkRange::of(INDEX)], "seed {seed}, life {life}");
            w.rt.block_on(shard.checkpoint()).expect("works");
        }
        let repair = Op::Repair { chunk: CHUNK, epoch: 1, version: 1, block: 3, seq: seq(1, 1), to: Some(Some(1003)) };
        w.run(&shard, repair).expect("repairs");
        w.rt.block_on(shard.checkpoint()).expect("works");
        w.crash(CrashStyle::LoseAll);
        assert_eq!(reported(&w, &w.open()), [], "seed {seed}");
    }
}

#[test]
fn a_replay_reports_a_sector_that_it_cannot_read() {
    let whole_volume = ChunkRange { first: 0, last: u32::MAX };
    for (format, expected) in [(FORMAT_VERSION, ChunkRange::of(INDEX)), (1, whole_volume)] {
        let w = World::new(2).in_format(format);
        let (_, pos) = written(&w);
        w.crash(CrashStyle::LoseAll);
        w.disk.make_unreadable(pos);
        assert_eq!(reported(&w, &w.open()), [expected]);
    }
}

#[test]
fn a_deleted_replica_is_not_reported() {
    let w = World::new(2);
    let (shard, pos) = written(&w);
    corrupt(&w.disk, pos);
    compact(&w, &shard, BadBlocks::Stay);
    for op in [Op::Delete(CHUNK, 1), Op::Create(CHUNK, 3)] {
        w.run(&shard, op).expect("works");
    }
    assert_eq!(reported(&w, &shard), []);
}

#[test]
fn many_bad_chunks_are_reported_in_parts() {
    let w = World::new(2);
    let (shard, count) = (w.open(), MAX_FINDINGS as u32 + 1);
    for index in 0..count {
        let chunk = ChunkId(u64::from(index) + 1);
        w.rt.block_on(shard.create_replica_at(new_replica(chunk, chunk.0), Some(index))).expect("creates");
        shard.inner().state.borrow_mut().index.bad_chunks.note(chunk);
    }
    assert_eq!(reported(&w, &shard), [ChunkRange { first: 0, last: count - 2 }]);
    assert_eq!(reported(&w, &shard), [ChunkRange::of(count - 1)]);
}
