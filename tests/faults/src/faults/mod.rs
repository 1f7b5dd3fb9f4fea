//! A cluster of real daemons under verified load while faults are done to it.
//!
//! The seed fixes the faults, their lengths and the load; when exactly a fault strikes a request is up to
//! the machine, so that a seed repeats the course of a run but not each interleaving. After most rounds
//! the cluster must become whole by itself, all copies must be equal, and every block must hold what the
//! model says. The first violation ends the run.

mod bystanders;
mod cold;
mod devices;
pub mod disk;
mod fill;
mod health;
mod inject;
pub mod kind;
mod mend;
mod probe;
mod report;
mod rot;
mod rounds;
mod schedule;
mod services;
mod volumes;

use std::collections::BTreeSet;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::network::Network;
use levee_harness::options::{Place, say, seconds};
use levee_proto::units::parse_size;

pub use kind::Kind;
pub use report::FaultReport;

use crate::limits::{MAX_FAULT_NODES, MAX_FAULT_VOLUMES};
use disk::FaultDisk;
use inject::{Injector, SWAPPED};

/// Of all disks of a node together, bytes: where disks are to become full they are small.
const DISK_SIZE: u64 = 16 << 30;
const SMALL_DISK_SIZE: u64 = 3 << 29;
/// With a smaller area under load, chunks have too little data to be packed.
const MIN_COLD_AREA: u64 = 48 << 20;
/// What a run does.
#[derive(Clone, Debug, Args)]
#[command(
    mut_arg("dir", |dir| dir.default_value("target/faults")),
    mut_arg("base_port", |port| port.default_value("18400"))
)]
pub struct FaultOptions {
    #[command(flatten)]
    pub place: Place,
    /// Number of rounds
    #[arg(long, default_value_t = 50, value_name = "N")]
    pub rounds: u32,
    /// Seed for faults, pauses and load
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Kinds of faults [default: all]
    #[arg(long, value_delimiter = ',', value_enum, value_name = "KIND")]
    pub kinds: Vec<Kind>,
    /// Storage nodes
    #[arg(long, default_value_t = 3)]
    pub nodes: usize,
    /// Meta servers: 1, 3 or 5
    #[arg(long, default_value_t = 3)]
    pub metas: usize,
    /// Cores of each node
    #[arg(long, default_value_t = 1)]
    pub cores: usize,
    /// Use loop devices with sectors of 4 KiB as disks; this needs root, and leaves out the faults of disks
    #[arg(long)]
    pub loop_devices: bool,
    /// How long a node may be unreachable before its data is re-replicated
    #[arg(long, default_value = "600", value_parser = seconds, value_name = "SECONDS")]
    pub repair_after: Duration,
    /// Volumes under load, each served by a different node
    #[arg(long, default_value_t = 3)]
    pub volumes: usize,
    #[arg(long, default_value = "256M", value_parser = parse_size, value_name = "SIZE")]
    pub volume_size: u64,
    /// Size of the area under load, from the start of each volume
    #[arg(long, default_value = "64M", value_parser = parse_size, value_name = "SIZE")]
    pub size_limit: u64,
    /// Requests in flight on each volume
    #[arg(long = "qd", default_value_t = 8)]
    pub depth: usize,
    #[arg(long, default_value_t = 2)]
    pub queues: usize,
    /// Address of this machine on which the daemons listen; no links are cut then [default: each daemon has its own
    /// network namespace]
    #[arg(long)]
    pub address: Option<Ipv4Addr>,
    /// Keep the cluster's directory after success, too
    #[arg(long)]
    pub keep: bool,
    /// Fail if no request completes on a volume for this long
    #[arg(long, default_value = "60", value_parser = seconds, value_name = "SECONDS")]
    pub stall_limit: Duration,
    /// Fail if a volume pauses for this long during an outage of something that it does not need
    #[arg(long, default_value = "10", value_parser = seconds, value_name = "SECONDS")]
    pub bystander_limit: Duration,
}

impl FaultOptions {
    fn check(&self) -> Result<()> {
        ensure!((3..=MAX_FAULT_NODES).contains(&self.nodes), "the number of nodes must be 3 to {MAX_FAULT_NODES}");
        ensure!([1, 3, 5].contains(&self.metas), "the number of meta servers must be 1, 3 or 5");
        ensure!((1..=MAX_FAULT_VOLUMES).contains(&self.volumes), "the volumes must be 1 to {MAX_FAULT_VOLUMES}");
        ensure!(!self.kinds().is_empty(), "faults of disks cannot be combined with loop devices");
        Ok(())
    }

    /// Those that are asked for.
    fn kinds(&self) -> BTreeSet<Kind> {
        let mut kinds = if self.kinds.is_empty() { kind::all() } else { self.kinds.iter().copied().collect() };
        kinds.retain(|kind| !self.loop_devices || !(kind.is_of_disks() || *kind == Kind::DiskNames));
        kinds
    }

