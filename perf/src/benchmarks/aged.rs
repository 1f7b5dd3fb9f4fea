//! What a 4 KiB request costs on a full disk in its steady state, and on a large one.
//!
//! The counts are the kernel's, for a zram device, so they do not depend on the machine's noise.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result};
use clap::Args;
use levee_frontend::Operation;
use levee_harness::cluster::Cluster;
use levee_harness::options::{Place, say};
use levee_harness::process;
use levee_harness::rng::Rng;
use levee_proto::BLOCK_SIZE;
use serde::Serialize;

use crate::device::{self, Guest, WINDOW, shuffled, write_of};
use crate::figures;

const DEPTH: usize = 32;
const REQUESTS: u64 = 400_000;
/// The blocks of the small volume: 1 GiB.
const SMALL: u64 = 4 * WINDOW;
/// A full disk is in its steady state when the volume was overwritten so often.
const OVERWRITES: u64 = 3;
/// The long run overwrites this part of the large volume: the index merges, and free space lasts.
const LONG_PART: u64 = 4;
const SECTOR: f64 = 512.0;

#[derive(Clone, Debug, Args)]
pub struct AgedOptions {
    #[command(flatten)]
    pub place: Place,
    /// A block device of a few GiB, to be filled to 80 %; it is erased
    #[arg(long, value_name = "PATH", required_unless_present = "large")]
    pub full: Option<PathBuf>,
    /// A block device of at least 86 GiB, to be filled to 70 %; it is erased
    #[arg(long, value_name = "PATH")]
    pub large: Option<PathBuf>,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/aged.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// Per request, except for `iops`.
#[derive(Clone, Debug, Serialize)]
struct Cost {
    name: &'static str,
    blocks_written: f64,
    blocks_read: f64,
    disk_reads: f64,
    user_us: f64,
    iops: f64,
}

/// Measures, writes the file, and returns the table for people.
pub fn run(options: &AgedOptions) -> Result<String> {
    let mut costs = Vec::new();
    if let Some(disk) = &options.full {
        costs.extend(Rig::run(&options.place, disk, 80, Rig::full)?);
    }
    if let Some(disk) = &options.large {
        costs.extend(Rig::run(&options.place, disk, 70, Rig::large)?);
    }
    figures::write(&options.out, &costs)?;
    let mut table = format!("{:<32} blocks written  blocks read  disk reads  user us     IOPS\n", "per request");
    for Cost { name, blocks_written, blocks_read, disk_reads, user_us, iops } in costs {
        let counts = format!("{blocks_written:>14.2} {blocks_read:>12.2} {disk_reads:>11.2}");
        writeln!(table, "{name:<32} {counts} {user_us:>8.1} {iops:>8.0}")?;
    }
    Ok(table)
}

struct Rig {
    guest: Guest,
    /// Of the volume.
    blocks: u64,
    daemon: i32,
    /// The file with the device's counters.
    stat: PathBuf,
    rng: Rng,
}

impl Rig {
    /// Measures on a volume that takes `percent` of the disk's capacity.
    fn run(place: &Place, disk: &Path, percent: u64, measure: fn(&mut Rig) -> Result<Vec<Cost>>) -> Result<Vec<Cost>> {
        let device = disk.canonicalize().with_context(|| format!("cannot find {}", disk.display()))?;
        let stat = Path::new("/sys/class/block").join(device.file_name().unwrap_or_default()).join("stat");
        let cluster = device::start(place, disk)?;
        let costs = Rig::new(&cluster, stat, percent).and_then(|mut rig| measure(&mut rig));
        cluster.destroy()?;
        costs
    }

    fn new(cluster: &Cluster, stat: PathBuf, percent: u64) -> Result<Rig> {
        let capacity = cluster.disks()?.iter().filter_map(|disk| disk["capacity"].as_u64()).max();
        let blocks = capacity.context("there is no disk")? / BLOCK_SIZE as u64 * percent / 100;
        let guest = Guest::connect(&device::attach(cluster, blocks * BLOCK_SIZE as u64)?, 1, DEPTH)?;
        Ok(Rig { guest, blocks, daemon: device::daemon(cluster)?.pid, stat, rng: Rng::new(1) })
    }

    fn full(&mut self) -> Result<Vec<Cost>> {
        let blocks = self.blocks;
        self.guest.write("filling the disk", 0..blocks, blocks)?;
        let uniform = |rng: &mut Rng| write_of(rng.below(blocks));
        // Nine of ten writes go to a tenth of the volume.
        let skewed = |rng: &mut Rng| {
            let range = if rng.below(10) > 0 { blocks / 10 } else { blocks };
            write_of(rng.below(range))
        };
        let fresh = self.measure("80 % full, fresh: write", blocks / 8, uniform)?;
        self.measure("ageing", OVERWRITES * blocks, uniform)?;
        let steady = self.measure("steady state: uniform write", REQUESTS, uniform)?;
        self.measure("ageing", OVERWRITES * blocks, skewed)?;
        Ok(vec![fresh, steady, self.measure("steady state: skewed write", REQUESTS, skewed)?])
    }

    fn large(&mut self) -> Result<Vec<Cost>> {
        let read = |blocks| {
            move |rng: &mut Rng| Operation::Read { offset: rng.below(blocks) * BLOCK_SIZE as u64, len: BLOCK_SIZE }
        };
        let write = |blocks| move |rng: &mut Rng| write_of(rng.below(blocks));
        let blocks = self.blocks / WINDOW * WINDOW;
        self.guest.write("writing 1 GiB", shuffled(SMALL, 1), SMALL)?;
        let mut costs = vec![
            self.measure("1 GiB of data: read", REQUESTS, read(SMALL))?,
            self.measure("1 GiB of data: write", REQUESTS, write(SMALL))?,
        ];
        self.guest.write("filling the disk", shuffled(blocks, 1), blocks)?;
        costs.push(self.measure("70 % full: read", REQUESTS, read(blocks))?);
        costs.push(self.measure("70 % full: write", REQUESTS, write(blocks))?);
        costs.push(self.measure("70 % full: write, long run", blocks / LONG_PART, write(blocks))?);
        Ok(costs)
    }

    fn measure(&mut self, name: &'static str, count: u64, next: impl Fn(&mut Rng) -> Operation) -> Result<Cost> {
        say(name);
        let (before, begun) = (self.counters()?, Instant::now());
        self.guest.carry_out((0..count).map(|_| next(&mut self.rng)))?;
        let (iops, after) = (count as f64 / begun.elapsed().as_secs_f64(), self.counters()?);
        let [disk_reads, blocks_read, blocks_written, user_us] =
            std::array::from_fn(|at| (after[at] - before[at]) / count as f64);
        Ok(Cost { name, blocks_written, blocks_read, disk_reads, user_us, iops })
    }

    /// Read requests, blocks read, blocks written, and microseconds of the daemon's user time.
    fn counters(&self) -> Result<[f64; 4]> {
        let text =
            std::fs::read_to_string(&self.stat).with_context(|| format!("cannot read {}", self.stat.display()))?;
        let field = |at| anyhow::Ok(text.split_whitespace().nth(at).context("a counter is missing")?.parse::<f64>()?);
        let (blocks, [user, _]) = (SECTOR / BLOCK_SIZE as f64, process::user_and_system_time(self.daemon)?);
        Ok([field(0)?, field(2)? * blocks, field(6)? * blocks, user.as_secs_f64() * 1e6])
    }
}
