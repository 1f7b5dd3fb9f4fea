//! Deliberate bugs: each switches off a rule of the protocol or of the store, and the simulator has to notice.
//!
//! They exist only in builds with the feature `mutants` (`make mutants`); see [`levee_core::probe`]. A failure
//! counts only if the same test or seed passes without the mutant.

mod list;

pub use list::MUTANTS;

use crate::campaign::{Plan, Simulation, campaign};
use crate::fencing::FENCING_MUTANTS;
use crate::progress::Progress;
use crate::repair::REPAIR_MUTANTS;
use crate::sites::SITE_MUTANTS;
use crate::world::Failure;
use anyhow::{Result, bail, ensure};
use levee_core::probe;
use list::{FOUND_BY_FAULT, FOUND_BY_TEST};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

/// The environment variable that switches a mutant on.
pub const VARIABLE: &str = "LEVEE_MUTANT";

/// For those in [`FOUND_BY_FAULT`], so many times more seeds are considered. The rarest fault is in one seed of eight.
const SKIPPED_FACTOR: u64 = 8;

/// One more than the index of the one that is switched on in all threads.
static SWITCHED: AtomicUsize = AtomicUsize::new(0);

fn all() -> impl Iterator<Item = &'static str> {
    MUTANTS.iter().chain(SITE_MUTANTS).chain(FENCING_MUTANTS).chain(REPAIR_MUTANTS).copied()
}

/// Switches one on.
pub fn switch_on(name: &str) -> Result<()> {
    ensure!(probe::MUTABLE, "this build has no mutants to switch on: make mutants builds one that has");
    let Some(index) = all().position(|m| m == name) else {
        bail!("there is no mutant '{name}': one of {:?}", Vec::from_iter(all()));
    };
    SWITCHED.store(index + 1, Ordering::Relaxed);
    prepare();
    Ok(())
}

/// Switches on, in this thread, what is switched on.
pub fn prepare() {
    let index = SWITCHED.load(Ordering::Relaxed);
    probe::set_mutant(index.checked_sub(1).and_then(|i| all().nth(i)));
}

/// Rounds of seeds: a budget that is the same on every machine, however fast.
const ROUNDS: u32 = 2;
/// The seeds within which the other simulations have to find each of their mutants.
const OTHER_SEEDS: u64 = 10_000;
/// Seconds. Some bugs make a test wait for ever.
const TEST_LIMIT: &str = "300";
/// Campaigns of seeds among the core's tests: those are the simulator's part.
const CAMPAIGNS: [&str; 4] = ["crashes_of", "five_nodes", "whatever_happens", "campaign"];

/// Has each found: by the test that is known to, or by seeds, all for a few of them, those that are left
/// for twice as many. Those that are left then have to be found by any of `tests`: the test programs of the core and of
/// the state machine. Whether all were found.
pub fn hunt_all(plan: Plan, only: &str, tests: &[PathBuf]) -> Result<bool> {
    ensure!(probe::MUTABLE, "this build has no mutants: make mutants builds one that has");
    ensure!(std::env::var_os(VARIABLE).is_none(), "unset {VARIABLE}: each failure is repeated without any mutant");
    ensure!(all().any(|name| name.contains(only)), "no mutant's name contains '{only}'");
    // What they break is not news.
    std::panic::set_hook(Box::new(|_| {}));
    let begun = Instant::now();
    let chosen: Vec<&str> = MUTANTS.iter().copied().filter(|m| m.contains(only)).collect();
    let mut left = Vec::new();
    for name in &chosen {
        if !is_known(name, tests)? {
            left.push(*name);
        }
    }
    let mut plan = plan;
    for _ in 0..ROUNDS {
        for name in std::mem::take(&mut left) {
            let limit = plan.limit.map(|limit| limit.saturating_sub(begun.elapsed()));
            if !hunt(name, Plan { limit, ..plan })? {
                left.push(name);
            }
        }
        plan = Plan { from: plan.from + plan.seeds, seeds: plan.seeds * 2, ..plan };
    }
    let mut survivors = hunt_in_other_simulations(plan, only)?;
    for name in &left {
        let campaigns = CAMPAIGNS.iter().flat_map(|campaign| ["--skip", campaign]);
        match found_by(name, tests, &campaigns.collect::<Vec<_>>())? {
            Some(test) => println!("{name:<46}      test   {test}: put it into FOUND_BY_TEST"),
            None => {
                survivors += 1;
                println!("{name:<46} SURVIVED {} seeds and all tests", plan.from);
            }
        }
    }
    println!(
        "{} deliberate bugs, {} not found, {:.0} s",
        all().filter(|name| name.contains(only)).count(),
        survivors,
        begun.elapsed().as_secs_f64()
    );
    Ok(survivors == 0)
}

