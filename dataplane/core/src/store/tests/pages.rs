//! Entries that memory has no room for: they are in the log, and nothing is missing.

use super::world::*;
use crate::ports::Runtime;
use crate::store::queue::Item;
use crate::store::record::Record;
use crate::store::segments::SegmentTable;
use crate::store::{load, root};
use crate::sync::join_all;
use levee_proto::wire::{BlockKind, Crcs};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, ChunkId, Fence, Version};
use levee_testing::{CrashStyle, TestRng};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// Blocks of a page of the index.
const PAGE: u32 = 256;

/// A chunk that was written at random, and whose entries have all gone to the log.
fn written() -> (World, TestShard, Model) {
    // One whose index may take no memory.
    let w = World::sized(1, 24);
    let (shard, mut model, mut rng) = (w.open(), Model::default(), TestRng::new(2));
    let mut run = |op: Op| {
        model.apply(&op);
        w.run(&shard, op).expect("works");
    };
    run(Op::Create(CHUNK, 1));
    for counter in 1..2000 {
        run(write(counter, rng.below(u64::from(20 * PAGE)) as u32, 1));
    }
    w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
    (w, shard, model)
}

#[test]
fn memory_is_bounded_and_nothing_is_missing() {
    let (w, shard, model) = written();
    let usage = shard.usage();
    // Those pages that were written last are open.
    assert!(usage.memory <= 4 * 5120 && usage.index >= 15 * BLOCK_SIZE as u64, "{usage:?}");
    w.assert_state(&shard, &model);
    w.rt.block_on(shard.checkpoint()).expect("works");
    w.crash(CrashStyle::LoseAll);
    let before = w.disk.reads();
    let shard = w.open();
    let reads = w.disk.reads() - before;
    assert!(reads < 24 + 20, "{reads} reads: a start does not read all entries");
    assert_eq!(shard.usage().used, usage.used, "what has not been read counts, too");
    w.assert_state(&shard, &model);
}

/// As a backup or a scrub does. The background task is not needed for it, as it may be busy for long.
#[test]
fn reads_keep_the_index_within_its_limit() {
    const CHUNKS: u64 = 64;
    let mut w = World::sized(1, 24);
    w.index = 4096;
    let shard = w.open();
    let pages = || (1..=CHUNKS).flat_map(|c| (0..16).map(move |page| (ChunkId(c), page * PAGE)));
    (1..=CHUNKS).for_each(|chunk| w.run(&shard, Op::Create(ChunkId(chunk), chunk)).expect("works"));
    for (n, (chunk, block)) in (1..).zip(pages()) {
        w.run(&shard, Op::Write { chunk, version: 1, seq: seq(1, n), block, count: 2, n }).expect("works");
    }
    w.rt.block_on(shard.close()).expect("works");
    let shard = w.open();
    w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
    for has_background_task in [true, false] {
        if !has_background_task {
            w.rt.abort_all();
        }
        for (chunk, block) in pages() {
            w.rt.block_on(shard.read(chunk, block, 2, &newest())).expect("reads");
            assert!(shard.usage().memory < w.index * 3 / 2, "{:?}", shard.usage());
        }
    }
}

/// The background task calls it in a loop, and only the log writer can empty the queue of moves.
#[test]
fn shrinking_yields_while_it_cannot_store_pages() {
    let (w, shard, _) = written();
    w.rt.abort_all();
    {
        let s = &mut *shard.inner().state.borrow_mut();
        let (kind, crcs) = (BlockKind::Zero, Crcs::none);
        for page in 30..40 {
            let (version, seq, block) = (Version(1), seq(2, 1), page * PAGE);
            let record = Record::Write { chunk: CHUNK, kind, version, seq, block, count: 1, crcs: crcs() };
            s.index.apply(&record, s.next_record, 0, &mut s.segments);
        }
        drop(s.moves.push([Item::of(Record::Lost { blocks: Vec::new() })]));
        assert!(s.index.is_too_large() && s.may_store());
    }
    let before = w.rt.now();
    w.rt.block_on(shard.inner().shrink());
    assert!(w.rt.now() > before);
}

/// Each write changes another page, and there are always more than a batch takes.
#[test]
fn memory_stays_bounded_under_a_flood_of_scattered_writes() {
    const CHUNKS: u64 = 128;
    let w = World::sized(1, (128 << 20) / SEGMENT);
    w.disk.become_device();
    let shard = w.open();
    (1..=CHUNKS).for_each(|chunk| w.run(&shard, Op::Create(ChunkId(chunk), chunk)).expect("works"));
    let pages = (0..BLOCKS_PER_CHUNK).step_by(PAGE as usize).flat_map(|block| (1..=CHUNKS).map(move |c| (c, block)));
    let write =
        |(n, (chunk, block))| Op::Write { chunk: ChunkId(chunk), version: 1, seq: seq(1, n), block, count: 1, n };
    let writes: Vec<Op> = (1..).zip(pages).map(write).collect();
    let sample = async |op: &Op| op.issue(&shard).await.map(|()| shard.usage().memory).expect("there is room");
    let most = w.rt.block_on(join_all(writes.iter().map(sample))).into_iter().max();
    // All pages together take 200 KiB.
    assert!(most < Some(80 << 10), "{most:?}");
}

