//! `levee-sim`: runs simulations.

mod allocator;

use anyhow::{Result, bail};
use clap::Parser;
use levee_sim::campaign::{Plan, Report, Simulation, campaign};
use levee_sim::progress::Progress;
use levee_sim::setup::Fault;
use levee_sim::{coverage, mutants};
use levee_test_support::progress::ProgressFile;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

const PRINT_INTERVAL: Duration = Duration::from_secs(10);

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

/// Simulates whole clusters under faults, each from one seed.
#[derive(Parser)]
#[command(name = "levee-sim", version)]
struct Args {
    /// Run this seed alone, and say how it went
    #[arg(long)]
    seed: Option<u64>,
    /// Run so many seeds
    #[arg(long, conflicts_with = "seed")]
    seeds: Option<u64>,
    /// The first of them
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Save the campaign's progress here, and resume it if the program and the seeds are the same
    #[arg(long, value_name = "DIRECTORY", requires = "seeds", conflicts_with = "seed")]
    progress: Option<PathBuf>,
    /// Threads [default: one per core]
    #[arg(long)]
    jobs: Option<usize>,
    /// Go on after failures, and list them
    #[arg(long)]
    keep_going: bool,
    /// Leave out the seeds that pack no chunks
    #[arg(long)]
    only_packs: bool,
    /// Simulate two sites and their replicators instead of one cluster
    #[arg(long, conflicts_with = "only_packs")]
    sites: bool,
    /// Simulate the hosts of a shared volume and its iSCSI targets instead
    #[arg(long, conflicts_with_all = ["only_packs", "sites"])]
    fencing: bool,
    /// Simulate the leader, detached volumes and an operator who replaces disks instead
    #[arg(long, conflicts_with_all = ["only_packs", "sites", "fencing"])]
    repair: bool,
    /// Show what happens (with --seed), and what the code says about it (twice)
    #[arg(long, short, action = clap::ArgAction::Count)]
    verbose: u8,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Switch deliberate bugs on, one by one, and see whether they are found; needs a build for that: make mutants
    Mutants {
        /// Seeds for each in the first round; twice as many in the next
        #[arg(long, default_value_t = 100)]
        seeds: u64,
        /// Seconds after which what is left is left to the tests [default: no limit]
        #[arg(long)]
        limit: Option<u64>,
        /// Only those whose names contain this
        #[arg(long, default_value = "")]
        only: String,
        /// Test programs of the core and the state machine, built in the same way: they have to find what is left
        tests: Vec<PathBuf>,
    },
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(e) => {
            eprintln!("levee-sim: {e:#}");
            ExitCode::from(2)
        }
    }
}

fn run(args: &Args) -> Result<bool> {
    let jobs = args.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, NonZero::get));
    let fault = args.only_packs.then_some(Fault::Pack);
    let simulation = match (args.sites, args.fencing) {
        (true, _) => Simulation::Sites,
        (_, true) => Simulation::Fencing,
        _ if args.repair => Simulation::Repair,
        _ => Simulation::Cluster,
    };
    if let Some(Command::Mutants { seeds, limit, only, tests }) = &args.command {
        let (limit, simulation) = (limit.map(Duration::from_secs), Simulation::Cluster);
        return mutants::hunt_all(
            Plan { from: args.from, seeds: *seeds, jobs, limit, keep_going: false, only: fault, simulation },
            only,
            tests,
        );
    }
    if let Ok(name) = std::env::var(mutants::VARIABLE) {
        mutants::switch_on(&name)?;
    }
    match (args.seed, args.seeds) {
        (Some(seed), None) => Ok(one(seed, args.verbose, simulation)),
        (None, Some(seeds)) => {
            let (from, keep_going) = (args.from, args.keep_going);
            let plan = Plan { from, seeds, jobs, limit: None, keep_going, only: fault, simulation };
            Ok(print_report(plan, &many(plan, args.progress.as_deref())?))
        }
        _ => bail!("say what to run: --seed N, or --seeds COUNT"),
    }
}

fn one(seed: u64, verbose: u8, simulation: Simulation) -> bool {
    if verbose > 0 {
        let level = if verbose > 1 { "debug" } else { "levee_sim=info" };
        let filter = tracing_subscriber::EnvFilter::new(level);
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stderr).init();
    }
    let outcome = simulation.run(seed, true);
    if let Some(failure) = &outcome.failure {
        if verbose == 0 {
            outcome.events.iter().for_each(|event| println!("{event}"));
        }
        println!("seed {seed} failed: {}: {}", failure.check, failure.what);
        return false;
    }
    let seconds = outcome.time.as_secs_f64();
    println!(
        "seed {seed} passed: {} requests, {seconds:.1} s simulated, {} steps, trace {:016x}",
        outcome.answered, outcome.polls, outcome.trace
    );
    true
}

fn many(plan: Plan, directory: Option<&Path>) -> Result<Report> {
    let file = directory.map(|directory| Progress::file(directory, plan)).transpose()?;
    let saved = file.as_ref().and_then(ProgressFile::load);
    if let Some(progress) = &saved {
        eprintln!("resuming: {} of {} seeds have passed", progress.passed.seeds, plan.seeds);
    }
    let mut printed = Instant::now();
    let report = campaign(plan, saved.unwrap_or_default(), |progress| {
        warn(file.as_ref().map(|file| file.save(progress)));
        if printed.elapsed() >= PRINT_INTERVAL {
            printed = Instant::now();
            eprintln!("{} of {} seeds, {:.0} a minute", progress.passed.seeds, plan.seeds, progress.passed.rate());
        }
    });
    warn(file.filter(|_| report.failures.is_empty()).map(ProgressFile::remove));
    Ok(report)
}

/// An error of the progress file does not invalidate the campaign.
fn warn(result: Option<Result<()>>) {
    if let Some(Err(error)) = result {
        eprintln!("levee-sim: {error:#}");
    }
}

/// Returns whether the campaign has passed.
fn print_report(plan: Plan, report: &Report) -> bool {
    println!("{} seeds, {} requests, {:.0} seeds a minute", report.seeds, report.answered, report.rate());
    let missed = if plan.simulation != Simulation::Cluster {
        report.reached.iter().for_each(|(name, count)| println!("{count:>10}  {name}"));
        Vec::new()
    } else {
        coverage::print(&report.reached);
        coverage::missed(report)
    };
    missed.iter().for_each(|name| println!("never reached: {name}"));
    for (seed, failure) in &report.failures {
        println!("seed {seed} failed: {}: {}", failure.check, failure.what);
    }
    if let Some((seed, _)) = report.failures.first_key_value() {
        let option = match plan.simulation {
            Simulation::Cluster => "",
            Simulation::Sites => " --sites",
            Simulation::Fencing => " --fencing",
            Simulation::Repair => " --repair",
        };
        println!("to have it again: levee-sim --seed {seed} --verbose{option}");
    }
    report.failures.is_empty() && missed.is_empty()
}
