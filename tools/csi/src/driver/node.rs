//! The calls of the node service. Those that undo something work without the cluster.

use super::attachments::{node_named, served_on};
use super::call::{Driver, found};
use super::initiators;
use crate::capability::Capability;
use crate::host::Local;
use crate::iscsi::tenure_of;
use crate::record::Attached;
use crate::request::{Sizes, path, required, volume_id};
use crate::topology;
use crate::v1::*;
use anyhow::{Result, bail, ensure};
use tonic::{Code, Status};

/// These calls do not claim the volume itself, so one that hangs on its device cannot keep it from being detached.
const MOUNTS: &str = "the mounts of";

pub async fn info(driver: &Driver, _: NodeGetInfoRequest) -> Result<NodeGetInfoResponse> {
    let node = node_named(&driver.connect()?, own_name(driver)).await?;
    Ok(NodeGetInfoResponse { accessible_topology: Some(topology::of(topology::place_of(&node))), node_id: node.name })
}

pub async fn stage(driver: &Driver, request: NodeStageVolumeRequest) -> Result<NodeStageVolumeResponse> {
    let staging = path("staging_target_path", &request.staging_target_path)?;
    let wanted =
        Capability::parse(request.volume_capability.as_ref(), &request.volume_context, Code::FailedPrecondition)?;
    let name = volume_id(&request.volume_id)?;
    let _claim = driver.claim(MOUNTS, name)?;
    let stage = |local: &Local, attached| local.stage(staging, &wanted, attached);
    while_attached(driver, name, &wanted, stage, |local| local.unstage(staging)).await?;
    Ok(NodeStageVolumeResponse {})
}

pub async fn unstage(driver: &Driver, request: NodeUnstageVolumeRequest) -> Result<NodeUnstageVolumeResponse> {
    let staging = path("staging_target_path", &request.staging_target_path)?;
    if let Some(name) = found(volume_id(&request.volume_id))? {
        let _claim = driver.claim(MOUNTS, name)?;
        driver.host.volume(name).unstage(staging)?;
    }
    Ok(NodeUnstageVolumeResponse {})
}

pub async fn publish(driver: &Driver, request: NodePublishVolumeRequest) -> Result<NodePublishVolumeResponse> {
    let target = path("target_path", &request.target_path)?;
    let wanted =
        Capability::parse(request.volume_capability.as_ref(), &request.volume_context, Code::FailedPrecondition)?;
    let (name, staging) = (volume_id(&request.volume_id)?, &request.staging_target_path);
    ensure!(!staging.is_empty(), Status::failed_precondition("stage the volume first, and set staging_target_path"));
    let _claim = driver.claim(MOUNTS, name)?;
    let staging = path("staging_target_path", staging)?;
    let undo = |local: &Local| local.unpublish(target).and_then(|()| local.unstage(staging));
    let publish = |local: &Local, attached| local.publish(staging, target, &wanted, request.readonly, attached);
    while_attached(driver, name, &wanted, publish, undo).await?;
    Ok(NodePublishVolumeResponse {})
}

pub async fn unpublish(driver: &Driver, request: NodeUnpublishVolumeRequest) -> Result<NodeUnpublishVolumeResponse> {
    let target = path("target_path", &request.target_path)?;
    if let Some(name) = found(volume_id(&request.volume_id))? {
        let _claim = driver.claim(MOUNTS, name)?;
        driver.host.volume(name).unpublish(target)?;
    }
    Ok(NodeUnpublishVolumeResponse {})
}

pub async fn stats(driver: &Driver, request: NodeGetVolumeStatsRequest) -> Result<NodeGetVolumeStatsResponse> {
    let (path, name) = (required("volume_path", &request.volume_path)?, volume_id(&request.volume_id)?);
    if let Some(usage) = driver.host.volume(name).usage(path.as_ref())? {
        return Ok(NodeGetVolumeStatsResponse { usage });
    }
    let total = driver.connect()?.volume(name).await?.size.cast_signed();
    let usage = VolumeUsage { total, unit: volume_usage::Unit::Bytes.into(), ..VolumeUsage::default() };
    Ok(NodeGetVolumeStatsResponse { usage: vec![usage] })
}

pub async fn expand(driver: &Driver, request: NodeExpandVolumeRequest) -> Result<NodeExpandVolumeResponse> {
    let (path, name) = (required("volume_path", &request.volume_path)?, volume_id(&request.volume_id)?);
    let (sizes, _claim) = (Sizes::of(request.capacity_range)?, driver.claim(MOUNTS, name)?);
    let size = driver.connect()?.volume(name).await?.size;
    let too_small = format!("volume '{name}' has only {size} bytes: call ControllerExpandVolume first");
    ensure!(!sizes.exceed(size), Status::out_of_range(too_small));
    driver.host.volume(name).grow(path.as_ref(), request.staging_target_path.as_ref(), size)?;
    Ok(NodeExpandVolumeResponse { capacity_bytes: size.cast_signed() })
}

fn own_name(driver: &Driver) -> &str {
    driver.host.levee.node.as_deref().unwrap_or_default()
}

/// Mapping attaches a detached volume by itself. A node must not take back that way what was taken from it, so the
/// attachment is checked before and after the work. With iSCSI, the target refuses such a node.
async fn while_attached(
    driver: &Driver,
    name: &str,
    wanted: &Capability,
    work: impl FnOnce(&Local, Attached) -> Result<()>,
    undo: impl FnOnce(&Local) -> Result<()>,
) -> Result<()> {
    let (meta, local) = (driver.connect()?, driver.host.volume(name));
    if wanted.is_iscsi {
        let login = initiators::login(&meta, name, own_name(driver)).await?;
        let iscsi_target = Some(login.target.clone());
        let attached = Attached { tenure: tenure_of(&login), socket: Default::default(), iscsi_target };
        return work(&local.with_login(login), attached);
    }
    let attached = served_on(&meta, &meta.volume(name).await?, own_name(driver)).await?;
    let tenure = attached.recorded();
    work(&local, attached)?;
    if !tenure.is_held(&meta.volume(name).await?) {
        undo(&local)?;
        bail!(Status::failed_precondition(format!("volume '{name}' was detached from this node meanwhile")));
    }
    Ok(())
}
