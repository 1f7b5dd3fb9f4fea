//! How much memory a daemon takes whose disk was written in small random blocks, and how soon it serves after a crash.
//!
//! Every block holds one repeated byte. A zram device stores nothing of such blocks, so hundreds of GiB fit into a few
//! of memory: see `perf/scripts/bench-index`.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use levee_frontend::Operation;
use levee_harness::cluster::Cluster;
use levee_harness::limits::SLOTS_PER_QUEUE;
use levee_harness::options::{Place, say};
use levee_harness::process;
use levee_harness::rng::Rng;
use levee_proto::BLOCK_SIZE;
use levee_proto::units::{parse_size, show_size};
use serde::Serialize;

use crate::device::{self, Guest, NODE, VOLUME, daemon, shuffled};
use crate::figures;

/// Asked: bytes of memory of a daemon with an empty disk, and one more for so many that were written.
const ASKED_BASE: u64 = 150 << 20;
const ASKED_SHARE: u64 = 1024;

const QUEUES: usize = 4;
/// One in so many blocks is written again after the snapshot.
const REWRITTEN: u64 = 8;
/// Writes anywhere in the volume that follow.
const SCATTERED: usize = 200_000;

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
    let cluster = device::start(&options.place, &options.disk)?;
    let mut guest = Guest::connect(&device::attach(&cluster, options.size)?, QUEUES, SLOTS_PER_QUEUE)?;
    let stage = |name, stored| anyhow::Ok(Stage { name, memory: process::memory(daemon(&cluster)?.pid)?, stored });
    let mut stages = vec![stage("empty", 0)?];

    guest.write("writing the volume", shuffled(blocks, 1), blocks)?;
    stages.push(stage("written", options.size)?);
    cluster.snapshot(&format!("{VOLUME}@first"))?;
    guest.write("writing after a snapshot", shuffled(blocks, REWRITTEN), blocks / REWRITTEN)?;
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
