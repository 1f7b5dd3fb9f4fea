//! The leader's part in keeping copies whole.
//!
//! Once a second it looks at what daemons report and proposes what follows from it: disks that are treated as lost
//! ([`lost_disks`]), volumes that nobody uses and that are opened to repair them ([`unused_volumes`]), and what
//! background copying may take ([`background_rate`]). It has snapshots taken when it is time ([`schedules`]). It cleans
//! up behind commands that died ([`abandoned_jobs`]), and tells what has begun and ended ([`health`]). It enables
//! [`features`], and has detached volumes packed ([`packs`]). Gateways do the work. Each part decides by a function of
//! the state and the observations; nothing here is remembered beyond a term, so a new leader starts its waits again.

mod abandoned_jobs;
pub mod auto_rebalance;
mod background_rate;
mod features;
pub mod local_copies;
mod lost_disks;
pub mod packs;
pub mod planning;
mod replicators;
pub mod salvages;
mod schedules;
mod scrubs;
mod stalled_moves;
pub mod storage_changes;
mod trash;
pub mod unused_volumes;

use crate::app::App;
use crate::clock::now_ms;
use crate::health::{self, Teller, View};
use crate::limits::{DEMAND_LIFE, MAX_BATCH, REPAIR_TICK};
use crate::members;
use crate::observed::fullness;
use crate::origin::Origin;
use levee_meta_state::{AttachRepair, Command, DetachRepair, EnableFeature, SetBackgroundRate, SetDisk};
use levee_proto::api::CapacityLevel;
use std::sync::Arc;
use tokio::task::JoinSet;

/// What is remembered from one look to the next, within a term.
#[derive(Default)]
struct Memory {
    term: u64,
    disks: lost_disks::Absences,
    volumes: unused_volumes::Repairs,
    salvages: salvages::Salvages,
    rate: background_rate::Shares,
    moves: stalled_moves::Moves,
    passes: local_copies::Passes,
    packs: packs::Sweep,
    storage: storage_changes::Changes,
    balancer: auto_rebalance::Balancer,
    jobs: abandoned_jobs::Jobs,
    schedules: schedules::Schedules,
    trash: trash::Trash,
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
        if app.leader() == Some(app.id) && app.replicated.read(|state| state.cluster().is_some()) {
            let commands = look(&app, &mut memory);
            propose(&app, commands).await;
        }
    }
}

/// What should be changed now.
fn look(app: &Arc<App>, memory: &mut Memory) -> Vec<Command> {
    let mut commands = Vec::new();
    tell_level(app, &mut memory.level);
    let now_ms = now_ms();
    let held = app.observed(|observed, now| {
        app.replicated.read(|state| {
            observed.excuse(state.node_ids().filter(|node| state.node_is_maintained(*node, now_ms)));
            observed.look(now);
            observed.unmet.retain(|_, at| now.saturating_duration_since(*at) < DEMAND_LIFE);
            let view = View::new(state, observed, app.policy, now, now_ms);
            let held = memory.disks.judge(&view, &mut commands);
            memory.trash.tend(&view, &mut commands);
            memory.volumes.tend(&view, &mut commands);
            let survey = memory.packs.tend(&view, memory.volumes.free_pass_slots(), &mut commands);
            memory.salvages.tend(&view, &mut commands);
            memory.rate.share(&view, &mut commands);
            memory.moves.watch(&view, &mut commands);
            memory.jobs.tend(&view, &mut commands);
            memory.schedules.run(&view, &mut commands);
            features::tend(&view, &mut commands);
            replicators::tend(&view, &mut commands);
            memory.passes.tend(&view, &mut commands);
            let is_repairing = memory.passes.is_repairing(&view);
            memory.storage.tend(&view, is_repairing, &mut commands);
            if let Some(class) = memory.balancer.due(&view, is_repairing) {
                memory.balancer.start(app, class);
            }
            if let Some(survey) = survey {
                observed.packs = survey;
            }
            held
        })
    });
    app.hold_repair(held);
    let members = members::status(app);
    health::with_view(app, |view| memory.teller.tell(view, &members, &mut commands));
    commands.truncate(MAX_BATCH);
    commands
}

/// Says so once when the cluster fills up, or does not any more.
fn tell_level(app: &App, last: &mut CapacityLevel) {
    let info = app.observed(|observed, _| app.replicated.read(|state| fullness::info(state, observed)));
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
    let name = |id| app.replicated.read(|state| state.volume(id).map(|v| v.name.clone())).unwrap_or_default();
    match command {
        Command::SetDisk(SetDisk { disk, state: to, reason, .. }) => {
            tracing::warn!("disk {disk} is now {to:?}: {}", reason.as_deref().unwrap_or("it is reachable again"));
        }
        Command::AttachRepair(AttachRepair { volume, node }) => {
            tracing::info!("volume '{}', which is detached, is opened on node {node} for repair", name(*volume));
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
