//! What a request costs on a shard that is full or large, in blocks written and in steps.

use super::world::*;
use crate::ports::Runtime;
use crate::store::layout::BATCH_HEADER_LEN;
use crate::store::limits::BLOCK;
use crate::store::record::Record;
use crate::sync::join_all;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Version, View};
use levee_testing::{CrashStyle, TestRng};
use std::time::Duration;

const DEPTH: u64 = 64;

struct Guest<'a> {
    w: &'a World,
    shard: TestShard,
    model: Model,
    blocks: u64,
    counter: u64,
    rng: TestRng,
}

impl Guest<'_> {
    /// Writes so many blocks in order.
    fn new(w: &World, blocks: u64) -> Guest<'_> {
        let mut guest = Guest { w, shard: w.open(), model: Model::default(), blocks, counter: 0, rng: TestRng::new(1) };
        guest.run((0..blocks.div_ceil(BLOCKS_PER_CHUNK.into())).map(|n| Op::Create(ChunkId(n + 1), 1)).collect());
        for first in (0..blocks).step_by(128) {
            let write = guest.write(first, 128.min(blocks - first) as u32);
            guest.run(vec![write]);
        }
        guest
    }

    fn write(&mut self, at: u64, count: u32) -> Op {
        self.counter += 1;
        let (chunk, block) = (ChunkId(at / u64::from(BLOCKS_PER_CHUNK) + 1), at as u32 % BLOCKS_PER_CHUNK);
        Op::Write { chunk, version: 1, seq: seq(1, self.counter), block, count, n: self.counter << 8 }
    }

    fn run(&mut self, ops: Vec<Op>) {
        let done = self.w.rt.block_on(join_all(ops.iter().map(|op| op.issue(&self.shard))));
        assert!(done.iter().all(Result::is_ok));
        ops.iter().for_each(|op| self.model.apply(op));
        // The disk takes no time, so the pauses of the background task would never end.
        self.w.rt.block_on(self.w.rt.sleep(Duration::from_millis(1)));
    }

    /// Overwrites blocks at random; if skewed, nine in ten are among the first tenth. Returns the blocks written to the
    /// disk for each.
    fn overwrite(&mut self, count: u64, is_skewed: bool) -> f64 {
        let before = self.w.disk.bytes_written();
        for _ in 0..count / DEPTH {
            let mut place = || {
                let is_hot = is_skewed && !self.rng.one_in(10);
                self.rng.below(if is_hot { self.blocks / 10 } else { self.blocks })
            };
            let places: Vec<u64> = (0..DEPTH).map(|_| place()).collect();
            let writes = places.into_iter().map(|at| self.write(at, 1)).collect();
            self.run(writes);
        }
        (self.w.disk.bytes_written() - before) as f64 / (count * BLOCK as u64) as f64
    }

    fn assert_survives_a_crash(self) {
        self.w.crash(CrashStyle::Random);
        self.w.assert_state(&self.w.open(), &self.model);
    }
}

#[test]
fn cold_data_is_not_copied_again_and_again() {
    let [together, apart] = [2, 3].map(|version| {
        let w = World::sized(2, 64).in_format(version);
        let mut guest = Guest::new(&w, 20_000);
        guest.overwrite(50_000, true);
        let written = guest.overwrite(30_000, true);
        guest.assert_survives_a_crash();
        written
    });
    assert!(apart < 0.85 * together, "{apart} against {together}");
}

#[test]
fn moved_blocks_are_durable_before_the_log_refers_to_them() {
    let w = World::sized(2, 64);
    let mut guest = Guest::new(&w, 20_000);
    guest.overwrite(20_000, false);
    w.rt.run_for(Duration::from_secs(10));
    let relocates =
        |page: &[u8]| matches!(Record::decode(&mut &page[BATCH_HEADER_LEN..]), Some(Record::Relocate { .. }));
    w.disk.power_off_at_write(1, relocates);
    // With pauses, so that no sync of these writes covers the moved blocks.
    let writes = async {
        for first in (0..20_000).step_by(100) {
            guest.write(first, 64).issue(&guest.shard).await.unwrap();
            w.rt.sleep(Duration::from_secs(1)).await;
        }
    };
    assert_eq!(w.rt.run_until(writes, || w.disk.is_off()), None);
    let content = |style| w.disk.fork(style, 0).peek(0, w.disk.size() as usize);
    assert!(content(CrashStyle::LoseAll) == content(CrashStyle::KeepAll), "some write is not durable");
}

#[test]
fn scattered_writes_do_not_rewrite_a_page_each() {
    let [rewritten, collected] = [2, 3].map(|version| {
        let mut w = World::sized(2, 200).in_format(version);
        w.index = 128 << 10;
        w.disk.become_device();
        let mut guest = Guest::new(&w, 40_000);
        guest.overwrite(25_000, false);
        let written = guest.overwrite(6_000, false);
        assert_eq!(w.rt.block_on(guest.shard.checkpoint()), Ok(()));
        guest.overwrite(300, false);
        guest.assert_survives_a_crash();
        written
    });
    assert!(collected < 1.3 && rewritten > collected + 0.2, "{collected} against {rewritten}");
}

#[test]
fn a_write_takes_no_more_steps_on_a_full_shard_that_is_ten_times_as_large() {
    let [small, large] = [24, 240].map(|segments| {
        let w = World::sized(2, segments);
        let mut guest = Guest::new(&w, u64::from(segments) * 240);
        guest.overwrite(u64::from(segments) * 280, false);
        let before = crate::probe::steps();
        guest.overwrite(4_000, false);
        crate::probe::steps() - before
    });
    assert!(2 * large <= 3 * small, "{large} against {small}");
}

#[test]
fn pages_that_are_read_often_stay_in_a_full_index() {
    let mut w = World::sized(2, 400).in_format(3);
    w.index = 320 << 10;
    w.disk.become_device();
    let mut guest = Guest::new(&w, 120_000);
    guest.overwrite(10_000, false);
    // Pages that the log does not have yet cannot be evicted, and could take all of so small an index.
    assert_eq!(w.rt.block_on(guest.shard.checkpoint()), Ok(()));
    let mut disk_reads = |blocks: u64| {
        let before = w.disk.reads();
        for _ in 0..5_000 {
            let (at, (sender, done)) = (guest.rng.below(blocks), crate::sync::oneshot());
            let (chunk, block) = (ChunkId(at / u64::from(BLOCKS_PER_CHUNK) + 1), at as u32 % BLOCKS_PER_CHUNK);
            let finish = move |_: &TestShard, read: Result<_, _>| sender.send(read.is_ok());
            guest.shard.clone().start_read(chunk, block..block + 1, View::of(Version::FIRST), false, finish);
            assert_eq!(w.rt.block_on(done), Some(true));
        }
        (w.disk.reads() - before) as f64 / 5_000.0
    };
    let (scattered, _, hot) = (disk_reads(120_000), disk_reads(25_000), disk_reads(25_000));
    assert!(scattered > 1.4 && hot < 1.05, "{scattered}, then {hot}");
}
