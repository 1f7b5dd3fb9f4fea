//! The requests of `levee replicator`.

use super::call::Call;
use super::extract::{Answer, Body, Query};
use super::keys;
use crate::clock::now_ms;
use crate::error::Error;
use crate::health::with_view;
use crate::limits::MAX_SERVED;
use axum::http::StatusCode;
use levee_meta_state::State;
use levee_proto::api::*;
use serde::Deserialize;
use std::time::Duration;
use utoipa::IntoParams;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Since {
    /// The revision that the caller knows.
    revision: Option<u64>,
    /// Maximum time in milliseconds to wait for another revision, up to 30000; 0 if absent.
    wait_ms: Option<u64>,
}

/// List the groups that this site sends
///
/// `levee replicator` calls this.
#[utoipa::path(get, path = "/v1/replicator/work", tag = "replication", operation_id = "get_replicator_work",
    params(Since), responses((status = 200, body = ReplicatorWork)))]
pub async fn work(call: Call, Query(since): Query<Since>) -> Result<Answer<ReplicatorWork>, Error> {
    call.barrier.pass().await?;
    let mut moves = call.replicated.moves();
    let changed = async {
        while Some(call.replicated.read(State::replication_revision)) == since.revision {
            if moves.changed().await.is_err() {
                return;
            }
        }
    };
    let wait = Duration::from_millis(since.wait_ms.unwrap_or(0).min(MAX_WAIT_MS));
    _ = tokio::time::timeout(wait, call.while_leading(changed)).await;
    Ok(Answer(call.replicated.read(State::replicator_work)))
}

/// Take one step of a replicator's session
///
/// `levee replicator` calls this. The audit log does not record these requests.
#[utoipa::path(post, path = "/v1/replicator/steps", tag = "replication", operation_id = "take_replicator_step",
    request_body = ReplicatorRequest, responses((status = 200, body = GroupProgress)))]
pub async fn step(call: Call, Body(request): Body<ReplicatorRequest>) -> Result<Answer<GroupProgress>, Error> {
    match &request.step {
        ReplicatorStep::Look => return look(&call, &request).await.map(Answer),
        ReplicatorStep::Claim { node } | ReplicatorStep::Accept { node, .. } => check_node(&call, node)?,
        ReplicatorStep::Adopt { volume, .. }
            if look(&call, &request).await?.volumes.iter().all(|own| own.key != volume.key) =>
        {
            call.check_room(|| format!("volume '{}' cannot be created", shown_name(&volume.name)))?;
            let options = VolumeOptions { encrypt: volume.encrypted, ..VolumeOptions::default() };
            keys::prepare(&call, &volume.name, &options).await?;
        }
        _ => {}
    }
    Ok(Answer(call.propose(request).await?))
}

/// Report when a replicator's certificates expire
///
/// `levee replicator` calls this. The audit log does not record these requests.
#[utoipa::path(post, path = "/v1/replicator/certificate", tag = "replication", operation_id = "report_site_certificate",
    request_body = ReportSiteCertificate, responses((status = 204)))]
pub async fn certificate(call: Call, Body(request): Body<ReportSiteCertificate>) -> Result<StatusCode, Error> {
    call.propose(request).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn look(call: &Call, request: &ReplicatorRequest) -> Result<GroupProgress, Error> {
    call.barrier.pass().await?;
    Ok(call.replicated.read(|state| state.look_at_group(request, now_ms()))?)
}

/// A session attaches volumes to the replicator's node.
fn check_node(call: &Call, name: &str) -> Result<(), Problem> {
    with_view(call, |view| {
        let node = view.state.node_id(name)?;
        if view.is_down(node) || view.state.served_or_awaited(node) + 2 * MAX_GROUP_VOLUMES > MAX_SERVED {
            let why = format!("the replicator's node '{name}' is down, or at its limit of volumes");
            return Err(Problem::new(ProblemKind::Conflict, why));
        }
        Ok(())
    })
}
