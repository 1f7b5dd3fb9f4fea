//! A shard that is full to the last block: what takes no space always works, what is freed comes back soon, and
//! power may fail at any moment.

use super::crash::{Generator, one_life};
use super::world::*;
use crate::ports::{Disk, Runtime};
use crate::store::survey::{Kind, kind_by_magic};
use crate::store::*;
use levee_proto::{ChunkId, Fence, ReplicaId, Version};
use levee_testing::CrashStyle;
use proptest::prelude::*;
use std::time::Duration;
use zerocopy::IntoBytes;

/// The shard holds about 2,300 blocks.
const SMALL: u32 = 13;
/// Of each of four chunks: a little more than there is room for.
const BLOCKS: u64 = 600;
/// In which freed space is to be of use again. Virtual time: disks take none of it.
const SOON: Duration = Duration::from_secs(1);

/// Writes the chunks one after the other until nothing fits any more.
fn fill(w: &World, shard: &TestShard, g: &mut Generator, model: &mut Model) {
    let mut do_it = |op: Op| {
        let done = w.run(shard, op.clone());
        match done {
            Ok(()) => model.apply(&op),
            Err(e) => assert_eq!(e, StoreError::Full),
        }
    };
    for c in 0..4 {
        let chunk = ChunkId(11 + c);
        g.next_replica += 1;
        do_it(Op::Create(chunk, g.next_replica));
        for block in 0..BLOCKS as u32 {
            g.counter += 1;
            let n = (g.counter * 1000) << 8;
            do_it(Op::Write { chunk, version: 1, seq: seq(g.epoch, g.counter), block, count: 1, n });
        }
    }
    let usage = shard.usage();
    assert!(usage.used + 4096 > usage.capacity, "{usage:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_full_shard_loses_nothing_and_never_stalls(
        seed in any::<u64>(),
        ops in 1u32..500,
        powers in proptest::collection::vec(1u64..1500, 1..4),
    ) {
        let w = World::sized(seed, SMALL);
        let mut g = Generator { snapshots: seed % 2 == 0, ..Generator::new(seed, BLOCKS) };
        let mut model = Model::default();
        fill(&w, &w.open(), &mut g, &mut model);
        w.crash(CrashStyle::LoseAll);
        for power in powers {
            model = one_life(&w, &mut g, model, ops, power, CrashStyle::Random);
        }
    }
}

fn full(seed: u64) -> (World, TestShard, Generator, Model) {
    let w = World::sized(seed, SMALL);
    let shard = w.open();
    let (mut g, mut model) = (Generator::new(seed, BLOCKS), Model::default());
    fill(&w, &shard, &mut g, &mut model);
    (w, shard, g, model)
}

/// Does it, which must not take long.
fn soon(w: &World, shard: &TestShard, model: &mut Model, op: Op) {
    let begin = w.rt.now();
    assert_eq!(w.run(shard, op.clone()), Ok(()), "{op:?}");
    assert!(w.rt.now() - begin < SOON, "{op:?} took {:?}", w.rt.now() - begin);
    model.apply(&op);
}

#[test]
fn what_takes_no_space_works_for_ever() {
    let (w, shard, mut g, mut model) = full(1);
    let before = w.disk.bytes_written();
    for i in 0..3000u32 {
        g.counter += 1;
        let (seq, block) = (seq(1, g.counter), i * 7 % 500);
        let chunk = ChunkId(11 + u64::from(i % 3));
        let point = shard.replica(chunk).map(|r| CommitPoint { chunk, replica: r.replica, seq: r.max_seq });
        let op = match i % 7 {
            0 => Op::Fence(i),
            1 => Op::Commit { epoch: 1, point: point.expect("there") },
            // Discards of what was never written take no data either.
            2 => Op::Zero { chunk, version: 1, seq, block: 1000 + i * 4, count: 200 },
            3 => Op::Repair { chunk, epoch: 1, version: 1, block: 15_000 + block, seq, to: None },
            _ => Op::Write { chunk, version: 1, seq, block, count: 20, n: g.counter << 20 },
        };
        soon(&w, &shard, &mut model, op);
    }
    assert!(w.disk.bytes_written() - before > 2 * w.disk.size(), "the log went round");
    w.assert_state(&shard, &model);
    w.crash(CrashStyle::LoseAll);
    w.assert_state(&w.open(), &model);
}

