//! Cold policies of volumes and types, and passes that pack a whole volume.

use super::call::Call;
use super::extract::{Answer, Body, ForVolume, Path};
use super::volumes::change;
use crate::error::Error;
use levee_meta_state::{PackVolume, SetTypeCold};
use levee_proto::api::*;

/// Replace or remove a volume's own cold policy
///
/// Without one, the policy of its type applies. Existing packs stay. A policy that the cluster cannot satisfy is
/// refused with status 409.
#[utoipa::path(put, path = "/v1/volumes/{name}/cold", tag = "volumes", operation_id = "set_volume_cold_policy",
    request_body = SetColdPolicy, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn set_volume(call: Call, ForVolume(command): ForVolume<SetColdPolicy>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, command).await
}

/// Pack all chunks of a volume now; this is complete when `cold.packing` is false
#[utoipa::path(post, path = "/v1/volumes/{name}/pack", tag = "volumes", operation_id = "pack_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn pack(call: Call, Path(name): Path<String>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, PackVolume { name }).await
}

/// Replace or remove the cold policy of a volume type
///
/// It applies to all volumes of the type that have no policy of their own.
#[utoipa::path(put, path = "/v1/volume-types/{name}/cold", tag = "volumes",
    operation_id = "set_volume_type_cold_policy",
    request_body = SetColdPolicy, params(("name" = String, Path, description = "The type")),
    responses((status = 200, body = VolumeType)))]
pub async fn set_type(
    call: Call,
    Path(name): Path<String>,
    Body(SetColdPolicy { policy }): Body<SetColdPolicy>,
) -> Result<Answer<VolumeType>, Error> {
    call.propose(SetTypeCold { name: name.clone(), policy }).await?;
    Ok(Answer(call.replicated.read(|state| state.volume_type(&name))?))
}
