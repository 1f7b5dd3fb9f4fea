//! Calls about volumes that exist.

use super::call::{Driver, found};
use super::{initiators, snapshots};
use crate::capability::Capability;
use crate::parameters::{MODE, label};
use crate::request::{Sizes, missing, paginate, volume_id};
use crate::topology::{self, LEVELS};
use crate::v1::list_volumes_response::{Entry, VolumeStatus};
use crate::v1::validate_volume_capabilities_response::Confirmed;
use crate::v1::*;
use anyhow::Result;
use levee_host::snapshot_mount::is_visible;
use levee_host::tenure::holders;
use levee_proto::api::{ProblemKind, ResizeVolume, VolumeInfo};
use tonic::Code;

pub fn describe(volume: &VolumeInfo) -> Volume {
    let labelled = |key| Some((key, volume.labels.get(&label(key))?.clone()));
    Volume {
        volume_id: volume.name.clone(),
        capacity_bytes: volume.size.cast_signed(),
        volume_context: labelled(MODE).into_iter().map(|(key, value)| (key.into(), value)).collect(),
        accessible_topology: vec![topology::of(LEVELS.into_iter().filter_map(labelled).collect())],
        content_source: None,
    }
}

/// The volume goes to the trash.
pub async fn delete(driver: &Driver, request: DeleteVolumeRequest) -> Result<DeleteVolumeResponse> {
    if let Some(name) = found(volume_id(&request.volume_id))? {
        let (_claim, meta) = (driver.claim("volume", name)?, driver.connect()?);
        // The cluster refuses only while an initiator is logged in.
        found(meta.volume(name).await)?.as_ref().map_or(Ok(()), initiators::check_unpublished)?;
        match meta.delete_volume(name, false).await {
            Err(error) if error.is(ProblemKind::Conflict) => {
                return Err(snapshots::obstacle(&meta, name).await?.map_or(error.into(), Into::into));
            }
            deleted => _ = found(deleted)?,
        }
    }
    Ok(DeleteVolumeResponse {})
}

pub async fn expand(driver: &Driver, request: ControllerExpandVolumeRequest) -> Result<ControllerExpandVolumeResponse> {
    let sizes = Sizes::of(Some(request.capacity_range.ok_or_else(|| missing("capacity_range"))?))?;
    let name = volume_id(&request.volume_id)?;
    let (_claim, meta) = (driver.claim("volume", name)?, driver.connect()?);
    let mut volume = meta.volume(name).await?;
    if let Some(wanted) = &request.volume_capability {
        Capability::parse(Some(wanted), &describe(&volume).volume_context, Code::InvalidArgument)?;
    }
    if sizes.exceed(volume.size) {
        volume = meta.resize(name, &ResizeVolume { size: sizes.choose(0, 0)?, allow_shrink: false }).await?;
    }
    Ok(ControllerExpandVolumeResponse { capacity_bytes: volume.size.cast_signed(), node_expansion_required: true })
}

pub async fn validate(
    driver: &Driver,
    request: ValidateVolumeCapabilitiesRequest,
) -> Result<ValidateVolumeCapabilitiesResponse> {
    let ValidateVolumeCapabilitiesRequest { volume_id: id, volume_context, volume_capabilities } = request;
    let (confirmed, message) = match Capability::check_all(&volume_capabilities, &volume_context, Code::Unimplemented) {
        Ok(_) => (Some(Confirmed { volume_context, volume_capabilities }), String::new()),
        Err(unsupported) if unsupported.code() == Code::Unimplemented => (None, unsupported.message().into()),
        Err(malformed) => return Err(malformed.into()),
    };
    driver.connect()?.volume(volume_id(&id)?).await?;
    Ok(ValidateVolumeCapabilitiesResponse { confirmed, message })
}

pub async fn list(driver: &Driver, request: ListVolumesRequest) -> Result<ListVolumesResponse> {
    let mut volumes = driver.connect()?.volumes().await?;
    volumes.retain(is_visible);
    let next_token = paginate(&mut volumes, |volume| &volume.name, request.max_entries, &request.starting_token)?;
    let entry = |volume| {
        let attached = holders(volume).into_iter().map(|(node, _)| node.into());
        let published_node_ids = attached.chain(initiators::nodes(volume)).collect();
        Entry { volume: Some(describe(volume)), status: Some(VolumeStatus { published_node_ids }) }
    };
    Ok(ListVolumesResponse { entries: volumes.iter().map(entry).collect(), next_token })
}
