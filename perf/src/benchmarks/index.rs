//! How much memory a daemon takes whose disk was written in small random blocks, and how soon it serves after a crash.
//!
//! Every block holds one repeated byte. A zram device stores nothing of such blocks, so hundreds of GiB fit into a few
//! of memory: see `perf/scripts/bench-index`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Tag};
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::limits::SLOTS_PER_QUEUE;
use levee_harness::options::{Place, say};
use levee_harness::process::{self, Daemon};
use levee_harness::rng::Rng;
use levee_proto::BLOCK_SIZE;
use levee_proto::units::{parse_size, show_size};
use serde::Serialize;

use crate::figures;

/// Asked: bytes of memory of a daemon with an empty disk, and one more for so many that were written.
const ASKED_BASE: u64 = 150 << 20;
const ASKED_SHARE: u64 = 1024;

const VOLUME: &str = "vol";
const NODE: &str = "node-1";
/// The node's own first disk, which takes no data.
const FIRST_DISK: u64 = 1 << 30;
const QUEUES: usize = 4;
/// Each block of so many, 256 MiB, is written once before the next ones are. Otherwise most writes would leave an
/// outdated page of the index in the log, and those do take the device's memory.
const WINDOW: u64 = 1 << 16;
/// Odd, so that its multiples reach every block of a window.
const STRIDE: u64 = 40_503;
/// One in so many blocks is written again after the snapshot.
const REWRITTEN: u64 = 8;
/// Writes anywhere in the volume that follow.
const SCATTERED: usize = 200_000;
const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, Args)]
pub struct IndexOptions {
    #[command(flatten)]
    pub place: Place,
    /// An empty block device, a third larger than --size; it is formatted
    #[arg(long, value_name = "PATH")]
    pub disk: PathBuf,
    /// Size of the volume, all of it written
    #[arg(long, default_value = "200G", value_parser = parse_size, value_name = "SIZE")]
    pub size: u64,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/index.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// The daemon's resident memory at one moment, and the data that its disk held, bytes.
#[derive(Clone, Debug, Serialize)]
struct Stage {
    name: &'static str,
    memory: u64,
    stored: u64,
}

/// The file that a run leaves.
#[derive(Clone, Debug, Serialize)]
struct Figures {
    stages: Vec<Stage>,
    /// From the start of a daemon that was killed to the answer of a read: before the writes all over the volume.
    restart_s: f64,
    /// The same after them, when every write in the log has changed another page of the index.
    worst_restart_s: f64,
}

/// Measures, writes the file, and returns the table for people.
pub fn run(options: &IndexOptions) -> Result<String> {
    let blocks = options.size / BLOCK_SIZE as u64;
    ensure!(options.size > 0 && options.size.is_multiple_of(1 << 30), "--size must be a multiple of 1G");
    let (cluster, socket) = start(options)?;
    let mut guest = Guest::connect(&socket)?;
    let stage = |name, stored| anyhow::Ok(Stage { name, memory: process::memory(daemon(&cluster)?.pid)?, stored });
    let mut stages = vec![stage("empty", 0)?];

    let windows = |each: u64| (0..blocks).step_by(WINDOW as usize).flat_map(move |first| shuffled(first, each));
    guest.write("writing the volume", windows(WINDOW), blocks)?;
    stages.push(stage("written", options.size)?);
    cluster.snapshot(&format!("{VOLUME}@first"))?;
    guest.write("writing after a snapshot", windows(WINDOW / REWRITTEN), blocks / REWRITTEN)?;
    let stored = options.size + options.size / REWRITTEN;
    stages.push(stage("written again after a snapshot", stored)?);
    let restart_s = restart(&cluster, &mut guest)?;
    let mut rng = Rng::new(1);
    guest.write("writing all over it", (0..SCATTERED).map(|_| rng.below(blocks)), SCATTERED as u64)?;
    stages.push(stage("written all over", stored)?);
    let worst_restart_s = restart(&cluster, &mut guest)?;
    drop(guest);
    cluster.destroy()?;
    let figures = Figures { stages, restart_s, worst_restart_s };
    figures::write(&options.out, &figures)?;
    Ok(show(&figures))
}

/// One node that keeps a volume on the device, and the volume's socket.
fn start(options: &IndexOptions) -> Result<(Cluster, PathBuf)> {
    let disk = options.disk.display().to_string();
    let shape = Shape { allow_format: Some(disk.clone()), ..Shape::new(options.place.base_port, 1, FIRST_DISK) };
    let cluster = Cluster::create_shaped(&options.place.dir.join("cluster"), &shape)?;
    let first = cluster.disk_of(NODE)?["id"].to_string();
    cluster.levee(&["disk", "add", NODE, &disk, "--format", "--class", "ssd"])?;
    cluster.levee(&["disk", "weight", &first, "0"])?;
    cluster.levee(&["volume", "create", VOLUME, "--copies", "1", "--size", &options.size.to_string()])?;
    let socket = cluster.attach_at(VOLUME, NODE)?.socket;
    Ok((cluster, socket))
}

fn daemon(cluster: &Cluster) -> Result<Daemon> {
    cluster.daemons()?.into_iter().find(Daemon::is_storage).context("the storage daemon has ended")
}

/// So many blocks of the window that begins at `first`, each far from the one before.
fn shuffled(first: u64, count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |n| first + n * STRIDE % WINDOW)
}

