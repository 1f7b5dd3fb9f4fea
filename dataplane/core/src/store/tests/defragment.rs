//! Scattered blocks are put in order where they are read in sequence.

use super::world::*;
use crate::ports::Runtime;
use crate::sync::oneshot;
use levee_proto::{Version, View};
use levee_testing::CrashStyle;
use std::time::Duration;

/// A shard whose first eight blocks lie apart on the disk.
fn scattered(seed: u64) -> (World, TestShard, Model) {
    let (w, mut model) = (World::sized(seed, 64), Model::default());
    let shard = w.open();
    let writes = (0..8).flat_map(|n| [write(2 * n + 1, n as u32, 1), write(2 * n + 2, 100, 12)]);
    for op in [Op::Create(CHUNK, 1)].into_iter().chain(writes) {
        model.apply(&op);
        w.run(&shard, op).expect("works");
    }
    (w, shard, model)
}

fn read(w: &World, shard: &TestShard, view: View) {
    let (sender, result) = oneshot();
    shard.clone().start_read(CHUNK, 0..8, view, |_, read| sender.send(read));
    w.rt.block_on(result).expect("completes").expect("good");
}

fn settle(w: &World) {
    w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
}

/// Makes the extent due without a read, so that faults meet only the defragmentation.
fn make_due(shard: &TestShard) {
    (0..2).for_each(|_| shard.inner().state.borrow_mut().fragmented.note(CHUNK, 0..8));
    shard.inner().background.notify();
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
