//! What a large cluster asks of its meta servers: hundreds of nodes that are only pretended, and their volumes.
//!
//! The meta servers are real. Each [node](node) registers its disks, tells how it does and waits for what it is to do,
//! as a daemon does; there is no data behind it. Clusters of several sizes follow one another: what a node costs is to
//! be the same in all of them.

mod node;
pub mod pebibyte;
mod table;

use crate::benchmarks::api::connection::Connection;
use crate::benchmarks::api::server::Group;
use crate::figures;
use anyhow::{Result, ensure};
use clap::Args;
use levee_harness::load::latency::{Latencies, Percentiles};
use levee_harness::options::{Place, say, seconds};
use levee_harness::process;
use node::{Node, Watch};
use serde::Serialize;
use serde_json::json;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// As many as one process can pretend, with two threads for each.
const MOST_NODES: u32 = 2000;

/// What is measured.
#[derive(Clone, Debug, Args)]
pub struct ManyOptions {
    #[command(flatten)]
    pub place: Place,
    /// Meta servers: 1, 3 or 5
    #[arg(long, default_value_t = 3)]
    pub members: u16,
    /// Nodes of each cluster; separate several clusters by commas
    #[arg(long, value_delimiter = ',', default_value = "30,100,300")]
    pub nodes: Vec<u32>,
    /// Volumes attached to each node
    #[arg(long, default_value_t = 33, value_parser = clap::value_parser!(u32).range(0..=1000))]
    pub volumes: u32,
    /// Disks of each node
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub disks: u32,
    /// Seconds to measure each cluster
    #[arg(long, default_value = "10", value_name = "SECONDS", value_parser = seconds)]
    pub time: Duration,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/many.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// What a cluster of one size costs its meta servers while nothing happens but heartbeats, and a change a second.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterFigures {
    pub nodes: u32,
    pub volumes: u32,
    /// Volumes attached and opened a second, before.
    pub attached_per_second: f64,
    /// Bytes that daemons were sent for it, for each volume.
    pub intent_bytes_per_volume: f64,
    /// Processor time of the leader and of all others together, seconds in a second.
    pub leader_cpu: f64,
    pub followers_cpu: f64,
    /// Bytes in memory of the leader.
    pub leader_memory: u64,
    /// Bytes of heartbeats a second.
    pub heartbeat_bytes: f64,
    pub heartbeats: Percentiles,
    /// Creating a volume, microseconds.
    pub changes: Percentiles,
    /// What `levee status` asks, microseconds.
    pub health: Percentiles,
}

/// Measures clusters of all sizes; the table for people.
pub fn run(options: &ManyOptions) -> Result<String> {
    ensure!([1, 3, 5].contains(&options.members), "--members must be 1, 3 or 5");
    ensure!(options.nodes.iter().all(|n| (1..=MOST_NODES).contains(n)), "--nodes must be from 1 to {MOST_NODES}");
    let mut all = Vec::new();
    for nodes in &options.nodes {
        say(&format!("{nodes} nodes, {} volumes", nodes * options.volumes));
        all.push(cluster(options, *nodes)?);
    }
    figures::write(&options.out, &all)?;
    Ok(table::show(&all))
}

