//! Levee beside its peers: raw disk, raw disk with durable writes, one copy by qemu-storage-daemon, and on demand
//! Ceph, all on one file system, in one run.
//!
//! For each workload all systems take their turn before the next workload, so that whatever drifts on the
//! machine meanwhile hurts all of them alike; every other round has them in the reverse order, so that it does not
//! always hurt the same one most. Each round starts the systems again, with new data: where files and threads come to
//! lie changes the figures, and would else look like a change of the code from one run to the next. Absolute figures
//! depend on the machine; the ratios are what a run is for.

mod ceph;
mod fio;
mod loopback;
mod qsd;
mod systems;
mod timeline;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use levee_harness::limits::MAX_ROUNDS;
use levee_harness::load::Pattern;
use levee_harness::options::{Place, say, seconds};

use crate::results::{Origin, Record, Run, SYSTEMS, USUAL_SYSTEMS, Workload, page, table};
use systems::Systems;

/// Bytes that each system works on.
pub const WORKING_SET: u64 = 1 << 30;
/// Round trips over the loopback are steady: they need no more time than this.
const LONGEST_LOOPBACK: Duration = Duration::from_secs(1);

/// Pattern, bytes of a request, requests in flight.
const WORKLOADS: [(Pattern, usize, usize); 6] = [
    (Pattern::Randwrite, 4 << 10, 1),
    (Pattern::Randwrite, 4 << 10, 32),
    (Pattern::Randread, 4 << 10, 1),
    (Pattern::Randread, 4 << 10, 32),
    (Pattern::Write, 128 << 10, 8),
    (Pattern::Read, 128 << 10, 8),
];
/// What `--sweep` adds to the depths above, for random reads and writes.
const SWEEP: [usize; 5] = [2, 4, 8, 16, 64];

#[derive(Clone, Debug, Args)]
#[command(mut_arg("base_port", |port| port.default_value("18600")))]
pub struct SuiteOptions {
    #[command(flatten)]
    pub place: Place,
    /// Seconds for each system and workload in each round
    #[arg(long, default_value = "5", value_parser = seconds, value_name = "SECONDS")]
    pub time: Duration,
    /// Number of rounds; results are medians
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=MAX_ROUNDS), value_name = "N")]
    pub rounds: u32,
    /// Measure random reads and writes at queue depths from 1 to 64, too
    #[arg(long)]
    pub sweep: bool,
    /// Systems to compare; `ceph` needs its Debian packages, and the root of the source tree as working directory
    #[arg(long, value_delimiter = ',', value_parser = SYSTEMS, default_values = USUAL_SYSTEMS)]
    pub systems: Vec<String>,
    /// File for the figures, as JSON; a page with charts, report.html, is written beside it
    #[arg(long, default_value = "target/bench/latest.json", value_name = "FILE")]
    pub out: PathBuf,
}

impl SuiteOptions {
    fn takes_part(&self, system: &str) -> bool {
        self.systems.iter().any(|named| named == system)
    }

    fn workloads(&self) -> Vec<Workload> {
        let mut workloads: Vec<_> =
            WORKLOADS.iter().map(|(p, block, depth)| Workload::new(*p, *block, *depth)).collect();
        for depth in SWEEP.into_iter().filter(|_| self.sweep) {
            let deeper = [Pattern::Randwrite, Pattern::Randread].map(|p| Workload::new(p, 4 << 10, depth));
            workloads.extend(deeper.map(|workload| Workload { sweep: true, ..workload }));
        }
        workloads
    }

    /// Who takes part in a round, in the order of their turns.
    fn turns(&self, round: u32) -> Vec<&'static str> {
        let mut turns: Vec<_> = SYSTEMS.into_iter().filter(|system| self.takes_part(system)).collect();
        if round.is_multiple_of(2) {
            turns.reverse();
        }
        turns
    }
}

/// Measures everything, writes the figures and their page, and returns the table for people.
pub fn run(options: &SuiteOptions) -> Result<String> {
    let dir = systems::folder(&options.place.dir)?;
    let mut record = Record::new(Origin::here(&dir), options.time, options.workloads());
    for round in 1..=options.rounds {
        say(&format!("round {round} of {}", options.rounds));
        let systems = Systems::start(options, &dir)?;
        measure_round(options, &systems, round, &mut record)?;
        if round == options.rounds {
            record.timeline = systems.timeline()?;
        }
        systems.stop()?;
    }
    record.write(&options.out)?;
    let page = page::write(&record, &options.out)?;
    Ok(format!("{}report: {}\n", table::show(&record), page.display()))
}

fn measure_round(options: &SuiteOptions, systems: &Systems, round: u32, record: &mut Record) -> Result<()> {
    for workload in &record.workloads {
        for system in options.turns(round) {
            if system == "raw-3" && !workload.pattern.is_write() {
                continue; // A read needs one copy.
            }
            let turn = format!("{} on {system}", workload.name);
            say(&turn);
            flush_disk(&options.place.dir).context("cannot flush the disk between two runs")?;
            let measured = systems.measure(system, workload, options.time).context(turn)?;
            record.runs.push(Run { round, system: system.into(), workload: workload.name.clone(), measured });
        }
    }
    record.round_trips_us.push(loopback::round_trip(options.time.min(LONGEST_LOOPBACK))?);
    Ok(())
}

/// A system that does not flush leaves its writes in the disk's cache. Without this, the first durable write of the
/// next system would wait for them, on a virtual disk for up to a second.
fn flush_disk(dir: &std::path::Path) -> std::io::Result<()> {
    Ok(nix::unistd::syncfs(std::fs::File::open(dir)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!([1, 2, 3].map(|round| options.turns(round)), [["raw", "levee"], ["levee", "raw"], ["raw", "levee"]]);
    }

    #[test]
    fn a_sweep_adds_depths() {
        assert_eq!(options("suite").workloads().len(), WORKLOADS.len());
        let mut depths: Vec<_> = options("suite --sweep").workloads();
        depths.retain(|workload| workload.pattern == Pattern::Randread);
        depths.sort_by_key(|workload| workload.depth);
        assert_eq!(depths.iter().map(|workload| workload.depth).collect::<Vec<_>>(), [1, 2, 4, 8, 16, 32, 64]);
        assert_eq!(depths[0].name, "randread-qd1");
    }
}
