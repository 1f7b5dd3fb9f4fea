//! The class and copies of volumes and types.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use crate::error::Error;
use crate::leader::planning;
use levee_meta_state::{Change, SetTypeStorage};
use levee_proto::api::*;

/// Refuses a command that sets `storage` if the disks cannot satisfy it.
pub(super) async fn check_room(
    call: &Call,
    storage: StorageSettings,
    command: &(impl Change + Clone + Send + Sync + 'static),
) -> Result<(), Error> {
    if storage.is_empty() || call.origin.is_repeated() {
        return Ok(());
    }
    call.barrier.pass().await?;
    Ok(planning::check_storage_room(call, command).await?)
}

/// Replace the class and copies that a volume type sets
///
/// All of its volumes follow in the background, or none if one of them cannot. Volumes keep a setting that the type no
/// longer has.
#[utoipa::path(put, path = "/v1/volume-types/{name}/storage", tag = "volumes",
    operation_id = "set_volume_type_storage",
    request_body = StorageSettings, params(("name" = String, Path, description = "The type")),
    responses((status = 200, body = VolumeType)))]
pub async fn set_type(
    call: Call,
    Path(name): Path<String>,
    Body(storage): Body<StorageSettings>,
) -> Result<Answer<VolumeType>, Error> {
    let command = SetTypeStorage { name: name.clone(), storage };
    check_room(&call, storage, &command).await?;
    call.propose(command).await?;
    Ok(Answer(call.replicated.read(|state| state.volume_type(&name))?))
}
