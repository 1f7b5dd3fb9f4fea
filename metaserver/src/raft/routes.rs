//! Messages from the other members.

use super::gate::Gate;
use super::messages::{Canvass, membership_header, membership_id, unpack_snapshot};
use super::receive::Receiver;
use super::refuse::Refusals;
use super::validate::Refusal;
use super::{
    Barrier, Contact, Directory, EXPECTED_HEADER, FOLDER_HEADER, FROM_HEADER, LEVEL_HEADER, LogStore, Raft, Replicated,
    TO_HEADER, Types, Vote,
};
use crate::error::Error;
use crate::limits::{LEASE_MS, MAX_RAFT_BODY};
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use levee_proto::api::{Hello, ProblemKind};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::rt::WatchReceiver;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::{Duration, Instant};

/// What the routes work with.
#[derive(Clone)]
pub struct Local {
    pub raft: Raft,
    pub directory: Directory,
    pub replicated: Replicated,
    pub contact: Contact,
    pub barrier: Barrier,
    pub log: LogStore,
    pub gate: Gate,
    pub receiver: Receiver,
    pub refusals: Refusals,
}

/// `/raft/...` of this member. `extra` has further routes that only a correctly addressed request may reach.
pub fn router(local: Local, extra: Router) -> Router {
    let addressed_only = Router::new()
        .route("/raft/append", post(append))
        .route("/raft/vote", post(vote))
        .route("/raft/snapshot", post(snapshot))
        .route("/raft/canvass", get(canvass))
        .route("/raft/read-index", get(read_index))
        .route("/raft/transfer", post(transfer))
        .route("/raft/stand", post(stand))
        .with_state(local.clone())
        .merge(extra)
        .layer(from_fn_with_state(local.clone(), addressed));
    Router::new()
        .route("/raft/hello", get(hello))
        .with_state(local)
        .merge(addressed_only)
        .layer(DefaultBodyLimit::max(MAX_RAFT_BODY))
}

/// Refuses what is meant for another member, or comes from one that must not count.
async fn addressed(State(local): State<Local>, request: Request, next: Next) -> Response {
    let mut response = match check(&local, request.headers()) {
        Ok(()) => {
            let mut response = next.run(request).await;
            // Not with a refusal: the memberships of two different groups cannot be compared.
            response.headers_mut().extend(membership_header(local.directory.pins.membership_id()));
            response
        }
        Err(error) => error.into_response(),
    };
    let own = local.directory.own;
    if let Ok(folder) = HeaderValue::from_str(&own.folder.to_string()) {
        response.headers_mut().insert(FOLDER_HEADER, folder);
    }
    response.headers_mut().insert(LEVEL_HEADER, HeaderValue::from(own.level));
    response
}

fn check(local: &Local, headers: &HeaderMap) -> Result<(), Error> {
    let conflict = |why: String| Err(Error::new(ProblemKind::Conflict, why));
    let own = local.directory.own;
    let text = |name: &str| headers.get(name).and_then(|v| v.to_str().ok());
    if text(TO_HEADER).and_then(|v| v.parse().ok()) != Some(own.id) {
        return conflict(format!("this is member {}, the message is for another: check --peers", own.id));
    }
    let from = text(FROM_HEADER).and_then(|v| v.parse::<u64>().ok());
    if let Some(expected) = text(EXPECTED_HEADER) {
        let (id, is_other) = (own.id, expected != own.folder.to_string());
        // A log that has this directory shows that the sender is the one who is wrong.
        let is_lost = is_other && local.directory.pinned(id) != Some(own.folder);
        let trouble = is_lost.then(|| {
            format!(
                "meta server {id} has lost its data directory, and with it its votes, so it cannot take part: restore \
                 the old directory, or start it with an empty one and run `levee meta replace {id}`"
            )
        });
        local.directory.trouble(id, trouble.clone());
        trouble.map_or(Ok(()), conflict)?;
        if is_other && !from.is_some_and(|from| local.directory.pins.may_lag(from, membership_id(headers))) {
            return conflict(format!("meta server {id} was replaced or recovered, and the sender is not in its group"));
        }
    }
    from.map_or(Ok(()), |from| local.directory.check_sender(from, headers))
}

/// A body that arrived whole.
type Body = Result<Bytes, BytesRejection>;

fn whole(body: Body) -> Result<Bytes, Error> {
    body.map_err(|e| Error::new(ProblemKind::Invalid, e.body_text()).with_status(e.status().as_u16()))
}

