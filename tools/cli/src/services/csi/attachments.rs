//! To publish a volume to a node is to attach it there. Only the orchestrator decides that it leaves a node.

use super::call::{Driver, found};
use crate::client::MetaClient;
use crate::commands::attach::{Unserved, wait_served};
use crate::commands::redundancy::user;
use anyhow::{Result, bail, ensure};
use indicatif::ProgressBar;
use levee_csi::capability::Capability;
use levee_csi::limits::WAIT_TIME;
use levee_csi::record::Attached;
use levee_csi::request::{required, unknown, volume_id};
use levee_csi::v1::*;
use levee_proto::api::{AttachVolume, NodeInfo, VolumeInfo};
use tonic::{Code, Status};

pub async fn publish(
    driver: &Driver,
    request: ControllerPublishVolumeRequest,
) -> Result<ControllerPublishVolumeResponse> {
    Capability::parse(request.volume_capability.as_ref(), &request.volume_context, Code::InvalidArgument)?;
    ensure!(!request.readonly, Status::invalid_argument("attachments are writable: set readonly in NodePublishVolume"));
    let (node, name) = (required("node_id", &request.node_id)?, volume_id(&request.volume_id)?);
    let (_claim, meta) = (driver.claim("volume", name)?, driver.connect()?);
    node_named(&meta, node).await?;
    let mut volume = meta.volume(name).await?;
    if user(&volume).is_none_or(|user| user.home.is_some() || user.temporary.is_some()) {
        volume = meta.attach(name, &AttachVolume { node: Some(node.into()), job: None, temporary: None }).await?;
    }
    served_on(&meta, &volume, node).await?;
    Ok(ControllerPublishVolumeResponse {})
}

pub async fn unpublish(
    driver: &Driver,
    request: ControllerUnpublishVolumeRequest,
) -> Result<ControllerUnpublishVolumeResponse> {
    if let Some(name) = found(volume_id(&request.volume_id))? {
        let (_claim, meta, node) = (driver.claim("volume", name)?, driver.connect()?, &request.node_id);
        let volume = found(meta.volume(name).await)?;
        if volume
            .as_ref()
            .and_then(user)
            .is_some_and(|user| node.is_empty() || user.home.as_ref().unwrap_or(&user.node_name) == node)
        {
            // If it is still in use, the orchestrator has given the node up. Its pods must then be fenced.
            found(meta.detach(name, true).await)?;
        }
    }
    Ok(ControllerUnpublishVolumeResponse {})
}

pub async fn node_named(meta: &MetaClient, name: &str) -> Result<NodeInfo> {
    Ok(meta.nodes().await?.into_iter().find(|node| node.name == name).ok_or_else(|| unknown("node", name))?)
}

/// Waits until a volume that is published to the node is served there.
pub async fn served_on(meta: &MetaClient, volume: &VolumeInfo, node: &str) -> Result<Attached> {
    let Some(own) = user(volume).filter(|user| user.node_name == node) else {
        let (name, holder) = (&volume.name, user(volume).map_or("no node", |user| &user.node_name));
        bail!(Status::failed_precondition(format!("{node} cannot use volume '{name}': it is published to {holder}")));
    };
    let served = wait_served(meta, volume, WAIT_TIME, &ProgressBar::hidden(), Unserved::StaysAttached).await?;
    Ok(Attached { tenure: own.tenure(), socket: served.socket.into() })
}
