//! The hosts of a shared volume and its iSCSI targets, from one seed: `levee-sim --fencing`.
//!
//! The meta servers' state machine is the code that ships. Hosts, targets and an operator are a model; the real target
//! has a simulation of its own. Hosts are preempted and removed, while targets are replaced, their requests are delayed
//! and repeated, and the meta servers are recovered from older states.
//!
//! A host that was preempted or removed has outdated caches, so it must not be able to write until it has restarted.
//! Logins see the current state: a target's older directory and its open sessions are not modelled. A host fetches its
//! secret only when it starts.

use crate::run::Outcome;
use crate::sites::registration;
use crate::world::Failure;
use levee_meta_state::{Allow, Disallow, EnableFeature, Found, OnVolume, Recover, State};
use levee_proto::api::*;
use levee_proto::{CHUNK_SIZE, VolumeId};
use levee_testing::TestRng;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use uuid::Uuid;

/// The deliberate bugs in the state machine.
pub const FENCING_MUTANTS: &[&str] = &[
    "a driver confirms its initiator",
    "a late change of reservations is stored",
    "a replaced target stores reservations",
    "a target outlasts a recovery",
    "unconfirmed initiators are served",
];

const VOLUME: &str = "shared";
const NODES: [&str; 2] = ["n1", "n2"];
const HOSTS: usize = 3;
const STEPS: u64 = 300;
const STEP: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Host {
    name: String,
    secret: Option<ChapSecret>,
    /// Both last until it restarts.
    is_preempted: bool,
    is_removed: bool,
}

impl Host {
    fn is_fenced(&self) -> bool {
        self.is_preempted || self.is_removed
    }
}

/// It keeps running after it was replaced.
struct Target {
    tenure: u64,
    table: Reservations,
    /// The change that it is storing, and the host that this preempts.
    pending: Option<(Reservations, Option<usize>)>,
}

struct World {
    rng: TestRng,
    now: Duration,
    state: State,
    volume: VolumeId,
    /// What a recovery can go back to.
    older: Vec<State>,
    hosts: Vec<Host>,
    targets: Vec<Target>,
    /// Each of them may arrive again at any time.
    sent: Vec<SetReservations>,
    acknowledged: u64,
    reached: BTreeMap<&'static str, u64>,
    events: Vec<String>,
}

fn on_volume<R>(request: R) -> OnVolume<R> {
    OnVolume { name: VOLUME.into(), request }
}

fn is_registered(table: &Reservations, host: &Host) -> bool {
    table.registrations.iter().any(|key| key.initiator == host.name)
}

impl World {
    fn new(seed: u64) -> World {
        let mut state = State::default();
        state.apply(&Found { cluster: Uuid::from_u128(1) }).expect("a new cluster");
        for (number, name) in (1..).zip(NODES) {
            let node = RegisterNode { software: Some(Software::current()), ..registration(number, name, 1) };
            state.apply(&node).expect("a node");
        }
        state.apply(&EnableFeature { feature: FEATURE_CONFIRMED_READS.into() }).expect("all nodes have it");
        let create = CreateVolume::new(VOLUME, CHUNK_SIZE, 1, 1);
        state.apply(&create).expect("a new volume");
        let volume = state.apply(&on_volume(SetSharing { shared: true })).expect("a shared volume").id;
        let host = |number| Host { name: format!("iqn.2026-01.test:{number}"), ..Host::default() };
        World {
            rng: TestRng::new(seed),
            now: Duration::ZERO,
            older: vec![state.clone()],
            state,
            volume,
            hosts: (0..HOSTS).map(host).collect(),
            targets: Vec::new(),
            sent: Vec::new(),
            acknowledged: 0,
            reached: BTreeMap::new(),
            events: Vec::new(),
        }
    }

    fn pick(&mut self, len: usize) -> usize {
        self.rng.below(len as u64) as usize
    }

    fn note(&mut self, event: &'static str, subject: impl std::fmt::Display) {
        *self.reached.entry(event).or_default() += 1;
        self.events.push(format!("{event}: {subject}"));
    }

    fn step(&mut self) {
        self.now += STEP;
        let host = self.pick(HOSTS);
        match self.rng.below(24) {
            0..3 => _ = self.claim(),
            3..13 => self.change_reservations(host),
            13..15 => self.repeat_request(),
            15..18 => self.decide(host),
            18 => self.remove(host),
            19 => self.restart(host),
            // A driver repeats its request, and knows nothing of preemptions.
            20 => _ = self.allow(host, false),
            21 | 22 => self.older.push(self.state.clone()),
            _ => self.recover(),
        }
    }

    fn allow(&mut self, host: usize, confirms: bool) -> ChapSecret {
        let initiator = self.hosts[host].name.clone();
        let random = ChapSecret(format!("secret-{:08}", self.now.as_secs()));
        let allow = Allow { initiator: initiator.clone(), settings: AllowInitiator::default(), random, confirms };
        self.state.apply(&on_volume(allow)).expect("the volume has room for all hosts");
        self.note(if confirms { "allowed by the operator" } else { "allowed by a driver" }, host);
        self.state.iscsi_login(VOLUME, &initiator).expect("it was just allowed").secret
    }

    fn remove(&mut self, host: usize) {
        let initiator = Some(self.hosts[host].name.clone());
        self.state.apply(&on_volume(Disallow { initiator })).expect("an initiator can always be removed");
        self.hosts[host].is_removed = true;
        self.note("removed", host);
    }

