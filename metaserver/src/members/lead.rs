//! Hands the leadership over to another member, for planned work on the leader's host.
//!
//! Members of earlier releases lack openraft's message for that. So the leader is silent until its lease expires,
//! and then has the other one stand for election: a third member rarely gets ahead of it. Changes wait a little
//! less than when a leader is lost.

use super::change::status;
use crate::app::App;
use crate::limits::{HANDOVER_WAIT, LEADER_RETRY, LEARNER_LAG, LEASE};
use levee_proto::api::{MemberRole, MemberStatus, Problem, ProblemKind};
use openraft::rt::WatchReceiver;
use tokio::time::{Instant, sleep};

/// Returns when the member leads.
pub async fn hand_over(app: &App, to: u64) -> Result<(), Problem> {
    if to == app.id {
        return Ok(());
    }
    let _one = app.membership.lock().await;
    check(app, to)?;
    let metrics = app.raft.metrics().borrow_watched().clone();
    let recorded = metrics.membership_config.membership().get_node(&to).map(|node| node.addr.clone());
    let peer = app.network.peer(to, recorded.as_deref().unwrap_or_default());
    tracing::info!("the leadership is handed over to meta server {to}");
    app.directory().hush(metrics.current_term, HANDOVER_WAIT);
    sleep(LEASE).await;
    let end = Instant::now() + HANDOVER_WAIT;
    // It refuses as long as it, or whoever is to vote for it, has heard this member too lately.
    while app.leader().is_none_or(|leader| leader == app.id) && Instant::now() < end {
        peer.stand().await;
        sleep(LEADER_RETRY).await;
    }
    let done = app.leader() == Some(to);
    app.directory().speak();
    let why = "it was not elected: `levee meta list` shows who leads; try again";
    done.then_some(())
        .ok_or_else(|| Problem::new(ProblemKind::Unavailable, format!("meta server {to} does not lead: {why}")))
}

fn check(app: &App, to: u64) -> Result<(), Problem> {
    let group = status(app);
    let member = group.members.iter().find(|member| member.id == to);
    let why = match member {
        None => return Err(Problem::new(ProblemKind::NotFound, format!("there is no meta server {to}"))),
        Some(MemberStatus { role: MemberRole::Learner, .. }) => "it is still catching up",
        Some(MemberStatus { trouble: Some(why), .. }) => why,
        Some(MemberStatus { alive: false, .. }) => "it does not answer",
        Some(MemberStatus { matched, .. }) if matched.unwrap_or(0) + LEARNER_LAG < group.last => {
            "it is too far behind in the log"
        }
        Some(_) if group.changing => "members are being changed",
        Some(_) => return Ok(()),
    };
    Err(Problem::new(ProblemKind::Conflict, format!("meta server {to} cannot lead: {why}")))
}