fn parse<T: DeserializeOwned>(body: Body) -> Result<T, Error> {
    serde_json::from_slice(&whole(body)?)
        .map_err(|e| Error::new(ProblemKind::Invalid, format!("malformed message: {e}")))
}

/// Leaders and candidates speak for themselves.
fn in_own_name(headers: &HeaderMap, vote: &Vote) -> Result<(), Error> {
    let from = headers.get(FROM_HEADER).and_then(|from| from.to_str().ok()?.parse::<u64>().ok());
    match from {
        Some(from) if from != vote.leader_id.node_id => Err(Error::new(
            ProblemKind::Invalid,
            format!("meta server {from} does not speak for {}", vote.leader_id.node_id),
        )),
        _ => Ok(()),
    }
}

/// What openraft, or what comes before it, has to say.
async fn told<T: Serialize>(local: &Local, answer: Result<T, Refusal>) -> Result<Response, Error> {
    match answer {
        Ok(answer) => Ok(Json(answer).into_response()),
        Err(refusal) => Err(local.refusals.answer(refusal).await),
    }
}

async fn append(State(local): State<Local>, headers: HeaderMap, body: Body) -> Result<Response, Error> {
    let rpc: AppendEntriesRequest<Types> = parse(body)?;
    in_own_name(&headers, &rpc.vote)?;
    told(&local, local.gate.append(rpc).await).await
}

async fn vote(State(local): State<Local>, headers: HeaderMap, body: Body) -> Result<Response, Error> {
    let rpc: VoteRequest<Types> = parse(body)?;
    in_own_name(&headers, &rpc.vote)?;
    told(&local, local.gate.vote(rpc).await).await
}

async fn transfer(State(local): State<Local>, headers: HeaderMap, body: Body) -> Result<Response, Error> {
    let rpc: TransferLeaderRequest<Types> = parse(body)?;
    in_own_name(&headers, rpc.from_leader())?;
    told(&local, local.gate.transfer(rpc).await).await
}

async fn snapshot(State(local): State<Local>, headers: HeaderMap, body: Body) -> Result<Response, Error> {
    let rpc =
        unpack_snapshot(&whole(body)?).ok_or_else(|| Error::new(ProblemKind::Invalid, "malformed snapshot message"))?;
    in_own_name(&headers, &rpc.vote)?;
    told(&local, local.receiver.piece(rpc).await).await
}

/// For a member that answers a read itself. One that leads asks nobody else.
async fn read_index(State(local): State<Local>) -> Result<Json<u64>, Error> {
    if local.raft.metrics().borrow_watched().current_leader != Some(local.directory.own.id) {
        return Err(Error::new(ProblemKind::Unavailable, "this member does not lead"));
    }
    Ok(Json(local.barrier.pass().await?))
}

/// The leader, which hands over to this member, has fallen silent; anybody else is not listened to while one is heard.
async fn stand(State(local): State<Local>) -> Result<Json<()>, Error> {
    if local.contact.silence() < Duration::from_millis(LEASE_MS) {
        return Err(Error::new(ProblemKind::Conflict, "this member hears a leader"));
    }
    if !local.contact.begin_election(Instant::now()) {
        return Ok(Json(()));
    }
    let stood = local.raft.trigger().elect(false).await;
    stood.map(Json).map_err(|fatal| Error::new(ProblemKind::Internal, fatal.to_string()))
}

async fn canvass(State(local): State<Local>) -> Json<Canvass> {
    let leads = local.raft.metrics().borrow_watched().state == openraft::ServerState::Leader;
    let silent = !leads && local.contact.silence() >= Duration::from_millis(LEASE_MS);
    Json(Canvass { silent, last: local.log.last() })
}

async fn hello(State(local): State<Local>) -> Json<Hello> {
    let own = local.directory.own;
    let membership = local.replicated.membership();
    let leader = local.raft.metrics().borrow_watched().current_leader;
    let hears = leader == Some(own.id) || local.contact.silence() < Duration::from_millis(LEASE_MS);
    Json(Hello {
        id: own.id,
        folder: own.folder,
        level: own.level,
        cluster: local.replicated.read(|state| state.cluster()),
        fresh: !local.raft.is_initialized().await.unwrap_or(true),
        leader: leader.filter(|_| hears),
        members: membership.membership().nodes().map(|(id, _)| *id).collect(),
        members_at: membership.log_id().map_or(0, |id| id.index),
    })
}
