//! Shards that release 0.1.0 wrote.

use super::world::*;
use crate::store::convert::convert_roots;
use crate::store::layout::ShardGeometry;
use crate::store::limits::BLOCK;
use crate::store::root::{LogPosition, MAX_CHECKPOINT_SEGMENTS, Root, read_all};
use crate::store::*;
use levee_testing::{CrashStyle, MemDisk};

const STYLES: [CrashStyle; 3] = [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Random];

fn geometry(w: &World) -> ShardGeometry {
    w.sb.shard(0).expect("the only shard")
}

/// A killed shard with two checkpoints and a log behind them, and what it has acknowledged.
fn old_shard() -> (World, Model) {
    let w = World::new(2).in_format(1);
    let shard = w.open();
    w.run(&shard, Op::Create(CHUNK, 1)).expect("created");
    for n in 1..=9 {
        w.run(&shard, write(n, n as u32 * 3, 5)).expect("written");
        if n == 3 || n == 6 {
            w.rt.block_on(shard.checkpoint()).expect("a checkpoint");
        }
    }
    let model = w.state(&shard).expect("readable");
    w.crash(CrashStyle::KeepAll);
    let g = geometry(&w);
    (0..2).for_each(|slot| w.disk.edit(g.root_pos(slot), BLOCK, |block| to_old_layout(&g, block)));
    assert!(w.rt.block_on(read_all(&w.disk, &g)).is_err());
    (w, model)
}

/// Two roots whose segment lists span several sectors.
fn large_roots(w: &World, segments: usize) -> Vec<Root> {
    let g = geometry(w);
    let replay = LogPosition { segment: 3, generation: 5, offset: 8192, next_batch: 77, next_record: 900 };
    let root = |sequence: u64| Root {
        sequence,
        checkpoint: sequence,
        replay,
        pieces: 4,
        first_entries: 2,
        checkpoint_len: 65_536,
        log_gap: sequence == 9,
        has_list: false,
        starts: 0,
        segments: (0..segments as u32).map(|i| (i + sequence as u32) % SEGMENTS).collect(),
    };
    let roots = vec![root(9), root(8)];
    for root in &roots {
        w.rt.block_on(root.write(&w.disk, &g)).expect("written");
    }
    w.crash(CrashStyle::KeepAll);
    (0..2).for_each(|slot| w.disk.edit(g.root_pos(slot), BLOCK, |block| to_old_layout(&g, block)));
    roots
}

/// Runs `task` until the power fails after `operations`; false if it ended first.
fn is_interrupted(w: &World, operations: u64, task: impl Future) -> bool {
    w.disk.power_off_after(operations);
    w.rt.run_until(task, || w.disk.is_off()).is_none()
}

fn interrupt_conversion(w: &World, operations: u64) -> bool {
    is_interrupted(w, operations, convert_roots(&w.disk, &geometry(w)))
}

fn assert_converts_to(w: &World, roots: &[Root]) {
    let g = geometry(w);
    w.rt.block_on(convert_roots(&w.disk, &g)).expect("converts");
    w.crash(CrashStyle::LoseAll);
    assert_eq!(w.rt.block_on(read_all(&w.disk, &g)).expect("valid roots"), roots);
    assert_no_backup(w);
}

/// No old root comes back if both slots are damaged later.
fn assert_no_backup(w: &World) {
    let (w, g) = (w.fork(CrashStyle::LoseAll, 1), geometry(w));
    (0..2).for_each(|slot| w.disk.flip_bit(g.root_pos(slot), 0));
    assert_eq!(w.rt.block_on(convert_roots(&w.disk, &g)), Ok(0));
}

#[test]
fn an_old_shard_opens_and_is_converted_once() {
    let (w, model) = old_shard();
    let (shard, report) = w.try_open().expect("opens");
    assert!(report.is_clean() && report.to_string().contains("converted 2 roots of Levee 0.1.0"), "{report}");
    w.assert_state(&shard, &model);
    w.crash(CrashStyle::LoseAll);
    let (shard, report) = w.try_open().expect("opens");
    assert!(report.is_clean() && report.converted_roots == 0, "{report}");
    w.assert_state(&shard, &model);
}

