//! Runs [`Leader::tick`], and proposes what it decides.

use super::planning;
use crate::app::App;
use crate::clock::{self, now_ms};
use crate::health::{self, Teller};
use crate::limits::{MAX_BATCH, REPAIR_TICK};
use crate::members;
use crate::origin::Origin;
use levee_leader::observed::fullness;
use levee_leader::work::{Decisions, Leader, Time};
use levee_meta_state::{
    AttachRepair, Command, DetachRepair, EnableFeature, SetBackgroundRate, SetDisk, StartRebalance, Subject,
    SuspendForRepair,
};
use levee_proto::api::{CapacityLevel, RebalanceRequest};
use std::sync::Arc;
use tokio::task::{JoinHandle, JoinSet};

/// What is remembered from one look to the next, within a term.
#[derive(Default)]
struct Memory {
    term: u64,
    leader: Leader,
    /// Plans an automatic rebalance, which waits for daemons.
    planning: Option<JoinHandle<()>>,
    teller: Teller,
    /// How full the cluster was said to be last.
    level: CapacityLevel,
}

/// Runs as long as the member.
pub async fn run(app: Arc<App>) {
    let mut memory = Memory::default();
    let mut stopping = app.stopping.clone();
    loop {
        tokio::select! {
            () = tokio::time::sleep(REPAIR_TICK) => {}
            _ = stopping.wait_for(|stop| *stop) => return,
        }
        let term = app.term();
        if memory.term != term {
            memory = Memory { term, ..Memory::default() };
        }
        if app.is_ready_leader() {
            let commands = look(&app, &mut memory);
            propose(&app, commands).await;
        }
    }
}

/// What should be changed now.
fn look(app: &Arc<App>, memory: &mut Memory) -> Vec<Command> {
    tell_level(app, &mut memory.level);
    let Decisions { mut commands, held, rebalance } = app.observed(|observed, now| {
        let time = Time { now, now_ms: now_ms(), clock: clock::status() };
        app.replicated.read(|state| memory.leader.tick(state, observed, app.policy, time))
    });
    if let Some(subject) = rebalance.filter(|_| memory.planning.as_ref().is_none_or(JoinHandle::is_finished)) {
        memory.planning = Some(tokio::spawn(start_rebalance(app.clone(), subject)));
    }
    app.hold_repair(held);
    let members = members::status(app);
    health::with_view(app, |view| memory.teller.tell(view, &members, &mut commands));
    commands.truncate(MAX_BATCH);
    commands
}

async fn start_rebalance(app: Arc<App>, subject: Subject) {
    let Ok(plan) = planning::plan_of(&app, RebalanceRequest::default(), subject).await else { return };
    let is_allowed = subject.is_shards_only || app.replicated.read(|state| state.placement().auto_rebalance);
    if plan.moves.is_empty() || !is_allowed {
        return;
    }
    let start = StartRebalance { goal: plan.goal, moves: plan.moves };
    match app.proposer.propose(&Origin::default(), start).await {
        Ok(_) => {
            let what = subject.class.map_or("shards".into(), |class| format!("{} disks", class.name()));
            tracing::info!("the {what} are unevenly used: a rebalance has started");
        }
        Err(problem) => tracing::debug!("an automatic rebalance is refused: {problem}"),
    }
}

/// Says so once when the cluster fills up, or does not any more.
fn tell_level(app: &App, last: &mut CapacityLevel) {
    let info = app.observed_state(|state, observed, _| fullness::info(state, observed));
    if info.level == std::mem::replace(last, info.level) {
        return;
    }
    match info.detail {
        Some(detail) => tracing::warn!("{detail}"),
        None => tracing::info!("the cluster has room again: {} of {} bytes are used", info.used, info.reported),
    }
}

async fn propose(app: &Arc<App>, commands: Vec<Command>) {
    let mut proposals = JoinSet::new();
    for command in commands {
        tell(app, &command);
        let proposer = app.proposer.clone();
        proposals.spawn(async move { (proposer.propose(&Origin::default(), command.clone()).await, command) });
    }
    while let Some(done) = proposals.join_next().await {
        // What was refused was overtaken by something else, what got lost is due again at the next look.
        if let Ok((Err(problem), command)) = done {
            tracing::debug!("{command:?} is refused: {problem}");
        }
    }
}

fn tell(app: &App, command: &Command) {
    let name = |id| app.replicated.read(|state| state.public_name(id).to_string());
    let node_name = |id| app.replicated.read(|state| state.node_name(id));
    match command {
        Command::SetDisk(SetDisk { disk, state: to, reason, .. }) => {
            tracing::warn!("disk {disk} is now {to:?}: {}", reason.as_deref().unwrap_or("it is reachable again"));
        }
        Command::AttachRepair(AttachRepair { volume, node }) => {
            let (name, node) = (name(*volume), node_name(*node));
            tracing::info!("volume '{name}', which is detached, is opened on node '{node}' for repair");
        }
        Command::SuspendForRepair(SuspendForRepair { user, node }) => {
            let (name, node) = (name(user.volume), node_name(*node));
            tracing::info!("volume '{name}', whose node is dead, is opened on node '{node}' for repair");
        }
        Command::DetachRepair(DetachRepair { volume, .. }) => {
            tracing::info!("the repair of volume '{}' ends", name(*volume))
        }
        Command::EnableFeature(EnableFeature { feature }) => {
            tracing::info!("all nodes have the feature {feature}: it is enabled from now on")
        }
        Command::SetBackgroundRate(SetBackgroundRate { rate }) => {
            tracing::debug!("background rate of each node: {rate:?}")
        }
        _ => {}
    }
}