/// Otherwise a start would have to load their entries.
#[test]
fn a_checkpoint_amid_scattered_writes_leaves_most_pages_to_the_log() {
    const CHUNKS: u64 = 16;
    const PAGES: u64 = CHUNKS * (BLOCKS_PER_CHUNK / PAGE) as u64;
    let w = World::sized(2, (128 << 20) / SEGMENT);
    w.disk.become_device();
    let (shard, model, counter) = (w.open(), RefCell::new(Model::default()), Cell::new(0));
    let run = async |op: Op| {
        model.borrow_mut().apply(&op);
        op.issue(&shard).await.expect("there is room");
    };
    let write_until = async |is_done: &dyn Fn() -> bool| {
        while !is_done() {
            let n = counter.replace(counter.get() + 1) + 1;
            let (chunk, page) = (ChunkId(1 + n % CHUNKS), (n * 37 % PAGES / CHUNKS) as u32);
            run(Op::Write { chunk, version: 1, seq: seq(1, n), block: page * PAGE, count: 1, n }).await;
        }
    };
    let writers = async |is_done: &dyn Fn() -> bool| join_all((0..48).map(|_| write_until(is_done))).await;
    w.rt.block_on(join_all((1..=CHUNKS).map(|chunk| run(Op::Create(ChunkId(chunk), chunk)))));
    w.rt.block_on(writers(&|| counter.get() >= PAGES));
    let other = shard.clone();
    w.rt.spawn(async move { other.checkpoint().await.expect("works") });
    w.rt.block_on(writers(&|| shard.inner().state.borrow().checkpoint.served > 0));
    w.crash(CrashStyle::LoseAll);
    let g = &shard.inner().geometry;
    let root = w.rt.block_on(root::read_all(&w.disk, g)).expect("a root").remove(0);
    let loaded = w.rt.block_on(load::load(&w.disk, g, &root, &mut SegmentTable::new(g.segments, g.segment_blocks())));
    let stored = loaded.expect("it is whole").index.stored_pages();
    assert!(stored > PAGES * 3 / 4, "{stored} of {PAGES}");
    w.assert_state(&w.open(), &model.borrow());
}

#[test]
fn a_replay_keeps_no_more_in_memory_than_the_shard_did() {
    let (w, _shard, model) = written();
    w.crash(CrashStyle::KeepAll);
    let geometry = w.sb.shard(0).expect("it has one");
    let replayed = w.rt.block_on(crate::store::recovery::recover(&w.disk, &geometry, w.index)).expect("recovers");
    assert!(replayed.report.records > 0 && replayed.state.index.stored_pages() >= 12);
    w.assert_state(&w.open(), &model);
}

/// What could not be read is not taken for what was never there.
#[test]
fn a_page_that_is_lost_flags_its_replica() {
    for unreadable in [false, true] {
        let (w, shard, _) = written();
        let other = ChunkId(12);
        w.run(&shard, Op::Create(other, 2)).expect("works");
        let lost = {
            let s = shard.inner().state.borrow();
            let stored = s.index.stored(CHUNK, 0..BLOCKS_PER_CHUNK);
            s.geometry.block_pos(stored.first().expect("there are some").image.at)
        };
        match unreadable {
            true => w.disk.make_unreadable(lost),
            false => w.disk.flip_bit(lost + 9, 1),
        }
        w.rt.block_on(shard.load(CHUNK, 0..BLOCKS_PER_CHUNK)).expect("reads the others");
        let damaged = |shard: &TestShard| shard.all_replicas().iter().map(|r| r.damaged).collect::<Vec<_>>();
        assert_eq!(damaged(&shard), [true, false]);
        w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
        let found: u64 = shard.all_replicas().iter().map(|r| u64::from(r.data_entries)).sum();
        assert_eq!(shard.usage().used, found * BLOCK_SIZE as u64, "what the lost entries referred to is free");
        w.rt.block_on(shard.checkpoint()).expect("works");
        w.crash(CrashStyle::LoseAll);
        let (shard, report) = w.try_open().expect("opens");
        assert_eq!((damaged(&shard), report.damaged), (vec![true, false], vec![CHUNK]));
    }
}

/// The log says that the replica was repaired, but that was before the page was lost.
#[test]
fn a_page_that_is_lost_in_a_replay_flags_its_replica_whatever_follows() {
    let (w, shard, _) = written();
    w.rt.block_on(shard.checkpoint()).expect("works");
    let page = *shard.inner().state.borrow().index.stored(CHUNK, 0..BLOCKS_PER_CHUNK).first().expect("there are some");
    w.run(&shard, write(2000, page.first, 1)).expect("works");
    w.rt.block_on(shard.clear_damaged(CHUNK)).expect("works");
    let lost = shard.inner().geometry.block_pos(page.image.at);
    w.crash(CrashStyle::KeepAll);
    w.disk.flip_bit(lost + 9, 1);
    let (_shard, report) = w.try_open().expect("opens");
    assert_eq!(report.damaged, [CHUNK]);
}