fn cluster(options: &ManyOptions, count: u32) -> Result<ClusterFigures> {
    let mut group = Group::start(&options.place.dir, options.place.base_port, options.members)?;
    let first = group.once_founded(|leader| Node::register(leader, 1, options.disks))?;
    let leader = group.leader()?;
    let mut nodes = vec![first];
    for number in 2..=count {
        nodes.push(Node::register(leader, number, options.disks)?);
    }
    let volumes = count * options.volumes;
    create(leader, volumes)?;
    let watch = Watch::default();
    thread::scope(|scope| {
        // Whatever happens, the nodes end: the scope waits for them.
        let _end = watch.end_when_dropped();
        for node in &nodes {
            scope.spawn(|| node.beat(&watch));
            scope.spawn(|| node.follow(&watch));
        }
        let begun = Instant::now();
        attach(leader, volumes, count)?;
        watch.wait_for_served(u64::from(volumes))?;
        let attached_per_second = f64::from(volumes) / begun.elapsed().as_secs_f64();
        let intent_bytes_per_volume = watch.intent_bytes() as f64 / f64::from(volumes.max(1));
        say(&format!("  all served after {:.0} s", begun.elapsed().as_secs_f64()));

        let pids = group.pids();
        let leads = pids[usize::from(leader - options.place.base_port)];
        let cpu = || -> Result<(Duration, Duration)> { Ok((process::cpu_time(leads)?, process::cpu_time_of(&pids)?)) };
        watch.begin();
        let (before, begun) = (cpu()?, Instant::now());
        let (changes, health) = ask(leader, options.time)?;
        let (after, seconds) = (cpu()?, begun.elapsed().as_secs_f64());
        let (heartbeats, heartbeat_bytes) = watch.heartbeats();
        let leader_cpu = (after.0 - before.0).as_secs_f64() / seconds;
        Ok(ClusterFigures {
            nodes: count,
            volumes,
            attached_per_second,
            intent_bytes_per_volume,
            leader_cpu,
            followers_cpu: (after.1 - before.1).as_secs_f64() / seconds - leader_cpu,
            leader_memory: process::memory(leads)?,
            heartbeat_bytes: heartbeat_bytes as f64 / seconds,
            heartbeats: heartbeats.percentiles(),
            changes: changes.percentiles(),
            health: health.percentiles(),
        })
    })
}

fn name(volume: u32) -> String {
    format!("volume-{volume}")
}

fn create(leader: u16, count: u32) -> Result<()> {
    /// Of one request.
    const MOST: usize = 10_000;
    let mut connection = Connection::open(leader)?;
    let all: Vec<_> = (0..count).map(|n| json!({ "name": name(n), "size": 1_u64 << 40 })).collect();
    for some in all.chunks(MOST) {
        let answer = connection.post("/v1/volumes/batch", &json!({ "volumes": some }), 200)?;
        ensure!(answer["created"] == some.len(), "volumes were not created: {}", answer["refused"]);
    }
    Ok(())
}

/// Attaches all volumes, each node's share one after the other, several at a time.
fn attach(leader: u16, volumes: u32, nodes: u32) -> Result<()> {
    const CLIENTS: usize = 8;
    let next = AtomicU32::new(0);
    let client = || -> Result<()> {
        let mut connection = Connection::open(leader)?;
        loop {
            let volume = next.fetch_add(1, Ordering::Relaxed);
            if volume >= volumes {
                return Ok(());
            }
            let to = json!({ "node": node::name(1 + volume % nodes) });
            connection.post(&format!("/v1/volumes/{}/attach", name(volume)), &to, 200)?;
        }
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        clients.into_iter().try_for_each(|c| c.join().unwrap_or_else(|_| Err(anyhow::anyhow!("a client died"))))
    })
}

/// Changes something every second, and asks how the cluster does: how long each took.
fn ask(leader: u16, time: Duration) -> Result<(Latencies, Latencies)> {
    const PAUSE: Duration = Duration::from_millis(100);
    let (mut changes, mut health) = (Latencies::default(), Latencies::default());
    let mut connection = Connection::open(leader)?;
    let begun = Instant::now();
    for number in 0.. {
        if begun.elapsed() >= time {
            break;
        }
        let sent = Instant::now();
        connection.post("/v1/volumes", &json!({ "name": format!("more-{number}"), "size": 1_u64 << 30 }), 201)?;
        changes.record(sent.elapsed());
        let sent = Instant::now();
        connection.send("GET", "/v1/health", &[], 200)?;
        health.record(sent.elapsed());
        thread::sleep(PAUSE);
    }
    Ok((changes, health))
}
