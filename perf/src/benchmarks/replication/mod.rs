//! Replication between two clusters on this machine: what it costs, and campaigns of faults.

mod cost;
mod faults;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::options::{Place, say, seconds};
use levee_harness::sites::{self, Site};

use crate::figures;
use crate::tmpfs::TmpfsDir;

const NODES: usize = 3;
/// Between the base ports of the clusters.
const PORTS: u16 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Lag, guest latency and bytes sent, under 2,000 writes per second
    Load,
    /// Bytes sent by a cycle and by a failback
    Bytes,
    /// A cycle with one changed block on a volume with 4,096 chunks
    Sparse,
    /// Twice ROUNDS interrupted transfers in a row
    Interruptions,
    /// ROUNDS planned switches there and back
    Switches,
    /// ROUNDS forced promotions
    Promotions,
    /// Moves between the clusters, under load and with a kill at each step
    Moves,
}

#[derive(Clone, Debug, Args)]
pub struct ReplicationOptions {
    #[command(flatten)]
    pub place: Place,
    /// What to measure; separate several parts by commas [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub parts: Vec<Part>,
    /// Length of the campaigns
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub rounds: u32,
    /// Seconds of each measurement under load
    #[arg(long, default_value = "20", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Seed of the campaigns
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/replication.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// What was measured, and its value.
type Figures = Vec<(&'static str, f64)>;

/// Measures each part on new clusters, writes the file, and returns the table.
pub fn run(options: &ReplicationOptions) -> Result<String> {
    let mut all = Figures::new();
    for part in Part::value_variants().iter().filter(|part| options.parts.is_empty() || options.parts.contains(part)) {
        say(&format!("{part:?}"));
        let Place { dir, base_port } = &options.place;
        // The files are sparse, but every chunk needs room.
        let disk_size = if *part == Part::Sparse { 400 << 30 } else { 2 << 30 };
        // Real sites share no disk, so the second one must not queue its writes in front of the guest's.
        let memory = TmpfsDir::create(*base_port)?;
        let first = Cluster::create_shaped(&dir.join("cluster"), &Shape::new(*base_port, NODES, disk_size))?;
        let second = Cluster::create_shaped(memory.path(), &Shape::new(base_port + PORTS, NODES, disk_size))?;
        let mut sites = sites::join(first, second)?;
        let figures = measure(*part, &mut sites, options)?;
        say(table(&figures).trim_end());
        all.extend(figures);
        sites.iter().try_for_each(|site| site.cluster.destroy())?;
    }
    figures::write(&options.out, &all)?;
    Ok(table(&all))
}

fn measure(part: Part, sites: &mut [Site; 2], options: &ReplicationOptions) -> Result<Figures> {
    let ReplicationOptions { rounds, seed, time, .. } = *options;
    match part {
        Part::Load => cost::under_load(sites, time),
        Part::Bytes => cost::bytes(sites, seed),
        Part::Sparse => cost::one_block(sites),
        Part::Interruptions => faults::interruptions(sites, 2 * rounds, seed),
        Part::Switches => faults::switches(sites, rounds, seed),
        Part::Promotions => faults::promotions(sites, rounds, seed),
        Part::Moves => faults::moves(sites, seed),
    }
}

fn table(figures: &Figures) -> String {
    figures.iter().map(|(what, value)| format!("{what:<64}{value:>10.3}\n")).collect()
}
