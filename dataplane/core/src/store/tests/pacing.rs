//! Compaction slows writes down evenly: none waits while the shard moves whole segments.

use super::world::*;
use crate::store::limits::BLOCK;
use crate::sync::join_all;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId};
use levee_testing::TestRng;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// Large enough that a segment is much more than a batch.
const LARGE_SEGMENT: u32 = 8 << 20;
/// Blocks of a write.
const RUN: u32 = 16;

struct Load {
    w: World,
    shard: TestShard,
    /// Runs that hold data.
    runs: u32,
    counter: Cell<u64>,
}

impl Load {
    fn filled_to(percent: u64, index: u64) -> Load {
        let mut w = World::with_segments(2, 24, LARGE_SEGMENT);
        w.index = index;
        w.disk.become_device();
        w.disk.set_pace(&w.rt, Duration::from_micros(200), Duration::from_micros(600));
        let shard = w.open();
        (0..2).for_each(|c| w.run(&shard, Op::Create(ChunkId(1 + c), 1)).expect("creates"));
        let runs = (shard.usage().capacity * percent / 100 / BLOCK as u64) as u32 / RUN;
        let load = Load { w, shard, runs, counter: Cell::new(0) };
        load.w.rt.block_on(join_all((0..runs).map(|run| load.write(run))));
        load
    }

    async fn write(&self, run: u32) {
        let n = self.counter.replace(self.counter.get() + 1) + 1;
        let (chunk, block) = (ChunkId(u64::from(1 + run * RUN / BLOCKS_PER_CHUNK)), run * RUN % BLOCKS_PER_CHUNK);
        self.shard.load(chunk, block..block + RUN).await.expect("loads");
        let op = Op::Write { chunk, version: 1, seq: seq(1, n), block, count: RUN, n };
        op.issue(&self.shard).await.expect("there is room");
    }

    /// Overwrites at random, 32 writes at a time. Returns the most bytes that the disk was given between two
    /// acknowledgements, and how many writes found the log out of segments.
    fn overwrite(&self, writes: u64) -> (u64, u32) {
        let (rng, end) = (RefCell::new(TestRng::new(1)), self.counter.get() + writes);
        let (last, most, stalls) = (Cell::new(self.w.disk.bytes_written()), Cell::new(0), Cell::new(0));
        let writer = async || {
            while self.counter.get() < end {
                let run = rng.borrow_mut().below(self.runs.into()) as u32;
                self.write(run).await;
                let written = self.w.disk.bytes_written();
                most.set(most.get().max(written - last.replace(written)));
                stalls.set(stalls.get() + u32::from(self.shard.inner().state.borrow().headroom() == 0));
            }
        };
        self.w.rt.block_on(join_all((0..32).map(|_| writer())));
        (most.get(), stalls.get())
    }
}

#[test]
fn writes_go_on_while_a_nearly_full_shard_is_compacted() {
    for (percent, index) in [(88, 64 << 10), (99, u64::MAX)] {
        let load = Load::filled_to(percent, index);
        let before = load.w.disk.bytes_written();
        let (most, stalls) = load.overwrite(1500);
        let written = load.w.disk.bytes_written() - before;
        assert!(written > load.w.disk.size() * 3 / 4, "segments were reused");
        assert!(most < u64::from(LARGE_SEGMENT) / 2, "{percent} %: {most} bytes were moved between two writes");
        assert_eq!(stalls, 0, "{percent} %");
    }
}
