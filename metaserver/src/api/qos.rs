//! Volume types, and the I/O limits of volumes and projects.

use super::call::Call;
use super::extract::{Answer, Body, Created, ForVolume, Path};
use super::storage;
use super::volumes::change;
use crate::error::Error;
use axum::http::StatusCode;
use levee_meta_state::{DeleteVolumeType, SetProjectQos, UpdateVolumeType};
use levee_proto::api::*;

/// Create a volume type
#[utoipa::path(post, path = "/v1/volume-types", tag = "volumes", operation_id = "create_volume_type",
    request_body = VolumeType,
    responses((status = 201, body = VolumeType)))]
pub async fn create_type(call: Call, Body(request): Body<VolumeType>) -> Result<Created<VolumeType>, Error> {
    call.propose(request.clone()).await?;
    Ok(Created(format!("/v1/volume-types/{}", request.name), request))
}

/// List the volume types, by name
#[utoipa::path(get, path = "/v1/volume-types", tag = "volumes", operation_id = "list_volume_types",
    responses((status = 200, body = Page<VolumeType>)))]
pub async fn list_types(call: Call) -> Result<Answer<Page<VolumeType>>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(Page { items: call.replicated.read(|state| state.volume_types()), next: None }))
}

/// Get a volume type
#[utoipa::path(get, path = "/v1/volume-types/{name}", tag = "volumes", operation_id = "get_volume_type",
    params(("name" = String, Path, description = "The type")),
    responses((status = 200, body = VolumeType)))]
pub async fn show_type(call: Call, Path(name): Path<String>) -> Result<Answer<VolumeType>, Error> {
    Ok(Answer(call.read_current(|state| state.volume_type(&name)).await??))
}

/// Replace the I/O settings of a volume type, for all of its volumes
#[utoipa::path(put, path = "/v1/volume-types/{name}", tag = "volumes", operation_id = "update_volume_type",
    request_body = IoPolicy, params(("name" = String, Path, description = "The type")),
    responses((status = 200, body = VolumeType)))]
pub async fn update_type(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<IoPolicy>,
) -> Result<Answer<VolumeType>, Error> {
    let changed = VolumeType { name, policy: request, storage: StorageSettings::default(), cold: None };
    call.propose(UpdateVolumeType(changed.clone())).await?;
    let known = call.replicated.read(|state| state.volume_type(&changed.name)).map(|known| (known.storage, known.cold));
    let (storage, cold) = known.unwrap_or_default();
    Ok(Answer(VolumeType { storage, cold, ..changed }))
}

/// Delete a volume type that nothing uses
#[utoipa::path(delete, path = "/v1/volume-types/{name}", tag = "volumes", operation_id = "delete_volume_type",
    params(("name" = String, Path, description = "The type")),
    responses((status = 204)))]
pub async fn delete_type(call: Call, Path(name): Path<String>) -> Result<StatusCode, Error> {
    call.propose(DeleteVolumeType { name }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Change the type of a volume, also while it is in use
///
/// The volume gets the class and copies that the type sets, as in an update. They take precedence over `storage`.
#[utoipa::path(post, path = "/v1/volumes/{name}/retype", tag = "volumes", operation_id = "retype_volume",
    request_body = RetypeVolume, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn retype(call: Call, ForVolume(command): ForVolume<RetypeVolume>) -> Result<Answer<VolumeInfo>, Error> {
    let request = &command.request;
    let of_type = call.read_current(|state| state.volume_type(&request.volume_type)).await?.map(|known| known.storage);
    let wanted = of_type.unwrap_or_default().or(request.storage);
    storage::check_room(&call, wanted, &command).await?;
    change(&call, command).await
}

/// Replace a volume's own I/O limits
///
/// They hold in addition to those of its type. An empty object removes them.
#[utoipa::path(put, path = "/v1/volumes/{name}/qos", tag = "volumes", operation_id = "set_volume_qos",
    request_body = IoPolicy, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn set_volume(call: Call, ForVolume(command): ForVolume<IoPolicy>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, command).await
}

/// Get a project's I/O limits and default volume type
#[utoipa::path(get, path = "/v1/projects/{name}/qos", tag = "volumes", operation_id = "get_project_qos",
    params(("name" = String, Path, description = "The project")),
    responses((status = 200, body = ProjectQos)))]
pub async fn show_project(call: Call, Path(name): Path<String>) -> Result<Answer<ProjectQos>, Error> {
    Ok(Answer(call.read_current(|state| state.project_qos(&name)).await??))
}

/// Replace a project's I/O limits and default volume type
#[utoipa::path(put, path = "/v1/projects/{name}/qos", tag = "volumes", operation_id = "set_project_qos",
    request_body = ProjectQos, params(("name" = String, Path, description = "The project")),
    responses((status = 200, body = ProjectQos)))]
pub async fn set_project(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<ProjectQos>,
) -> Result<Answer<ProjectQos>, Error> {
    call.propose(SetProjectQos { name, qos: request.clone() }).await?;
    Ok(Answer(request))
}