/// Seconds from the start of a daemon that was killed until it has answered a read.
fn restart(cluster: &Cluster, guest: &mut Guest) -> Result<f64> {
    say("killing and starting the daemon");
    daemon(cluster)?.kill_and_wait()?;
    let begun = Instant::now();
    let read = Operation::Read { offset: 0, len: BLOCK_SIZE };
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| guest.carry_out([read].into_iter()).map(|()| begun.elapsed().as_secs_f64()));
        cluster.up_only(&[NODE])?;
        reader.join().unwrap_or_else(|_| anyhow::bail!("the thread that reads panicked"))
    })
}

struct Guest(FrontEnd);

impl Guest {
    fn connect(socket: &Path) -> Result<Guest> {
        let options = FrontEndOptions { socket: socket.into(), queues: QUEUES, max_data: BLOCK_SIZE };
        let front = FrontEnd::connect(options)?;
        for (queue, slot) in (0..QUEUES).flat_map(|queue| (0..SLOTS_PER_QUEUE).map(move |slot| (queue, slot))) {
            front.put_data(Tag { queue, slot }, 0, &[0x5a; BLOCK_SIZE]);
        }
        Ok(Guest(front))
    }

    /// Writes `count` blocks, and tells of each tenth.
    fn write(&mut self, what: &str, mut blocks: impl Iterator<Item = u64>, count: u64) -> Result<()> {
        let write = |block| Operation::Write { offset: block * BLOCK_SIZE as u64, len: BLOCK_SIZE };
        for tenth in 0..10 {
            say(&format!("{what}: {} %", tenth * 10));
            self.carry_out(blocks.by_ref().take(count.div_ceil(10) as usize).map(write))?;
        }
        Ok(())
    }

    fn carry_out(&mut self, operations: impl Iterator<Item = Operation>) -> Result<()> {
        let (mut operations, mut in_flight) = (operations.peekable(), 0);
        let (mut done, mut last_answer) = (Vec::new(), Instant::now());
        while in_flight > 0 || operations.peek().is_some() {
            while let Some(tag) = (0..QUEUES).find_map(|queue| self.0.free_slot(queue))
                && let Some(operation) = operations.next()
            {
                self.0.submit(tag, operation, levee_frontend::Shape::default());
                in_flight += 1;
            }
            self.0.kick();
            self.0.poll(Duration::from_millis(10), &mut done)?;
            for completion in done.drain(..) {
                ensure!(completion.status == 0, "a request failed");
                (in_flight, last_answer) = (in_flight - 1, Instant::now());
            }
            ensure!(last_answer.elapsed() < PATIENCE, "requests are not answered: is --disk large enough?");
        }
        Ok(())
    }
}

fn show(figures: &Figures) -> String {
    let stages = figures.stages.iter().map(|&Stage { name, memory, stored }| {
        let [memory, asked] = [memory, ASKED_BASE + stored / ASKED_SHARE].map(|bytes| bytes >> 20);
        format!("  {name:<32} {:>8} stored {memory:>5} MiB (asked: {asked})\n", show_size(stored))
    });
    let (stages, Figures { restart_s, worst_restart_s, .. }) = (stages.collect::<String>(), figures);
    format!(
        "Memory of the daemon\n{stages}First read after a crash: {restart_s:.2} s; amid writes all over the volume: \
         {worst_restart_s:.2} s (asked: 2)\n"
    )
}
