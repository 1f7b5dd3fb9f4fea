//! What volumes get on a busy host: beside neighbours, and as clones with snapshots, limits and encryption.
//!
//! The disks are in memory, so that only the daemons' work counts. A machine's speed drifts, so each figure is the
//! median of ratios within short alternating runs.

mod builds;
mod kinds;
mod neighbours;
mod rig;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use levee_harness::interrupt;
use levee_harness::options::{say, seconds};
use levee_harness::spread::Spread;
use serde::Serialize;

use crate::figures;

#[derive(Clone, Debug, Args)]
pub struct HostOptions {
    /// First port of the clusters
    #[arg(long, default_value_t = 18900, value_name = "PORT")]
    pub base_port: u16,
    /// Seconds of each run
    #[arg(long, default_value = "1", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Pairs of runs for each figure
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// What to measure
    #[arg(long, value_enum, value_delimiter = ',', default_value = "neighbours,kinds")]
    pub parts: Vec<Part>,
    /// Directory with the programs of another build, for the part `builds`
    #[arg(long, value_name = "DIR", required_if_eq("parts", "builds"))]
    pub baseline: Option<PathBuf>,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/host.json", value_name = "FILE")]
    pub out: PathBuf,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Part {
    /// Volumes that share a core, against one alone
    Neighbours,
    /// Limited, encrypted and cloned volumes, against a plain one
    Kinds,
    /// A plain volume, against one of another build
    Builds,
}

#[derive(Serialize)]
struct Row {
    case: String,
    value: Spread,
}

impl HostOptions {
    /// One row for each figure that `round` returns.
    fn rows<const N: usize>(
        &self,
        cases: [String; N],
        mut round: impl FnMut() -> Result<[f64; N]>,
    ) -> Result<Vec<Row>> {
        say(&cases[0]);
        let rounds = (0..self.rounds).map(|_| interrupt::check().and_then(|()| round())).collect::<Result<Vec<_>>>()?;
        let row = |(n, case)| {
            let value = Spread::of(rounds.iter().map(|round| round[n])).context("no request has completed")?;
            Ok(Row { case, value })
        };
        cases.into_iter().enumerate().map(row).collect()
    }
}

/// Measures, writes the file, and returns the table.
pub fn run(options: &HostOptions) -> Result<String> {
    interrupt::install()?;
    let mut rows = Vec::new();
    for part in &options.parts {
        rows.extend(match part {
            Part::Neighbours => neighbours::measure(options),
            Part::Kinds => kinds::measure(options),
            Part::Builds => builds::measure(options),
        }?);
    }
    figures::write(&options.out, &rows)?;
    let line = |Row { case, value: Spread { median, min, max, .. } }: &Row| {
        let digits = if *median >= 100.0 { 0 } else { 2 };
        format!("{case:<72}{median:>9.digits$} ({min:.digits$} to {max:.digits$})\n")
    };
    Ok(rows.iter().map(line).collect())
}
