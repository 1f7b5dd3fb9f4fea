//! Operators' decisions about nodes and disks.

use super::call::Call;
use super::extract::{Answer, Body, Path, Query};
use crate::error::Error;
use crate::health;
use levee_meta_state::{Change, Command, OnNode, RemoveDisk, RemoveNode};
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId};
use serde::Deserialize;
use utoipa::IntoParams;

/// Whether data may still be there.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Removal {
    /// Remove it even if it holds copies, which are then re-replicated.
    #[serde(default)]
    #[param(required = false)]
    force: bool,
}

async fn change_node(
    call: &Call,
    command: impl Change<Answer = NodeInfo> + Into<Command>,
) -> Result<Answer<NodeInfo>, Error> {
    let mut node = call.propose(command).await?;
    health::with_view(call, |view| view.fill_node(&mut node));
    Ok(Answer(node))
}

pub(super) async fn change_disk(
    call: &Call,
    command: impl Change<Answer = DiskInfo> + Into<Command>,
) -> Result<Answer<DiskInfo>, Error> {
    let mut disk = call.propose(command).await?;
    health::with_view(call, |view| view.fill_disk(&mut disk));
    Ok(Answer(disk))
}

/// Drain a node, or return it to service
///
/// A draining node gets no new copies or volumes, and its copies are moved to other nodes. Volumes that it serves stay
/// there until they are detached.
#[utoipa::path(post, path = "/v1/nodes/{id}/state", tag = "nodes", request_body = SetNodeState,
    operation_id = "set_node_state",
    params(("id" = NodeId, Path, description = "The node")), responses((status = 200, body = NodeInfo)))]
pub async fn set_node_state(
    call: Call,
    Path(node): Path<NodeId>,
    Body(request): Body<SetNodeState>,
) -> Result<Answer<NodeInfo>, Error> {
    change_node(&call, OnNode { node, request }).await
}

/// Remove a node and its disks
///
/// An empty node is removed at once. With `force`, its copies are re-replicated, and it is removed afterwards.
#[utoipa::path(delete, path = "/v1/nodes/{id}", tag = "nodes", operation_id = "remove_node",
    params(("id" = NodeId, Path, description = "The node"), Removal), responses((status = 200, body = NodeInfo)))]
pub async fn remove_node(
    call: Call,
    Path(node): Path<NodeId>,
    Query(removal): Query<Removal>,
) -> Result<Answer<NodeInfo>, Error> {
    let is_up = call.observed(|observed, now| observed.node_state(node, now) == NodeState::Up);
    let holds = call.replicated.read(|state| state.disks().any(|(_, disk)| disk.node == node && disk.needed() > 0));
    if removal.force && is_up && holds {
        return Err(Error::new(
            ProblemKind::Conflict,
            format!("node {node} is up and holds copies: drain it with `levee node drain`, or stop its daemon first"),
        ));
    }
    change_node(&call, RemoveNode { node, force: removal.force }).await
}

/// Remove a disk
///
/// An empty disk is removed at once. With `force`, its copies are re-replicated, and it is removed afterwards.
#[utoipa::path(delete, path = "/v1/disks/{id}", tag = "nodes", operation_id = "remove_disk",
    params(("id" = DiskId, Path, description = "The disk"), Removal), responses((status = 200, body = DiskInfo)))]
pub async fn remove_disk(
    call: Call,
    Path(disk): Path<DiskId>,
    Query(removal): Query<Removal>,
) -> Result<Answer<DiskInfo>, Error> {
    change_disk(&call, RemoveDisk { disk, force: removal.force }).await
}

/// Change the weight of a disk
#[utoipa::path(patch, path = "/v1/disks/{id}", tag = "nodes", request_body = SetDiskWeight,
    operation_id = "update_disk",
    params(("id" = DiskId, Path, description = "The disk")), responses((status = 200, body = DiskInfo)))]
pub async fn set_disk_weight(
    call: Call,
    Path(disk): Path<DiskId>,
    Body(request): Body<SetDiskWeight>,
) -> Result<Answer<DiskInfo>, Error> {
    change_disk(&call, levee_meta_state::SetDiskWeight { disk, weight: request.weight }).await
}
