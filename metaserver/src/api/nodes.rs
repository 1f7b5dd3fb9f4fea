//! Storage daemons: registration, heartbeats, intents; nodes and disks as lists.

use super::call::Call;
use super::extract::{Answer, Body, Paging, Path, Query, page};
use super::recovery;
use crate::args::parse_url;
use crate::error::Error;
use crate::health;
use levee_leader::observed::bulk;
use levee_leader::observed::reports::Observed;
use levee_leader::observed::successor;
use levee_meta_state::limits::MAX_DELETES;
use levee_meta_state::{ConfirmDeleted, Note, RecordFindings, State, validate_locks, validate_software};
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId};
use openraft::rt::WatchReceiver;
use serde::Deserialize;
use std::time::Duration;
use utoipa::IntoParams;
use uuid::Uuid;

/// Register a storage daemon; sent at each start
#[utoipa::path(post, path = "/v1/nodes", request_body = RegisterNode, operation_id = "register_node",
    responses((status = 200, body = Registered)))]
pub async fn register(call: Call, Body(request): Body<RegisterNode>) -> Result<Answer<Registered>, Error> {
    call.barrier.pass().await?;
    admit(call, request).await.map(Answer)
}

/// Register a restarted storage daemon that has not opened its disks yet
///
/// Refused unless the leader has heard the node use these disks: the daemon cannot yet tell whether the meta servers'
/// state is outdated.
#[utoipa::path(post, path = "/v1/nodes/{id}/rejoin", request_body = RegisterNode,
    operation_id = "rejoin_node",
    params(("id" = NodeId, Path, description = "The node")), responses((status = 200, body = Rejoined)))]
pub async fn rejoin(
    call: Call,
    Path(node): Path<NodeId>,
    Body(request): Body<RegisterNode>,
) -> Result<Answer<Rejoined>, Error> {
    call.check_node(node).await?;
    call.barrier.pass().await?;
    let generation = call.observed_state(|state, observed, _| {
        successor::check_rejoin(state, observed, node, &request).map(|()| state.generation())
    })?;
    Ok(Answer(Rejoined { registered: admit(call, request).await?, generation }))
}

/// The caller has passed the barrier.
async fn admit(call: Call, mut request: RegisterNode) -> Result<Registered, Error> {
    if call.origin.actor.node().is_some_and(|own| own != request.name) {
        return Err(call.not_own());
    }
    parse_url(&request.admin_url).map_err(|why| Error::new(ProblemKind::Invalid, format!("admin_url: {why}")))?;
    validate_locks(&request.locks)?;
    refuse_stranger(&call, &request).await?;
    let known = call.replicated.read(|state| state.node_named(&request.name));
    check_software(&call, known, || request.name.clone(), request.software.as_ref())?;
    recovery::heed(&call, &request).await?;
    // What the process has at hand is the leader's to know, not the log's.
    let proposal = RegisterNode { locks: Vec::new(), missing: Vec::new(), ..request.clone() };
    call.observed_state(|state, observed, now| {
        if state.node_named(&request.name).is_none() {
            observed.joins(state, now);
        }
    });
    let registered = call.propose(proposal).await?;
    let (node, locks) = (registered.node, std::mem::take(&mut request.locks));
    let holds = call.replicated.read(|state| successor::brought(state, node, &request));
    call.observed(|observed, now| observed.registered(node, locks, holds, now));
    Ok(registered)
}

/// Refuses a daemon that is too old.
fn check_software(
    call: &Call,
    node: Option<NodeId>,
    name: impl FnOnce() -> String,
    software: Option<&Software>,
) -> Result<(), Problem> {
    software.map_or(Ok(()), validate_software)?;
    if software.is_some_and(Software::is_supported) {
        return Ok(());
    }
    let name = shown_name(&name());
    Err(call.observed(|observed, now| observed.refuse_outdated(node, &name, software.cloned(), now)))
}

/// Two daemons with one name would take the node from each other: the second one is refused, and it is told.
async fn refuse_stranger(call: &Call, request: &RegisterNode) -> Result<(), Error> {
    let check = |observed: &mut Observed, now| {
        let verdict = call.replicated.read(|state| successor::check(state, observed, request, now));
        verdict.map_err(|(problem, node)| (problem, node.is_some_and(|node| observed.refused(node, request, now))))
    };
    let Err((problem, is_news)) = call.observed(check) else { return Ok(()) };
    if is_news {
        tracing::warn!("{} asks to be node '{}' and is refused: {}", request.admin_url, request.name, problem.detail);
        let text = successor::told(&request.admin_url);
        let note = Note { kind: EventKind::Node, severity: Severity::Warning, subject: request.name.clone(), text };
        if let Err(e) = call.propose(vec![note]).await {
            tracing::debug!("the event could not be recorded: {e}");
        }
    }
    Err(problem.into())
}

