//! What the leader does for the group by itself: it finishes changes, takes learners in as voters, notes directories,
//! raises the level, and records when CAs expire.

use super::change::{answering, change, status, tell};
use super::keys;
use crate::app::App;
use crate::limits::*;
use crate::origin::Origin;
use levee_meta_state::{PinMember, RecordCaExpiry, SetLevel};
use levee_proto::api::MemberRole;
use openraft::ChangeMembers;
use openraft::rt::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::sleep;

/// Runs until the process ends.
pub async fn run(app: Arc<App>) {
    loop {
        sleep(MEMBERS_TICK).await;
        if !app.is_ready_leader() {
            continue;
        }
        let Ok(_one) = app.membership.try_lock() else { continue };
        finish(&app).await;
        promote(&app).await;
        note_folders(&app).await;
        raise_level(&app).await;
        record_ca_expiry(&app).await;
    }
}

/// A leader that ended in the middle of a change has left both memberships in force.
async fn finish(app: &App) {
    let membership = app.raft.metrics().borrow_watched().membership_config.membership().clone();
    if let [_, .., goal] = membership.get_joint_config().as_slice()
        && let Err(problem) = change(app, ChangeMembers::ReplaceAllVoters(goal.clone())).await
    {
        tracing::debug!("{problem}");
    }
}

/// A learner that has the log and the keys becomes a voter.
async fn promote(app: &App) {
    let metrics = app.raft.metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    let last = metrics.last_log_index.unwrap_or(0);
    let matched =
        |id: u64| metrics.replication.as_ref()?.get(&id).copied().flatten().map(|matched| matched.index + LEARNER_LAG);
    for id in membership.non_write_voter_ids().filter(|id| matched(*id).is_some_and(|reach| reach >= last)) {
        if may_vote(app, id).await {
            return add_voter(app, id).await;
        }
    }
}

async fn may_vote(app: &App, id: u64) -> bool {
    if app.directory().trouble_of(id).is_some() || !app.directory().is_alive(id, ALIVE_WITHIN) {
        return false;
    }
    let mut voters = status(app).members;
    voters.retain(|m| m.role == MemberRole::Voter || m.id == id);
    answering(app, &voters).await.len() * 2 > voters.len() && keys::has_all(app, id).await
}

async fn add_voter(app: &App, id: u64) {
    match change(app, ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await {
        Ok(()) => tell(app, &Origin::default(), id, "is a voter").await,
        Err(problem) => tracing::warn!("meta server {id} has the log and is not a voter yet: {problem}"),
    }
}

/// Notes which directory each member has, when it is heard for the first time.
async fn note_folders(app: &App) {
    let own = app.directory().own;
    for (id, _) in app.replicated.membership().membership().nodes() {
        let heard = if *id == own.id { Some(own.folder) } else { app.directory().seen(*id).map(|seen| seen.folder) };
        if let (Some(folder), None) = (heard, app.directory().pinned(*id)) {
            // Refused or not: the next look sees what is.
            let _ = app.proposer.propose(&Origin::default(), PinMember { id: *id, folder }).await;
        }
    }
}

/// Raises the level to what all members know.
async fn raise_level(app: &App) {
    let own = app.directory().own;
    let membership = app.replicated.membership();
    let others = membership.membership().nodes().filter(|(id, _)| **id != own.id);
    let Some(others) = others.map(|(id, _)| app.directory().seen(*id)).collect::<Option<Vec<_>>>() else { return };
    let level = others.iter().map(|seen| seen.level).fold(own.level, u32::min);
    let current = app.replicated.read(|state| state.level());
    // A member that stopped before the last one was upgraded may be returning to the earlier release.
    let last_upgrade = others.iter().map(|seen| seen.level_since).max();
    let is_confirmed = others.iter().all(|seen| Some(seen.at) >= last_upgrade);
    if level > current && is_confirmed && app.proposer.propose(&Origin::default(), SetLevel { level }).await.is_ok() {
        tracing::info!("all meta servers know level {level}: it is in use from now on");
    }
}

async fn record_ca_expiry(app: &App) {
    let due = app.replicated.read(|state| {
        let (ca, _) = state.ca_expiries().find(|(_, recorded)| recorded.is_none())?;
        Some(RecordCaExpiry { id: ca.id.clone(), expires_ms: levee_trust::expiries_ms(&ca.certificate).next()? })
    });
    if let Some(record) = due {
        // The next tick retries after a failure.
        _ = app.proposer.propose(&Origin::default(), record).await;
    }
}
