//! Changes the type, the class, the copies and the limits of a volume.

use super::call::Driver;
use crate::attributes::Attributes;
use crate::request::{missing, volume_id};
use crate::v1::{ControllerModifyVolumeRequest, ControllerModifyVolumeResponse};
use anyhow::Result;
use levee_api_client::{ClientError, MetaClient};
use levee_host::settings;
use levee_proto::api::{ProblemKind, RetypeVolume, StorageSettings, UpdateVolume, VolumeInfo};
use tonic::Status;

pub async fn modify(driver: &Driver, request: ControllerModifyVolumeRequest) -> Result<ControllerModifyVolumeResponse> {
    let name = volume_id(&request.volume_id)?;
    anyhow::ensure!(!request.mutable_parameters.is_empty(), missing("mutable_parameters"));
    let attributes = Attributes::parse(&request.mutable_parameters)?;
    let (_claim, meta) = (driver.claim("volume", name)?, driver.connect()?);
    let volume = meta.volume(name).await?;
    check_type(&meta, attributes.volume_type.as_deref()).await?;
    set_limits(&meta, &volume, &attributes).await?;
    match attributes.volume_type {
        Some(volume_type) => _ = meta.retype(name, &RetypeVolume { volume_type, storage: attributes.storage }).await?,
        None => set_storage(&meta, &volume, attributes.storage).await?,
    }
    Ok(ControllerModifyVolumeResponse {})
}

/// Returns when the record has changed. The copies follow in the background.
pub async fn set_storage(meta: &MetaClient, volume: &VolumeInfo, wanted: StorageSettings) -> Result<()> {
    let types = if wanted.is_empty() { Vec::new() } else { meta.volume_types().await? };
    let own_type = volume.qos.as_ref().and_then(|qos| qos.volume_type.as_ref());
    // A type takes precedence, as for a new volume.
    let fixed = types.iter().find(|known| Some(&known.name) == own_type).map(|known| known.storage);
    let wanted @ StorageSettings { class, copies } = fixed.unwrap_or_default().or(wanted);
    if !settings::has(volume, wanted) {
        meta.update_volume(&volume.name, &UpdateVolume { class, copies, ..Default::default() }).await?;
    }
    Ok(())
}

/// To the caller, NOT_FOUND would mean that the volume or its source is missing.
pub async fn check_type(meta: &MetaClient, wanted: Option<&str>) -> Result<()> {
    let Some(wanted) = wanted else { return Ok(()) };
    let known: Vec<_> = meta.volume_types().await?.into_iter().map(|known| known.name).collect();
    let others = if known.is_empty() { "none".into() } else { known.join(", ") };
    let unknown = format!("the class names the type '{wanted}', which Levee does not have: it has {others}");
    anyhow::ensure!(known.iter().any(|name| name == wanted), Status::invalid_argument(unknown));
    Ok(())
}

pub async fn set_limits(meta: &MetaClient, volume: &VolumeInfo, attributes: &Attributes) -> Result<()> {
    let Some(policy) = attributes.policy(&volume.labels) else { return Ok(()) };
    // INVALID_ARGUMENT ends the retries, and lets the user choose another class.
    let explain = |error: ClientError| match error.is(ProblemKind::Forbidden) {
        true => {
            Status::invalid_argument("the driver's token may not set limits: use a class with a type instead").into()
        }
        false => anyhow::Error::from(error),
    };
    meta.set_volume_qos(&volume.name, &policy).await.map_err(explain)?;
    meta.update_volume(&volume.name, &UpdateVolume { labels: attributes.labels(), ..UpdateVolume::default() }).await?;
    Ok(())
}
