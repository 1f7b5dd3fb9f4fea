//! Levee beside its peers: raw disk, raw disk with durable writes, one copy by qemu-storage-daemon, and on demand
//! Ceph and another build of Levee, all on one file system, in one run. Workloads in memory have a null device as peer.
//!
//! For each workload all systems take their turn before the next workload, so that whatever drifts on the
//! machine meanwhile hurts all of them alike; every other round has them in the reverse order, so that it does not
//! always hurt the same one most. Each round starts the systems again, with new data: where files and threads come to
//! lie changes the figures, and would else look like a change of the code from one run to the next. Absolute figures
//! depend on the machine; the ratios are what a run is for.

mod ceph;
mod fio;
mod levee;
mod loopback;
mod qsd;
mod served;
mod systems;
mod timeline;
mod workloads;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use levee_harness::interrupt;
use levee_harness::limits::MAX_ROUNDS;
use levee_harness::options::{Place, say, seconds};

use crate::results::{BASELINE, Origin, Record, Run, SUBJECT, SYSTEMS, Setup, USUAL_SYSTEMS, Workload, page, table};
use systems::Systems;

/// Bytes that each system works on.
pub const WORKING_SET: u64 = 1 << 30;
/// Round trips over the loopback are steady: they need no more time than this.
const LONGEST_LOOPBACK: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args)]
#[command(mut_arg("base_port", |port| port.default_value("18600")), after_help = workloads::help())]
pub struct SuiteOptions {
    #[command(flatten)]
    pub place: Place,
    /// Seconds for each system and workload in each round
    #[arg(long, default_value = "5", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Number of rounds; results are medians
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=MAX_ROUNDS), value_name = "N")]
    pub rounds: u32,
    /// Measure random reads and writes at queue depths from 1 to 256, too
    #[arg(long)]
    pub sweep: bool,
    /// Workloads or groups of them, separated by commas, or `all`
    #[arg(long, value_delimiter = ',', default_value = "default", value_name = "NAMES")]
    pub workloads: Vec<String>,
    /// Directory with the programs of another build, such as a release, which then takes part as `baseline`
    #[arg(long, value_name = "DIR", required_if_eq("systems", BASELINE))]
    pub baseline: Option<PathBuf>,
    /// Skip the timeline of latency through a snapshot and killed daemons
    #[arg(long)]
    pub no_timeline: bool,
    /// Systems to compare; `ceph` needs its Debian packages, and the root of the source tree as working directory
    #[arg(long, value_delimiter = ',', value_parser = SYSTEMS, default_values = USUAL_SYSTEMS)]
    pub systems: Vec<String>,
    /// File for the figures, as JSON; a page with charts, report.html, is written beside it
    #[arg(long, default_value = "target/bench/latest.json", value_name = "FILE")]
    pub out: PathBuf,
}

impl SuiteOptions {
    fn takes_part(&self, system: &str, setup: Setup) -> bool {
        let is_named = self.systems.iter().any(|named| named == system);
        match system {
            SUBJECT => is_named,
            BASELINE => self.baseline.is_some(),
            "qsd-null" => is_named && setup.is_in_memory(),
            "qsd" | "ceph" => is_named && setup == Setup::Standard,
            _ => is_named && !setup.is_in_memory(),
        }
    }

    fn baseline_program(&self) -> Option<PathBuf> {
        self.baseline.as_ref().map(|dir| dir.join("levee"))
    }

    fn workloads(&self) -> Result<Vec<Workload>> {
        let names: Vec<_> = self.workloads.iter().map(String::as_str).chain(self.sweep.then_some("sweep")).collect();
        workloads::select(&names)
    }

    /// Who takes part in a round, in the order of their turns.
    fn turns(&self, round: u32, setup: Setup) -> Vec<&'static str> {
        let mut turns: Vec<_> = SYSTEMS.into_iter().filter(|system| self.takes_part(system, setup)).collect();
        if round.is_multiple_of(2) {
            turns.reverse();
        }
        turns
    }
}

