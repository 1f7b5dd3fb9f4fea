//! `levee-bench`: load on a vhost-user-blk socket, and comparisons.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use levee_harness::load::{self, LoadOptions};
use levee_harness::options::say;
use levee_perf::benchmarks::aged::{self, AgedOptions};
use levee_perf::benchmarks::api::{self, ApiOptions};
use levee_perf::benchmarks::background::{self, UpkeepOptions};
use levee_perf::benchmarks::failover::{self, FailoverOptions};
use levee_perf::benchmarks::host::{self, HostOptions};
use levee_perf::benchmarks::index::{self, IndexOptions};
use levee_perf::benchmarks::instructions::{self, InstructionOptions};
use levee_perf::benchmarks::moves::{self, MoveOptions};
use levee_perf::benchmarks::packs::{self, PackOptions};
use levee_perf::benchmarks::qos::{self, QosOptions};
use levee_perf::benchmarks::repair::{self, RepairOptions};
use levee_perf::benchmarks::replication::{self, ReplicationOptions};
use levee_perf::benchmarks::scale::pebibyte::{self, PebibyteOptions};
use levee_perf::benchmarks::scale::{self, ManyOptions};
use levee_perf::benchmarks::scratch::{self, ScratchOptions};
use levee_perf::benchmarks::security::{self, SecurityOptions};
use levee_perf::benchmarks::snapshots::{self, SnapshotOptions};
use levee_perf::benchmarks::soak::{self, SoakOptions};
use levee_perf::benchmarks::suite::{self, SuiteOptions};
use levee_perf::results::compare::{self, CompareOptions};
use levee_perf::results::page::{self, ReportOptions};

/// Measure a vhost-user-blk device
#[derive(Parser)]
#[command(
    name = "levee-bench",
    version,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  levee-bench cluster                                          measure your cluster with a scratch volume
  levee-bench --socket vol.sock --rw randread --qd 32
  levee-bench --socket vol.sock --rw write --bs 128K --qd 8    OVERWRITES the volume
  levee-bench suite --time 5 --rounds 3                        compare Levee with the raw disk and other systems
  levee-bench suite --workloads memory                         compare one daemon in memory with a null device
  levee-bench compare old.json new.json                        compare two results of the suite
  levee-bench repair --size 2G                                 fail a disk, and measure how fast it is re-replicated
  levee-bench failover --rounds 100                            fail the meta servers' leader, and measure the failover
  levee-bench moves                                            rebalance to a new node, drain a node, remove a disk
  levee-bench api                                              measure how fast volumes are created
  levee-bench host                                             measure neighbours, clones, limits and encryption
  levee-bench index --disk /dev/zram0                          fill a disk, and measure the memory of its daemon
  levee-bench instructions --functions 30                      count instructions per request under callgrind
  levee-bench many                                             simulate 300 nodes, and measure the meta servers
  levee-bench packs --parts space,reads                        compare packed volumes with plain ones
  levee-bench pebibyte                                         measure a meta server with 16 million chunks
  levee-bench replication --parts load,promotions              measure replication to a second cluster
  levee-bench qos --time 60                                    measure how exactly I/O limits hold
  levee-bench security                                         compare open, authenticated and encrypted clusters
  levee-bench security --at-rest                               compare a plain and an encrypted volume
  levee-bench snapshots                                        take and delete a thousand snapshots under load
  levee-bench soak                                             load a nearly full cluster for half an hour
  levee-bench upkeep                                           scrub, take snapshots and compact under load"
)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    load: Option<LoadOptions>,
    /// Print one JSON document
    #[arg(long)]
    json: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Measure an existing cluster with a scratch volume; all other commands start a cluster of their own
    Cluster(ScratchOptions),
    /// Measure volumes beside neighbours, and with snapshots, limits and encryption, in memory
    Host(HostOptions),
    /// Compare Levee with the raw disk and qemu-storage-daemon on the same file system
    Suite(SuiteOptions),
    /// Regenerate charts and tables from a result
    Report(ReportOptions),
    /// Compare two results of the suite; the exit status is 1 if Levee got worse beyond noise
    Compare(CompareOptions),
    /// Measure the speed of repair against copying files, and its effect on guests' latency
    Repair(RepairOptions),
    /// Measure the time and space of snapshots and clones, and their effect on guests
    Snapshots(SnapshotOptions),
    /// Measure how many volumes per second a meta server creates, one by one and in batches
    Api(ApiOptions),
    /// Simulate hundreds of nodes with thousands of volumes, and measure the load on the meta servers
    Many(ManyOptions),
    /// Allocate 16 million chunks on simulated nodes, and measure the meta server
    Pebibyte(PebibyteOptions),
    /// Measure replication between two clusters, with interruptions, switches, forced promotions and moves
    Replication(ReplicationOptions),
    /// Kill, stop and disconnect the meta servers' leader, and measure how long changes wait
    Failover(FailoverOptions),
    /// Rebalance to a new node, drain a node and remove a disk, under verified load
    Moves(MoveOptions),
    /// Measure the effect of scrubbing, snapshots and compaction on guests
    Upkeep(UpkeepOptions),
    /// Load a nearly full cluster; the exit status is 1 if a copy is evicted or a request stalls
    Soak(SoakOptions),
    /// Measure the memory of a daemon whose disk was written in small random blocks, and its restart
    Index(IndexOptions),
    /// Measure what requests cost on a full disk in its steady state, and on a large one
    Aged(AgedOptions),
    /// Count instructions per request under callgrind; the exit status is 1 if they exceed the budget
    Instructions(InstructionOptions),
    /// Measure the space that packs save, and their cost for reads and writes
    Packs(PackOptions),
    /// Measure how exactly I/O limits and weights hold, and what they cost other volumes
    Qos(QosOptions),
    /// Measure the cost of authenticated links, of encrypted links, and of authentication in the API
    Security(SecurityOptions),
}

