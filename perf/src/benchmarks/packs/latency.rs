//! The latency of reads from packs, and of writes while their chunk is packed.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use levee_harness::load::{self, LoadOptions, Pattern, Stop, Until};

use super::PackOptions;
use super::report::{Pair, Reads};
use super::rig::{DISK_SIZE, GATEWAY, NODES, PACKED, Rig, interleaved};

/// So many bytes at the start of a packed volume are in one fragment.
const ONE_FRAGMENT: u64 = 128 << 10;
/// Most paced writes in flight. The others wait, and that counts as their latency.
const PACED_DEPTH: usize = 64;

pub fn reads(options: &PackOptions) -> Result<Reads> {
    let rig = Rig::start(options, DISK_SIZE)?;
    // Every read is remote, and each of the other nodes has a fragment of each pack.
    rig.drain(&rig.cluster.disk_of(GATEWAY)?)?;
    let sockets = rig.create_pair(options.size, &[], &[])?;
    read_round(options, 0, &sockets, None)?;
    let (healthy_us, _) = read_rounds(options, &sockets, None)?;
    let holder = node_read_by(&rig, || read(options, &sockets.packed, Some(ONE_FRAGMENT)).map(drop))?;
    let victim = rig.cluster.daemons()?.into_iter().find(|daemon| daemon.name == holder);
    victim.with_context(|| format!("{holder} is not running"))?.kill_and_wait()?;
    read_round(options, 0, &sockets, None)?;
    let (one_down_us, _) = read_rounds(options, &sockets, None)?;
    let before = rig.counter("degraded_reads")?;
    let (degraded_us, requests) = read_rounds(options, &sockets, Some(ONE_FRAGMENT))?;
    let decoded = rig.counter("degraded_reads")?.saturating_sub(before);
    ensure!(decoded >= requests, "only {decoded} of {requests} reads were decoded without {holder}");
    rig.cluster.destroy()?;
    Ok(Reads { healthy_us, one_down_us, degraded_us })
}

/// The node whose disk does the most operations during `load`.
fn node_read_by(rig: &Rig, load: impl FnOnce() -> Result<()>) -> Result<String> {
    let nodes: Vec<String> = (1..=NODES).map(|number| format!("node-{number}")).collect();
    let operations = || -> Result<Vec<f64>> {
        nodes.iter().map(|node| rig.cluster.metric_sum(node, "levee_disk_operations_total")).collect()
    };
    let before = operations()?;
    load()?;
    let done = operations()?.into_iter().zip(before).map(|(after, before)| after - before);
    Ok(done.zip(&nodes).max_by(|a, b| a.0.total_cmp(&b.0)).context("there are no nodes")?.1.clone())
}

/// The mean latencies in each round, and the number of reads from the packed volume.
fn read_rounds(options: &PackOptions, sockets: &Pair<PathBuf>, area: Option<u64>) -> Result<(Vec<Pair<f64>>, u64)> {
    let rounds = (0..options.rounds).map(|round| read_round(options, round, sockets, area));
    let rounds = rounds.collect::<Result<Vec<_>>>()?;
    Ok((rounds.iter().map(|(means, _)| *means).collect(), rounds.iter().map(|(_, requests)| requests).sum()))
}

fn read_round(
    options: &PackOptions,
    round: u32,
    sockets: &Pair<PathBuf>,
    area: Option<u64>,
) -> Result<(Pair<f64>, u64)> {
    let Pair { plain, packed } = interleaved(round, sockets, |socket| read(options, socket, area))?;
    Ok((Pair { plain: plain.0, packed: packed.0 }, packed.1))
}

/// The mean latency, and the number of reads.
fn read(options: &PackOptions, socket: &Path, area: Option<u64>) -> Result<(f64, u64)> {
    let done = load::run(&LoadOptions {
        area,
        ..LoadOptions::new(socket, Pattern::Randread, 1, Until::Elapsed(options.time))
    })?;
    Ok((done.latency_us.mean, done.ios))
}

/// Milliseconds in each round: while all chunks are rewritten as packs, and on the plain volume for the same time.
pub fn longest_writes(options: &PackOptions) -> Result<Vec<Pair<f64>>> {
    let rig = Rig::start(options, DISK_SIZE)?;
    let sockets = rig.create_pair(options.size, &[], &[])?;
    let longest = |socket: &Path, until| -> Result<f64> {
        let paced = LoadOptions {
            rate: Some(options.write_rate),
            ..LoadOptions::new(socket, Pattern::Randwrite, PACED_DEPTH, until)
        };
        Ok(load::run(&paced)?.latency_us.max / 1000.0)
    };
    let (before, mut rounds) = (rig.counter("committed")?, Vec::new());
    for _ in 0..options.rounds {
        load::fill(&sockets.packed, options.size)?;
        let (stop, begun) = (Stop::default(), Instant::now());
        let packed = std::thread::scope(|scope| {
            let writer = scope.spawn(|| longest(&sockets.packed, Until::Told(stop.clone())));
            let pass = rig.pack(PACKED);
            stop.tell();
            pass.and(writer.join().unwrap_or_else(|_| bail!("the load's thread panicked")))
        })?;
        rounds.push(Pair { packed, plain: longest(&sockets.plain, Until::Elapsed(begun.elapsed()))? });
    }
    let committed = rig.counter("committed")?.saturating_sub(before);
    ensure!(committed >= options.rounds.into(), "only {committed} packs were committed: lower --write-rate");
    rig.cluster.destroy()?;
    Ok(rounds)
}
