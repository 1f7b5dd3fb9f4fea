//! What a steady load notices of the work that daemons do beside it: scrubbing, snapshots, and compaction, with the
//! checkpoints that belong to writing.
//!
//! The machine's own rare stalls decide a 99.9th percentile, and a longer measurement meets more of them. So all
//! measurements are equally long, and they take turns.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::load::latency::Percentiles;
use levee_harness::load::{self, LoadOptions, Pattern, Stop, Until};
use levee_harness::options::{Place, say, seconds};
use levee_harness::spread::Spread;
use levee_proto::units::{parse_size, show_size};
use serde::Serialize;

use crate::figures;
use crate::foreground::Foreground;

/// Asked: the 99.9th percentile beside any of it, over that of the load alone.
pub const ASKED: f64 = 2.0;

const VOLUME: &str = "vol";
const GATEWAY: &str = "node-1";
const NODES: usize = 3;
/// Of the volume, for each node's disk.
const DISK_SIZES: u64 = 4;
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(250);
/// Of the load, within its warm-up.
const HEAD_START: Duration = Duration::from_millis(500);
/// Load that uses up a disk's free room.
const OVERWRITE: Duration = Duration::from_secs(5);
const OVERWRITE_DEPTH: usize = 32;
const BLOCK: usize = 4 << 10;

#[derive(Clone, Debug, Args)]
#[command(mut_arg("base_port", |port| port.default_value("18900")))]
pub struct UpkeepOptions {
    #[command(flatten)]
    pub place: Place,
    /// Size of the volume, all of it written; the directory needs twelve times as much
    #[arg(long, default_value = "1G", value_parser = parse_size, value_name = "SIZE")]
    pub size: u64,
    /// Seconds of each measurement
    #[arg(long, default_value = "10", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Number of rounds; results are medians
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub rounds: u32,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/upkeep.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// The file that a run leaves. Latencies are those of the load in each round, microseconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Figures {
    pub size: u64,
    /// Requests per second.
    pub pace: f64,
    pub alone: Vec<Percentiles>,
    pub scrubbing: Vec<Percentiles>,
    /// While snapshots are taken and deleted, a few each second.
    pub snapshots: Vec<Percentiles>,
    /// On disks whose log has been written to its end: room comes from compaction only.
    pub compacting: Vec<Percentiles>,
}

/// Measures, writes the file, and returns the table for people.
pub fn run(options: &UpkeepOptions) -> Result<String> {
    ensure!(options.size.is_multiple_of(1 << 20) && options.size > 0, "--size must be a multiple of 1M");
    say("starting a cluster and writing a volume");
    let disk_size = options.size * DISK_SIZES;
    let shape = Shape::new(options.place.base_port, NODES, disk_size);
    let cluster = Cluster::create_shaped(&options.place.dir.join("cluster"), &shape)?;
    cluster.create_volume(VOLUME, options.size)?;
    let socket = cluster.attach_at(VOLUME, GATEWAY)?.socket;
    load::fill(&socket, options.size)?;
    let load = Foreground::new(&socket, options.size)?;
    let mut figures = Figures { size: options.size, pace: load.pace, ..Figures::default() };
    for round in 1..=options.rounds {
        say(&format!("round {round} of {}: alone, beside scrubbing, beside snapshots", options.rounds));
        figures.alone.push(load.run_for(options.time)?.latency_us);
        figures.scrubbing.push(beside(&load, options.time, || scrub(&cluster))?);
        figures.snapshots.push(beside(&load, options.time, || take_and_delete(&cluster))?);
    }
    // This cannot be undone, so it comes last.
    say("writing until the disks have to be compacted");
    let mut written = 0.0;
    while written < disk_size as f64 {
        let report = load::run(&overwrite(&socket, options.size)).context("writing at random")?;
        written += report.iops * OVERWRITE.as_secs_f64() * BLOCK as f64;
    }
    for _ in 0..options.rounds {
        figures.compacting.push(load.run_for(options.time)?.latency_us);
    }
    cluster.destroy()?;
    figures::write(&options.out, &figures)?;
    Ok(show(&figures))
}

/// Measures the load while `work` is repeated. Its last repetition may go on after the load has ended.
fn beside(load: &Foreground, time: Duration, work: impl Fn() -> Result<()> + Sync) -> Result<Percentiles> {
    let stop = Stop::default();
    std::thread::scope(|scope| {
        let worker = scope.spawn(|| {
            // Without a guest, background work would not hold back.
            std::thread::sleep(HEAD_START);
            while !stop.is_told() {
                work()?;
            }
            Ok(())
        });
        let report = load.run_for(time);
        stop.tell();
        worker.join().unwrap_or_else(|_| bail!("the thread beside the load panicked"))?;
        Ok(report?.latency_us)
    })
}

/// Has all copies read, to the end.
fn scrub(cluster: &Cluster) -> Result<()> {
    let gateway = cluster.api()?.daemon(GATEWAY)?;
    let answer = gateway.ask("POST", &format!("/v1/volumes/{VOLUME}/scrub"), "", Duration::from_secs(600))?;
    ensure!(answer.status == 200, "scrubbing was refused: {}", answer.text());
    Ok(())
}

fn take_and_delete(cluster: &Cluster) -> Result<()> {
    let name = format!("{VOLUME}@beside");
    cluster.snapshot(&name)?;
    std::thread::sleep(SNAPSHOT_PAUSE);
    cluster.delete_snapshot(&name)
}

fn overwrite(socket: &std::path::Path, area: u64) -> LoadOptions {
    LoadOptions {
        area: Some(area),
        ..LoadOptions::new(socket, Pattern::Randwrite, OVERWRITE_DEPTH, Until::Elapsed(OVERWRITE))
    }
}

fn show(f: &Figures) -> String {
    let mut out = format!(
        "Guests on a volume of {}: 4 KiB at random, half reads, {:.0} requests per second\n",
        show_size(f.size),
        f.pace
    );
    let Some(alone) = Spread::of(f.alone.iter().map(|p| p.p999)) else { return out };
    for (name, rounds) in [
        ("alone", &f.alone),
        ("beside scrubbing", &f.scrubbing),
        ("beside snapshots", &f.snapshots),
        ("beside compaction", &f.compacting),
    ] {
        let of = |figure: fn(&Percentiles) -> f64| Spread::of(rounds.iter().map(figure));
        let (Some(p50), Some(p99), Some(p999)) = (of(|p| p.p50), of(|p| p.p99), of(|p| p.p999)) else { continue };
        let (p50, p99, Spread { median, min, max, .. }, ratio) =
            (p50.median, p99.median, p999, p999.median / alone.median);
        let _ = writeln!(
            out,
            "  {name:<18} p50 {p50:>6.0} us, p99 {p99:>6.0}, p99.9 {median:>7.0} ({min:.0} to {max:.0}): {ratio:.2} of \
             alone (asked: {ASKED})"
        );
    }
    out
}
