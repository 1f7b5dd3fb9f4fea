//! How exactly I/O limits and weights hold, and what they cost other volumes.
//!
//! Rates are counted by the guests. A machine's speed drifts, so costs are the medians of short alternating turns.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::load::Pattern::{self, Randread, Randrw, Randwrite};
use levee_harness::load::{self, LoadOptions, Until};
use levee_harness::options::{Place, say, seconds};
use levee_harness::spread::Spread;
use serde::Serialize;

use crate::figures;

/// Each node has one core, so the first three volumes share one.
const VOLUMES: [(&str, &str); 5] =
    [("a", "node-1"), ("b", "node-1"), ("c", "node-1"), ("d", "node-2"), ("e", "node-3")];
const VOLUME_SIZE: u64 = 64 << 20;
const DISK_SIZE: u64 = 2 << 30;
/// Long enough for a gateway to learn of a change.
const FOLLOW: Duration = Duration::from_millis(100);
/// Long enough for the shares of a project to follow a change of demand.
const SETTLE: Duration = Duration::from_secs(4);
const TURN: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Args)]
pub struct QosOptions {
    #[command(flatten)]
    pub place: Place,
    /// Seconds of each measurement
    #[arg(long, default_value = "10", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// What to measure
    #[arg(long, value_enum, value_delimiter = ',', default_value = "limits,bursts,cost,weights,project")]
    pub parts: Vec<Part>,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/qos.json", value_name = "FILE")]
    pub out: PathBuf,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Part {
    Limits,
    Bursts,
    Cost,
    Weights,
    Project,
}

#[derive(Serialize)]
struct Row {
    case: String,
    expected: f64,
    measured: f64,
}

/// A guest's volume, pattern, bytes per request, and queue depth.
type Guest = (&'static str, Pattern, usize, usize);

const fn reader(volume: &'static str) -> Guest {
    (volume, Randread, 4096, 32)
}

/// Measures, writes the file, and returns the table for people.
pub fn run(options: &QosOptions) -> Result<String> {
    ensure!(options.time >= 4 * TURN, "--time must be at least 2 seconds");
    let mut bench = Bench::start(options)?;
    for part in &options.parts {
        say(&format!("measuring {part:?}").to_lowercase());
        match part {
            Part::Limits => bench.limits(),
            Part::Bursts => bench.bursts(),
            Part::Cost => bench.cost(),
            Part::Weights => bench.weights(),
            Part::Project => bench.project(),
        }?;
        VOLUMES.iter().try_for_each(|(name, _)| bench.qos(&format!("clear {name}")))?;
    }
    bench.cluster.destroy()?;
    figures::write(&options.out, &bench.rows)?;
    let line = |Row { case, expected, measured }: &Row| {
        format!("{case:<72}{expected:>10.2}{measured:>10.2}{:>+8.1} %\n", (measured / expected - 1.0) * 100.0)
    };
    Ok(format!(
        "{:<72}  expected  measured\n{}",
        "IOPS, or their ratio",
        bench.rows.iter().map(line).collect::<String>()
    ))
}

struct Bench {
    cluster: Cluster,
    sockets: BTreeMap<&'static str, PathBuf>,
    time: Duration,
    rows: Vec<Row>,
}

impl Bench {
    fn start(QosOptions { place, time, .. }: &QosOptions) -> Result<Bench> {
        let cluster = Cluster::create_shaped(&place.dir.join("qos"), &Shape::new(place.base_port, 3, DISK_SIZE))?;
        let mut sockets = BTreeMap::new();
        for (name, node) in VOLUMES {
            cluster.create_volume(name, VOLUME_SIZE)?;
            let socket = cluster.attach_at(name, node)?.socket;
            load::fill(&socket, VOLUME_SIZE)?;
            sockets.insert(name, socket);
        }
        Ok(Bench { cluster, sockets, time: *time, rows: Vec::new() })
    }

    fn qos(&self, arguments: &str) -> Result<()> {
        self.cluster.levee(&format!("qos {arguments}").split(' ').collect::<Vec<_>>())?;
        thread::sleep(FOLLOW);
        Ok(())
    }

    fn note(&mut self, case: impl Into<String>, expected: f64, measured: f64) {
        self.rows.push(Row { case: case.into(), expected, measured });
    }

    /// The IOPS of guests that run at the same time.
    fn load(&self, guests: &[Guest], time: Duration) -> Result<Vec<f64>> {
        let start = |&(volume, pattern, block, depth): &Guest| {
            let (socket, until) = (self.sockets[volume].clone(), Until::Elapsed(time));
            let options = LoadOptions { block, ..LoadOptions::new(socket, pattern, depth, until) };
            thread::spawn(move || load::run(&options))
        };
        let running: Vec<_> = guests.iter().map(start).collect();
        running.into_iter().map(|guest| Ok(guest.join().map_err(|_| anyhow!("a guest has panicked"))??.iops)).collect()
    }

    /// Two volumes with limits, beside one that keeps their core busy.
    fn limits(&mut self) -> Result<()> {
        for pair in [
            [("--iops 2000", reader("a"), 2000.0), ("--bandwidth 20M", ("b", Randrw, 64 << 10, 8), 320.0)],
            [
                ("--read-iops 50", ("a", Randread, 1 << 20, 4), 50.0),
                ("--write-iops 100", ("b", Randwrite, 4096, 1), 100.0),
            ],
            [
                ("--read-bandwidth 1M", ("a", Randread, 512, 32), 2048.0),
                ("--write-bandwidth 8M", ("b", Randwrite, 1 << 20, 2), 8.0),
            ],
        ] {
            pair.iter().try_for_each(|(limit, guest, _)| self.qos(&format!("set {} {limit}", guest.0)))?;
            let found = self.load(&[pair[0].1, pair[1].1, reader("c")], self.time)?;
            for ((limit, (_, pattern, block, depth), expected), iops) in pair.into_iter().zip(found) {
                self.note(format!("{limit}: {} of {block} bytes, depth {depth}", pattern.name()), expected, iops);
            }
        }
        Ok(())
    }

    /// Credit for half of the time at twice the limit, then none, although the guests reconnect.
    fn bursts(&mut self) -> Result<()> {
        let half = Duration::from_secs(self.time.as_secs() / 2);
        let burst = format!("--burst-percent 200 --burst-time {}s", half.as_secs());
        self.qos(&format!("set a --iops 1000 {burst}"))?;
        self.qos(&format!("set b --bandwidth 10M {burst}"))?;
        thread::sleep(half);
        for (case, factor) in [("with credit for half of the time", 1.5), ("reconnected without credit", 1.0)] {
            let found = self.load(&[reader("a"), ("b", Randread, 64 << 10, 4), reader("c")], 2 * half)?;
            self.note(format!("--iops 1000, {case}"), 1000.0 * factor, found[0]);
            self.note(format!("--bandwidth 10M, {case}"), 160.0 * factor, found[1]);
        }
        Ok(())
    }

    fn cost(&mut self) -> Result<()> {
        self.qos("set a --iops 1000")?;
        self.qos("set b --bandwidth 10M")?;
        let all = [reader("c"), reader("a"), ("b", Randread, 64 << 10, 8)];
        let beside = self.median(|| Ok(self.load(&all, TURN)?[0] / self.load(&all[..1], TURN)?[0]))?;
        self.note("no limits: beside two throttled volumes, to beside idle ones", 1.0, beside);
        let with = |change| self.qos(change).and_then(|()| Ok(self.load(&all[..1], TURN)?[0]));
        let unreached = self.median(|| Ok(with("set c --iops 100000000 --bandwidth 1T")? / with("clear c")?))?;
        self.note("limits that are never reached, to no limits", 1.0, unreached);
        Ok(())
    }

    fn median(&self, ratio: impl Fn() -> Result<f64>) -> Result<f64> {
        let rounds = self.time.div_duration_f64(2 * TURN) as u64;
        let ratios = (0..rounds).map(|_| ratio()).collect::<Result<Vec<_>>>()?;
        Ok(Spread::of(ratios).context("no request has completed")?.median)
    }

    fn weights(&mut self) -> Result<()> {
        self.qos("set a --weight 300")?;
        for (pattern, block) in [(Randread, 4096), (Randwrite, 4096), (Randread, 128 << 10)] {
            let found = self.load(&["a", "b"].map(|name| (name, pattern, block, 32)), self.time / 3)?;
            self.note(
                format!("weight 300 to 100 on a core: {} of {block} bytes", pattern.name()),
                3.0,
                found[0] / found[1],
            );
        }
        Ok(())
    }

    fn project(&mut self) -> Result<()> {
        self.qos("set-project default --iops 5000")?;
        self.qos("set a --weight 300")?;
        let guests = ["a", "d", "e"].map(reader);
        self.load(&guests[2..], SETTLE)?;
        self.note("project: one busy volume of five", 5000.0, self.load(&guests[2..], self.time)?[0]);
        self.note(
            "project: while volumes on two more nodes start",
            5000.0,
            self.load(&guests, self.time)?.iter().sum(),
        );
        let found = self.load(&guests, self.time)?;
        self.note("project: three busy volumes on three nodes", 5000.0, found.iter().sum());
        self.note("project: weight 300 to 100", 3.0, found[0] / found[1]);
        let meta = self.cluster.daemons()?.into_iter().find(|daemon| !daemon.is_storage());
        meta.context("the meta server does not run")?.kill_and_wait()?;
        self.note("project: while the meta server is down", 5000.0, self.load(&guests, self.time)?.iter().sum());
        self.cluster.up()?;
        self.qos("clear-project default")
    }
}
