//! Whether the state is older than what daemons have seen, and what is left to do if it was.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use super::volumes::change;
use crate::clock::now_ms;
use crate::error::Error;
use crate::limits::REGISTRATION_GRACE;
use crate::origin::Actor;
use axum::http::StatusCode;
use levee_meta_state::{AcceptLoss, AdoptUnknown, ConfirmNodes, FreeUnknown, Note, OnNode, Recover, State};
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};

/// A daemon that has seen a newer state has this one gone on with as one that may be too old.
pub(super) async fn heed(call: &Call, request: &RegisterNode) -> Result<(), Error> {
    corroborate(call, &request.seen).await?;
    if !call.replicated.is_older_than(&request.seen.state) {
        return Ok(());
    }
    // It may only not have been applied here yet.
    call.barrier.pass().await?;
    if call.replicated.is_older_than(&request.seen.state) {
        tracing::error!("node '{}' has seen a newer state than the meta servers have", request.name);
        call.propose(Recover::after(&request.seen.state, now_ms())?).await?;
    }
    Ok(())
}

/// During a recovery the nodes are believed about which copies they hold, so one node with a stolen certificate must
/// not be able to begin one. A state that really is outdated is noticed by others too. The barrier has been passed.
async fn corroborate(call: &Call, seen: &Seen) -> Result<(), Error> {
    let Actor::Daemon(Principal::Node(name), serial) = &call.origin.actor else { return Ok(()) };
    let (lacks_ids, generation, is_alone) = call.replicated.read(|state| {
        let [nodes, ..] = state.counts();
        (state.lacks_ids_of(seen), state.generation(), nodes == 0 || nodes == 1 && state.node_id(name).is_ok())
    });
    let doubts = lacks_ids || call.replicated.is_older_than(&seen.state);
    let (is_news, witnesses) = {
        let mut doubters = call.doubters.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        doubters.retain(|other, doubt| doubt.0 == generation && (other != name || doubt.1 == *serial));
        // A doubt stands even when the same ids have been given out again meanwhile.
        if is_alone || !doubts && !doubters.contains_key(name) {
            return Ok(());
        }
        (doubters.insert(name.clone(), (generation, *serial)).is_none(), doubters.len())
    };
    if witnesses > 1 && doubts {
        return Ok(());
    }
    let text = "has seen a newer state than the meta servers have, and no other node has said so yet: start the \
                others, or see `levee-metad recover --help`";
    if is_news {
        let note = Note { kind: EventKind::Node, severity: Severity::Error, subject: name.clone(), text: text.into() };
        call.propose(vec![note]).await?;
    }
    Err(Error::new(ProblemKind::Unavailable, format!("node '{name}' {text}")))
}

/// Report the content of a node's disks
#[utoipa::path(post, path = "/v1/nodes/{id}/inventory", request_body = Inventory,
    operation_id = "report_inventory",
    params(("id" = NodeId, Path, description = "The node")), responses((status = 204)))]
pub async fn inventory(
    call: Call,
    Path(node): Path<NodeId>,
    Body(request): Body<Inventory>,
) -> Result<StatusCode, Error> {
    call.check_node(node).await?;
    let request = call.replicated.read(|state| state.fit_inventory(request))?;
    // Running nodes that the operator has forgotten to name get time to register before the round ends.
    if request.complete && call.replicated.read(State::may_lack_nodes) {
        tokio::time::sleep(REGISTRATION_GRACE).await;
    }
    call.propose(OnNode { node, request }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the progress of a recovery of the meta servers
#[utoipa::path(get, path = "/v1/recovery", tag = "cluster", operation_id = "get_recovery",
    responses((status = 200, body = RecoveryInfo)))]
pub async fn show(call: Call) -> Result<Answer<RecoveryInfo>, Error> {
    Ok(Answer(call.read_current(|state| state.recovery_info()).await?))
}

/// Confirm that a recovery need not wait for nodes that have not registered
///
/// Chunks that only such nodes hold read as zeros afterwards.
#[utoipa::path(post, path = "/v1/recovery/confirm-nodes", tag = "cluster", operation_id = "confirm_nodes",
    responses((status = 200, body = RecoveryInfo)))]
pub async fn confirm_nodes(call: Call) -> Result<Answer<RecoveryInfo>, Error> {
    call.propose(ConfirmNodes).await?;
    show(call).await
}

/// Put a volume back into use without the data that was lost with the meta servers
#[utoipa::path(post, path = "/v1/volumes/{name}/accept-loss", tag = "volumes", operation_id = "accept_loss",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn accept_loss(call: Call, Path(name): Path<String>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, AcceptLoss { name }).await
}

/// List the volumes that are newer than the recovered state
#[utoipa::path(get, path = "/v1/recovery/volumes", tag = "cluster", operation_id = "list_unknown_volumes",
    responses((status = 200, body = UnknownVolumes)))]
pub async fn unknown_volumes(call: Call) -> Result<Answer<UnknownVolumes>, Error> {
    Ok(Answer(call.read_current(State::unknown_volumes).await??))
}

/// Adopt an unknown volume under a name
///
/// It has no snapshots, parent or key: what a clone has inherited reads as zeros, and encrypted data is unreadable.
/// It is blocked if any of its chunks is in doubt.
#[utoipa::path(post, path = "/v1/recovery/volumes/{volume}/adopt", tag = "cluster", request_body = AdoptVolume,
    operation_id = "adopt_unknown_volume",
    params(("volume" = VolumeId, Path, description = "The volume's id")), responses((status = 200, body = VolumeInfo)))]
pub async fn adopt(
    call: Call,
    Path(id): Path<VolumeId>,
    Body(request): Body<AdoptVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, AdoptUnknown { id, request }).await
}

/// Delete the copies of an unknown volume
#[utoipa::path(delete, path = "/v1/recovery/volumes/{volume}", tag = "cluster", operation_id = "free_unknown_volume",
    params(("volume" = VolumeId, Path, description = "The volume's id")), responses((status = 204)))]
pub async fn free(call: Call, Path(id): Path<VolumeId>) -> Result<StatusCode, Error> {
    call.propose(FreeUnknown { id }).await?;
    Ok(StatusCode::NO_CONTENT)
}
