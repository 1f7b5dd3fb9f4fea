//! A start reads only what the roots and the segment list name, and still finds the whole log.

use super::world::*;
use crate::ports::Runtime;
use crate::store::layout::ShardGeometry;
use crate::store::root::{self, Root};
use crate::store::segment_list::SegmentList;
use levee_testing::CrashStyle;
use std::time::Duration;

const LARGE: u32 = 20_000;
/// Of 1 MiB, so two segments for every three.
const WRITES: u64 = 12;

fn geometry(w: &World) -> ShardGeometry {
    w.sb.shard(0).expect("exists")
}

fn roots(w: &World) -> Vec<Root> {
    w.rt.block_on(root::read_all(&w.disk, &geometry(w))).expect("a root")
}

/// Writes several segments, and leaves them to the replay.
fn write_log(w: &World, shard: &TestShard, model: &mut Model, round: u64) {
    for op in (0..WRITES).map(|i| write(round * WRITES + i + 1, (round * WRITES + i) as u32 * 256, 256)) {
        model.apply(&op);
        w.run(shard, op).expect("works");
    }
}

/// Two checkpoints, with log before, between and after them.
fn used(segments: u32, is_device: bool) -> (World, Model) {
    let (w, mut model) = (World::sized(2, segments), Model::default());
    if is_device {
        w.disk.become_device();
    }
    let shard = w.open();
    model.apply(&Op::Create(CHUNK, 1));
    w.run(&shard, Op::Create(CHUNK, 1)).expect("works");
    for round in 0..3 {
        write_log(&w, &shard, &mut model, round);
        if round < 2 {
            w.rt.block_on(shard.checkpoint()).expect("works");
        }
    }
    w.crash(CrashStyle::LoseAll);
    (w, model)
}

/// Opens the shard and checks its content; whether that took a read for each segment.
fn start_scans(w: &World, model: &Model) -> bool {
    let before = w.disk.reads();
    let (shard, report) = w.try_open().expect("opens");
    let reads = w.disk.reads() - before;
    assert!(report.lost_batches.is_empty() && report.damaged.is_empty(), "{report:?}");
    w.assert_state(&shard, model);
    w.crash(CrashStyle::LoseAll);
    reads >= u64::from(w.sb.segments)
}

#[test]
fn formatting_and_starting_do_not_take_longer_on_a_larger_disk() {
    let operations = |w: &World| w.disk.reads() + w.disk.writes();
    assert_eq!(operations(&World::sized(2, 100)), operations(&World::sized(2, LARGE)));
    for is_device in [false, true] {
        let (w, model) = used(LARGE, is_device);
        let before = w.disk.reads();
        let shard = w.open();
        assert!(w.disk.reads() - before < 100, "{} reads", w.disk.reads() - before);
        w.assert_state(&shard, &model);
    }
}

#[test]
fn an_outdated_copy_of_the_list_hides_nothing_and_a_damaged_one_costs_one_scan() {
    let (w, model) = used(500, true);
    let g = geometry(&w);
    let (stale, damaged) = (SegmentList::default().encode(&g), vec![0; 48]);
    let states = [None, Some(&stale), Some(&damaged)];
    let pairs = states.iter().flat_map(|first| states.map(|second| [*first, second]));
    for copies in pairs.filter(|copies| *copies != [Some(&stale); 2]) {
        let w = w.fork(CrashStyle::KeepAll, 1);
        for (copy, content) in (0..).zip(copies).filter_map(|(copy, content)| Some((copy, content?))) {
            w.disk.edit(g.list_pos(copy), content.len(), |b| b.copy_from_slice(content));
        }
        assert_eq!([start_scans(&w, &model), start_scans(&w, &model)], [copies.contains(&Some(&damaged)), false]);
    }
}

#[test]
fn a_damaged_root_is_replaced_soon_after_the_start() {
    let (w, model) = used(500, true);
    for slot in [0, 1, 1, 0] {
        w.disk.flip_bit(geometry(&w).root_pos(slot) + 30, 0);
        let _shard = w.open();
        w.rt.block_on(w.rt.sleep(Duration::from_secs(1)));
        w.crash(CrashStyle::LoseAll);
        assert_eq!(roots(&w).len(), 2);
        assert!(!start_scans(&w, &model));
    }
}

