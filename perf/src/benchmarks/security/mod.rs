//! What security costs: an open cluster, one with authenticated links and one with encrypted links, side by side; or a
//! plain and an encrypted volume of one cluster.
//!
//! The differences are smaller than the drift of a shared machine. So the clusters take short turns in a rotating
//! order, and each turn is compared with that of the open cluster in the same round.

mod table;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use levee_harness::cluster::{Cluster, Security, Shape};
use levee_harness::limits::MAX_ROUNDS;
use levee_harness::load::latency::Latencies;
use levee_harness::load::{self, LoadOptions, Pattern, Until};
use levee_harness::options::{Place, say, seconds};
use levee_harness::process::cpu_time_of;

use crate::benchmarks::api::connection::Connection;
use crate::figures;
use table::{Row, Turn};

/// The first is the one that the others are compared with.
const CLUSTERS: [Security; 3] = [Security::Open, Security::Authenticated, Security::Encrypted];
/// The name, pattern and volume of each load. A gateway reads its own copy if it has one, which involves no link.
const LOADS: [(&str, Pattern, &str); 3] = [
    ("writes", Pattern::Randwrite, LOCAL),
    ("reads of the gateway's own copy", Pattern::Randread, LOCAL),
    ("reads from other nodes", Pattern::Randread, REMOTE),
];
const DEPTHS: [usize; 2] = [32, 1];
const PORTS_PER_CLUSTER: u16 = 200;
const GATEWAY: &str = "node-1";
/// A volume with three copies, and one with two copies that are not on the gateway's node.
const LOCAL: &str = "local";
const REMOTE: &str = "remote";
/// Like the first, but encrypted at rest.
const SECRET: &str = "secret";
const VOLUME_SIZE: u64 = 128 << 20;
const DISK_SIZE: u64 = 2 << 30;
/// The request that does the least beside authentication, and how often it is made in one turn.
const SESSION: &str = "/v1/session";
const API_REQUESTS: u64 = 2000;

#[derive(Clone, Debug, Args)]
pub struct SecurityOptions {
    #[command(flatten)]
    pub place: Place,
    /// Compare a plain and an encrypted volume instead
    #[arg(long)]
    pub at_rest: bool,
    /// Turns of each cluster with each load
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u32).range(1..=MAX_ROUNDS))]
    pub rounds: u32,
    /// Seconds of each turn
    #[arg(long, default_value = "0.35", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/security.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// Measures, writes the file, and returns the table for people.
pub fn run(options: &SecurityOptions) -> Result<String> {
    ensure!(!options.time.is_zero(), "--time must be more than 0");
    let rows = if options.at_rest { of_volumes(options)? } else { of_clusters(options)? };
    figures::write(&options.out, &rows)?;
    Ok(table::show(&rows)
        + if options.at_rest { "" } else { "Both secured clusters use TLS and a token for the API.\n" })
}

fn of_volumes(options: &SecurityOptions) -> Result<Vec<Row>> {
    say("starting a cluster and writing volumes");
    let mut scene = Scene::start(&options.place, 0, Security::Encrypted)?;
    scene.sockets.extend([write(&scene.cluster, SECRET, "--encrypt")?]);
    let (cases, mut rows) = ([("plain".into(), LOCAL), ("encrypted".into(), SECRET)], Vec::new());
    for (name, pattern, _) in LOADS.into_iter().filter(|(.., volume)| *volume == LOCAL) {
        for depth in DEPTHS {
            let load = |volume: &&str| scene.load(volume, pattern, depth, options.time);
            rows.extend(compare(&format!("4K {name}, depth {depth}"), &cases, options.rounds, load)?);
        }
    }
    scene.cluster.destroy()?;
    Ok(rows)
}

