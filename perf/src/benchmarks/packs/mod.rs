//! What packs save and what they cost, with seven daemons and the code 4+2.
//!
//! Each part has a cluster of its own, and compares with plain volumes in the same run.

mod latency;
mod report;
mod rig;
mod space;
mod throughput;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use levee_harness::options::{Place, say, seconds};
use levee_proto::units::parse_size;

use crate::figures;
use report::Figures;

/// Each of the four chunks that a volume is striped over needs 4 MiB to be packed.
const MIN_SIZE: u64 = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Bytes on disks per byte of random data, and of --image
    Space,
    /// How much random data a small cluster accepts
    Capacity,
    /// Random writes to a packed volume
    Writes,
    /// Read latency of packs, also with a daemon down
    Reads,
    /// The longest write during packing
    Pause,
    /// Writes to a volume whose packs are on slow disks; needs root
    Tiers,
}

#[derive(Clone, Debug, Args)]
pub struct PackOptions {
    #[command(flatten)]
    pub place: Place,
    /// Parts to run [default: all]
    #[arg(long, value_delimiter = ',', value_enum, value_name = "PART")]
    pub parts: Vec<Part>,
    /// Size of each volume, all of it written
    #[arg(long, default_value = "256M", value_parser = parse_size, value_name = "SIZE")]
    pub size: u64,
    /// A raw disk image for the part `space`, such as a root file system from `mkfs.ext4 -d`
    #[arg(long, value_name = "FILE")]
    pub image: Option<PathBuf>,
    /// Size of each disk in the part `capacity`
    #[arg(long, default_value = "2G", value_parser = parse_size, value_name = "SIZE")]
    pub small_disk: u64,
    /// Writes per second in the part `pause`
    #[arg(long, default_value_t = 500.0, value_name = "IOPS")]
    pub write_rate: f64,
    /// Seconds of each measurement
    #[arg(long, default_value = "2", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Number of rounds; results are medians
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub rounds: u32,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/packs.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// Measures, writes the file after each part, and returns the table.
pub fn run(options: &PackOptions) -> Result<String> {
    let is_valid = options.size >= MIN_SIZE && options.size.is_multiple_of(1 << 20);
    ensure!(is_valid, "--size must be a multiple of 1M, and at least 32M");
    let mut figures = Figures { size: options.size, ..Figures::default() };
    for part in if options.parts.is_empty() { Part::value_variants() } else { &options.parts } {
        let name = format!("{part:?}").to_lowercase();
        say(&format!("measuring: {name}"));
        measure(*part, options, &mut figures).with_context(|| format!("part {name}"))?;
        figures::write(&options.out, &figures)?;
    }
    Ok(figures.table())
}

fn measure(part: Part, options: &PackOptions, figures: &mut Figures) -> Result<()> {
    match part {
        Part::Space => (figures.random_data, figures.image) = space::stored(options)?,
        Part::Capacity => figures.accepted_bytes = Some(space::capacity(options)?),
        Part::Writes => figures.write_iops = throughput::packed(options)?,
        Part::Reads => figures.reads = Some(latency::reads(options)?),
        Part::Pause => figures.longest_write_ms = latency::longest_writes(options)?,
        Part::Tiers => figures.tiered_write_iops = throughput::tiered(options)?,
    }
    Ok(())
}