    fn restart(&mut self, host: usize) {
        let (secret, name) = (Some(self.allow(host, false)), self.hosts[host].name.clone());
        self.hosts[host] = Host { name, secret, ..Host::default() };
        self.note("restarted", host);
    }

    /// The operator follows the advice of `levee doctor`.
    fn decide(&mut self, host: usize) {
        let subject = &self.hosts[host];
        let is_unconfirmed = self.state.unconfirmed_initiators().any(|(_, names)| names.contains(&subject.name));
        match (is_unconfirmed, subject.is_fenced()) {
            (true, true) => self.remove(host),
            (true, false) => _ = self.allow(host, true),
            (false, _) => {}
        }
    }

    fn recover(&mut self) {
        let older = self.pick(self.older.len());
        self.state = self.older[older].clone();
        self.state.apply(&Recover { at_ms: self.now.as_millis() as u64 }).expect("any state can be recovered");
        self.note("recovered from an older state", older);
    }

    fn attachment(&self) -> Option<(u64, u64)> {
        self.state.volume(self.volume)?.target_attachment().map(|user| (user.id, user.tenure()))
    }

    fn claim(&mut self) -> Result<(), Problem> {
        let (node, replaces) = (NODES[self.pick(NODES.len())].into(), self.attachment().map(|(id, _)| id));
        let claimed = self.state.apply(&on_volume(ClaimForTarget { volume: self.volume, node, replaces }))?;
        let (_, tenure) = self.attachment().expect("it was just claimed");
        let table = claimed.iscsi.expect("it has initiators").reservations;
        self.targets.push(Target { tenure, table, pending: None });
        self.note("claimed", tenure);
        Ok(())
    }

    /// A target registers the host or preempts it, unless it has an earlier change to store.
    fn change_reservations(&mut self, host: usize) {
        let Some(newest) = self.targets.len().checked_sub(1) else { return };
        let index = if self.rng.one_in(4) { self.pick(newest + 1) } else { newest };
        let (target, subject) = (&mut self.targets[index], &self.hosts[host]);
        let (table, victim) = target.pending.get_or_insert_with(|| next_table(&target.table, host, subject)).clone();
        let request = SetReservations { tenure: target.tenure, reservations: table.clone() };
        self.sent.push(request.clone());
        let (is_request_lost, is_response_lost) = (self.rng.one_in(8), self.rng.one_in(8));
        if is_request_lost || self.state.apply(&on_volume(request)).is_err() || is_response_lost {
            return;
        }
        (target.table, target.pending) = (table, None);
        self.acknowledged += 1;
        if let Some(victim) = victim {
            self.hosts[victim].is_preempted = true;
            self.note("preempted", victim);
        }
    }

    fn repeat_request(&mut self) {
        if !self.sent.is_empty() {
            let request = self.pick(self.sent.len());
            let is_stored = self.state.apply(&on_volume(self.sent[request].clone())).is_ok();
            self.note(if is_stored { "late request accepted" } else { "late request refused" }, request);
        }
    }

    /// Only the target that the state names reaches a gateway. A preempted host must have no key there, and a
    /// removed one no valid secret.
    fn check_fences(&self) -> Result<(), Failure> {
        let tenure = self.attachment().map(|(_, tenure)| tenure);
        let serving = self.targets.iter().filter(|target| Some(target.tenure) == tenure);
        let can_write = |host: &&Host| {
            self.state.iscsi_login(VOLUME, &host.name).is_ok_and(|login| Some(login.secret) == host.secret)
                && serving.clone().any(|target| host.is_removed || is_registered(&target.table, host))
        };
        match self.hosts.iter().filter(|host| host.is_fenced()).find(can_write) {
            Some(host) => Err(Failure { check: "fence", what: format!("{} can write again", host.name) }),
            None => Ok(()),
        }
    }

    /// Whatever has happened, the operator's decisions make the volume usable again.
    fn settle(&mut self) -> Result<(), Failure> {
        self.now += STEP;
        (0..HOSTS).for_each(|host| self.decide(host));
        self.restart(0);
        self.claim().map_err(|problem| Failure { check: "stuck", what: problem.detail })?;
        self.check_fences()
    }
}

/// The table after the host's registration or preemption, and the victim. A fenced host does not register again.
fn next_table(table: &Reservations, number: usize, host: &Host) -> (Reservations, Option<usize>) {
    let (mut next, is_victim) = (table.clone(), is_registered(table, host));
    next.revision += 1;
    if is_victim {
        next.registrations.retain(|key| key.initiator != host.name);
    } else if !host.is_fenced() {
        let (initiator, key) = (host.name.clone(), format!("{:016x}", number + 1));
        next.registrations.push(KeyRegistration { initiator, isid: None, key, holder: false });
    }
    (next, is_victim.then_some(number))
}

pub(crate) fn run(seed: u64, logging: bool) -> Outcome {
    let mut world = World::new(seed);
    (0..HOSTS).for_each(|host| world.restart(host));
    let steps = (0..STEPS).try_for_each(|_| {
        world.step();
        world.check_fences()
    });
    let failure = steps.and_then(|()| world.settle()).err();
    let World { now, acknowledged, reached, events, .. } = world;
    let mut trace = DefaultHasher::new();
    events.hash(&mut trace);
    let events = if logging { events } else { Vec::new() };
    Outcome { seed, failure, trace: trace.finish(), answered: acknowledged, polls: STEPS, time: now, reached, events }
}