#[test]
fn what_is_freed_is_of_use_again_soon() {
    let (w, shard, mut g, mut model) = full(2);
    let extra = |g: &mut Generator, block, count| {
        g.counter += 1;
        Op::Write { chunk: ChunkId(11), version: 1, seq: seq(2, g.counter), block, count, n: g.counter << 20 }
    };
    for round in 0..6 {
        let more = extra(&mut g, 2000 + round * 600, 250);
        assert_eq!(w.run(&shard, more.clone()), Err(StoreError::Full));
        let used = shard.usage().used;
        if round % 2 == 0 {
            let chunk = ChunkId(12);
            let replica = shard.replica(chunk).expect("there").replica.0;
            soon(&w, &shard, &mut model, Op::Delete(chunk, replica));
            assert!(shard.usage().used < used - 4096 * 300);
            soon(&w, &shard, &mut model, Op::Create(chunk, replica + 1));
            for block in (0..600).step_by(100) {
                g.counter += 1;
                let seq = seq(2, g.counter);
                soon(
                    &w,
                    &shard,
                    &mut model,
                    Op::Write { chunk, version: 1, seq, block, count: 100, n: g.counter << 20 },
                );
            }
            g.counter += 1;
        } else {
            g.counter += 1;
            let seq = seq(2, g.counter);
            let (chunk, block) = [(13, 0), (13, 250), (11, 0)][round as usize / 2];
            soon(&w, &shard, &mut model, Op::Zero { chunk: ChunkId(chunk), version: 1, seq, block, count: 250 });
            soon(&w, &shard, &mut model, more);
        }
    }
    w.assert_state(&shard, &model);
    w.crash(CrashStyle::LoseAll);
    w.assert_state(&w.open(), &model);
}

/// Fills what is left of the shard with blocks of a newer version, as after a snapshot. Returns how many fit.
fn fill_version(w: &World, shard: &TestShard, g: &mut Generator, model: &mut Model, version: u32) -> u32 {
    let fits = |n: &u32| {
        g.counter += 1;
        let (chunk, block) = (ChunkId(11 + u64::from(n % 2)), n / 2);
        let op = Op::Write { chunk, version, seq: seq(1, g.counter), block, count: 1, n: g.counter << 20 };
        let done = w.run(shard, op.clone());
        assert!(matches!(done, Ok(()) | Err(StoreError::Full)), "{done:?}");
        done.inspect(|()| model.apply(&op)).is_ok()
    };
    (0..).take_while(fits).count() as u32
}

/// Each way of freeing space starts on a shard that has no block left, and all that it frees can be written again.
#[test]
fn discards_prunes_and_deletions_free_space_on_a_full_shard() {
    for seed in [4, 5] {
        let (w, shard, mut g, mut model) = full(seed);
        let replica = |chunk| shard.replica(chunk).expect("there");
        g.counter += 1;
        let discard = Op::Zero { chunk: ChunkId(13), version: 1, seq: seq(1, g.counter), block: 0, count: 400 };
        soon(&w, &shard, &mut model, discard);
        assert_eq!(fill_version(&w, &shard, &mut g, &mut model, 2), 400);

        soon(&w, &shard, &mut model, Op::Fence(2));
        for chunk in [ChunkId(11), ChunkId(12)] {
            let ReplicaMeta { replica, max_seq, .. } = replica(chunk);
            soon(&w, &shard, &mut model, Op::Adopt(2, chunk));
            let point = CommitPoint { chunk, replica, seq: max_seq };
            soon(&w, &shard, &mut model, Op::Commit { epoch: 2, point });
            soon(&w, &shard, &mut model, Op::Seal { epoch: 2, seal: Seal { chunk, replica, version: Version(1) } });
            let drops = (0..200).map(|block| ((block, 1), model.chunks[&chunk].2[&(block, 1)].0)).collect();
            soon(&w, &shard, &mut model, Op::Prune { chunk, replica, epoch: 2, keep: vec![newest()], drops });
        }
        assert_eq!(fill_version(&w, &shard, &mut g, &mut model, 3), 400);

        let ReplicaMeta { chunk, replica, data_entries, .. } = replica(ChunkId(14));
        soon(&w, &shard, &mut model, Op::Delete(chunk, replica.0));
        assert!(data_entries > 0);
        assert_eq!(fill_version(&w, &shard, &mut g, &mut model, 4), data_entries);
        w.crash(CrashStyle::Random);
        w.assert_state(&w.open(), &model);
    }
}

