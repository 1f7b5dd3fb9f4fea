//! A soak of a nearly full cluster, without faults: random writes, a stream and snapshots at 85 to 90 % use.
//!
//! No copy may be evicted, and no request may take much longer than the disk itself does at that time. A probe beside
//! the daemons' disks shows that: it makes small durable writes to a file.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use clap::Args;
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::interrupt;
use levee_harness::load::{self, Stop};
use levee_harness::options::{Place, say, seconds};
use levee_harness::torture::millis;
use levee_harness::writer::{Writer, Written};
use levee_proto::units::parse_size;
use serde::Serialize;
use serde_json::Value;

use crate::figures;

/// How much longer than the probe a request may take, milliseconds.
const ASKED_MS: f64 = 500.0;
/// Shares of a disk's capacity: what both volumes hold, and the streamed one. That one is stored up to three times:
/// for a snapshot, and for the one before, whose data is not pruned where it was overwritten a moment ago.
const BASE_USE: f64 = 0.84;
const STREAM_USE: f64 = 0.022;
/// The volumes, and the nodes that serve them.
const RANDOM: (&str, &str) = ("random", "node-1");
const STREAM: (&str, &str) = ("stream", "node-2");
const SNAPSHOT: &str = "stream@soak";
/// How long a snapshot is kept, and the pause before the next.
const SNAPSHOT_LIFE: Duration = Duration::from_secs(10);
const LOOK_PAUSE: Duration = Duration::from_millis(500);
/// Requests in [`Figures::worst`].
const WORST: usize = 16;
const PROBE_PAUSE: Duration = Duration::from_millis(10);
/// A probe that takes longer shows that the raw disk is stalled.
const STALLED: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Args)]
#[command(mut_arg("base_port", |port| port.default_value("18900")))]
pub struct SoakOptions {
    #[command(flatten)]
    pub place: Place,
    /// Size of each of the three disks
    #[arg(long, default_value = "4G", value_parser = parse_size, value_name = "SIZE")]
    pub disk_size: u64,
    /// Seconds
    #[arg(long, default_value = "1800", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/soak.json", value_name = "FILE")]
    pub out: PathBuf,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Figures {
    pub seconds: f64,
    /// The least and the most that the fullest disk held, as shares of its capacity.
    pub used: (f64, f64),
    pub snapshots: u32,
    pub random_bytes: u64,
    pub stream_bytes: u64,
    pub evictions: u64,
    /// Zero if none took more than 50 ms.
    pub slowest_request_ms: f64,
    pub slowest_probe_ms: f64,
    /// The most that a request took beyond the slowest probe of its time.
    pub beyond_probe_ms: f64,
    /// The most that a request waited while the probe was not stalled. It shows whether the disk or Levee is the cause
    /// when a request spans several stalled probes, and does not decide the result.
    pub outside_stalls_ms: f64,
    /// The requests that took the most beyond the slowest probe, the worst first.
    pub worst: Vec<SlowWrite>,
    /// By volume: the slowest requests as its daemon saw them, with the parts of their latency.
    pub breakdown: BTreeMap<&'static str, Value>,
}

#[derive(Clone, Debug, Serialize)]
pub struct SlowWrite {
    pub volume: &'static str,
    /// When it completed, milliseconds since 1970.
    pub at_ms: u64,
    pub ms: f64,
    /// The slowest of the probes that overlap it, and all of them together.
    pub longest_probe_ms: f64,
    pub all_probes_ms: f64,
}

impl SlowWrite {
    fn beyond_probe_ms(&self) -> f64 {
        self.ms - self.longest_probe_ms
    }
}

impl Figures {
    pub fn ok(&self) -> bool {
        self.evictions == 0 && self.beyond_probe_ms <= ASKED_MS
    }