/// Measures everything, writes the figures and their page, and returns the table for people.
pub fn run(options: &SuiteOptions) -> Result<String> {
    // An interrupted run has to stop its daemons and free its disks in memory.
    interrupt::install()?;
    let workloads = options.workloads()?;
    for Workload { name, setup, .. } in &workloads {
        ensure!(!options.turns(1, *setup).is_empty(), "none of the systems can run {name}");
    }
    let dir = systems::folder(&options.place.dir)?;
    let mut record = Record::new(Origin::here(&dir), options.time, workloads.clone());
    record.baseline = options.baseline_program().as_deref().map(levee::version).transpose()?;
    for round in 1..=options.rounds {
        say(&format!("round {round} of {}", options.rounds));
        for workloads in workloads.chunk_by(|a, b| a.setup == b.setup) {
            let setup = workloads[0].setup;
            let systems = Systems::start(options, &dir, setup)?;
            record.runs.extend(measure(options, &systems, round, workloads)?);
            if round == options.rounds && setup == Setup::Standard && !options.no_timeline {
                record.timeline = systems.timeline()?;
            }
            systems.stop()?;
        }
        record.round_trips_us.push(loopback::round_trip(options.time.min(LONGEST_LOOPBACK))?);
    }
    record.write(&options.out)?;
    let page = page::write(&record, &options.out)?;
    Ok(format!("{}report: {}\n", table::show(&record), page.display()))
}

fn measure(options: &SuiteOptions, systems: &Systems, round: u32, workloads: &[Workload]) -> Result<Vec<Run>> {
    let mut runs = Vec::new();
    for workload in workloads {
        for system in options.turns(round, workload.setup) {
            interrupt::check()?;
            if matches!(system, "raw-3" | "raw-log") && !workload.pattern.is_write() {
                continue; // A read needs one copy.
            }
            let turn = format!("{} on {system}", workload.name);
            say(&turn);
            flush_disk(&options.place.dir).context("cannot flush the disk between two runs")?;
            let measured = systems.measure(system, workload, options.time).context(turn)?;
            runs.push(Run { round, system: system.into(), workload: workload.name.clone(), measured });
        }
    }
    Ok(runs)
}

/// A system that does not flush leaves its writes in the disk's cache. Without this, the first durable write of the
/// next system would wait for them, on a virtual disk for up to a second.
fn flush_disk(dir: &std::path::Path) -> std::io::Result<()> {
    Ok(nix::unistd::syncfs(std::fs::File::open(dir)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_harness::load::Pattern;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        suite: SuiteOptions,
    }

    fn options(line: &str) -> SuiteOptions {
        <Command as clap::Parser>::parse_from(line.split(' ')).suite
    }

    #[test]
    fn the_order_is_reversed_every_other_round() {
        let options = options("suite --systems levee,raw");
        assert_eq!(
            [1, 2, 3].map(|round| options.turns(round, Setup::Standard)),
            [["raw", "levee"], ["levee", "raw"], ["raw", "levee"]]
        );
    }

    #[test]
    fn the_setup_decides_the_peers() {
        assert_eq!(options("suite").turns(1, Setup::Memory), ["levee", "qsd-null"]);
        let turns = options("suite --baseline old").turns(1, Setup::Diskless);
        assert_eq!(turns, ["raw", "raw-dsync", "levee", "baseline", "raw-3", "raw-log"]);
    }

    #[test]
    fn a_sweep_adds_depths() {
        assert_eq!(options("suite").workloads().unwrap().len(), 6);
        let mut depths: Vec<_> = options("suite --sweep").workloads().unwrap();
        depths.retain(|workload| workload.pattern == Pattern::Randread);
        depths.sort_by_key(|workload| workload.depth);
        assert_eq!(
            depths.iter().map(|workload| workload.depth).collect::<Vec<_>>(),
            [1, 2, 4, 8, 16, 32, 64, 128, 256]
        );
        assert_eq!(depths[0].name, "randread-qd1");
    }
}