/// As release 0.2.0 leaves a disk: the log has gone on, the list has not, and the newest root lacks the flag.
#[test]
fn a_list_that_an_older_release_has_not_maintained_is_ignored() {
    let (w, model) = used(500, true);
    let (g, newest) = (geometry(&w), roots(&w).remove(0));
    w.rt.block_on(async {
        SegmentList::default().write(&w.disk, &g).await.expect("works");
        Root { has_list: false, starts: newest.starts + 1, ..newest.clone() }.write(&w.disk, &g).await.expect("works");
    });
    let without_newest = w.fork(CrashStyle::KeepAll, 1);
    without_newest.disk.flip_bit(g.root_pos((newest.sequence % 2) as usize) + 30, 0);
    assert!(start_scans(&without_newest, &model));
    for power in 500..560 {
        let w = w.fork(CrashStyle::KeepAll, power);
        w.disk.power_off_after(power);
        let open = crate::store::Shard::open(w.disk.clone(), w.rt.clone(), &w.sb, 0, u64::MAX);
        w.rt.run_until(open, || w.disk.is_off());
        w.crash(CrashStyle::Random);
        assert_eq!(w.open().replica(CHUNK).map(|replica| replica.entries), Some(3 * WRITES as u32 * 256));
    }
    assert_eq!([start_scans(&w, &model), start_scans(&w, &model)], [true, false]);
}

#[test]
fn a_fallback_to_a_root_that_the_list_does_not_cover_scans_the_disk() {
    let (w, model) = used(500, true);
    let (g, newest) = (geometry(&w), roots(&w).remove(0));
    let (all, _) = w.rt.block_on(SegmentList::read(&w.disk, &g));
    let segments = all.segments.iter().copied().filter(|segment| *segment >= newest.replay.segment).collect();
    let short = SegmentList { from_generation: newest.replay.generation, segments, ..all };
    w.rt.block_on(short.write(&w.disk, &g)).expect("works");
    assert!(!start_scans(&w.fork(CrashStyle::KeepAll, 1), &model));
    w.disk.flip_bit(g.segment_pos(newest.segments[0]) + 4096 + 50, 0);
    assert!(start_scans(&w, &model));
}

#[test]
fn a_shard_runs_without_a_list_if_there_is_no_space_for_one() {
    let (w, mut model) = used(500, false);
    let g = geometry(&w);
    (0..2).for_each(|copy| w.disk.edit(g.list_pos(copy), 48, |b| b.fill(0)));
    w.disk.limit_space(g.list_pos(1), Some(0));
    let recovered = w.rt.block_on(async {
        // The end of the log is written again, and has its space.
        let mut recovered = crate::store::recovery::recover(&w.disk, &g, u64::MAX).await.expect("recovers");
        crate::store::start::write_first_list(&w.disk, &mut recovered).await.expect("it is no error");
        recovered
    });
    assert!(recovered.state.listed.is_none() && !recovered.root.has_list);
    w.disk.limit_space(0, None);
    let shard = w.open();
    shard.inner().state.borrow_mut().listed = None;
    w.rt.block_on(shard.checkpoint()).expect("works");
    write_log(&w, &shard, &mut model, 3);
    w.crash(CrashStyle::LoseAll);
    assert!(start_scans(&w, &model));
}

#[test]
fn a_scan_does_not_search_what_was_on_the_disk_before() {
    let (w, model) = used(500, true);
    let g = geometry(&w);
    (100..500).for_each(|segment| w.disk.edit(g.segment_pos(segment), 8192, |b| b.fill(0xee)));
    (40..100).for_each(|segment| w.disk.edit(g.segment_pos(segment), 8192, |b| b.fill(0xff)));
    (0..2).for_each(|copy| w.disk.edit(g.list_pos(copy), 48, |b| b.fill(0)));
    let before = w.disk.reads();
    let shard = w.open();
    assert!(w.disk.reads() - before < 600, "{} reads", w.disk.reads() - before);
    w.assert_state(&shard, &model);
}

/// After discards, the end of the log may lie far behind the last header that is left.
#[test]
fn a_scan_searches_all_segments_that_an_outdated_list_knows_as_used() {
    let (w, model) = used(500, true);
    let (g, all) = (geometry(&w), roots(&w));
    let (list, _) = w.rt.block_on(SegmentList::read(&w.disk, &g));
    (0..list.used_below).for_each(|segment| w.disk.flip_bit(g.segment_pos(segment) + 20, 0));
    w.disk.flip_bit(g.root_pos((all[1].sequence % 2) as usize) + 30, 0);
    assert!(start_scans(&w, &model));
}
