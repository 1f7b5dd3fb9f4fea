//! What the suite measured: every run with where it comes from, in a file that can be kept, shown and compared.
//!
//! Whatever is told of a result is made from its runs each time: so an old file gives the page and the table of today.

mod charts;
pub mod compare;
mod file;
mod origin;
pub mod page;
mod ratios;
pub mod table;
mod units;
mod workload;

use std::time::Duration;

use levee_harness::load::latency::Percentiles;
use levee_harness::spread::Spread;
use serde::{Deserialize, Serialize};

pub use origin::Origin;
pub use workload::{Setup, Workload};

/// Systems in the order of their turns.
pub const SYSTEMS: [&str; 9] = ["raw", "raw-dsync", "qsd", "levee", "baseline", "ceph", "raw-3", "qsd-null", "raw-log"];
/// Those that need nothing special.
pub const USUAL_SYSTEMS: [&str; 7] = ["raw", "raw-dsync", "qsd", "levee", "raw-3", "qsd-null", "raw-log"];
/// The one that the others are there to be compared with.
pub const SUBJECT: &str = "levee";
/// Another build of Levee, such as a release.
pub const BASELINE: &str = "baseline";

/// What one system did in its turn.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    pub ios: u64,
    pub iops: f64,
    pub p50_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    /// Processor time of the daemons (of fio for the raw disk) per request.
    pub cpu_us_per_io: f64,
    /// Percentiles, each with its latency.
    pub distribution_us: Vec<(f64, f64)>,
    /// The parts of `cpu_us_per_io`; empty for the raw disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub daemons: Vec<DaemonCpu>,
    /// Why the run is left out of medians and ratios.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invalid: Option<String>,
}

/// CPU time of one daemon per request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DaemonCpu {
    pub name: String,
    pub user_us: f64,
    pub system_us: f64,
}

impl Measured {
    /// User CPU time of all daemons per request.
    fn user_us(&self) -> f64 {
        self.daemons.iter().map(|daemon| daemon.user_us).sum()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub round: u32,
    pub system: String,
    pub workload: String,
    #[serde(flatten)]
    pub measured: Measured,
}

/// All that one call of the suite found out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub origin: Origin,
    /// How long each run was.
    pub seconds: f64,
    pub workloads: Vec<Workload>,
    pub runs: Vec<Run>,
    /// Of a bare TCP connection, a block one way and a small answer back, in each round.
    pub round_trips_us: Vec<Percentiles>,
    #[serde(default)]
    pub timeline: Option<Timeline>,
    /// The version of the system [`BASELINE`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<String>,
}

/// The latency of writes at queue depth 1 while the cluster is disturbed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Timeline {
    /// The second of each event, and its name.
    pub events: Vec<(f64, String)>,
    /// A second, and the median and the longest latency of the requests that began then, microseconds.
    pub points: Vec<(f64, f64, f64)>,
}

impl Record {
    pub fn new(origin: Origin, time: Duration, workloads: Vec<Workload>) -> Record {
        Record {
            origin,
            seconds: time.as_secs_f64(),
            workloads,
            runs: Vec::new(),
            round_trips_us: Vec::new(),
            timeline: None,
            baseline: None,
        }
    }

    pub fn rounds(&self) -> u32 {
        self.runs.iter().map(|run| run.round).max().unwrap_or(0)
    }

    /// The systems that took part, in the order of [`SYSTEMS`]; others come last.
    pub fn systems(&self) -> Vec<&str> {
        let mut systems: Vec<&str> = self.runs.iter().map(|run| run.system.as_str()).collect();
        systems.sort_by_key(|system| (place_of(system), *system));
        systems.dedup();
        systems
    }

