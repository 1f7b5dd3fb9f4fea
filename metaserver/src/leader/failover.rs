//! Runs the decision about [`Failovers`] on the leader. It has a loop of its own, because guests wait for it.

use crate::app::App;
use crate::health::with_view;
use crate::limits::FAILOVER_TICK;
use crate::origin::Origin;
use levee_meta_state::{Failovers, Reassign, Reassignment};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use tokio::task::JoinSet;

/// Runs as long as the member.
pub async fn run(app: Arc<App>) {
    let (mut term, mut failovers) = (0, Failovers::new(app.policy.down_after));
    while !*app.stopping.borrow() {
        tokio::time::sleep(FAILOVER_TICK).await;
        if term != app.term() {
            (term, failovers) = (app.term(), Failovers::new(app.policy.down_after));
        }
        if app.is_ready_leader() {
            let commands = with_view(&app, |view| failovers.look(view.state, view, view.now.0));
            *app.held_failovers.lock().unwrap_or_else(PoisonError::into_inner) = failovers.held().collect();
            let proposals: JoinSet<()> = commands.into_iter().map(|command| propose(app.clone(), command)).collect();
            proposals.join_all().await;
        }
    }
}

async fn propose(app: Arc<App>, command: Reassign) {
    // What was refused or lost is decided again at the next look.
    if let Ok(volume) = app.proposer.propose(&Origin::default(), command).await
        && command.why == Reassignment::Failover
    {
        let node = app.replicated.read(|state| state.node_name(command.to));
        tracing::warn!("volume '{}' fails over to node '{node}'", volume.name);
        app.failovers.fetch_add(1, Ordering::Relaxed);
    }
}