    pub fn table(&self) -> String {
        let rate = |bytes: u64| bytes as f64 / f64::from(1 << 20) / self.seconds;
        let (seconds, least, most) = (self.seconds, self.used.0 * 100.0, self.used.1 * 100.0);
        let (random, stream) = (rate(self.random_bytes), rate(self.stream_bytes));
        let Figures { snapshots, evictions, slowest_request_ms, slowest_probe_ms, beyond_probe_ms, .. } = self;
        format!(
            "{seconds:.0} s at {least:.1} to {most:.1} % use, with {snapshots} snapshots\n\
             random writes {random:.1} MiB/s, stream {stream:.1} MiB/s\n\
             evictions: {evictions} (asked: 0)\n\
             slowest request {slowest_request_ms:.0} ms, slowest probe {slowest_probe_ms:.0} ms\n\
             most beyond the probe: {beyond_probe_ms:.0} ms (asked: {ASKED_MS})\n\
             longest wait outside of the probe's stalls: {:.0} ms\n",
            self.outside_stalls_ms
        )
    }
}

/// Runs the soak, and writes the file.
pub fn run(options: &SoakOptions) -> Result<Figures> {
    interrupt::install()?;
    say("starting a cluster and filling it");
    let shape = Shape::new(options.place.base_port, 3, options.disk_size);
    let cluster = Cluster::create_shaped(&options.place.dir.join("cluster"), &shape)?;
    let capacity = cluster.disk_of(RANDOM.1)?["capacity"].as_f64().context("the disk has no capacity")?;
    let filled = |(name, node): (&str, &str), share: f64| -> Result<PathBuf> {
        let size = (capacity * share) as u64 >> 20 << 20;
        cluster.create_volume(name, size)?;
        let socket = cluster.attach_at(name, node)?.socket;
        load::fill(&socket, size).map(|_| socket)
    };
    let random = Writer::random(filled(RANDOM, BASE_USE - STREAM_USE)?);
    let stream = Writer::stream(filled(STREAM, STREAM_USE)?);
    say("soaking");
    let (begun, stop) = (Instant::now(), Stop::default());
    let (loads, probes) = std::thread::scope(|scope| {
        let probes = scope.spawn(|| probe(&options.place.dir.join("soak-probe"), &stop));
        let loads = random.beside(|| stream.beside(|| take_snapshots(&cluster, capacity, begun + options.time)));
        stop.tell();
        (loads, probes.join().unwrap_or_else(|_| bail!("the probe's thread panicked")))
    });
    let (((snapshots, used), streamed), written) = loads?;
    let mut figures = Figures { seconds: begun.elapsed().as_secs_f64(), used, snapshots, ..Figures::default() };
    compare(&mut figures, &written, &streamed, &probes?);
    for (name, node) in [RANDOM, STREAM] {
        figures.evictions += cluster.gauge(node, &format!("levee_volume_evictions_total{{volume=\"{name}\"}}"))? as u64;
        let mut shown = cluster.levee(&["volume", "show", name, "--latency"])?;
        figures.breakdown.insert(name, shown["latency"]["slowest"].take());
    }
    // After a failure, its logs are of interest.
    if figures.ok() {
        cluster.destroy()?;
    }
    figures::write(&options.out, &figures)?;
    Ok(figures)
}

/// Takes and deletes one snapshot after the other. Returns how many, and the range of the fullest disk's use.
fn take_snapshots(cluster: &Cluster, capacity: f64, end: Instant) -> Result<(u32, (f64, f64))> {
    let (mut count, mut range) = (0, (f64::MAX, 0.0_f64));
    let mut watch = || -> Result<()> {
        let until = Instant::now() + SNAPSHOT_LIFE;
        while Instant::now() < until {
            interrupt::check()?;
            std::thread::sleep(LOOK_PAUSE);
            let used = cluster.used()?.into_iter().max().unwrap_or(0) as f64 / capacity;
            range = (range.0.min(used), range.1.max(used));
        }
        Ok(())
    };
    while Instant::now() < end {
        cluster.snapshot(SNAPSHOT)?;
        watch()?;
        cluster.delete_snapshot(SNAPSHOT)?;
        watch()?;
        count += 1;
    }
    Ok((count, range))
}

/// Returns when each of its writes was in flight.
fn probe(path: &Path, stop: &Stop) -> Result<Vec<Range<Instant>>> {
    let file = OpenOptions::new().write(true).create(true).truncate(true).open(path).context("the probe's file")?;
    std::fs::remove_file(path).context("unlinking the probe's file")?;
    let mut all = Vec::new();
    while !stop.is_told() {
        let begun = Instant::now();
        file.write_all_at(&[1; 4096], 0).and_then(|()| file.sync_data()).context("a write of the probe")?;
        all.push(begun..Instant::now());
        std::thread::sleep(PROBE_PAUSE);
    }
    Ok(all)
}

fn compare(figures: &mut Figures, random: &Written, stream: &Written, probes: &[Range<Instant>]) {
    let longest = |spans: &[Range<Instant>]| spans.iter().map(|span| millis(span.end - span.start)).fold(0.0, f64::max);
    (figures.random_bytes, figures.stream_bytes) = (random.bytes, stream.bytes);
    figures.slowest_request_ms = longest(&random.slow).max(longest(&stream.slow));
    figures.slowest_probe_ms = longest(probes);
    for (volume, written) in [(RANDOM.0, random), (STREAM.0, stream)] {
        for request in &written.slow {
            let first = probes.partition_point(|probe| probe.end < request.start);
            let during = &probes[first..probes.partition_point(|probe| probe.start <= request.end)];
            let stalled = during.iter().filter(|probe| probe.end - probe.start > STALLED);
            let overlap: Duration = stalled.map(|p| p.end.min(request.end) - p.start.max(request.start)).sum();
            figures.outside_stalls_ms = figures.outside_stalls_ms.max(millis(request.end - request.start - overlap));
            let at = (SystemTime::now() - request.end.elapsed()).duration_since(UNIX_EPOCH).unwrap_or_default();
            figures.worst.push(SlowWrite {
                volume,
                at_ms: at.as_millis() as u64,
                ms: millis(request.end - request.start),
                longest_probe_ms: longest(during),
                all_probes_ms: during.iter().map(|probe| millis(probe.end - probe.start)).sum(),
            });
        }
    }
    figures.worst.sort_by(|a, b| b.beyond_probe_ms().total_cmp(&a.beyond_probe_ms()));
    figures.worst.truncate(WORST);
    figures.beyond_probe_ms = figures.worst.first().map_or(0.0, SlowWrite::beyond_probe_ms).max(0.0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_probes_of_the_same_time_excuse_a_request() {
        let start = Instant::now();
        let span = |from, to| start + Duration::from_millis(from)..start + Duration::from_millis(to);
        let random = Written { bytes: 0, slow: vec![span(0, 900), span(2000, 2600)] };
        let mut figures = Figures::default();
        compare(&mut figures, &random, &Written::default(), &[span(100, 900), span(2100, 2150), span(3000, 5000)]);
        assert_eq!(figures.beyond_probe_ms.round(), 550.0);
        assert_eq!(figures.worst.iter().map(|write| write.ms.round()).collect::<Vec<_>>(), [600.0, 900.0]);
        assert!(!figures.ok());
    }

    #[test]
    fn several_stalled_probes_explain_a_request_but_do_not_excuse_it() {
        let start = Instant::now();
        let span = |from, to| start + Duration::from_millis(from)..start + Duration::from_millis(to);
        let stream = Written { bytes: 0, slow: vec![span(100, 1500)] };
        let mut figures = Figures::default();
        compare(&mut figures, &Written::default(), &stream, &[span(0, 600), span(610, 640), span(700, 1400)]);
        assert_eq!((figures.beyond_probe_ms.round(), figures.outside_stalls_ms.round()), (700.0, 200.0));
        assert!(!figures.ok());
    }
}