fn of_clusters(options: &SecurityOptions) -> Result<Vec<Row>> {
    say("starting three clusters and writing volumes in each");
    let scenes = (0..).zip(CLUSTERS).map(|(number, security)| {
        Ok((format!("{security:?}").to_lowercase(), Scene::start(&options.place, number, security)?))
    });
    let scenes = scenes.collect::<Result<Vec<_>>>()?;
    let mut rows = Vec::new();
    for (name, pattern, volume) in LOADS {
        for depth in DEPTHS {
            let load = |scene: &Scene| scene.load(volume, pattern, depth, options.time);
            rows.extend(compare(&format!("4K {name}, depth {depth}"), &scenes, options.rounds, load)?);
        }
    }
    rows.extend(compare(&format!("GET {SESSION}"), &scenes, options.rounds, Scene::call_api)?);
    scenes.iter().try_for_each(|(_, scene)| scene.cluster.destroy())?;
    Ok(rows)
}

/// One row for each of the named cases, compared with the first.
fn compare<T>(
    name: &str,
    cases: &[(String, T)],
    rounds: u32,
    measure: impl Fn(&T) -> Result<Turn>,
) -> Result<Vec<Row>> {
    say(name);
    let mut turns = vec![Vec::new(); cases.len()];
    for round in 0..rounds as usize {
        for at in (0..cases.len()).map(|step| (round + step) % cases.len()) {
            turns[at].push(measure(&cases[at].1)?);
        }
    }
    let rows = cases.iter().zip(&turns).map(|((case, _), own)| Row::of(name, case, own, &turns[0]));
    rows.collect::<Option<_>>().with_context(|| format!("no request of '{name}' completed: raise --time"))
}

/// Creates a volume with an option, and writes all of it.
fn write(cluster: &Cluster, name: &'static str, option: &str) -> Result<(&'static str, PathBuf)> {
    cluster.levee(&["volume", "create", name, "--size", &VOLUME_SIZE.to_string(), option])?;
    let socket = cluster.attach_at(name, GATEWAY)?.socket;
    load::fill(&socket, VOLUME_SIZE)?;
    Ok((name, socket))
}

/// A cluster with volumes that are written in full.
struct Scene {
    cluster: Cluster,
    sockets: BTreeMap<&'static str, PathBuf>,
    pids: Vec<i32>,
}

impl Scene {
    fn start(place: &Place, number: u16, security: Security) -> Result<Scene> {
        let port = place.base_port.saturating_add(number * PORTS_PER_CLUSTER);
        let shape = Shape { security, ..Shape::new(port, 3, DISK_SIZE) };
        let cluster = Cluster::create_shaped(&place.dir.join(format!("security-{number}")), &shape)?;
        let disk = cluster.disk_of(GATEWAY)?["id"].as_u64().context("a disk has no id")?;
        cluster.levee(&["disk", "drain", &disk.to_string()])?;
        let remote = write(&cluster, REMOTE, "--copies=2")?;
        cluster.undrain(disk)?;
        let sockets = [remote, write(&cluster, LOCAL, "--copies=3")?].into();
        let pids = cluster.daemons()?.iter().map(|daemon| daemon.pid).collect();
        Ok(Scene { cluster, sockets, pids })
    }

    fn load(&self, volume: &str, pattern: Pattern, depth: usize, time: Duration) -> Result<Turn> {
        let (socket, until) = (self.sockets[volume].clone(), Until::Elapsed(time));
        let options = LoadOptions::new(socket, pattern, depth, until);
        let before = cpu_time_of(&self.pids)?;
        let report = load::run(&options)?;
        let cpu = cpu_time_of(&self.pids)? - before;
        Ok(Turn { requests: report.ios, per_second: report.iops, p50_us: report.latency_us.p50, cpu })
    }

    fn call_api(&self) -> Result<Turn> {
        let (mut connection, mut latencies) = (Connection::to(self.cluster.api()?)?, Latencies::default());
        // The first request includes the handshake.
        connection.send("GET", SESSION, b"", 200)?;
        let (before, begun) = (cpu_time_of(&self.pids)?, Instant::now());
        for _ in 0..API_REQUESTS {
            let sent = Instant::now();
            connection.send("GET", SESSION, b"", 200)?;
            latencies.record(sent.elapsed());
        }
        let per_second = API_REQUESTS as f64 / begun.elapsed().as_secs_f64();
        let cpu = cpu_time_of(&self.pids)? - before;
        Ok(Turn { requests: API_REQUESTS, per_second, p50_us: latencies.percentiles().p50, cpu })
    }
}