    /// The valid runs of a system under a workload.
    fn runs_of<'a>(&'a self, system: &'a str, workload: &'a str) -> impl Iterator<Item = &'a Run> {
        let valid = self.runs.iter().filter(|run| run.measured.invalid.is_none());
        valid.filter(move |run| run.system == system && run.workload == workload)
    }

    /// Width of a table's column of workload names.
    fn name_width(&self) -> usize {
        self.workloads.iter().map(|workload| workload.name.len()).fold(15, usize::max)
    }

    /// A figure over all rounds; none if the system did not take part.
    pub fn spread(&self, system: &str, workload: &str, figure: impl Fn(&Measured) -> f64) -> Option<Spread> {
        Spread::of(self.runs_of(system, workload).map(|run| figure(&run.measured)))
    }

    /// By what factor a system does more requests than a peer. Both have their turns within a round one right after the
    /// other, so the ratio is taken there: what slows the machine down for a while hurts both.
    pub fn ratio(&self, system: &str, peer: &str, workload: &str) -> Option<Spread> {
        let ratios = self.runs_of(system, workload).filter_map(|run| {
            let other = self.runs_of(peer, workload).find(|other| other.round == run.round)?;
            Some(run.measured.iops / other.measured.iops)
        });
        Spread::of(ratios)
    }
}

/// Place of a system in [`SYSTEMS`], which also gives its colour.
fn place_of(system: &str) -> usize {
    SYSTEMS.iter().position(|name| *name == system).unwrap_or(SYSTEMS.len())
}

/// What a system is, for those who see its figures.
fn explain(system: &str) -> &'static str {
    match system {
        "raw" => "the disk by fio, one copy in place",
        "raw-dsync" => "the same, but each write is durable when it is acknowledged",
        "raw-3" => "as raw-dsync, but written three times at once, as three copies on one disk are",
        "raw-log" => "three logs in new files, by fio; each durable append holds all writes in flight",
        "qsd" => "qemu-storage-daemon, one copy; writes are not flushed",
        "qsd-null" => "qemu-storage-daemon's null-co, which neither stores nor copies data",
        "levee" => "three copies, unless the workload has one; a write is acknowledged when a majority has it durably",
        "baseline" => "another build of Levee, set up in the same way",
        "ceph" => "three copies; a write is acknowledged when all have it durably",
        _ => "",
    }
}

/// A result for tests: each system with its IOPS in each round; latencies follow from them.
#[cfg(test)]
fn example(systems: &[(&str, &[f64])]) -> Record {
    let workload = Workload::new(levee_harness::load::Pattern::Randwrite, 4096, 1);
    let mut record = Record::new(Origin::default(), Duration::from_secs(5), vec![workload.clone()]);
    for (system, rounds) in systems {
        for (round, iops) in (1..).zip(*rounds) {
            let us = 1e6 / iops;
            let measured = Measured {
                ios: 50_000,
                iops: *iops,
                p50_us: us,
                p99_us: us * 2.0,
                p999_us: us * 3.0,
                cpu_us_per_io: 4.0,
                distribution_us: vec![(50.0, us), (99.0, us * 2.0), (99.9, us * 3.0), (99.999, us * 9.0)],
                daemons: vec![DaemonCpu { name: "node-1".into(), user_us: 3.0, system_us: 1.0 }],
                invalid: None,
            };
            let run = Run { round, system: (*system).into(), workload: workload.name.clone(), measured };
            record.runs.push(run);
        }
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_taken_within_a_round() {
        // The machine halves its speed after the first round: the ratio stays.
        let record = example(&[("levee", &[500.0, 250.0, 250.0]), ("raw", &[1000.0, 500.0, 500.0])]);
        let ratio = record.ratio("levee", "raw", "randwrite-qd1").unwrap();
        assert_eq!((ratio.min, ratio.median, ratio.max), (0.5, 0.5, 0.5));
        assert_eq!(record.ratio("levee", "qsd", "randwrite-qd1"), None);
        assert_eq!(record.systems(), ["raw", "levee"]);
        assert_eq!(record.rounds(), 3);
    }
}
