//! Attacks on all ports of a secured cluster at once, by somebody without a credential: nothing may be read, changed or
//! ended.
//!
//! The attacker is better off than a real one: it knows the cluster's id and its names, and has the address of the
//! daemons. Well-formed attacks come first. Then phases of fuzzing alternate with quiet ones, so that the noise of the
//! machine affects both. Memory and latency depend on the machine, so they are reported but not judged.

mod attacks;
mod stranger;
mod target;

use std::path::Path;
use std::thread::{ScopedJoinHandle, sleep};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use clap::Args;
use levee_harness::cluster::{Cluster, Security};
use levee_harness::load::latency::Latencies;
use levee_harness::options::say;
use levee_harness::process::{self, Daemon};
use levee_harness::rng::Rng;
use levee_harness::spread::Spread;
use levee_harness::torture::Control;
use levee_proto::VolumeId;
use levee_trust::Founder;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::Serialize;
use serde_json::Value;

use super::bystander::{self, Bystander, p99_ms};
use super::{FuzzOptions, WARM_UP, all_run};
use crate::limits::{FUZZ_VOLUME, STRANGER_CONNECTIONS};
use attacks::{Plan, VICTIM};
use stranger::Stranger;
use target::{GUISES, Guise, SECRET, Target};

/// One phase of fuzzing. It outlasts the time for which the daemons keep a stranger's connection.
const PHASE: Duration = Duration::from_secs(12);
/// The quiet phase before each.
const QUIET: Duration = Duration::from_secs(2);
/// Pause of the bystander between two batches of requests.
const PACE: Duration = Duration::from_millis(5);
/// How often the daemons' memory is sampled.
const SAMPLE: Duration = Duration::from_millis(100);
/// The file that the attacks try to format is large enough to be a disk.
const FILE_SIZE: u64 = 256 << 20;
/// What must not change: the path of a document, a list in it, and fields of the list's items.
const STATE: [(&str, &str, &[&str]); 6] = [
    ("/v1/cluster", "members", &["id", "url"]),
    ("/v1/nodes", "items", &["id", "name", "admin_url", "cores"]),
    ("/v1/disks", "items", &["id", "node", "path"]),
    ("/v1/volumes", "items", &["id", "name", "size"]),
    ("/v1/tokens", "items", &["name", "role"]),
    ("/v1/audit", "items", &["seq", "result"]),
];

#[derive(Clone, Debug, Args)]
#[command(mut_arg("metas", |metas| metas.default_value("3")))]
pub struct StrangerOptions {
    #[command(flatten)]
    pub fuzz: FuzzOptions,
    /// Attack an open cluster instead; the run fails, and lists the attacks that got through
    #[arg(long)]
    pub insecure: bool,
}

/// What a run that has passed measured.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub seed: u64,
    pub ports: usize,
    /// Well-formed attacks, all of which were refused.
    pub attacks: usize,
    /// Connections made while fuzzing.
    pub connections: u64,
    /// Requests of the bystander.
    pub completed: u64,
    /// Their 99th percentile in all quiet phases and in all phases of fuzzing, milliseconds.
    pub quiet_p99_ms: f64,
    pub p99_ms: f64,
    /// That of each phase of fuzzing over that of the quiet phase before it.
    pub p99_ratio: Option<Spread>,
    pub memory: Vec<Memory>,
}

/// The resident memory of one daemon, in bytes.
#[derive(Debug, Serialize)]
pub struct Memory {
    pub daemon: String,
    pub before: u64,
    pub peak: u64,
    pub ratio: f64,
}

/// Starts a cluster, attacks it, and checks that it is as it was.
pub fn run(options: &StrangerOptions) -> Result<Report> {
    let FuzzOptions { seed, time, .. } = options.fuzz;
    let cluster = super::start(&options.fuzz, if options.insecure { Security::Open } else { Security::Encrypted })?;
    [VICTIM, SECRET].iter().try_for_each(|name| cluster.create_volume(name, FUZZ_VOLUME))?;
    let file = tempfile::NamedTempFile::new_in(cluster.dir())?;
    file.as_file().set_len(FILE_SIZE)?;
    file.as_file().set_modified(UNIX_EPOCH)?;
    let bystander = Bystander::start(&cluster, seed, Control::paced(PACE))?;
    let mut strangers = strangers(&cluster, file.path(), seed)?;
    sleep(WARM_UP);
    let before = state(&cluster)?;
    let mut watch = Watch::new(&cluster, &bystander)?;
    let attacks = watch.attack(&strangers, if options.insecure { &[Guise::Plain] } else { &GUISES })?;
    let report = watch.fuzz(&mut strangers, time)?;
    for ((path, ..), (before, after)) in STATE.iter().zip(before.iter().zip(state(&cluster)?)) {
        ensure!(*before == after, "{path} has changed from {before} to {after}");
    }
    ensure!(file.path().metadata()?.modified()? == UNIX_EPOCH, "a file was formatted as a disk");
    file.close()?;
    let completed = bystander.survive(&cluster)?;
    super::remove(&cluster)?;
    Ok(Report { seed, ports: strangers.len(), attacks, completed, ..report })
}