/// List the nodes
#[utoipa::path(get, path = "/v1/nodes", tag = "nodes", params(Paging), operation_id = "list_nodes",
    responses((status = 200, body = Page<NodeInfo>)))]
pub async fn list_nodes(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<NodeInfo>>, Error> {
    let (limit, after) = (paging.limit()?, paging.after_number()?);
    let mut nodes = call.read_current(|state| state.nodes_after(NodeId(after), limit + 1)).await?;
    health::with_view(&call, |view| nodes.iter_mut().for_each(|node| view.fill_node(node)));
    if call.scope() != Scope::CLUSTER {
        // A project's users only choose where to attach their volumes.
        nodes.iter_mut().for_each(|node| (node.cores, node.disks, node.detail) = Default::default());
    }
    Ok(Answer(page(nodes, limit, |n| n.id.to_string())))
}

/// Get a node
#[utoipa::path(get, path = "/v1/nodes/{id}", tag = "nodes", operation_id = "get_node",
    params(("id" = NodeId, Path, description = "The node")), responses((status = 200, body = NodeInfo)))]
pub async fn show_node(call: Call, Path(id): Path<NodeId>) -> Result<Answer<NodeInfo>, Error> {
    let before = NodeId(id.0.saturating_sub(1));
    let mut found = call.read_current(|state| state.nodes_after(before, 1)).await?;
    let mut node = found.pop().filter(|node| node.id == id).ok_or_else(|| no_node(id))?;
    health::with_view(&call, |view| view.fill_node(&mut node));
    Ok(Answer(node))
}

/// Get a disk
#[utoipa::path(get, path = "/v1/disks/{id}", tag = "nodes", operation_id = "get_disk",
    params(("id" = DiskId, Path, description = "The disk")), responses((status = 200, body = DiskInfo)))]
pub async fn show_disk(call: Call, Path(id): Path<DiskId>) -> Result<Answer<DiskInfo>, Error> {
    let before = DiskId(id.0.saturating_sub(1));
    let mut found = call.read_current(|state| state.disks_after(before, 1)).await?;
    let none = || Error::new(ProblemKind::NotFound, format!("there is no disk {id}: `levee disk list` shows them"));
    let mut disk = found.pop().filter(|disk| disk.id == id).ok_or_else(none)?;
    health::with_view(&call, |view| view.fill_disk(&mut disk));
    Ok(Answer(disk))
}

/// List the disks of all nodes
#[utoipa::path(get, path = "/v1/disks", tag = "nodes", params(Paging), operation_id = "list_disks",
    responses((status = 200, body = Page<DiskInfo>)))]
pub async fn list_disks(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<DiskInfo>>, Error> {
    let (limit, after) = (paging.limit()?, paging.after_number()?);
    let mut disks = call.read_current(|state| state.disks_after(DiskId(after), limit + 1)).await?;
    health::with_view(&call, |view| disks.iter_mut().for_each(|disk| view.fill_disk(disk)));
    Ok(Answer(page(disks, limit, |d| d.id.to_string())))
}

/// Report the state of a storage daemon
#[utoipa::path(post, path = "/v1/nodes/{id}/heartbeat", request_body = Heartbeat,
    operation_id = "send_heartbeat",
    params(("id" = NodeId, Path, description = "The node")), responses((status = 200, body = HeartbeatAck)))]
pub async fn heartbeat(
    call: Call,
    Path(node): Path<NodeId>,
    Body(mut beat): Body<Heartbeat>,
) -> Result<Answer<HeartbeatAck>, Error> {
    call.check_node(node).await?;
    let deleted = std::mem::take(&mut beat.deleted);
    if deleted.len() > MAX_DELETES {
        return Err(Error::new(ProblemKind::Invalid, format!("at most {MAX_DELETES} deleted replicas in a heartbeat")));
    }
    validate_locks(&beat.locks)?;
    check_incarnation(&call, node, beat.incarnation).await?;
    // The last heartbeat of a daemon names no software.
    if !beat.stopping {
        let name = || call.replicated.read(|state| state.node(node).map(|it| it.name.clone())).unwrap_or_default();
        check_software(&call, Some(node), name, beat.software.as_ref())?;
    }
    let reported = beat.volumes.len();
    if call.origin.actor.node().is_some() {
        // Reports accumulate, so invented ones would fill the leader's memory.
        call.replicated.read(|state| beat.volumes.retain(|report| state.serves(node, report.volume)));
    }
    let is_whole = beat.volumes.len() == reported;
    let findings: Vec<_> = beat.closed.drain(..).map(|findings| (node, findings)).collect();
    let shares = io_shares(&call, node, &beat.demands);
    let is_enough = call.observed(|observed, now| observed.heartbeat(node, beat, now)) && is_whole;
    if !findings.is_empty() && call.replicated.read(State::records_findings) {
        call.propose(RecordFindings { findings, is_final: true }).await?;
    }
    if call.replicated.read(|state| state.awaits_deletion(node, &deleted)) {
        call.propose(ConfirmDeleted { node, replicas: deleted }).await?;
    }
    let revision = call.replicated.read(|state| state.intent_revision(node)).ok_or_else(|| no_node(node))?;
    let space = call.observed_state(|state, observed, now| bulk::gateway_grants(state, observed, node, now));
    Ok(Answer(HeartbeatAck { revision, tell_all: !is_enough, shares, space }))
}

