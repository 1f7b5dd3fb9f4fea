//! How a member gets into a group, and learns that it is not in it any more.
//!
//! A group is founded once: by the member with the lowest id, when all members answer and none of them has a log. A
//! member whose directory was lost must not found another group beside the one that it was in.

use crate::app::App;
use crate::error::Error;
use crate::limits::*;
use crate::raft::{Contact, unsupported};
use levee_meta_state::State;
use levee_proto::api::{AddMember, Hello, Members, Problem, ProblemKind};
use openraft::rt::WatchReceiver;
use openraft::{BasicNode, RaftMetrics};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::sleep;
use uuid::Uuid;

/// Sets a new group up, if that is this member's task. `members`: all of it, this one included.
pub async fn found(app: Arc<App>, members: BTreeMap<u64, String>) {
    if members.keys().next() != Some(&app.id) {
        return;
    }
    let mut told = String::new();
    while !app.raft.is_initialized().await.unwrap_or(true) {
        let mut missing = Vec::new();
        for (id, url) in members.iter().filter(|(id, _)| **id != app.id) {
            match app.network.hello(url).await {
                Ok(Hello { fresh: true, level, .. }) => missing.extend(unsupported(*id, level)),
                Ok(_) => {
                    tracing::error!(
                        "meta server {id} has a log, and this one's directory is empty: the group exists. If the \
                         directory was lost, `levee meta replace {}` re-adds this member",
                        app.id
                    );
                    return;
                }
                Err(why) => missing.push(format!("meta server {id} at {url} ({why})")),
            }
        }
        if missing.is_empty() {
            let nodes: BTreeMap<u64, BasicNode> = members.iter().map(|(id, url)| (*id, BasicNode::new(url))).collect();
            match app.raft.initialize(nodes).await {
                Ok(()) => tracing::info!("a new group of {} begins", members.len()),
                Err(error) => tracing::debug!("the group is not set up here: {error}"),
            }
            return;
        }
        let tell = format!("a new group begins when all members answer; missing: {}", missing.join(", "));
        if tell != told {
            tracing::info!("{tell}");
            told = tell;
        }
        sleep(FOUND_RETRY).await;
    }
}

/// Tells the group that this member is there: a new one that would like in, or one that has moved.
/// `at`: members to ask, if the group is not known yet.
pub async fn announce(app: Arc<App>, at: Vec<String>, told_url: bool) {
    let (mut logged, mut has_moved) = (BTreeMap::new(), false);
    loop {
        let metrics = app.raft.metrics().borrow_watched().clone();
        let recorded = metrics.membership_config.membership().get_node(&app.id).map(|node| node.addr.clone());
        let joined = recorded.is_some();
        let moved = told_url && recorded.is_some_and(|url| url != app.url);
        has_moved |= moved;
        // A former leader can have the new address in an entry that the group never commits.
        let applied = app.replicated.membership().membership().get_node(&app.id).map(|node| node.addr.clone());
        if joined && !moved && (!has_moved || applied.as_ref() == Some(&app.url)) {
            return;
        }
        // A member that has moved hears no leader, so it tries everybody. Any member forwards the request.
        let others = metrics.membership_config.membership().nodes().filter(|(id, _)| **id != app.id);
        let known = others.map(|(_, node)| node.addr.clone()).chain(app.directory().others().into_values());
        let own = (metrics.current_leader == Some(app.id)).then(|| app.url.clone());
        let urls: BTreeSet<String> = known.filter(|_| joined).chain(at.clone()).collect();
        for url in urls.into_iter().chain(own) {
            let Err(why) = ask_in(&app, &url).await else { break };
            if logged.insert(url.clone(), why.to_string()) != Some(why.to_string()) {
                tracing::warn!("the group at {url} has not accepted this member yet: {why}");
            }
        }
        sleep(JOIN_RETRY).await;
    }
}

async fn ask_in(app: &App, url: &str) -> Result<(), Error> {
    let request = AddMember { id: Some(app.id), url: app.url.clone() };
    let sent =
        app.http.meta(reqwest::Method::POST, url, "/v1/members").timeout(FORWARD_WAIT + CHANGE_WAIT).json(&request);
    let response = sent.send().await?;
    let status = response.status();
    let unclear = |why: String| Error::new(ProblemKind::Unavailable, why);
    if status.is_success() {
        let members = response.json::<Members>().await;
        return members.map(drop).map_err(|e| unclear("its answer is not understood".into()).caused_by(e));
    }
    Err(response.json::<Problem>().await.map_or_else(|_| unclear(format!("status {status}")), Error::from))
}

/// Looks whether the silence around this member means that the group goes on without it. `cluster`: the one that its
/// directory belonged to at the start, if any; a member that was removed is not told any more what is committed.
pub async fn watch_removal(
    app: Arc<App>,
    cluster: Option<Uuid>,
    contact: Contact,
    fatal: watch::Sender<Option<String>>,
) {
    // A member that is being taken in reads of times when it was not in the group; one that has a log already was in.
    let mut was_in = app.raft.is_initialized().await.unwrap_or(false);
    let mut told = app.raft.metrics();
    let names = |m: &RaftMetrics<crate::raft::Types>| m.membership_config.membership().get_node(&app.id).is_some();
    loop {
        // A member may be taken in and removed again between two looks.
        tokio::select! {
            () = sleep(REMOVED_LOOK) => {}
            named = told.wait_until(names), if !was_in => match named {
                Ok(_) => was_in = true,
                Err(_) => return,
            },
        }
        let metrics = app.raft.metrics().borrow_watched().clone();
        let own = metrics.membership_config.clone();
        let is_in = own.membership().get_node(&app.id).is_some();
        was_in |= is_in;
        // A leader that was removed goes on believing that it leads.
        let leads = is_in && metrics.current_leader == Some(app.id);
        if leads || contact.silence() < REMOVED_LOOK {
            continue;
        }
        let nodes: Vec<(u64, String)> = own
            .membership()
            .nodes()
            .filter(|(id, _)| **id != app.id)
            .map(|(id, node)| (*id, node.addr.clone()))
            .collect();
        for (id, addr) in nodes {
            let url = app.directory().url(id, Some(&addr)).unwrap_or(addr);
            let Ok(hello) = app.network.hello(&url).await else { continue };
            let cluster = cluster.or_else(|| app.replicated.read(State::cluster));
            let same = hello.cluster.is_some() && hello.cluster == cluster;
            let later = hello.members_at >= own.log_id().map_or(0, |id| id.index);
            if was_in && same && later && hello.leader.is_some() && !hello.members.contains(&app.id) {
                fatal.send_replace(Some(format!(
                    "meta server {} was removed from the group: it and its directory are no longer needed",
                    app.id
                )));
                return;
            }
        }
    }
}
