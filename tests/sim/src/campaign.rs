//! Many seeds, over all cores.

use crate::progress::Progress;
use crate::run::Outcome;
use crate::setup::{Fault, Setup};
use crate::world::Failure;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// How often progress is saved.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(1);

/// What is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Simulation {
    Cluster,
    Sites,
    Fencing,
    Repair,
}

impl Simulation {
    /// Runs a seed, and takes a panic for a failure.
    pub fn run(self, seed: u64, logging: bool) -> Outcome {
        let run = match self {
            Simulation::Cluster => crate::run::run,
            Simulation::Sites => crate::sites::run,
            Simulation::Fencing => crate::fencing::run,
            Simulation::Repair => crate::repair::run,
        };
        catch_unwind(|| run(seed, logging)).unwrap_or_else(|panic| Outcome {
            seed,
            failure: Some(Failure { check: "panic", what: message(&*panic) }),
            trace: 0,
            answered: 0,
            polls: 0,
            time: Duration::ZERO,
            reached: BTreeMap::new(),
            events: vec![],
        })
    }
}

/// Seeds to be run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub from: u64,
    pub seeds: u64,
    pub jobs: usize,
    /// Not to be exceeded by much; seeds that were not run then do not count.
    pub limit: Option<Duration>,
    /// A failure does not end it.
    pub keep_going: bool,
    /// Seeds without this fault are left out.
    pub only: Option<Fault>,
    pub simulation: Simulation,
}

/// What came of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub seeds: u64,
    pub answered: u64,
    /// By seed.
    #[serde(skip)]
    pub failures: BTreeMap<u64, Failure>,
    pub reached: BTreeMap<String, u64>,
    pub took: Duration,
}

fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("it says nothing").to_string()
}

/// What the threads of a campaign share.
struct Shared<I> {
    remaining: I,
    progress: Progress,
    failed: Vec<Outcome>,
}

impl<I: Iterator<Item = u64>> Shared<I> {
    fn begin(&mut self, keep_going: bool) -> Option<u64> {
        if !keep_going && !self.failed.is_empty() {
            return None;
        }
        self.remaining.next().inspect(|seed| self.progress.begin(*seed))
    }
}

/// Runs what `progress` leaves of the plan, until a seed fails. `observe` is called periodically, and at the end.
pub fn campaign(plan: Plan, progress: Progress, mut observe: impl FnMut(&Progress)) -> Report {
    let (begun, took_before) = (Instant::now(), progress.passed.took);
    let remaining = progress.remaining(plan).filter(|seed| plan.only.is_none_or(|fault| Setup::of(*seed).has(fault)));
    let shared = Mutex::new(Shared { remaining, progress, failed: Vec::new() });
    let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
    let snapshot = || {
        let mut progress = lock().progress.clone();
        progress.passed.took = took_before + begun.elapsed();
        progress
    };
    let (done, ended) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        for done in vec![done; plan.jobs.max(1)] {
            scope.spawn(move || {
                crate::mutants::prepare();
                while plan.limit.is_none_or(|limit| begun.elapsed() < limit) {
                    let Some(seed) = lock().begin(plan.keep_going) else { break };
                    let outcome = plan.simulation.run(seed, false);
                    match outcome.failure {
                        Some(_) => lock().failed.push(outcome),
                        None => lock().progress.pass(outcome),
                    }
                }
                drop(done);
            });
        }
        while ended.recv_timeout(OBSERVE_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
            observe(&snapshot());
        }
    });
    let progress = snapshot();
    observe(&progress);
    let mut report = progress.passed;
    lock().failed.drain(..).for_each(|outcome| report.take(outcome));
    report
}

impl Report {
    pub(crate) fn take(&mut self, outcome: Outcome) {
        self.seeds += 1;
        self.answered += outcome.answered;
        for (name, count) in outcome.reached {
            *self.reached.entry(name.into()).or_default() += count;
        }
        if let Some(failure) = outcome.failure {
            self.failures.insert(outcome.seed, failure);
        }
    }

    /// Seeds per minute.
    pub fn rate(&self) -> f64 {
        self.seeds as f64 * 60.0 / self.took.as_secs_f64().max(0.001)
    }
}