/// Returns how many mutants of replication, fencing and repair were not found.
fn hunt_in_other_simulations(plan: Plan, only: &str) -> Result<usize> {
    let mut survivors = 0;
    for (simulation, names) in [
        (Simulation::Sites, SITE_MUTANTS),
        (Simulation::Fencing, FENCING_MUTANTS),
        (Simulation::Repair, REPAIR_MUTANTS),
    ] {
        for name in names.iter().filter(|name| name.contains(only)) {
            if !hunt(name, Plan { from: 0, seeds: OTHER_SEEDS, only: None, simulation, ..plan })? {
                survivors += 1;
                println!("{name:<46} SURVIVED {OTHER_SEEDS} seeds of the simulation {simulation:?}");
            }
        }
    }
    Ok(survivors)
}

/// Whether it is found where it is known to be.
fn is_known(name: &str, tests: &[PathBuf]) -> Result<bool> {
    let Some((_, test)) = FOUND_BY_TEST.iter().find(|(of, _)| *of == name) else { return Ok(false) };
    let found = found_by(name, tests, &["--exact", test])?.is_some();
    match found {
        true => println!("{name:<46}      test   {test}"),
        false => println!("{name:<46}      is not found any more by {test}"),
    }
    Ok(found)
}

/// A test that fails with this mutant and passes without it, among those that `which` selects.
fn found_by(name: &str, tests: &[PathBuf], which: &[&str]) -> Result<Option<String>> {
    for program in tests {
        // A test that does not end in time proves nothing: the machine may only be slow.
        if let Some(test) = first_with_result("FAILED", test_command(program).args(which).env(VARIABLE, name))? {
            let passed = first_with_result("ok", test_command(program).args(["--exact", &test]))?;
            ensure!(passed.is_some(), "the test {test} also fails without the mutant '{name}'");
            return Ok(Some(test));
        }
    }
    Ok(None)
}

fn test_command(program: &Path) -> Command {
    let mut command = Command::new("timeout");
    command.arg(TEST_LIMIT).arg(program);
    command
}

/// Runs a test program, and returns the name of the first test with this result.
fn first_with_result(result: &str, command: &mut Command) -> Result<Option<String>> {
    let output = command.output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut results = text.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... "));
    Ok(results.find(|(_, it)| *it == result).map(|(test, _)| test.to_string()))
}

/// Whether it is found.
fn hunt(name: &str, plan: Plan) -> Result<bool> {
    switch_on(name)?;
    let directed = FOUND_BY_FAULT.iter().find(|(of, _)| *of == name).map(|(_, fault)| Plan {
        from: plan.from * SKIPPED_FACTOR,
        seeds: plan.seeds * SKIPPED_FACTOR,
        only: Some(*fault),
        ..plan
    });
    let report = campaign(directed.unwrap_or(plan), Progress::default(), |_| {});
    let Some((seed, failure)) = report.failures.first_key_value() else { return Ok(false) };
    probe::set_mutant(None);
    if let Some(Failure { check, what }) = plan.simulation.run(*seed, false).failure {
        bail!("seed {seed} of {:?} also fails without the mutant '{name}': {check}: {what}", plan.simulation);
    }
    println!("{name:<46} {:>5} seeds  {} (seed {seed})", plan.from + report.seeds, failure.check);
    Ok(true)
}