/// Everything deleted, everything is there again.
#[test]
fn an_emptied_shard_has_all_its_room() {
    let (w, shard, _, _) = full(3);
    for round in 0..3 {
        for r in shard.all_replicas() {
            w.rt.block_on(shard.delete_replica(r.chunk, r.replica)).expect("deletes");
        }
        assert_eq!(shard.usage().used, 0);
        let mut g =
            Generator { epoch: 2 + round, next_replica: 100 * u64::from(round + 1), ..Generator::new(3, BLOCKS) };
        w.rt.block_on(shard.set_fence(VOLUME, Fence(g.epoch))).expect("fences");
        let mut model = Model { fence: g.epoch, ..Model::default() };
        fill(&w, &shard, &mut g, &mut model);
        w.assert_state(&shard, &model);
    }
    assert!(shard.replica(ChunkId(11)).is_some_and(|r| r.replica > ReplicaId(300)));
}

/// Overwrites `count` runs of blocks in the first chunk.
fn overwrite(w: &World, shard: &TestShard, g: &mut Generator, model: &mut Model, count: u64) {
    for _ in 0..count {
        g.counter += 1;
        let block = g.rng.below(BLOCKS - 200) as u32;
        let op = Op::Write { chunk: CHUNK, version: 1, seq: seq(1, g.counter), block, count: 200, n: g.counter << 20 };
        soon(w, shard, model, op);
    }
}

fn roots(w: &World) -> Vec<root::Root> {
    w.rt.block_on(root::read_all(&w.disk, &w.sb.shard(0).unwrap())).unwrap()
}

/// Opens the shard and writes a checkpoint, which must own the segments that its root names.
fn open_and_checkpoint(w: &World) -> TestShard {
    let shard = w.open();
    w.rt.block_on(shard.checkpoint()).unwrap();
    let newest = roots(w).remove(0);
    for segment in newest.segments {
        assert_eq!(
            shard.inner().state.borrow().segments.state(segment),
            segments::State::Checkpoint(newest.checkpoint)
        );
    }
    shard
}

/// Short of space, a checkpoint takes a segment that the older root still names. After a crash in it, the next
/// checkpoint may take that segment again, and must keep it when the older root is replaced.
#[test]
fn a_checkpoint_keeps_a_segment_that_the_older_root_names() {
    let (w, mut g, mut model) = (World::new(2), Generator::new(2, BLOCKS), Model::default());
    let geometry = w.sb.shard(0).unwrap();
    let shard = w.open();
    soon(&w, &shard, &mut model, Op::Create(CHUNK, 1));
    (0..2).for_each(|_| w.rt.block_on(shard.checkpoint()).unwrap());
    let mut taken_again = 0;
    for _ in 0..6 {
        w.crash(CrashStyle::Random);
        let [newest, older] = &roots(&w)[..] else { panic!("a root is missing") };
        let header = layout::SegmentHeader::new(&geometry, layout::SegmentUse::Checkpoint, newest.checkpoint + 1, 0);
        w.disk.edit(geometry.segment_pos(older.segments[0]), size_of_val(&header), |b| {
            b.copy_from_slice(header.as_bytes())
        });
        let shard = open_and_checkpoint(&w);
        taken_again += u32::from(roots(&w)[0].segments == older.segments);
        overwrite(&w, &shard, &mut g, &mut model, 1);
    }
    assert!(taken_again > 0);
    w.crash(CrashStyle::Random);
    w.assert_state(&w.open(), &model);
}

#[test]
fn crashes_in_checkpoints_and_in_recoveries_lose_nothing() {
    let (w, mut shard, mut g, mut model) = full(2);
    for _ in 0..40 {
        let count = g.rng.below(4);
        overwrite(&w, &shard, &mut g, &mut model, count);
        w.disk.power_off_after(1 + g.rng.below(6));
        w.rt.run_until(shard.checkpoint(), || w.disk.is_off());
        w.crash(CrashStyle::Random);
        w.disk.power_off_after(g.rng.below(4));
        w.rt.run_until(Shard::open(w.disk.clone(), w.rt.clone(), &w.sb, 0, w.index), || w.disk.is_off());
        w.crash(CrashStyle::Random);
        shard = open_and_checkpoint(&w);
    }
    w.assert_state(&shard, &model);
}

/// The root write may be torn, or its sector may go bad, so it must replace the root whose checkpoint is unusable.
#[test]
fn the_root_that_recovery_fell_back_to_is_not_overwritten() {
    let (w, mut g, mut model) = (World::new(2), Generator::new(2, BLOCKS), Model::default());
    let geometry = w.sb.shard(0).unwrap();
    let shard = w.open();
    soon(&w, &shard, &mut model, Op::Create(CHUNK, 1));
    for _ in 0..2 {
        overwrite(&w, &shard, &mut g, &mut model, 1);
        w.rt.block_on(shard.checkpoint()).unwrap();
    }
    w.crash(CrashStyle::LoseAll);
    let [newest, older] = &roots(&w)[..] else { panic!("a root is missing") };
    w.disk.flip_bit(geometry.segment_pos(newest.segments[0]) + 4096 + 50, 1);
    assert!(w.try_open().expect("opens").1.fell_back);
    w.crash(CrashStyle::LoseAll);
    let now = roots(&w);
    assert_eq!(now[1].checkpoint, older.checkpoint);
    w.disk.make_unreadable(geometry.root_pos((now[0].sequence % 2) as usize));
    w.assert_state(&w.open(), &model);
}

