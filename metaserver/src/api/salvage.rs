//! Bringing a volume back from the copies that are left.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use super::heartbeats::await_heartbeats;
use super::volumes::change;
use crate::error::Error;
use crate::health::{self, salvage};
use levee_proto::api::*;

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