#[test]
fn the_first_start_survives_a_power_failure_at_any_operation() {
    let (old, model) = old_shard();
    for operations in 0.. {
        let w = old.fork(CrashStyle::KeepAll, operations);
        if !is_interrupted(&w, operations, Shard::open(w.disk.clone(), w.rt.clone(), &w.sb, 0, u64::MAX)) {
            assert!(operations > 12, "the conversion alone has six writes and six syncs");
            return;
        }
        for style in STYLES {
            let after = w.fork(style, operations);
            after.assert_state(&after.open(), &model);
            assert_no_backup(&after);
        }
    }
}

#[test]
fn large_roots_survive_two_crashes_at_any_operations() {
    let old = World::new(2).in_format(1);
    let roots = large_roots(&old, MAX_CHECKPOINT_SEGMENTS);
    for (first, second) in (0..18).flat_map(|first| (0..18).map(move |second| (first, second))) {
        // `None`: only the process dies, so unsynced writes can still be lost by the second crash.
        for style in STYLES.map(Some).into_iter().chain([None]) {
            let w = old.fork(CrashStyle::KeepAll, first * 18 + second);
            assert!(interrupt_conversion(&w, first) || first > 12);
            w.rt.abort_all();
            match style {
                Some(style) => w.disk.crash(style),
                None => w.disk.kill(),
            }
            interrupt_conversion(&w, second);
            w.crash(CrashStyle::Random);
            assert_converts_to(&w, &roots);
        }
    }
}

#[test]
fn a_failed_write_or_sync_stops_the_conversion_and_loses_nothing() {
    let old = World::new(2).in_format(1);
    let roots = large_roots(&old, 500);
    for nth in 0..6 {
        for fail in [MemDisk::fail_write, MemDisk::fail_sync] {
            let w = old.fork(CrashStyle::KeepAll, nth);
            fail(&w.disk, nth);
            assert!(matches!(w.rt.block_on(convert_roots(&w.disk, &geometry(&w))), Err(StoreError::Failed(_))));
            // The retry has no power failure before it, so it reads what the failed sync left in the cache.
            w.rt.block_on(convert_roots(&w.disk, &geometry(&w))).expect("converts");
            w.crash(CrashStyle::Random);
            assert_converts_to(&w, &roots);
        }
    }
}

#[test]
fn a_damaged_old_root_is_not_converted() {
    let (old, model) = old_shard();
    for slot in 0..2 {
        let w = old.fork(CrashStyle::KeepAll, 1);
        w.disk.flip_bit(geometry(&w).root_pos(slot) + 48, 0);
        let (shard, report) = w.try_open().expect("the other root is enough");
        assert_eq!(report.converted_roots, 1);
        w.assert_state(&shard, &model);
    }
}

#[test]
fn a_root_that_does_not_fit_is_refused_unchanged() {
    let w = World::new(2).in_format(1);
    large_roots(&w, MAX_CHECKPOINT_SEGMENTS);
    // One more segment, number 0: the old layout had room for it.
    w.disk.edit(geometry(&w).root_pos(1), BLOCK, |block| {
        block[88..92].copy_from_slice(&(MAX_CHECKPOINT_SEGMENTS as u32 + 1).to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&block[..96]), &block[100..]);
        block[96..100].copy_from_slice(&crc.to_le_bytes());
    });
    let writes = w.disk.writes();
    let error = w.try_open().err().expect("refused").to_string();
    assert!(error.contains("too large to convert"), "{error}");
    assert_eq!(w.disk.writes(), writes);
}

#[test]
fn unreadable_roots_are_not_called_damaged() {
    let w = World::new(2).in_format(1);
    (0..2).for_each(|slot| w.disk.make_unreadable(geometry(&w).root_pos(slot)));
    let error = w.try_open().err().expect("refused").to_string();
    assert!(error.contains("a root cannot be read") && !error.contains("damaged"), "{error}");
}