/// Each start writes one batch into a new segment, until only the reserve is left. The first checkpoint takes one of
/// those segments, and crashes interrupt the compaction that gets the last.
#[test]
fn a_crash_loop_does_not_use_up_the_reserve() {
    const RUN: u32 = limits::MAX_MOVE_BLOCKS as u32 + 1;
    const RUNS: u32 = 10;
    // A block always gets the same content, so it does not matter which of the writes survive.
    let write = |counter: u32, run: u32| {
        let (seq, block) = (seq(1, counter.into()), run % RUNS * RUN);
        Op::Write { chunk: CHUNK, version: 1, seq, block, count: RUN, n: block.into() }
    };
    for seed in 0..16 {
        let (w, mut model) = (World::sized(seed, 12), Model::default());
        let shard = w.open();
        soon(&w, &shard, &mut model, Op::Create(CHUNK, 1));
        (0..RUNS).for_each(|run| soon(&w, &shard, &mut model, write(1 + run, run)));
        w.crash(CrashStyle::Random);
        for life in 0..24 {
            // Log and checkpoint race after a start, so the seeds try each combination of which one is interrupted.
            let in_checkpoint = life < 6 && seed >> (life % 3) & 1 == 1;
            let is_fatal = move |block: &[u8]| match in_checkpoint {
                true => kind_by_magic(block) == Kind::Checkpoint,
                false => block.starts_with(b"LVBA"),
            };
            w.disk.power_off_at_write(if life < 6 { 1 } else { u64::from(life % 3) }, is_fatal);
            let work = async {
                let (shard, _) = Shard::open(w.disk.clone(), w.rt.clone(), &w.sb, 0, w.index).await?;
                if life == 6 {
                    // Without a request that waits, compaction moves a record at a time.
                    w.rt.sleep(SOON / 2).await;
                }
                shard.load(CHUNK, 0..RUNS * RUN).await?;
                write(100 + life, life * 3).issue(&shard).await
            };
            let end = w.rt.now() + SOON;
            let done = w.rt.run_until(work, || w.disk.is_off() || w.rt.now() > end);
            assert!(done == Some(Ok(())) || w.disk.is_off(), "seed {seed}, life {life}: the shard is stuck");
            w.crash(if life <= 6 { CrashStyle::LoseAll } else { CrashStyle::Random });
            w.disk.clear_faults();
        }
        let shard = w.open();
        soon(&w, &shard, &mut model, Op::Fence(9));
        let contents = |model: Model| model.chunks.into_values().flat_map(|c| c.2).map(|(key, (_, n))| (key, n));
        assert!(contents(w.state(&shard).expect("readable")).eq(contents(model)), "seed {seed}");
    }
}

#[test]
fn a_header_that_was_unreadable_does_not_void_a_continued_segment() {
    let (w, mut model) = (World::sized(0, 12), Model::default());
    let geometry = w.sb.shard(0).expect("there is one");
    let shard = w.open();
    soon(&w, &shard, &mut model, Op::Create(CHUNK, 1));
    w.crash(CrashStyle::LoseAll);
    // The next segment's header is written, and its first batch is not.
    w.run(&w.open(), write(1, 0, 1)).expect("writes");
    w.crash(CrashStyle::LoseAll);
    let recover = || w.rt.block_on(recovery::recover(&w.disk, &geometry, w.index)).expect("recovers");
    let later = geometry.segment_pos(recover().end.expect("the log is whole").segment);
    w.rt.block_on(w.disk.write(later + 4096, vec![0; 4096])).expect("writes");
    w.disk.make_unreadable(later);

    let mut found = recover();
    while found.state.segments.take_free().is_some() {}
    let end = found.end.expect("the first segment seems to be the last");
    w.rt.block_on(resume::reopen(&w.disk, &mut found.state, end, &found.garbled));
    assert!(found.state.open.is_some());
    assert_eq!(w.rt.block_on(w.disk.read(later, 4096)).expect("it was overwritten")[..], [0; 4096]);
}
