//! A cluster one of whose kinds of ports is sent random and mutated messages, chosen by a seed: nothing may end, and
//! nothing that the messages do not name may be hurt.
//!
//! Beside it a *bystander*, a volume that no message names, is under verified load. Afterwards it is taken over by
//! another node, read back, written again, and its copies are compared.
//!
//! A [`Port`] knows how to attack one kind of port; everything else is here. Those attacks have to reach the code
//! behind authentication, so their cluster is open. [`strangers`] attacks a secured one.

pub mod admin;
mod bystander;
pub mod bytes;
pub mod front_end;
pub mod link;
mod mutate;
pub mod raft;
pub mod strangers;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use levee_harness::cluster::{Cluster, Security, Shape};
use levee_harness::interrupt;
use levee_harness::options::{Place, seconds};
use levee_harness::process::Daemon;
use levee_harness::rng::Rng;
use levee_harness::torture::Control;
use serde::Serialize;

use crate::limits::FUZZ_DISK;
use bystander::Bystander;

/// How often it is looked whether all daemons still run.
const LOOK: Duration = Duration::from_millis(500);
/// How long the bystander is let alone, and then measured, before the attack.
const WARM_UP: Duration = Duration::from_secs(2);
const QUIET: Duration = Duration::from_secs(8);
/// A p99 below this says more about the moment than about the machine, milliseconds.
const NOISE_MS: f64 = 10.0;
/// How long a volume may take to be detached.
const DETACH_LIMIT: Duration = Duration::from_secs(60);

/// One kind of port under attack.
pub trait Port {
    /// Sends one message, or a few. An error means that the attack itself could not be made, say because nobody listens
    /// any more: that it is refused, or its connection ended, is as it should be.
    fn attack(&mut self, rng: &mut Rng) -> Result<()>;

    /// What must still be possible afterwards, beside what the bystander needs.
    fn check(&mut self, _cluster: &Cluster) -> Result<()> {
        Ok(())
    }
}

#[derive(Clone, Debug, Args)]
#[command(
    mut_arg("dir", |dir| dir.default_value("target/fuzz")),
    mut_arg("base_port", |port| port.default_value("18600"))
)]
pub struct FuzzOptions {
    #[command(flatten)]
    pub place: Place,
    /// Seed for the messages
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Seconds to send messages
    #[arg(long, default_value = "60", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Meta servers: 1, 3 or 5
    #[arg(long, default_value_t = 1)]
    pub metas: usize,
    /// Fail if the p99 latency on node-1 exceeds that on another node by this factor; needs an otherwise idle machine
    #[arg(long, value_name = "FACTOR")]
    pub max_slowdown: Option<f64>,
}

/// What came of it.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub seed: u64,
    pub attacks: u64,
    /// Requests of the bystander's guest that completed meanwhile.
    pub completed: u64,
    /// What one in a hundred of them took at least, before the attack and during it, milliseconds.
    pub quiet_p99_ms: f64,
    pub p99_ms: f64,
    /// The same for a volume on another daemon during the attack, if latency is judged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference_p99_ms: Option<f64>,
}

/// Starts a cluster, attacks the port that `open` finds in it, and checks what must have stayed as it was.
pub fn run<P: Port>(options: &FuzzOptions, open: impl FnOnce(&Cluster, &mut Rng) -> Result<P>) -> Result<Report> {
    let cluster = start(options, Security::Open)?;
    let mut rng = Rng::new(options.seed);
    let bystander = Bystander::start(&cluster, options.seed, Control::default())?;
    let reference = options.max_slowdown.map(|_| Bystander::start_reference(&cluster, options.seed)).transpose()?;
    let take_reference = || reference.as_ref().map(|it| bystander::p99_ms(&it.take_latencies()));
    let mut port = open(&cluster, &mut rng)?;
    std::thread::sleep(WARM_UP);
    bystander.take_latencies();
    std::thread::sleep(QUIET);
    let quiet_p99_ms = bystander::p99_ms(&bystander.take_latencies());
    take_reference();
    let attacks = attack(options, &cluster, &bystander, &mut port, &mut rng)?;
    let p99_ms = bystander::p99_ms(&bystander.take_latencies());
    let reference_p99_ms = take_reference();
    if let Some((slower, other)) = options.max_slowdown.zip(reference_p99_ms) {
        let most = slower * other.max(NOISE_MS);
        ensure!(p99_ms <= most, "the p99 was {p99_ms} ms on the attacked daemon, and {other} ms on another");
    }
    reference.map(Bystander::stop).transpose()?;
    let completed = bystander.survive(&cluster)?;
    port.check(&cluster)?;
    remove(&cluster)?;
    Ok(Report { seed: options.seed, attacks, completed, quiet_p99_ms, p99_ms, reference_p99_ms })
}

fn start(options: &FuzzOptions, security: Security) -> Result<Cluster> {
    let shape = Shape { metas: options.metas, security, ..Shape::new(options.place.base_port, 3, FUZZ_DISK) };
    Cluster::create_shaped(&options.place.dir, &shape)
}

fn remove(cluster: &Cluster) -> Result<()> {
    cluster.destroy()?;
    let dir = cluster.dir();
    if dir.exists() {
        // The cluster had it to itself; what is left are notes of this run, and the next one wants it empty.
        std::fs::remove_dir_all(dir).with_context(|| format!("cannot delete {}", dir.display()))?;
    }
    Ok(())
}

/// Attacks until the time is up; how often.
fn attack<P: Port>(
    options: &FuzzOptions,
    cluster: &Cluster,
    bystander: &Bystander,
    port: &mut P,
    rng: &mut Rng,
) -> Result<u64> {
    let daemons = cluster.daemons()?;
    ensure!(!daemons.is_empty(), "no daemon runs");
    let (begun, mut looked, mut attacks) = (Instant::now(), Instant::now(), 0);
    while begun.elapsed() < options.time {
        interrupt::check()?;
        port.attack(rng).map_err(|e| e.context(format!("attack {attacks} of seed {}", options.seed)))?;
        attacks += 1;
        if looked.elapsed() > LOOK {
            all_run(&daemons, cluster).map_err(|e| e.context(format!("after {attacks} attacks")))?;
            bystander.is_served()?;
            looked = Instant::now();
        }
    }
    all_run(&daemons, cluster)?;
    Ok(attacks)
}

/// Whether the same processes still run.
fn all_run(before: &[Daemon], cluster: &Cluster) -> Result<()> {
    let now = cluster.daemons()?;
    match before.iter().find(|daemon| !now.contains(daemon)) {
        Some(gone) => bail!("{} (process {}) has ended", gone.name, gone.pid),
        None => Ok(()),
    }
}
