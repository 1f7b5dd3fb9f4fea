//! What the meta servers sign for daemons, certificates and grants, and which of these are still valid.

use super::call::Call;
use super::extract::{Answer, Body, Path, Query};
use crate::clock::now_ms;
use crate::error::Error;
use crate::limits::TRUST_LOOK;
use crate::origin::Actor;
use axum::response::{IntoResponse, Response};
use levee_meta_state::{Certify, Proof, State};
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};
use levee_trust::{Signer, Token};
use openraft::rt::WatchReceiver;
use serde::Deserialize;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::sleep;
use utoipa::IntoParams;

/// Get a certificate: the first one with a join token, later ones with the present one
#[utoipa::path(post, path = "/v1/certificates", operation_id = "issue_certificate",
    request_body = CertificateRequest, responses((status = 200, body = IssuedCertificate)))]
pub async fn issue(call: Call, Body(request): Body<CertificateRequest>) -> Result<Answer<IssuedCertificate>, Error> {
    let CertificateRequest { principal, public_key, hosts, trust, join_token } = request;
    // A daemon that is not, or no longer, part of the cluster must not carry its certificate through a rotation.
    let belongs = match &principal {
        Principal::Meta(id) => call.member_ids().contains(id),
        Principal::Node(name) => call.replicated.read(|state| state.node_id(name).is_ok()),
    };
    let (proof, trust) = match &call.origin.actor {
        Actor::Daemon(own, serial) if *own == principal && belongs => (Proof::Certificate(*serial), trust),
        Actor::Anyone => (Proof::Open, 0),
        _ => {
            let hash = join_token.and_then(|text| Token::parse(&text.0)).map(|token| token.hash());
            (Proof::JoinToken { hash: hash.unwrap_or_default(), public_key: public_key.clone() }, 0)
        }
    };
    let certify = Certify { principal, proof, serial: now_ms(), trust };
    let (trust, key) = call.read_current(|state| certify.check(state).and_then(|()| state.signer())).await??;
    let certificate = Signer::new(&key)?.issue(&certify.principal, &public_key, &hosts, certify.serial)?;
    call.propose(certify).await?;
    Ok(Answer(IssuedCertificate { certificate, trust }))
}

/// Which grants.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct GrantsQuery {
    /// Only that of the volume with this id.
    volume: Option<VolumeId>,
}

/// Get signed grants for the volumes that a node has opened
#[utoipa::path(get, path = "/v1/nodes/{id}/grants", operation_id = "list_grants",
    params(("id" = NodeId, Path, description = "The node"), GrantsQuery),
    responses((status = 200, body = Vec<SignedGrant>)))]
pub async fn grants(
    call: Call,
    Path(node): Path<NodeId>,
    Query(query): Query<GrantsQuery>,
) -> Result<Answer<Vec<SignedGrant>>, Error> {
    call.check_node(node).await?;
    call.barrier.pass().await?;
    let grants: Vec<Grant> = call.replicated.read(|state| match query.volume {
        Some(volume) => state.grant(node, volume).into_iter().collect(),
        None => state.attached_volumes(node).filter_map(|volume| state.grant(node, volume)).collect(),
    });
    let signer = Signer::new(&call.replicated.read(State::signer)?.1)?;
    Ok(Answer(grants.iter().map(|grant| signer.grant(grant)).collect::<Result<_, _>>()?))
}

/// Which roster a daemon has, and how long it is willing to wait for another.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RosterQuery {
    mark: Option<u64>,
    #[serde(default)]
    wait_ms: u64,
}

/// Get the trust settings and the attachments that have not ended; optionally wait until they change
#[utoipa::path(get, path = "/v1/roster", operation_id = "get_roster", params(RosterQuery),
    responses((status = 200, body = Roster)))]
pub async fn roster(call: Call, Query(query): Query<RosterQuery>) -> Result<Response, Error> {
    let (mut moves, mut stopping, mut raft) =
        (call.replicated.moves(), call.stopping.clone(), call.raft.server_metrics());
    let changed = async {
        while query.mark == Some(call.replicated.read(State::roster_mark)) && moves.changed().await.is_ok() {
            // Every node waits here, and must not look at every commit.
            sleep(TRUST_LOOK).await;
        }
    };
    tokio::select! {
        () = changed => {}
        () = sleep(Duration::from_millis(query.wait_ms.min(MAX_WAIT_MS))) => {}
        _ = raft.wait_until(|m| m.current_leader.is_none()) => {}
        _ = stopping.wait_for(|stop| *stop) => {}
    }
    call.barrier.pass().await?;
    let roster = call.replicated.read(|state| {
        let mut last = call.roster.lock().unwrap_or_else(PoisonError::into_inner);
        if last.mark != state.roster_mark() {
            *last = Arc::new(state.roster());
        }
        last.clone()
    });
    Ok(Answer(&*roster).into_response())
}
