//! The latency of reads from packs, and of writes while their chunk is packed.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use levee_harness::load::{self, LoadOptions, Pattern, Stop, Until};

use super::PackOptions;
use super::report::{Pair, Reads};
use super::rig::{DISK_SIZE, GATEWAY, PACKED, Rig, interleaved, random};

const VICTIM: &str = "node-4";
/// Most paced writes in flight. The others wait, and that counts as their latency.
const PACED_DEPTH: usize = 64;

pub fn reads(options: &PackOptions) -> Result<Reads> {
    let rig = Rig::start(options, DISK_SIZE)?;
    // Every read is remote, and each of the other nodes has a fragment of each pack.
    rig.drain(&rig.cluster.disk_of(GATEWAY)?)?;
    let sockets = rig.create_pair(options.size, &[], &[])?;
    read_round(options, 0, &sockets)?;
    let (healthy_us, _) = read_rounds(options, &sockets)?;
    let victim = rig.cluster.daemons()?.into_iter().find(|daemon| daemon.name == VICTIM);
    victim.with_context(|| format!("{VICTIM} is not running"))?.kill_and_wait()?;
    read_round(options, 0, &sockets)?;
    let before = rig.counter("degraded_reads")?;
    let (one_down_us, requests) = read_rounds(options, &sockets)?;
    let decoded = rig.counter("degraded_reads")?.saturating_sub(before);
    ensure!(decoded > 0, "no read was decoded: {VICTIM} has only parity fragments");
    rig.cluster.destroy()?;
    Ok(Reads { healthy_us, one_down_us, decoded_share: (decoded as f64 / requests as f64).min(1.0) })
}

/// The mean latencies in each round, and the number of reads from the packed volume.
fn read_rounds(options: &PackOptions, sockets: &Pair<PathBuf>) -> Result<(Vec<Pair<f64>>, u64)> {
    let rounds = (0..options.rounds).map(|round| read_round(options, round, sockets)).collect::<Result<Vec<_>>>()?;
    Ok((rounds.iter().map(|(means, _)| *means).collect(), rounds.iter().map(|(_, requests)| requests).sum()))
}

fn read_round(options: &PackOptions, round: u32, sockets: &Pair<PathBuf>) -> Result<(Pair<f64>, u64)> {
    let read = |socket: &Path| load::run(&random(socket, Pattern::Randread, 1, Until::Elapsed(options.time)));
    let Pair { plain, packed } = interleaved(round, sockets, read)?;
    Ok((Pair { plain: plain.latency_us.mean, packed: packed.latency_us.mean }, packed.ios))
}

/// Milliseconds in each round: while all chunks are rewritten as packs, and on the plain volume for the same time.
pub fn longest_writes(options: &PackOptions) -> Result<Vec<Pair<f64>>> {
    let rig = Rig::start(options, DISK_SIZE)?;
    let sockets = rig.create_pair(options.size, &[], &[])?;
    let longest = |socket: &Path, until| -> Result<f64> {
        let paced =
            LoadOptions { rate: Some(options.write_rate), ..random(socket, Pattern::Randwrite, PACED_DEPTH, until) };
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
