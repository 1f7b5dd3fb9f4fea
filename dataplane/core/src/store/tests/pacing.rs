//! Compaction slows writes down evenly: none waits while the shard moves whole segments.

use super::world::*;
use crate::ports::Runtime;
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
/// Runs in a write of the stream: 1 MiB.
const STREAM_RUNS: u32 = 16;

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
        w.disk.set_pace(&w.rt, Duration::from_millis(1), Duration::from_millis(3));
        let shard = w.open();
        (0..2).for_each(|c| w.run(&shard, Op::Create(ChunkId(1 + c), 1)).expect("creates"));
        let runs = (shard.usage().capacity * percent / 100 / BLOCK as u64) as u32 / RUN;
        let load = Load { w, shard, runs, counter: Cell::new(0) };
        load.w.rt.block_on(join_all((0..runs).map(|run| load.write(run, 1))));
        load
    }

    /// Writes `runs` runs from this one on, which is a multiple of that number.
    async fn write(&self, run: u32, runs: u32) {
        let (n, count) = (self.counter.replace(self.counter.get() + 1) + 1, runs * RUN);
        let (chunk, block) = (ChunkId(u64::from(1 + run * RUN / BLOCKS_PER_CHUNK)), run * RUN % BLOCKS_PER_CHUNK);
        self.shard.load(chunk, block..block + count).await.expect("loads");
        let op = Op::Write { chunk, version: 1, seq: seq(1, n), block, count, n };
        op.issue(&self.shard).await.expect("there is room");
    }

    /// Overwrites with 32 random writes and one of a stream at a time.
    fn overwrite(&self, writes: u64) -> Waits {
        let (rng, end) = (RefCell::new(TestRng::new(1)), self.counter.get() + writes);
        let (last, waits) = (Cell::new(self.w.disk.bytes_written()), RefCell::new(Waits::default()));
        let writer = async |is_stream: bool| {
            for n in (0..).take_while(|_| self.counter.get() < end) {
                let (begun, random) = (self.w.rt.now(), rng.borrow_mut().below(self.runs.into()) as u32);
                match is_stream {
                    true => self.write(n % (self.runs / STREAM_RUNS) * STREAM_RUNS, STREAM_RUNS).await,
                    false => self.write(random, 1).await,
                }
                let (written, waits) = (self.w.disk.bytes_written(), &mut *waits.borrow_mut());
                waits.most_bytes = waits.most_bytes.max(written - last.replace(written));
                waits.longest = waits.longest.max(self.w.rt.now() - begun);
                waits.out_of_segments += u32::from(self.shard.inner().state.borrow().headroom() == 0);
            }
        };
        self.w.rt.block_on(join_all((0..33).map(|n| writer(n == 0))));
        waits.into_inner()
    }
}

#[derive(Debug, Default)]
struct Waits {
    /// Written to the disk between two acknowledgements.
    most_bytes: u64,
    /// Of one write, in simulated time.
    longest: Duration,
    /// Writes after which the log had no room for requests.
    out_of_segments: u32,
}

#[test]
fn writes_go_on_while_a_nearly_full_shard_is_compacted() {
    for (percent, index) in [(88, 64 << 10), (99, u64::MAX)] {
        let load = Load::filled_to(percent, index);
        let before = load.w.disk.bytes_written();
        let waits = load.overwrite(1100);
        assert!(load.w.disk.bytes_written() - before > load.w.disk.size() * 3 / 4, "segments were reused");
        assert!(waits.most_bytes < u64::from(LARGE_SEGMENT) * 3 / 4, "{percent} %: {waits:?}");
        assert!(waits.longest < Duration::from_millis(500) && waits.out_of_segments == 0, "{percent} %: {waits:?}");
    }
}
