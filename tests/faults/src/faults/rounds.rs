//! The rounds of a run, and the checks after each and at the end.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use levee_harness::cluster::Cluster;
use levee_harness::options::say;
use levee_harness::process::Daemon;
use levee_harness::torture::millis;
use levee_harness::writer::Writer;

use super::bystanders::Bystanders;
use super::cold::ColdVolumes;
use super::inject::{Done, Injector};
use super::kind::{Kind, Need};
use super::mend::Mender;
use super::report::{FaultReport, Round};
use super::schedule::{Fault, Plan, Schedule};
use super::services::Services;
use super::volumes::{self, Loads};
use super::{FaultOptions, health};

/// One round in so many has a saturating stream of writes beside the verified loads.
const SATURATED_EVERY: u32 = 3;
/// How long the cluster may take to become whole after a round.
const WHOLE_LIMIT: Duration = Duration::from_secs(90);
/// How long a started gateway may take to serve its volume again.
const RESTART_LIMIT: Duration = Duration::from_secs(60);
/// Pause between two looks at a socket.
const SOCKET_PAUSE: Duration = Duration::from_millis(2);

/// What the last rounds may have left.
#[derive(Default)]
struct Doubts {
    /// Copies may be behind.
    copies: bool,
    /// A disk failed, and may have been declared dead.
    disk: bool,
    /// Copies may differ.
    rot: bool,
}

/// How a round ended that waited for the cluster.
struct Settled {
    whole: Duration,
    restarted: Vec<String>,
}

/// Runs the loads and the rounds, and reads everything back after a restart.
pub fn run(options: &FaultOptions, injector: Injector<'_>, report: &mut FaultReport) -> Result<()> {
    let cluster = injector.cluster;
    let loads = Loads::start(options, cluster)?;
    let rounds = under_load(options, injector, &loads, report);
    if rounds.is_err() {
        loads.abandon();
    }
    // Whatever ended the rounds, the loads may know why.
    let finished = loads.finish().map(|reports| report.loads = reports);
    let services = rounds?;
    finished?;
    services.map(|services| services.finish(options, cluster)).transpose()?;
    report.restart_ms = (0..options.volumes).map(|index| measure_restart(cluster, index)).collect::<Result<_>>()?;
    cluster.down()?;
    cluster.up()?;
    report.after_restart =
        volumes::read_back_again(options, cluster).context("after a restart of the whole cluster")?;
    Ok(())
}

fn under_load(
    options: &FaultOptions,
    injector: Injector<'_>,
    loads: &Loads,
    report: &mut FaultReport,
) -> Result<Option<Services>> {
    let (cluster, has_outages) = (injector.cluster, options.kinds().iter().any(|kind| kind.is_outage()));
    loads.wait_for_progress()?;
    let cold = ColdVolumes::start(options, cluster, loads)?;
    let services = has_outages.then(|| Services::start(options, cluster, injector.network)).transpose()?;
    let bystanders = Bystanders::start(options, cluster, services.as_ref())?;
    let injector = Injector { services: services.as_ref(), ..injector };
    let run = Run { options, cluster, injector, bystanders };
    run.rounds(loads, cold, report)?;
    run.bystanders.finish()?;
    Ok(services)
}

/// A run in progress.
struct Run<'r> {
    options: &'r FaultOptions,
    cluster: &'r Cluster,
    injector: Injector<'r>,
    bystanders: Bystanders<'r>,
}