/// The shares of common I/O limits for the volumes that a node serves.
fn io_shares(call: &Call, node: NodeId, demands: &[IoDemand]) -> Vec<IoShare> {
    let claims = call.replicated.read(|state| {
        let claim = |demand: &IoDemand| Some((demand.volume, (*demand, state.io_pools(node, demand.volume)?)));
        demands.iter().filter_map(claim).collect()
    });
    call.observed(|observed, now| observed.io_shares.exchange(node, claims, now))
}

/// Only the process that registered last speaks for the node. A refusal must not come from a leader that
/// has not caught up: the daemon would stop for nothing.
async fn check_incarnation(call: &Call, node: NodeId, speaker: Uuid) -> Result<(), Error> {
    let registered = || call.replicated.read(|state| state.node(node).map(|n| n.incarnation));
    if registered() == Some(speaker) {
        return Ok(());
    }
    call.barrier.pass().await?;
    let name = call.replicated.read(|state| state.node_name(node));
    match registered() {
        None => Err(no_node(node)),
        Some(incarnation) if incarnation == speaker => Ok(()),
        // Daemons of every release register again after this kind.
        Some(_) if call.replicated.read(|state| state.may_have_lost_process(node, speaker)) => Err(Error::new(
            ProblemKind::NotFound,
            format!("the recovered meta servers do not know this process of node '{name}': register it again"),
        )),
        Some(_) => Err(Error::new(
            ProblemKind::Fenced,
            format!("another daemon has registered as node '{name}' since: this one must stop"),
        )),
    }
}

pub(super) fn no_node(node: NodeId) -> Error {
    Error::new(ProblemKind::NotFound, format!("there is no node {node}: register it first"))
}

/// What a daemon has, and how long it is willing to wait for something else.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct IntentQuery {
    /// Revision of the intent that the node has; absent for the first one.
    after: Option<u64>,
    /// Maximum time in milliseconds to wait for another revision, up to 30000.
    #[serde(default)]
    wait_ms: u64,
    /// The [`Intent::peers_mark`] of the peers that the node has: those are not named again.
    #[serde(default)]
    peers: u64,
    /// The process that asks ([`RegisterNode::incarnation`]): one that was replaced is refused as fenced.
    incarnation: Option<Uuid>,
}

/// Get the desired state of a node; optionally wait until it changes
#[utoipa::path(get, path = "/v1/nodes/{id}/intent", operation_id = "get_intent",
    params(("id" = NodeId, Path, description = "The node"), IntentQuery), responses((status = 200, body = Intent)))]
pub async fn intent(
    call: Call,
    Path(node): Path<NodeId>,
    Query(query): Query<IntentQuery>,
) -> Result<Answer<Intent>, Error> {
    call.check_node(node).await?;
    let wait = Duration::from_millis(query.wait_ms.min(MAX_WAIT_MS));
    // Whether it moved or the time is over: the answer below is the truth of that moment.
    let _ = tokio::time::timeout(wait, moved(&call, node, query.after)).await;
    call.barrier.pass().await?;
    if let Some(speaker) = query.incarnation {
        check_incarnation(&call, node, speaker).await?;
    }
    call.replicated.intent(node, query.peers).map(Answer).ok_or_else(|| no_node(node))
}

/// Returns once the node's intent is another than `after`, this member knows no leader, or it stops.
async fn moved(call: &Call, node: NodeId, after: Option<u64>) {
    let Some(after) = after else { return };
    let mut raft = call.raft.server_metrics();
    let mut stopping = call.stopping.clone();
    let deposed = raft.wait_until(|m| m.current_leader.is_none());
    tokio::select! {
        () = call.replicated.intent_moved(node, after) => {}
        _ = deposed => {}
        _ = stopping.wait_for(|stop| *stop) => {}
    }
}
