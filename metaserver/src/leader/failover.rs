//! Runs the decision about [`Failovers`] on the leader. It has a loop of its own, because guests wait for it.

use crate::app::App;
use crate::health::{View, with_view};
use crate::limits::{FAILOVER_TICK, MAX_SERVED};
use crate::origin::Origin;
use levee_meta_state::{Failovers, Reassign, Reassignment, Sight};
use levee_proto::api::ServeState;
use levee_proto::{NodeId, VolumeId};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Runs as long as the member.
pub async fn run(app: Arc<App>) {
    let started = Instant::now();
    let (mut term, mut failovers) = (0, Failovers::new(app.policy.down_after));
    while !*app.stopping.borrow() {
        tokio::time::sleep(FAILOVER_TICK).await;
        if term != app.term() {
            (term, failovers) = (app.term(), Failovers::new(app.policy.down_after));
        }
        if app.leader() == Some(app.id) {
            let commands = with_view(&app, |view| failovers.look(view.state, view, view.now - started));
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
        tracing::warn!("volume '{}' fails over to node {}", volume.name, command.to);
        app.failovers.fetch_add(1, Ordering::Relaxed);
    }
}

impl Sight for View<'_> {
    fn silence(&self, node: NodeId) -> Option<Duration> {
        self.observed.is_heard(node).then(|| self.observed.silence(node, self.now))
    }

    fn is_reached(&self, node: NodeId) -> bool {
        self.observed.views_of(node, self.now).iter().any(|(from, link)| link.up && self.is_up(*from))
    }

    fn is_maintained(&self, node: NodeId) -> bool {
        View::is_maintained(self, node)
    }

    fn has_room(&self, node: NodeId) -> bool {
        self.is_up(node) && self.state.served_or_awaited(node) < MAX_SERVED
    }

    fn is_served(&self, volume: VolumeId) -> bool {
        self.observed.report(self.state, volume).is_some_and(|report| report.state == ServeState::Serving)
    }

    fn was_used(&self, volume: VolumeId) -> bool {
        let report = self.observed.report(self.state, volume);
        report.is_some_and(|report| report.front_end.used)
    }
}
