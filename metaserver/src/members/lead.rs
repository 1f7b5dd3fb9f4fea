//! Hands the leadership over to another member, for planned work on the leader's host.
//!
//! openraft stops proposals and heartbeats, and tells the target to stand at once. Members of 0.4.0 lack that request,
//! and keep their leases. So the leader also repeats `/raft/stand`, which the target obeys when its lease has expired.

use super::change::status;
use crate::app::App;
use crate::limits::{HANDOVER_WAIT, LEADER_RETRY, LEARNER_LAG};
use crate::raft::{Peer, Raft};
use levee_proto::api::{MemberRole, MemberStatus, Problem, ProblemKind};
use openraft::raft::TransferLeaderRequest;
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
    // A task of its own, because a transfer must also end if the client disconnects.
    _ = tokio::spawn(transfer(app.raft.clone(), peer, app.id, to)).await;
    let why = "it was not elected: `levee meta list` shows who leads; try again";
    (app.leader() == Some(to))
        .then_some(())
        .ok_or_else(|| Problem::new(ProblemKind::Unavailable, format!("meta server {to} does not lead: {why}")))
}

async fn transfer(raft: Raft, peer: Peer, own: u64, to: u64) {
    let leader = || raft.metrics().borrow_watched().current_leader;
    _ = raft.trigger().transfer_leader(to).await;
    let end = Instant::now() + HANDOVER_WAIT;
    while leader().is_none_or(|leader| leader == own) && Instant::now() < end {
        peer.stand().await;
        sleep(LEADER_RETRY).await;
    }
    if leader() == Some(own) {
        // Without its timer, openraft never ends a failed transfer. A transfer to this member starts an election.
        let vote = raft.metrics().borrow_watched().vote;
        _ = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, own, None)).await;
    }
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
