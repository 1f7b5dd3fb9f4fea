//! A fast load generator: a user-space virtio-blk driver that measures each request.
//!
//! It checks nothing but the status of requests, and does not survive its daemon: [`crate::torture`] does
//! both. It waits with poll(2), as a guest waits for interrupts, and never spins.

mod driver;
pub mod latency;

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use levee_proto::units::parse_size;
use serde::{Deserialize, Serialize};

pub use driver::capacity;
use latency::{Latencies, Percentiles};

use crate::limits::{LOAD_MAX_BLOCK, LOAD_MAX_RATE, LOAD_MIN_RATE};
use crate::options::{length, seconds};

/// How a device is filled.
const FILL_BLOCK: usize = 128 << 10;
const FILL_DEPTH: usize = 16;

/// What the load does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Pattern {
    Randread,
    Randwrite,
    /// Reads and writes at random, half of each.
    Randrw,
    /// 70 % reads and 30 % writes, at random.
    Mixed,
    Read,
    Write,
}

impl Pattern {
    /// Whether all requests are writes.
    pub fn is_write(self) -> bool {
        matches!(self, Pattern::Randwrite | Pattern::Write)
    }

    pub fn is_random(self) -> bool {
        matches!(self, Pattern::Randread | Pattern::Randwrite | Pattern::Randrw | Pattern::Mixed)
    }

    /// The share of reads among the requests.
    pub fn read_percent(self) -> u64 {
        match self {
            Pattern::Randread | Pattern::Read => 100,
            Pattern::Mixed => 70,
            Pattern::Randrw => 50,
            Pattern::Randwrite | Pattern::Write => 0,
        }
    }

    /// The value of `--rw`.
    pub fn name(self) -> &'static str {
        match self {
            Pattern::Randread => "randread",
            Pattern::Randwrite => "randwrite",
            Pattern::Randrw => "randrw",
            Pattern::Mixed => "mixed",
            Pattern::Read => "read",
            Pattern::Write => "write",
        }
    }
}

/// When the load ends.
#[derive(Clone, Debug)]
pub enum Until {
    Elapsed(Duration),
    /// Every block of the area was touched once; for sequential patterns.
    Covered,
    /// Each queue has completed this many requests.
    Requests(u64),
    Told(Stop),
}

impl Until {
    fn parse(text: &str) -> Result<Until, String> {
        seconds(text).map(Until::Elapsed)
    }
}

/// Tells a load on another thread to end.
#[derive(Clone, Debug, Default)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    pub fn tell(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub fn is_told(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

#[derive(Clone, Debug, Args)]
pub struct LoadOptions {
    /// Socket of the volume, as `levee volume attach` prints it
    #[arg(long, value_name = "PATH")]
    pub socket: PathBuf,
    /// Pattern of requests; writes OVERWRITE the volume
    #[arg(long = "rw", value_enum, default_value = "randread")]
    pub pattern: Pattern,
    /// Size of a request
    #[arg(long = "bs", default_value = "4K", value_parser = length, value_name = "SIZE")]
    pub block: usize,
    /// Requests in flight on each queue
    #[arg(long = "qd", default_value_t = 1)]
    pub depth: usize,
    #[arg(long, default_value_t = 1)]
    pub queues: usize,
    /// Requests per second, all queues together, timed from when they were due [default: no limit]
    #[arg(long, value_name = "IOPS")]
    pub rate: Option<f64>,
    /// Seconds
    #[arg(long = "time", default_value = "5", value_parser = Until::parse, value_name = "SECONDS")]
    pub until: Until,
    /// Size of the area to use, from the start of the volume [default: all]
    #[arg(long = "size", value_parser = parse_size, value_name = "SIZE")]
    pub area: Option<u64>,
    /// Runs with the same seed choose the same random blocks [default: a new one]
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,
}

impl LoadOptions {
    /// Unpaced requests of one block on one queue, all over the volume and with a fixed seed.
    pub fn new(socket: impl Into<PathBuf>, pattern: Pattern, depth: usize, until: Until) -> LoadOptions {
        let (socket, block) = (socket.into(), levee_proto::BLOCK_SIZE);
        LoadOptions { socket, pattern, block, depth, queues: 1, rate: None, until, area: None, seed: Some(0) }
    }

    /// A new seed has 32 bits, so that every reader of JSON keeps it exactly.
    fn seed_or_new(&self) -> u64 {
        self.seed.unwrap_or_else(|| RandomState::new().hash_one(()) >> 32)
    }
}

/// What was measured.
#[derive(Clone, Debug, Serialize)]
pub struct LoadReport {
    pub rw: &'static str,
    pub bs: usize,
    pub qd: usize,
    pub queues: usize,
    pub seed: u64,
    pub seconds: f64,
    pub ios: u64,
    pub iops: f64,
    pub mib_per_s: f64,
    pub latency_us: Percentiles,
    /// Percentiles, each with its latency.
    pub distribution_us: Vec<(f64, f64)>,
}

/// Writes the first `size` bytes of a device.
pub fn fill(socket: &Path, size: u64) -> Result<LoadReport> {
    run(&LoadOptions {
        block: FILL_BLOCK,
        area: Some(size),
        ..LoadOptions::new(socket, Pattern::Write, FILL_DEPTH, Until::Covered)
    })
}

/// Runs the load. Any request that fails, or none that completes for long, ends it with an error.
pub fn run(options: &LoadOptions) -> Result<LoadReport> {
    run_on(options, std::slice::from_ref(&options.socket))
}

/// Runs the load on all `sockets` at once, instead of the one in `options`, and reports the total.
pub fn run_on(options: &LoadOptions, sockets: &[PathBuf]) -> Result<LoadReport> {
    ensure!(
        (512..=LOAD_MAX_BLOCK).contains(&options.block) && options.block.is_multiple_of(512),
        "--bs must be a multiple of 512, at most {LOAD_MAX_BLOCK} bytes"
    );
    ensure!(
        !matches!(options.until, Until::Covered) || !options.pattern.is_random(),
        "a random pattern does not cover an area: use a sequential one"
    );
    ensure!(
        options.rate.is_none_or(|rate| (LOAD_MIN_RATE..=LOAD_MAX_RATE).contains(&rate)),
        "the rate must be {LOAD_MIN_RATE} to {LOAD_MAX_RATE} requests per second"
    );
    let seed = options.seed_or_new();
    let (latencies, elapsed) = driver::drive(&LoadOptions { seed: Some(seed), ..options.clone() }, sockets)?;
    Ok(report(options, seed, &latencies, elapsed))
}

fn report(options: &LoadOptions, seed: u64, latencies: &Latencies, elapsed: Duration) -> LoadReport {
    let (ios, seconds) = (latencies.count(), elapsed.as_secs_f64());
    let iops = ios as f64 / seconds;
    LoadReport {
        rw: options.pattern.name(),
        bs: options.block,
        qd: options.depth,
        queues: options.queues,
        seed,
        seconds,
        ios,
        iops,
        mib_per_s: iops * options.block as f64 / f64::from(1 << 20),
        latency_us: latencies.percentiles(),
        distribution_us: latencies.distribution(),
    }
}
