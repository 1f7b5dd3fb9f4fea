//! Bringing a volume back from the copies that are left.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use super::volumes::change;
use crate::error::Error;
use levee_meta_state::OnVolume;
use levee_proto::api::*;

/// Get what salvaging a detached volume would give up; nothing is changed
#[utoipa::path(get, path = "/v1/volumes/{name}/salvage", tag = "volumes", operation_id = "plan_salvage",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = SalvagePlan)))]
pub async fn plan(call: Call, Path(name): Path<String>) -> Result<Answer<SalvagePlan>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(call.replicated.read(|state| state.salvage_plan(&name))?))
}

/// Bring a detached volume back from its remaining copies, accepting the loss of what they lack
#[utoipa::path(post, path = "/v1/volumes/{name}/salvage", tag = "volumes", request_body = SalvageVolume,
    operation_id = "salvage_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn salvage(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<SalvageVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, OnVolume { name, request }).await
}
