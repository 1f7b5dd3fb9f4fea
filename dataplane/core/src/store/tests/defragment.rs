//! Scattered blocks are put in order where they are read in sequence.

use super::world::*;
use crate::ports::Runtime;
use crate::sync::oneshot;
use levee_proto::{Version, View};
use levee_testing::CrashStyle;
use std::time::Duration;

/// A shard whose first eight blocks lie apart on the disk.
fn scattered(seed: u64) -> (World, TestShard, Model) {
    scatter(World::sized(seed, 64))
}

fn scattered_and_paged_out() -> (World, TestShard, Model) {
    let mut w = World::sized(1, 64);
    w.index = 0;
    let (w, shard, model) = scatter(w);
    settle(&w);
    (w, shard, model)
}

fn scatter(w: World) -> (World, TestShard, Model) {
    let (shard, mut model) = (w.open(), Model::default());
    let writes = (0..8).flat_map(|n| [write(2 * n + 1, n as u32, 1), write(2 * n + 2, 100, 12)]);
    for op in [Op::Create(CHUNK, 1)].into_iter().chain(writes) {
        model.apply(&op);
        w.run(&shard, op).expect("works");
    }
    (w, shard, model)
}

fn read(w: &World, shard: &TestShard, view: View) {
    let (sender, result) = oneshot();
    let counts_fragments = view.sees(Version(0));
    shard.clone().start_read(CHUNK, 0..8, view, counts_fragments, |_, read| sender.send(read));
    w.rt.block_on(result).expect("completes").expect("good");
}

fn settle(w: &World) {
    w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
}

fn note_read(shard: &TestShard) {
    shard.inner().state.borrow_mut().index.fragmented.note(CHUNK, 0..8);
    shard.inner().background.notify();
}

/// Makes the extent due without a read, so that faults meet only the defragmentation.
fn make_due(shard: &TestShard) {
    (0..2).for_each(|_| note_read(shard));
}

#[test]
fn the_second_read_has_an_extent_rewritten_once() {
    let (w, shard, model) = scattered(1);
    let pass = || {
        let (reads, writes) = (w.disk.reads(), w.disk.writes());
        read(&w, &shard, newest());
        settle(&w);
        (w.disk.reads() - reads, w.disk.writes() > writes)
    };
    settle(&w);
    assert_eq!([pass(), pass(), pass(), pass()], [(8, false), (16, true), (1, false), (1, false)]);
    w.crash(CrashStyle::LoseAll);
    w.assert_state(&w.open(), &model);
}

/// The index of a large volume does not fit into memory, so a scan finds every page paged out.
#[test]
fn an_extent_whose_index_is_paged_out_is_rewritten() {
    let ways: [fn(&World, &TestShard); 2] = [|w, shard| read(w, shard, newest()), |_, shard| note_read(shard)];
    for make_read in ways {
        let (w, shard, model) = scattered_and_paged_out();
        let page_out = || {
            settle(&w);
            assert!(!shard.inner().state.borrow().index.stored(CHUNK, 0..8).is_empty());
        };
        for _ in 0..2 {
            page_out();
            make_read(&w, &shard);
        }
        page_out();
        let before = w.disk.reads();
        read(&w, &shard, newest());
        assert_eq!(w.disk.reads() - before, 2, "the page and the data");
        w.crash(CrashStyle::LoseAll);
        w.assert_state(&w.open(), &model);
    }
}

#[test]
fn an_unreadable_page_of_the_index_is_not_given_up() {
    let (w, shard, model) = scattered_and_paged_out();
    let page = shard.inner().state.borrow().index.stored(CHUNK, 0..8)[0].image.at;
    let pos = shard.inner().geometry.block_pos(page);
    w.disk.make_unreadable(pos);
    make_due(&shard);
    settle(&w);
    assert!(!shard.inner().state.borrow().index.fragmented.has_due());
    assert_eq!(shard.take_findings().len(), 1);
    w.disk.make_readable(pos);
    w.assert_state(&shard, &model);
}

#[test]
fn the_reads_of_a_deleted_replica_are_forgotten() {
    let (w, shard, _) = scattered(2);
    note_read(&shard);
    w.run(&shard, Op::Delete(CHUNK, 1)).expect("works");
    note_read(&shard);
    assert!(!shard.inner().state.borrow().index.fragmented.has_due());
}

#[test]
fn the_reads_of_a_repair_cause_no_writes() {
    let (w, shard, _) = scattered(1);
    settle(&w);
    let (reads, writes) = (w.disk.reads(), w.disk.writes());
    (0..3).for_each(|_| read(&w, &shard, View::only(Version::FIRST)));
    settle(&w);
    assert_eq!((w.disk.reads() - reads, w.disk.writes()), (24, writes));
}

/// The background task writes no checkpoint while it waits for a move.
#[test]
fn a_stream_of_writes_does_not_hold_up_a_move() {
    let (w, shard, _) = scattered(3);
    w.disk.set_pace(&w.rt, Duration::from_millis(1), Duration::from_millis(1));
    let mut stream: Vec<_> = (0..24).map(|n| write(100 + n, 256, 256).issue(&shard)).collect();
    make_due(&shard);
    w.rt.block_on(stream.swap_remove(16)).expect("works");
    assert!(!shard.inner().state.borrow().defragment_at.is_zero());
}

#[test]
fn a_bad_read_does_not_replace_good_data() {
    for fault in [levee_testing::MemDisk::flip_read, levee_testing::MemDisk::fail_read] {
        let (w, shard, model) = scattered(2);
        fault(&w.disk, 3);
        make_due(&shard);
        settle(&w);
        assert_eq!(shard.take_findings().len(), 1);
        w.assert_state(&shard, &model);
    }
}

#[test]
fn a_write_or_a_crash_at_any_moment_loses_nothing() {
    for moment in 0..40 {
        let (w, shard, mut model) = scattered(moment);
        w.disk.set_pace(&w.rt, Duration::from_micros(500), Duration::from_micros(1500));
        make_due(&shard);
        w.rt.block_on(w.rt.sleep(Duration::from_micros(100 * moment)));
        let crashed = w.fork(CrashStyle::Random, moment);
        crashed.assert_state(&crashed.open(), &model);
        model.apply(&write(99, 2, 3));
        w.run(&shard, write(99, 2, 3)).expect("works");
        settle(&w);
        w.assert_state(&shard, &model);
        w.crash(CrashStyle::LoseAll);
        w.assert_state(&w.open(), &model);
    }
}
