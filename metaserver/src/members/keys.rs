//! Checks that every member can unwrap the projects' keys, because any voter may be the next leader.
//!
//! Each member has its own provider configuration, so only the member itself can tell. The voters confirm a new key
//! before anything depends on it, a learner becomes a voter only when it has the existing keys, and the leader collects
//! the results of the members' periodic checks. No plain key is sent between members.

use crate::app::App;
use crate::error::Error;
use crate::keys::KeyReport;
use crate::limits::{HELLO_WAIT, KEY_CONFIRM_WAIT, KEY_REPORT_INTERVAL};
use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use levee_leader::observed::reports::one_line;
use levee_meta_state::{Change, ChangeKey, KeyChange, ProviderKey};
use openraft::rt::WatchReceiver;
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const REPORT: &str = "/raft/keys";
const CONFIRM: &str = "/raft/keys/confirm";

#[derive(Clone, Serialize, Deserialize)]
struct Candidate {
    project: String,
    key: ProviderKey,
}

/// What a new key is for, which decides who must confirm it.
#[derive(Clone, Copy)]
pub enum Purpose {
    /// It replaces a key that works, so every voter must confirm it.
    Rotation,
    /// Creating a volume waits for it, and has to work while a minority is down.
    FirstKey,
}

/// Why a member has not confirmed a key.
pub enum Unconfirmed {
    Unreachable(String),
    ProviderFailed(String),
}

impl Unconfirmed {
    /// With the remedy.
    pub fn describe(&self, member: u64) -> String {
        match self {
            Unconfirmed::Unreachable(why) => {
                format!("meta server {member} does not respond ({why}): start it, or run `levee meta remove {member}`")
            }
            Unconfirmed::ProviderFailed(why) => {
                format!("meta server {member} cannot unwrap it ({why}): give all meta servers the same providers")
            }
        }
    }
}

pub fn routes(app: Arc<App>) -> Router {
    Router::new().route(REPORT, get(report)).route(CONFIRM, post(confirm_here)).with_state(app)
}

async fn report(State(app): State<Arc<App>>) -> Json<KeyReport> {
    Json(app.keys.report())
}

/// Bypasses the cache: the provider has to work now.
async fn confirm_here(
    State(app): State<Arc<App>>,
    Json(Candidate { project, key }): Json<Candidate>,
) -> Result<Json<Result<(), String>>, Error> {
    // The project's name becomes part of a URL or a command line.
    ChangeKey { project: project.clone(), change: KeyChange::Create(key.clone()) }.validate()?;
    Ok(Json(app.keys.providers.unwrap_key(&project, &key).await.map(drop).map_err(|e| format!("{e:#}"))))
}

/// Has every other voter unwrap the key. The error names the voter with the lowest id that blocks it.
pub async fn confirm(app: &App, project: &str, key: &ProviderKey, purpose: Purpose) -> Result<(), (u64, Unconfirmed)> {
    let candidate = Candidate { project: project.into(), key: key.clone() };
    let voters: Vec<u64> = app.raft.metrics().borrow_watched().membership_config.membership().voter_ids().collect();
    let mut calls = JoinSet::new();
    for id in voters.iter().copied().filter(|id| *id != app.id) {
        let request = request(app, id, Method::POST, CONFIRM, KEY_CONFIRM_WAIT).json(&candidate);
        calls.spawn(async move {
            let unwrapped: Result<(), String> = send(request).await.map_err(|why| (id, why))?;
            unwrapped.map_err(|why| (id, Unconfirmed::ProviderFailed(one_line(&why))))
        });
    }
    let mut failures: Vec<_> = calls.join_all().await.into_iter().filter_map(Result::err).collect();
    if let Purpose::FirstKey = purpose {
        excuse(&mut failures, voters.len());
    }
    failures.into_iter().min_by_key(|(id, _)| *id).map_or(Ok(()), Err)
}

/// Removes the failures that do not block a first key: those of an unreachable minority.
fn excuse(failures: &mut Vec<(u64, Unconfirmed)>, voters: usize) {
    let is_unreachable = |why: &Unconfirmed| matches!(why, Unconfirmed::Unreachable(_));
    if failures.iter().filter(|(_, why)| is_unreachable(why)).count() * 2 < voters {
        failures.retain(|(_, why)| !is_unreachable(why));
    }
}

/// Whether a learner unwraps all keys. Those that fail on the leader too are exempt, so that a provider's outage or a
/// lost master key does not prevent the repair of the group.
pub(super) async fn has_all(app: &App, learner: u64) -> bool {
    let exempt = app.keys.problems();
    let needed: BTreeSet<String> = app.replicated.read(|state| {
        let keys = state.project_keys().iter().filter(|(project, _)| !exempt.contains_key(*project));
        keys.flat_map(|(_, key)| key.all()).map(|key| key.fingerprint.clone()).collect()
    });
    needed.is_empty()
        || send::<KeyReport>(request(app, learner, Method::GET, REPORT, HELLO_WAIT))
            .await
            .is_ok_and(|report| needed.is_subset(&report.usable))
}

/// Runs until the process ends. A member that does not respond keeps its last report.
pub async fn collect_reports(app: Arc<App>) {
    loop {
        tokio::time::sleep(KEY_REPORT_INTERVAL).await;
        let is_needed = app.leader() == Some(app.id) && app.replicated.read(|state| !state.project_keys().is_empty());
        let mut others = app.member_ids();
        others.retain(|id| is_needed && *id != app.id);
        let mut calls = JoinSet::new();
        for &id in &others {
            let request = request(&app, id, Method::GET, REPORT, HELLO_WAIT);
            calls.spawn(async move { Some((id, send::<KeyReport>(request).await.ok()?)) });
        }
        let reports = calls.join_all().await;
        let mut failing = app.keys.failing_members();
        failing.extend(reports.into_iter().flatten());
        failing.retain(|id, report| others.contains(id) && !report.failing.is_empty());
    }
}

fn request(app: &App, member: u64, method: Method, path: &str, timeout: Duration) -> RequestBuilder {
    let membership = app.raft.metrics().borrow_watched().membership_config.clone();
    let url = membership.membership().get_node(&member).map_or("", |node| &node.addr);
    app.network.peer(member, url).request(method, path, timeout)
}

async fn send<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Unconfirmed> {
    match levee_client::ask(request).await {
        Ok(body) => serde_json::from_slice(&body).map_err(|e| Unconfirmed::Unreachable(one_line(&e.to_string()))),
        Err(failure) => Err(Unconfirmed::Unreachable(one_line(&failure.to_string()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_key_tolerates_a_silent_minority() {
        let is_blocked = |failures: Vec<Unconfirmed>| {
            let mut failures = (2..).zip(failures).collect();
            excuse(&mut failures, 3);
            !failures.is_empty()
        };
        let down = || Unconfirmed::Unreachable(String::new());
        assert!(!is_blocked(vec![down()]));
        assert!(is_blocked(vec![down(), down()]));
        assert!(is_blocked(vec![Unconfirmed::ProviderFailed(String::new())]));
    }
}