/// One attacker for each port.
fn strangers(cluster: &Cluster, file: &Path, seed: u64) -> Result<Vec<Stranger>> {
    let (forger, mut rng) = (Founder::new()?, Rng::new(seed));
    let targets = Target::all(cluster, &forger)?;
    let (needed, (_, most)) = ((targets.len() + 1) * STRANGER_CONNECTIONS, getrlimit(Resource::RLIMIT_NOFILE)?);
    ensure!(needed as u64 <= most, "the floods need {needed} open files, but {most} are allowed: raise `ulimit -Hn`");
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let bystander = VolumeId(cluster.volume(bystander::NAME)?["id"].as_u64().context("a volume has no id")?);
    let plan = Plan { bystander, file, token: &forger.admin };
    targets.into_iter().map(|target| Stranger::new(target, &plan, rng.next_u64())).collect()
}

/// The values that [`STATE`] names.
fn state(cluster: &Cluster) -> Result<Vec<Value>> {
    let api = cluster.api()?;
    let read = |(path, list, fields): &(&str, &str, &[&str])| {
        let pick = |item: &Value| fields.iter().map(|field| item.get(field).cloned()).collect::<Option<Value>>();
        let values = api.get(path)?[list].as_array().and_then(|items| items.iter().map(pick).collect());
        values.with_context(|| format!("{path} has no {list} with {fields:?}"))
    };
    STATE.iter().map(read).collect()
}

/// Runs attackers, and observes the daemons and the bystander meanwhile.
struct Watch<'w> {
    cluster: &'w Cluster,
    bystander: &'w Bystander,
    daemons: Vec<Daemon>,
    /// Of each of the daemons.
    memory: Vec<Memory>,
}

impl<'w> Watch<'w> {
    fn new(cluster: &'w Cluster, bystander: &'w Bystander) -> Result<Watch<'w>> {
        let daemons = cluster.daemons()?;
        ensure!(!daemons.is_empty(), "no daemon runs");
        let memory = |daemon: &Daemon| {
            let before = process::memory(daemon.pid)?;
            Ok(Memory { daemon: daemon.name.clone(), before, peak: before, ratio: 1.0 })
        };
        Ok(Watch { cluster, bystander, memory: daemons.iter().map(memory).collect::<Result<_>>()?, daemons })
    }

    /// Makes all well-formed attacks; their number.
    fn attack(&mut self, strangers: &[Stranger], guises: &[Guise]) -> Result<usize> {
        let jobs = strangers.iter().flat_map(|stranger| guises.iter().map(|guise| || stranger.attack(*guise)));
        let results: Vec<_> = self.beside(jobs).into_iter().flatten().collect();
        let failures: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
        failures.iter().for_each(|failure| say(&format!("{failure:#}")));
        all_run(&self.daemons, self.cluster)?;
        ensure!(failures.is_empty(), "{} of {} attacks were not refused", failures.len(), results.len());
        Ok(results.len())
    }

    /// Fuzzes for `time`, not counting the quiet phases.
    fn fuzz(mut self, strangers: &mut [Stranger], mut time: Duration) -> Result<Report> {
        let (mut all_quiet, mut all_attacked) = (Latencies::default(), Latencies::default());
        let (mut ratios, mut connections) = (Vec::new(), 0);
        while !time.is_zero() {
            let phase = time.min(PHASE);
            time -= phase;
            self.bystander.take_latencies();
            sleep(QUIET);
            let quiet = self.bystander.take_latencies();
            let counts = self.beside(strangers.iter_mut().map(|stranger| move || stranger.fuzz(phase)));
            let attacked = self.bystander.take_latencies();
            all_run(&self.daemons, self.cluster)?;
            self.bystander.is_served()?;
            connections += counts.into_iter().sum::<Result<u64>>()?;
            ratios.push(p99_ms(&attacked) / p99_ms(&quiet));
            all_quiet.add(&quiet);
            all_attacked.add(&attacked);
        }
        let (quiet_p99_ms, p99_ms, p99_ratio) = (p99_ms(&all_quiet), p99_ms(&all_attacked), Spread::of(ratios));
        Ok(Report { connections, quiet_p99_ms, p99_ms, p99_ratio, memory: self.memory, ..Report::default() })
    }

    /// Runs each job on a thread of its own, and samples the daemons' memory until all are done.
    fn beside<T: Send>(&mut self, jobs: impl Iterator<Item = impl FnOnce() -> T + Send>) -> Vec<T> {
        std::thread::scope(|scope| {
            let threads: Vec<_> = jobs.map(|job| scope.spawn(job)).collect();
            while !threads.iter().all(ScopedJoinHandle::is_finished) {
                sleep(SAMPLE);
                for (daemon, memory) in self.daemons.iter().zip(&mut self.memory) {
                    // The caller reports a daemon that has ended.
                    memory.peak = memory.peak.max(process::memory(daemon.pid).unwrap_or(0));
                    memory.ratio = memory.peak as f64 / memory.before as f64;
                }
            }
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(|e| std::panic::resume_unwind(e))).collect()
        })
    }
}
