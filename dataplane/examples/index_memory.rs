//! What the index of a disk takes in memory, and how long a start takes: `make bench-index`.
//!
//! A shard is written 4 KiB at a time, in no order, on a disk that keeps what is not zero in a sparse file. So hundreds
//! of GiB take a few. The figures are of the process: index, buffers, and what the allocator keeps.

use levee_buffer::Bytes;
use levee_core::ports::{Disk, Runtime};
use levee_core::store::{self, NewReplica, Shard, Superblock};
use levee_proto::units::{counted, parse_size, show_size};
use levee_proto::wire::{BlockKind, Crcs};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, CHUNK_SIZE, ChunkId, ConfigNo, Epoch};
use levee_proto::{ReplicaId, Seq, Version, VolumeId};
use levee_testing::TestRuntime;
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::unix::fs::FileExt;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

/// Takes writes of zeros for done: what was never written reads as zeros, and nothing here is overwritten with them.
#[derive(Clone)]
struct SparseDisk(Rc<File>);

impl Disk for SparseDisk {
    type WriteBuf = Vec<u8>;
    type ReadBuf = Vec<u8>;

    fn alloc(&self, len: usize) -> Vec<u8> {
        vec![0; len]
    }

    async fn write(&self, pos: u64, buf: Vec<u8>) -> io::Result<()> {
        let zeros = [0; BLOCK_SIZE];
        let blocks = (pos..).step_by(BLOCK_SIZE).zip(buf.chunks(BLOCK_SIZE));
        for (at, block) in blocks.filter(|(_, block)| *block != zeros) {
            self.0.write_all_at(block, at)?;
        }
        Ok(())
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut asked = false;
        // As with any disk, others have their turn meanwhile: what is read in the background keeps nobody waiting.
        poll_fn(|cx| match std::mem::replace(&mut asked, true) {
            true => Poll::Ready(()),
            false => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        })
        .await;
        let mut buf = vec![0; len];
        self.0.read_exact_at(&mut buf, pos)?;
        Ok(buf)
    }

    fn needs_allocation(&self) -> bool {
        false
    }

    async fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

type BenchShard = Shard<SparseDisk, TestRuntime>;

async fn create(shard: &BenchShard, chunk: ChunkId) {
    let new = NewReplica {
        volume: VolumeId(1),
        chunk,
        replica: ReplicaId(chunk.0),
        config: ConfigNo::FIRST,
        adopted: Epoch(1),
    };
    shard.create_replica(new).await.expect("there is room");
}

/// Writes so many blocks of a chunk, far from each other one after the other.
async fn fill(shard: &BenchShard, rt: &TestRuntime, chunk: ChunkId, version: Version, blocks: u32) {
    let data = Bytes::from(vec![0; BLOCK_SIZE]);
    let crcs = Crcs::of(&data);
    let mut last = shard.flush();
    for i in 0..blocks {
        let counter = u64::from((version.0 - 1) * BLOCKS_PER_CHUNK + i) + 1;
        let (block, seq) = (i.wrapping_mul(6_365) % BLOCKS_PER_CHUNK, Seq::new(Epoch(1), counter));
        let (kind, crcs) = (BlockKind::Data, crcs.clone());
        let written = shard.write(chunk, kind, version, seq, block, 1, crcs, data.clone());
        if i % 128 == 127 {
            last = written;
            (&mut last).await.expect("there is room");
            // Time passes only while everybody waits, and what is done in the background waits for it now and then.
            rt.sleep(Duration::from_micros(100)).await;
        }
    }
    last.await.expect("there is room");
}

/// Bytes of memory that the process has.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
    line.split_whitespace().next().and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) << 10
}

fn report(what: &str, shard: &BenchShard, since: Instant) {
    let usage = shard.usage();
    let (time, all) = (since.elapsed().as_secs_f64(), show_size(resident()));
    println!("{what}: {time:.1} s, {all} of memory, {} of it entries of the index", show_size(usage.memory));
}

fn main() {
    let mut args = std::env::args().skip(1);
    let (Some(path), Some(data), Some(memory)) = (args.next(), args.next(), args.next()) else {
        eprintln!("usage: index_memory FILE DATA MEMORY, such as /tmp/disk 200G 200M");
        std::process::exit(2);
    };
    let (data, memory) = (parse_size(&data).expect("a size"), parse_size(&memory).expect("a size"));
    let file = File::options().read(true).write(true).create(true).truncate(true).open(&path).expect("can be made");
    let size = data * 3 / 2;
    file.set_len(size).expect("a sparse file");
    let (disk, rt) = (SparseDisk(Rc::new(file)), TestRuntime::new(1));
    let superblock: Superblock = rt.block_on(async {
        store::format(&disk, size, 1, [7; 16]).await.expect("formats");
        store::read_superblock(&disk).await.expect("was formatted")
    });
    let open = || rt.block_on(Shard::open(disk.clone(), rt.clone(), &superblock, 0)).expect("opens").0;
    let chunks = data / CHUNK_SIZE;
    let blocks = counted(data >> 12, "block", "blocks");
    println!("{blocks} of 4 KiB, written at random; the index may take {}", show_size(memory));
    let (shard, begin) = (open(), Instant::now());
    shard.limit_index(memory);
    for chunk in (1..=chunks).map(ChunkId) {
        rt.block_on(create(&shard, chunk));
        rt.block_on(fill(&shard, &rt, chunk, Version::FIRST, BLOCKS_PER_CHUNK));
    }
    report("written", &shard, begin);
    (1..=chunks).for_each(|chunk| rt.block_on(fill(&shard, &rt, ChunkId(chunk), Version(2), BLOCKS_PER_CHUNK / 8)));
    report("an eighth written again after a snapshot", &shard, begin);
    rt.abort_all();
    drop(shard);
    let begin = Instant::now();
    let shard = open();
    shard.limit_index(memory);
    report("started again after a crash", &shard, begin);
    rt.block_on(shard.read(ChunkId(1), 0, 1, &levee_proto::View::default())).expect("reads");
    report("first block read", &shard, begin);
    rt.abort_all();
    let _ = std::fs::remove_file(path);
}