impl Run<'_> {
    fn rounds(&self, loads: &Loads, mut cold: ColdVolumes<'_>, report: &mut FaultReport) -> Result<()> {
        let mut schedule = Schedule::new(self.options.seed, &self.options.kinds(), self.options.nodes);
        let mut known = self.cluster.daemons()?;
        let mut doubts = Doubts::default();
        for number in 1..=self.options.rounds {
            let plan = schedule.next_round();
            if plan.faults.iter().any(|(_, fault)| !self.is_possible(fault)) {
                *report.skipped.entry(plan.kind).or_default() += 1;
                continue;
            }
            // A pack with one parity fragment cannot lose blocks on one disk while another is out of service.
            let may_lose = doubts.disk && matches!(plan.kind, Kind::Corrupt | Kind::BadSectors);
            if may_lose || doubts.copies && plan.spares_bystanders() {
                self.settle(loads, &mut doubts)?;
                known = self.cluster.daemons()?;
            }
            report.packs = cold.count();
            cold.begin_round(number, loads);
            let round = self.round(number, &plan, loads, &mut known, &mut doubts).with_context(|| {
                format!("round {number} of seed {} ({}: {:?})", self.options.seed, plan.kind, plan.faults)
            });
            report.count(round?);
        }
        // Whatever the last rounds left must mend, too.
        self.settle(loads, &mut doubts)?;
        report.packs = cold.count();
        report.packs.check()
    }

    fn is_possible(&self, fault: &Fault) -> bool {
        match fault.need() {
            None => true,
            Some(Need::Networks) => self.injector.network.is_some(),
            Some(Need::Disks) => !self.injector.disks.is_empty(),
        }
    }

    fn round(
        &self,
        number: u32,
        plan: &Plan,
        loads: &Loads,
        known: &mut Vec<Daemon>,
        doubts: &mut Doubts,
    ) -> Result<Round> {
        let inject = || {
            loads.let_run(plan.load)?;
            check_alive(known, &self.cluster.daemons()?, &[])?;
            self.bystanders.take_pauses()?;
            loads.take_windows();
            self.injector.carry_out(&plan.faults)
        };
        let (done, streamed_bytes) = if number.is_multiple_of(SATURATED_EVERY) {
            Writer::stream(loads.stream_socket()).beside(inject).map(|(done, written)| (done, written.bytes))?
        } else {
            (inject()?, 0)
        };
        let running = self.cluster.daemons()?;
        check_alive(known, &running, &done)?;
        *known = running;
        loads.wait_for_progress()?;
        let pauses = self.bystanders.take_pauses()?;
        self.injector.services.map(Services::check_alive).transpose()?;
        doubts.copies = true;
        doubts.disk |= done.iter().any(|done| done.disk);
        doubts.rot |= done.iter().any(|done| done.rot);
        let mut settled = None;
        if plan.settle || doubts.rot {
            check_alive(known, &self.cluster.daemons()?, &[])?;
            settled = Some(self.settle(loads, doubts)?);
            *known = self.cluster.daemons()?;
        }
        let windows = loads.take_windows();
        let gateways: Vec<String> = loads.gateways().map(str::to_string).collect();
        let mut round = Round { streamed_bytes, pauses, ..Round::new(number, plan, &done, &gateways, &windows) };
        if let Some(Settled { whole, restarted }) = settled {
            round.whole_ms = Some(millis(whole));
            round.restarted = restarted;
        }
        self.tell(&round);
        let (mistakes, errors) = round.volumes.iter().fold((0, 0), |(m, e), v| (m + v.mistakes, e + v.errors));
        if mistakes + errors > 0 {
            bail!("{mistakes} units were lost or wrong, {errors} requests failed")
        }
        self.bystanders.check(plan, pauses)?;
        Ok(round)
    }

    /// Waits until all copies are there, compares them, and reads everything back.
    fn settle(&self, loads: &Loads, doubts: &mut Doubts) -> Result<Settled> {
        let mut mender = doubts.disk.then(|| Mender::new(&self.injector));
        let names: Vec<String> = loads.names().into_iter().chain(self.bystanders.names()).collect();
        let whole = health::wait_until_whole(self.cluster, loads, &names, WHOLE_LIMIT, || {
            mender.as_mut().map_or(Ok(None), Mender::mend)
        })?;
        let restarted = mender.map(|mender| mender.restarted).unwrap_or_default();
        for name in names {
            // What rotted is found by the first comparison, and replaced.
            if doubts.rot && health::verify(self.cluster, &name, WHOLE_LIMIT).is_ok() {
                continue;
            }
            health::verify(self.cluster, &name, WHOLE_LIMIT)?;
        }
        loads.read_back()?;
        self.injector.services.map(|services| services.site.catch_up(self.cluster)).transpose()?;
        *doubts = Doubts::default();
        Ok(Settled { whole, restarted })
    }

    fn tell(&self, round: &Round) {
        let stall = |gateway| match round.longest_stall(gateway) {
            Some(ms) => format!("{ms:.0} ms"),
            None => "-".into(),
        };
        let whole = round.whole_ms.map_or("not waited for".into(), |ms| format!("after {ms:.0} ms"));
        let stream = if round.streamed_bytes > 0 { ", under a saturating load" } else { "" };
        let iscsi = round.pauses.iscsi_ms.map(|ms| format!(", {ms:.0} ms over iSCSI")).unwrap_or_default();
        say(&format!(
            "round {}/{}: {}{stream}; stall {} at struck gateways, {} elsewhere, {:.0} ms of the bystander{iscsi}; \
             whole {whole}",
            round.number,
            self.options.rounds,
            round.faults.join(" + "),
            stall(true),
            stall(false),
            round.pauses.bystander_ms,
        ));
    }
}

/// How long a gateway takes from its start to its volume's socket, without load, in milliseconds.
fn measure_restart(cluster: &Cluster, index: usize) -> Result<f64> {
    let attached = cluster.attach(&volumes::name_of(index))?;
    let victims = cluster.daemons()?.into_iter().filter(|daemon| daemon.name == attached.node);
    victims.into_iter().try_for_each(|victim| victim.kill())?;
    // A signal takes its time: the socket must have died before it can come back.
    wait_for_socket(&attached.socket, false)?;
    let started = Instant::now();
    std::thread::scope(|scope| {
        let served = scope.spawn(|| wait_for_socket(&attached.socket, true).map(|()| millis(started.elapsed())));
        let up = cluster.up_only(&[&attached.node]);
        let served = served.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        up.and(served)
    })
}

/// Waits until a daemon accepts connections at the socket, or none does. One whose daemon is dead refuses.
fn wait_for_socket(socket: &Path, accepts: bool) -> Result<()> {
    let begun = Instant::now();
    while begun.elapsed() < RESTART_LIMIT {
        if UnixStream::connect(socket).is_ok() == accepts {
            return Ok(());
        }
        std::thread::sleep(SOCKET_PAUSE);
    }
    let what = if accepts { "was not served again" } else { "did not go away" };
    bail!("{} {what} within {} s", socket.display(), RESTART_LIMIT.as_secs())
}

/// A daemon that is gone without having been killed is a failure, even though the next `up` mends it.
fn check_alive(known: &[Daemon], running: &[Daemon], done: &[Done]) -> Result<()> {
    let killed = |name: &String| done.iter().any(|done| done.down.is_some() && done.struck.contains(name));
    match known.iter().find(|daemon| !running.contains(daemon) && !killed(&daemon.name)) {
        Some(daemon) => bail!("{} (process {}) ended by itself: see its log", daemon.name, daemon.pid),
        None => Ok(()),
    }
}
