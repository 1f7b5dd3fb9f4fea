//! Carries heartbeats to the shipping leader, and its commands to the state machine. No decision is taken here.

use super::Scene;
use crate::meta::META;
use crate::process::Process;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_leader::Moment;
use levee_leader::health::{View, count_copies, health};
use levee_leader::limits::REPAIR_TICK;
use levee_leader::observed::reports::Observed;
use levee_leader::policy::Policy;
use levee_leader::work::{Leader, Time};
use levee_meta_state::{LEVEL, RecordFindings};
use levee_proto::api::{DamagedCopy, DiskLoad, DiskUsage, Health, Heartbeat, LinkReport, Members, ServeState};
use std::collections::BTreeSet;
use std::time::Duration;

pub const POLICY: Policy = Policy { down_after: Duration::from_secs(3), after: Duration::from_secs(5), rate: None };
const HEARTBEATS_PER_TICK: u32 = 2;
/// One command or response in so many is lost.
const LOSS: u64 = 30;

/// What a leader has in memory.
pub struct Term {
    observed: Observed,
    leader: Leader,
}

impl Term {
    pub fn new(world: &World) -> Term {
        Term { observed: Observed::new(1, Moment(world.rt().now()), POLICY.down_after), leader: Leader::default() }
    }
}

impl Scene {
    pub async fn lead(&self) {
        for step in 0..u32::MAX {
            self.world.rt().sleep(REPAIR_TICK / HEARTBEATS_PER_TICK).await;
            if self.is_leader_paused.get() {
                continue;
            }
            self.world.meta().set_clock(self.world.clock_ms());
            let running = self.world.nodes().into_iter().filter_map(|node| node.process.borrow().clone());
            let serving: Vec<_> = running.filter(|process| process.is_serving()).collect();
            for process in serving.iter().filter(|process| !self.world.net().is_cut(process.node, META)) {
                self.hear(process);
            }
            if step.is_multiple_of(HEARTBEATS_PER_TICK) {
                self.tick();
            }
        }
    }

    fn hear(&self, process: &Process) {
        let beat = heartbeat(&self.world, process);
        self.leader.borrow_mut().observed.heartbeat(process.node, beat, Moment(self.world.rt().now()));
        if process.controller.borrow().wants_shard_findings() {
            let shards = process.shards.borrow();
            process.controller.borrow_mut().add_shard_findings(shards.values().flat_map(|shard| shard.take_findings()));
        }
        let closed = process.controller.borrow().findings_to_report();
        if !closed.is_empty() {
            let count = closed.len();
            let command =
                RecordFindings { findings: closed.into_iter().map(|it| (process.node, it)).collect(), is_final: true };
            self.world.log(|| format!("{command:?}"));
            self.world.meta().apply(&command).expect("the findings are valid");
            if !self.world.one_in(LOSS) {
                process.controller.borrow_mut().findings_reported(count);
            }
        }
    }

    fn tick(&self) {
        let (world, now) = (&self.world, Moment(self.world.rt().now()));
        let Term { observed, leader } = &mut *self.leader.borrow_mut();
        let time = Time { now, now_ms: world.clock_ms(), clock: Default::default() };
        let commands = leader.tick(&world.meta().state(), observed, POLICY, time).commands;
        let alive = observed.alive(&world.meta().state(), now);
        world.meta().set_alive(alive.into_iter().filter(|node| !observed.is_blocked(*node, now)).collect());
        for command in commands.into_iter().filter(|_| !world.one_in(LOSS)) {
            // Other commands may be committed first.
            let (later, delay) = (world.clone(), world.some_time(600));
            world.rt().spawn(async move {
                later.rt().sleep(delay).await;
                let refusal = later.meta().apply(&command).err();
                later.log(|| format!("leader: {command:?}; refusal: {refusal:?}"));
            });
        }
    }

    /// As `levee doctor` gets it.
    pub fn health(&self) -> Health {
        let (state, now, now_ms) = (self.world.meta().state(), Moment(self.world.rt().now()), self.world.clock_ms());
        let observed = &mut self.leader.borrow_mut().observed;
        count_copies(&state, observed, POLICY, now, now_ms);
        let members = Members {
            leader: 1,
            level: LEVEL,
            features: BTreeSet::new(),
            last: 0,
            changing: false,
            members: Vec::new(),
        };
        health(&View::new(&state, observed, POLICY, now, now_ms), &members)
    }

    pub fn is_well(&self) -> bool {
        !self.is_leader_paused.get() && self.health().healthy
    }
}

fn heartbeat(world: &World, process: &Process) -> Heartbeat {
    let mut beat = Heartbeat { incarnation: process.incarnation, ..Heartbeat::default() };
    let usage = |disk| DiskUsage { disk, used: 0, failed: None, load: DiskLoad::default(), fill: None };
    beat.disks = process.disks.iter().map(|disk| usage(disk.id.get())).collect();
    for (&(disk, _), shard) in &*process.shards.borrow() {
        let damaged = shard.all_replicas().into_iter().filter(|replica| replica.damaged);
        beat.damaged.extend(damaged.map(|it| DamagedCopy { volume: it.volume, chunk: it.chunk, disk }));
    }
    for (id, served) in &*process.served.borrow() {
        let report = served.gateway.report();
        let state = match (served.gateway.stopped(), &report.findings) {
            (Some(_), _) => ServeState::Failed,
            (None, Some(_)) => ServeState::Serving,
            (None, None) => ServeState::Opening,
        };
        let mut report = report.into_report(*id, served.epoch, state);
        report.versions_progress = served.gateway.versions_progress();
        beat.volumes.push(report);
    }
    for other in world.nodes().iter().filter(|other| other.id != process.node) {
        let is_cut = world.net().is_cut(process.node, other.id) || world.net().is_cut(other.id, process.node);
        beat.links.push(LinkReport {
            node: other.id,
            up: !is_cut && other.process.borrow().is_some(),
            latency_us: 100,
            rdma: false,
        });
    }
    beat
}