/// A repair ends, a checkpoint runs and a page is lost, in any order. The checkpoint may lack the page while its replay
/// starts before the end of the repair. After a crash at any point, the replica is either complete or flagged.
#[test]
fn a_replayed_repair_does_not_clear_a_loss_that_a_checkpoint_recorded() {
    let (written, shard, _) = written();
    written.rt.block_on(shard.close()).expect("works");
    let entries = shard.replica(CHUNK).expect("there").entries;
    for seed in 0..60 {
        let (w, mut rng) = (written.fork(CrashStyle::KeepAll, seed), TestRng::new(seed));
        let shard = w.open();
        w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
        w.disk.set_pace(&w.rt, Duration::from_micros(10), Duration::from_micros(1000));
        let page = shard.inner().state.borrow().index.stored(CHUNK, 0..PAGE)[0];
        w.disk.flip_bit(shard.inner().geometry.block_pos(page.image.at), 1);
        for step in 0..3 {
            let (shard, rt, delay) = (shard.clone(), w.rt.clone(), Duration::from_micros(rng.below(2000)));
            w.rt.spawn(async move {
                rt.sleep(delay).await;
                match step {
                    0 => shard.load(CHUNK, 0..PAGE).await.expect("works"),
                    1 => shard.checkpoint().await.expect("works"),
                    // The replica refuses the end of a repair once it knows of the loss.
                    _ if shard.replica(CHUNK).is_some_and(|r| r.has_unreported_loss) => {}
                    _ => join_all([shard.set_fence(VOLUME, Fence(2)), shard.clear_damaged(CHUNK)]).await.clear(),
                }
            });
        }
        for _ in 0..3 {
            let number = || shard.inner().state.borrow().checkpoint.number;
            let before = number();
            w.rt.run_until(w.rt.sleep(Duration::from_secs(1)), || number() != before);
            let (restarted, _) = w.fork(CrashStyle::KeepAll, seed).try_open().expect("opens");
            let replica = restarted.replica(CHUNK).expect("there");
            assert!(replica.damaged || replica.entries == entries, "seed {seed}: {replica:?}");
        }
    }
}

/// Only a replica's first part decides whether it is loaded as damaged.
#[test]
fn a_page_that_is_lost_between_the_parts_of_a_checkpoint_flags_its_replica() {
    let (w, shard, _) = written();
    // These entries stay in memory, and fill the first part.
    (0..100).for_each(|block| w.run(&shard, write(2000 + u64::from(block), block, 1)).expect("works"));
    let page = *shard.inner().state.borrow().index.stored(CHUNK, 0..BLOCKS_PER_CHUNK).last().expect("there are some");
    w.disk.flip_bit(shard.inner().geometry.block_pos(page.image.at), 1);
    let number = || shard.inner().state.borrow().checkpoint.number;
    let (before, writer, reader, rt) = (number(), shard.clone(), shard.clone(), w.rt.clone());
    w.rt.spawn(async move { writer.checkpoint().await.expect("works") });
    w.rt.spawn(async move {
        // The disk takes no time, so this is within the checkpoint's first pause.
        rt.sleep(Duration::from_nanos(500)).await;
        reader.load(CHUNK, page.first..page.first + 1).await.expect("works");
    });
    w.rt.run_until(w.rt.sleep(Duration::from_secs(1)), || number() != before);
    assert!(shard.replica(CHUNK).expect("there").damaged);
    let (_, report) = w.fork(CrashStyle::KeepAll, 1).try_open().expect("opens");
    assert_eq!(report.damaged, [CHUNK]);
}

/// Segments are reused all the time, and a start at any moment finds all that the last checkpoint says is there.
#[test]
fn a_restart_finds_the_entries_that_its_checkpoint_names() {
    // One course of events may happen to need none of them.
    (1..=2).for_each(restart_now_and_then);
}

fn restart_now_and_then(seed: u64) {
    // So many segments that they are reused before a checkpoint is due.
    let w = World::sized(1, 64);
    let (shard, mut rng) = (w.open(), TestRng::new(seed));
    let chunks = [CHUNK, ChunkId(12)];
    chunks.iter().for_each(|chunk| w.run(&shard, Op::Create(*chunk, 1)).expect("works"));
    let blocks = (shard.usage().capacity / BLOCK_SIZE as u64) as u32 * 9 / 20;
    let write = |counter: u64, block: u32, count: u32| {
        let chunk = chunks[counter as usize % 2];
        let op = Op::Write { chunk, version: 1, seq: seq(1, counter), block, count, n: counter << 10 };
        w.run(&shard, op).expect("overwriting needs no new space");
    };
    (0..blocks / 8 * 2).for_each(|i| write(u64::from(i) + 1, i / 2 * 8, 8));
    for counter in 10_000..14_000 {
        write(counter, rng.below(u64::from(blocks) - 16) as u32, 1 + rng.below(8) as u32);
        if counter % 150 == 0 {
            let restarted = w.fork(CrashStyle::KeepAll, counter).open();
            assert!(restarted.all_replicas().iter().all(|r| !r.damaged));
        }
    }
}
