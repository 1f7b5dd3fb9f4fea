//! Bringing a volume back from the copies that are left.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use super::volumes::change;
use crate::clock;
use crate::error::Error;
use crate::health::{self, View, salvage};
use levee_proto::api::*;
use std::time::Duration;

/// How long a request waits for nodes to report, and how often it checks.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_POLL: Duration = Duration::from_millis(50);

/// Get what salvaging a detached volume would give up; nothing is changed
#[utoipa::path(get, path = "/v1/volumes/{name}/salvage", tag = "volumes", operation_id = "plan_salvage",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = SalvagePlan)))]
pub async fn plan(call: Call, Path(name): Path<String>) -> Result<Answer<SalvagePlan>, Error> {
    await_heartbeats(&call).await?;
    Ok(Answer(health::with_view(&call, |view| salvage::plan(view, &name))?))
}

/// Begin to bring a detached volume back from its remaining copies, accepting the loss of what they lack
#[utoipa::path(post, path = "/v1/volumes/{name}/salvage", tag = "volumes", request_body = SalvageVolume,
    operation_id = "salvage_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn salvage(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<SalvageVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    await_heartbeats(&call).await?;
    let command = health::with_view(&call, |view| salvage::command(view, name, request))?;
    change(&call, command).await
}

/// Get the state of a volume's most recent salvage
#[utoipa::path(get, path = "/v1/volumes/{name}/salvage/status", tag = "volumes", operation_id = "get_salvage_status",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = SalvageStatus)))]
pub async fn status(call: Call, Path(name): Path<String>) -> Result<Answer<SalvageStatus>, Error> {
    Ok(Answer(call.read_current(|state| state.salvage_status(&name)).await??))
}

/// Waits until each node has reported anew or is down: one that has just died still looks up, with working disks.
async fn await_heartbeats(call: &Call) -> Result<(), Error> {
    let asked = clock::moment();
    let is_known = |view: &View<'_>, node| view.is_down(node) || view.observed.is_heard_after(node, asked);
    while clock::moment().saturating_duration_since(asked) < HEARTBEAT_TIMEOUT
        && !health::with_view(call, |view| view.state.node_ids().all(|node| is_known(view, node)))
    {
        tokio::time::sleep(HEARTBEAT_POLL).await;
    }
    call.barrier.pass().await?;
    Ok(())
}
