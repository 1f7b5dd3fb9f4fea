//! A disk that has grown keeps its data, and each shard uses its part of the new space.

use super::world::*;
use crate::store::limits::*;
use crate::store::*;
use levee_proto::ChunkId;
use levee_testing::{CrashStyle, MemDisk, TestRuntime};

const MIB: u64 = 1 << 20;

/// Two shards in the first 52 MiB of a larger disk.
fn world(seed: u64) -> World {
    let sb = Superblock { version: 3, ..Superblock::with_layout(52 * MIB, 2, [7; 16], SEGMENT, MIN_SEGMENTS) };
    let w = World { rt: TestRuntime::new(seed), disk: MemDisk::new(128 * MIB, seed), sb, index: u64::MAX };
    w.disk.allow_discards();
    w.rt.block_on(format_as(&w.disk, &w.sb)).unwrap();
    w
}

fn open(w: &World, number: u16) -> TestShard {
    let (shard, report) = w.rt.block_on(Shard::open(w.disk.clone(), w.rt.clone(), &w.sb, number, w.index)).unwrap();
    assert!(report.is_clean());
    shard
}

/// Adds a chunk to a shard, and writes to it until the shard is full. Returns how many blocks fit.
fn fill(w: &World, number: u16, model: &mut Model) -> u32 {
    let (shard, chunk) = (open(w, number), ChunkId(model.chunks.len() as u64 + 1));
    let n = |at: u32| (u64::from(number) << 40) + (chunk.0 << 20) + u64::from(at);
    let write =
        |at: u32| Op::Write { chunk, version: 1, seq: seq(1, 1 + u64::from(at)), block: at, count: 64, n: n(at) };
    let ops = [Op::Create(chunk, 1)].into_iter().chain((0..).step_by(64).map(write));
    let done = ops.take_while(|op| w.run(&shard, op.clone()).is_ok()).map(|op| model.apply(&op)).count();
    w.crash(CrashStyle::Random);
    (done as u32 - 1) * 64
}

#[test]
fn each_growth_adds_space_to_all_shards() {
    let (mut w, mut models) = (world(1), [Model::default(), Model::default()]);
    for size in [52, 90, 128] {
        if let Some(grown) = w.sb.grown(size * MIB).unwrap() {
            w.rt.block_on(grow(&w.disk, &grown)).unwrap();
            w.sb = w.rt.block_on(read_superblock(&w.disk)).unwrap();
            assert_eq!((&w.sb, w.sb.grown(size * MIB)), (&grown, Ok(None)));
        }
        (0..).zip(&mut models).for_each(|(number, model)| assert!(fill(&w, number, model) > 1500, "at {size} MiB"));
    }
    assert_eq!(w.sb.extensions, [10, 9]);
    (0..).zip(&models).for_each(|(number, model)| w.assert_state(&open(&w, number), model));
}

#[test]
fn a_growth_that_is_interrupted_leaves_the_old_size_or_the_new_one() {
    for (operations, seed) in (0..5).flat_map(|operations| (0..3).map(move |seed| (operations, seed))) {
        let w = world(seed);
        let grown = w.sb.grown(90 * MIB).unwrap().unwrap();
        w.disk.power_off_after(operations);
        let is_done = w.rt.run_until(grow(&w.disk, &grown), || w.disk.is_off()) == Some(Ok(()));
        w.crash(CrashStyle::Random);
        let found = w.rt.block_on(read_superblock(&w.disk)).unwrap();
        assert!(found == grown || (found == w.sb && !is_done));
    }
}

#[test]
fn a_damaged_list_of_extensions_is_noticed() {
    let w = world(1);
    let grown = w.sb.grown(90 * MIB).unwrap().unwrap();
    w.rt.block_on(grow(&w.disk, &grown)).unwrap();
    w.disk.flip_bit(84, 0);
    assert_eq!(w.rt.block_on(read_superblock(&w.disk)), Ok(grown));
    w.disk.flip_bit(4096 + 84, 0);
    assert_eq!(w.rt.block_on(read_superblock(&w.disk)), Err(FormatError::Damaged));
}

#[test]
fn growth_has_limits() {
    let sb = world(1).sb.clone();
    assert_eq!(Superblock { version: 2, ..sb.clone() }.grown(90 * MIB), Err(FormatError::TooOldToGrow(2)));
    let largest = sb.grown(u64::MAX).unwrap().unwrap();
    assert!(u64::from(largest.shard(1).unwrap().blocks()) <= MAX_SHARD_BLOCKS);
    let often = Superblock { extensions: vec![1; MAX_EXTENSIONS], ..sb };
    assert_eq!(often.grown(1 << 40), Err(FormatError::GrownTooOften(MAX_EXTENSIONS)));
}