    /// The node that serves the bystander, from 0.
    fn bystander_node(&self) -> usize {
        self.nodes - 1
    }

    /// Whether the volume with this index has a cold policy. Every third volume stays plain.
    fn is_cold(&self, index: usize) -> bool {
        index % 3 != 2 && self.size_limit.min(self.volume_size) >= MIN_COLD_AREA
    }

    /// Where names of disks are exchanged, each node has two that no file system lies over.
    fn disks_per_node(&self) -> usize {
        if self.kinds().contains(&Kind::DiskNames) { 1 + SWAPPED.len() } else { 1 }
    }

    /// Of each node, bytes.
    fn disk_size(&self) -> u64 {
        if self.kinds().contains(&Kind::Full) { SMALL_DISK_SIZE } else { DISK_SIZE }
    }
}

/// Runs the loads, the faults, and all checks.
pub fn run(options: &FaultOptions) -> Result<FaultReport> {
    options.check()?;
    let started = Instant::now();
    let folder = options.place.dir.join("cluster");
    disk::tidy_up_below(&folder)?;
    forget_earlier_run(options)?;
    let network = network_if_possible(options);
    let disk_size = (options.disk_size() / options.disks_per_node() as u64).next_multiple_of(1 << 20);
    let shape = Shape {
        metas: options.metas,
        cores: options.cores,
        disks_per_node: options.disks_per_node(),
        network: network.as_ref().map(Network::argument).or(options.address.map(|address| address.to_string())),
        repair_after: Some(options.repair_after),
        ..Shape::new(options.place.base_port, options.nodes, disk_size)
    };
    let cluster = Cluster::create_shaped(&folder, &shape)?;
    let disks = disks_if_possible(options, &cluster)?;
    let _devices = loop_devices(options, &cluster)?;
    let mut report = FaultReport::new(options.seed);
    let injector = Injector {
        cluster: &cluster,
        network: network.as_ref(),
        disks: &disks,
        services: None,
        nodes: options.nodes,
        metas: options.metas,
        disk_size: options.disk_size(),
        filling: Mutex::new(0),
    };
    if let Err(e) = rounds::run(options, injector, &mut report) {
        report.fail(format!("{e:#}"));
    }
    report.conclude(started.elapsed().as_secs_f64());
    tidy_up(options, cluster, disks, &mut report);
    Ok(report)
}

/// Without them, faults that need them are skipped.
fn disks_if_possible(options: &FaultOptions, cluster: &Cluster) -> Result<Vec<FaultDisk>> {
    if options.kinds().iter().all(|kind| !kind.is_of_disks()) {
        return Ok(Vec::new());
    }
    cluster.down()?;
    let mounted = first_disks(options, cluster).map(|path| FaultDisk::mount(&path)).collect::<Result<Vec<_>>>();
    let disks = mounted.inspect_err(|e| say(&format!("disks do not fail: {e:#}"))).unwrap_or_default();
    cluster.up()?;
    Ok(disks)
}

fn loop_devices(options: &FaultOptions, cluster: &Cluster) -> Result<Vec<File>> {
    if !options.loop_devices {
        return Ok(Vec::new());
    }
    cluster.down()?;
    let devices = first_disks(options, cluster).map(|path| devices::attach(&path)).collect::<Result<_>>()?;
    cluster.up()?;
    Ok(devices)
}

fn first_disks(options: &FaultOptions, cluster: &Cluster) -> impl Iterator<Item = PathBuf> {
    (0..options.nodes).map(|index| cluster.dir().join(inject::node_name(index)).join("disk-1.img"))
}

/// Without one, faults that need it are skipped.
fn network_if_possible(options: &FaultOptions) -> Option<Network> {
    if options.address.is_some() {
        return None;
    }
    let network = Network::create(options.nodes, options.metas);
    network.inspect_err(|e| say(&format!("links are not cut: {e:#}"))).ok()
}

fn forget_earlier_run(options: &FaultOptions) -> Result<()> {
    (0..options.volumes).try_for_each(|index| {
        let state = volumes::state_file(&options.place.dir, &volumes::name_of(index));
        match std::fs::remove_file(&state) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                Err(e).with_context(|| format!("cannot delete {}", state.display()))
            }
            _ => Ok(()),
        }
    })
}

fn tidy_up(options: &FaultOptions, cluster: Cluster, disks: Vec<FaultDisk>, report: &mut FaultReport) {
    let keep = options.keep || !report.ok;
    let down = cluster.down();
    drop(disks);
    let done = match keep {
        true => down,
        false => cluster.destroy().and_then(|()| forget_earlier_run(options)),
    };
    if let Err(e) = done {
        report.fail(format!("{e:#}"));
        report.ok = false;
    }
    if keep {
        say(&format!("the cluster's logs and disks are kept in {}", cluster.dir().display()));
    }
}