fn main() -> ExitCode {
    match bench(levee_options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            say(&format!("levee-bench: {e:#}"));
            ExitCode::FAILURE
        }
    }
}

fn bench(args: Args) -> Result<()> {
    let (table, figures) = match args.command {
        Some(Command::Cluster(options)) => {
            let report = scratch::run(&options)?;
            print!("{}", if options.json { serde_json::to_string_pretty(&report)? + "\n" } else { report.table() });
            return Ok(());
        }
        Some(Command::Host(options)) => (host::run(&options)?, options.out),
        Some(Command::Suite(options)) => (suite::run(&options)?, options.out),
        Some(Command::Report(options)) => (page::run(&options)?, options.file),
        Some(Command::Compare(options)) => {
            let comparison = compare::run(&options)?;
            print!("{}", comparison.table());
            ensure!(!comparison.is_worse(), "Levee got worse beyond noise");
            return Ok(());
        }
        Some(Command::Repair(options)) => (repair::run(&options)?, options.out),
        Some(Command::Snapshots(options)) => (snapshots::run(&options)?, options.out),
        Some(Command::Api(options)) => (api::run(&options)?.table(), options.out),
        Some(Command::Many(options)) => (scale::run(&options)?, options.out),
        Some(Command::Pebibyte(options)) => (pebibyte::run(&options)?, options.out),
        Some(Command::Replication(options)) => (replication::run(&options)?, options.out),
        Some(Command::Failover(options)) => {
            let report = failover::run(&options)?;
            show(&report.table(), &options.out);
            ensure!(report.ok(), "acknowledged changes were lost, or the guest's data are wrong");
            return Ok(());
        }
        Some(Command::Soak(options)) => {
            let figures = soak::run(&options)?;
            show(&figures.table(), &options.out);
            ensure!(figures.ok(), "a copy was evicted, or a request stalled");
            return Ok(());
        }
        Some(Command::Instructions(options)) => {
            let report = instructions::run(&options)?;
            show(&report.table(options.functions), &options.out);
            return report.check();
        }
        Some(Command::Upkeep(options)) => (background::run(&options)?, options.out),
        Some(Command::Aged(options)) => (aged::run(&options)?, options.out),
        Some(Command::Index(options)) => (index::run(&options)?, options.out),
        Some(Command::Security(options)) => (security::run(&options)?, options.out),
        Some(Command::Packs(options)) => (packs::run(&options)?, options.out),
        Some(Command::Qos(options)) => (qos::run(&options)?, options.out),
        Some(Command::Moves(options)) => (moves::run(&options)?, options.out),
        None => return measure(&args.load.context("--socket is missing: name the volume's socket")?, args.json),
    };
    show(&table, &figures);
    Ok(())
}

fn show(table: &str, figures: &Path) {
    print!("{table}");
    println!("figures: {}", figures.display());
}

fn measure(options: &LoadOptions, json: bool) -> Result<()> {
    let report = load::run(options)?;
    if json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        return Ok(());
    }
    let l = report.latency_us;
    println!(
        "{} bs={} qd={} queues={}: {:.0} IOPS, {:.1} MiB/s; \
         latency us: mean {:.0}, p50 {:.0}, p99 {:.0}, p99.9 {:.0}, max {:.0}",
        report.rw,
        report.bs,
        report.qd,
        report.queues,
        report.iops,
        report.mib_per_s,
        l.mean,
        l.p50,
        l.p99,
        l.p999,
        l.max
    );
    Ok(())
}
