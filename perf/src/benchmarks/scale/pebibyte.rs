//! A meta server that holds the maps of a pebibyte: 16 million chunks, on nodes that are simulated.

use super::node::{Node, Watch};
use super::{ask, attach, create};
use crate::benchmarks::api::server::Group;
use crate::figures;
use anyhow::{Context, Result, ensure};
use clap::Args;
use levee_harness::http::Endpoint;
use levee_harness::load::latency::Percentiles;
use levee_harness::options::{Place, say};
use levee_harness::process;
use serde::Serialize;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

const NODES: u32 = 64;
/// Of 16 TiB each, which holds three copies.
const DISKS: u32 = 4;
/// Of each volume: 100 GiB.
const CHUNKS: u32 = 1640;
/// Nodes that allocate at the same time.
const CLIENTS: usize = 4;
const MEASUREMENT: Duration = Duration::from_secs(20);
const RESTART_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Clone, Debug, Args)]
pub struct PebibyteOptions {
    #[command(flatten)]
    pub place: Place,
    /// Volumes of 1,640 chunks each; the default needs 6 GiB of memory
    #[arg(long, default_value_t = 10_240, value_parser = clap::value_parser!(u32).range(1..=10_240))]
    pub volumes: u32,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/pebibyte.json", value_name = "FILE")]
    pub out: PathBuf,
}

#[derive(Debug, Default, Serialize)]
struct Figures {
    chunks: u64,
    allocated_per_second: f64,
    /// Bytes.
    memory: u64,
    /// While chunks are allocated, and so while the state is saved. Microseconds, as the next two.
    heartbeats: Percentiles,
    /// Creating a volume in the full cluster.
    changes: Percentiles,
    /// The request of `levee status`.
    health: Percentiles,
    /// From a kill until the server responds with all chunks.
    restart_seconds: f64,
}

/// Measures, writes the file, and returns the table.
pub fn run(options: &PebibyteOptions) -> Result<String> {
    let mut group = Group::start(&options.place.dir, options.place.base_port, 1)?;
    let mut nodes = vec![group.once_founded(|leader| Node::register(leader, 1, DISKS))?];
    let leader = group.leader()?;
    for number in 2..=NODES {
        nodes.push(Node::register(leader, number, DISKS)?);
    }
    let mut f = fill(leader, &nodes, options.volumes)?;
    f.memory = process::memory(group.pids()[0])?;
    say("restarting the meta server");
    let (begun, last) = (Instant::now(), format!("/v1/volumes/{}", super::name(options.volumes - 1)));
    group.restart()?;
    while !Endpoint::open(leader).get(&last).is_ok_and(|volume| volume["chunks"] == CHUNKS) {
        ensure!(begun.elapsed() < RESTART_TIMEOUT, "the meta server has not returned with its chunks");
        thread::sleep(Duration::from_millis(100));
    }
    f.restart_seconds = begun.elapsed().as_secs_f64();
    figures::write(&options.out, &f)?;
    let times = |p: Percentiles| format!("p50 {:.1}, p99 {:.1}, max {:.0} ms", p.p50 / 1e3, p.p99 / 1e3, p.max / 1e3);
    let lines = [
        format!("{} chunks, {:.0} allocated per second", f.chunks, f.allocated_per_second),
        format!("memory: {} MiB, {} bytes per chunk", f.memory >> 20, f.memory / f.chunks),
        format!("heartbeats meanwhile: {}", times(f.heartbeats)),
        format!("creating a volume afterwards: {}", times(f.changes)),
        format!("levee status: {}", times(f.health)),
        format!("restart after a kill: {:.1} s\n", f.restart_seconds),
    ];
    Ok(lines.join("\n"))
}

fn fill(leader: u16, nodes: &[Node], volumes: u32) -> Result<Figures> {
    create(leader, volumes)?;
    let (watch, chunks) = (Watch::default(), u64::from(volumes) * u64::from(CHUNKS));
    thread::scope(|scope| {
        let _end = watch.end_when_dropped();
        for node in nodes {
            scope.spawn(|| node.beat(&watch));
            scope.spawn(|| node.follow(&watch));
        }
        attach(leader, volumes, NODES)?;
        watch.wait_for_served(volumes.into())?;
        say(&format!("allocating {chunks} chunks"));
        watch.begin();
        let begun = Instant::now();
        let shares = nodes.chunks(nodes.len() / CLIENTS);
        let clients: Vec<_> =
            shares.map(|share| scope.spawn(|| share.iter().try_for_each(|node| node.allocate(CHUNKS)))).collect();
        clients.into_iter().try_for_each(|client| client.join().ok().context("a client panicked")?)?;
        let allocated_per_second = chunks as f64 / begun.elapsed().as_secs_f64();
        let heartbeats = watch.heartbeats().0.percentiles();
        let (changes, health) = ask(leader, MEASUREMENT)?;
        let (changes, health) = (changes.percentiles(), health.percentiles());
        Ok(Figures { chunks, allocated_per_second, heartbeats, changes, health, ..Figures::default() })
    })
}
