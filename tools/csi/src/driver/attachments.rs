//! To publish a volume to a node is to attach it there. Only the orchestrator decides that it leaves a node.
//!
//! A block claim for many nodes that is published to a second node begins a migration. It ends with that node's first
//! write, or when the volume is unpublished from either node. The mode iscsi is in `initiators.rs`.

use super::call::{Driver, found};
use super::initiators;
use crate::capability::Capability;
use crate::limits::WAIT_TIME;
use crate::record::Attached;
use crate::request::{required, unknown, volume_id};
use crate::v1::*;
use anyhow::{Result, bail, ensure};
use levee_api_client::MetaClient;
use levee_host::attachment::user;
use levee_host::migration;
use levee_host::progress::Progress;
use levee_host::served::{Unserved, wait_served};
use levee_host::tenure::holders;
use levee_proto::api::{AttachVolume, MigrationInfo, MigrationSide, NodeInfo, VolumeInfo};
use tonic::{Code, Status};

pub async fn publish(
    driver: &Driver,
    request: ControllerPublishVolumeRequest,
) -> Result<ControllerPublishVolumeResponse> {
    let wanted = Capability::parse(request.volume_capability.as_ref(), &request.volume_context, Code::InvalidArgument)?;
    ensure!(!request.readonly, Status::invalid_argument("attachments are writable: set readonly in NodePublishVolume"));
    let (node, name) = (required("node_id", &request.node_id)?, volume_id(&request.volume_id)?);
    let (_claim, meta) = (driver.claim("volume", name)?, driver.connect()?);
    node_named(&meta, node).await?;
    let mut volume = meta.volume(name).await?;
    if wanted.is_iscsi {
        initiators::publish(&meta, &volume, node, &wanted).await?;
        return Ok(ControllerPublishVolumeResponse {});
    }
    initiators::check_unpublished(&volume)?;
    if user(&volume).is_none_or(|user| user.home.is_some() || user.temporary.is_some()) {
        volume = meta.attach(name, &AttachVolume::to(Some(node))).await?;
    } else if wanted.is_multi_node && volume.migration.is_none() && tenure_on(&volume, node).is_none() {
        migration::prepare(&meta, name, node, WAIT_TIME).await?;
        volume = meta.volume(name).await?;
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
        if let Some(volume) = &volume {
            found(initiators::unpublish(&meta, volume, node).await)?;
        }
        // A target's attachment serves all nodes, whichever of them it is on.
        let volume = volume.filter(|volume| !volume.is_served_by_target());
        if let Some(pending) = volume.as_ref().and_then(|it| it.migration.as_ref()).filter(|_| !node.is_empty()) {
            leave_migration(&meta, name, pending, node).await?;
        } else if let Some(user) = volume
            .as_ref()
            .and_then(user)
            .filter(|user| node.is_empty() || user.home.as_ref().unwrap_or(&user.node_name) == node)
        {
            // If it is still in use, the orchestrator has given the node up. Its pods must then be fenced.
            found(meta.detach_tenure(name, user.tenure(), false, true).await)?;
        }
    }
    Ok(ControllerUnpublishVolumeResponse {})
}

/// Leaves the volume to the other node.
async fn leave_migration(meta: &MetaClient, name: &str, pending: &MigrationInfo, node: &str) -> Result<()> {
    let keep = match node {
        _ if node == pending.source => MigrationSide::Target,
        _ if node == pending.target => MigrationSide::Source,
        _ => return Ok(()),
    };
    let volume = meta.end_migration(name, keep, Some(pending.id)).await?;
    // The migration may have ended the other way just before. The next call then detaches the volume.
    ensure!(tenure_on(&volume, node).is_none(), Status::aborted(format!("volume '{name}' has just moved to {node}")));
    Ok(())
}

fn tenure_on(volume: &VolumeInfo, node: &str) -> Option<u64> {
    holders(volume).into_iter().find(|(holder, _)| *holder == node).map(|(_, tenure)| tenure)
}

pub async fn node_named(meta: &MetaClient, name: &str) -> Result<NodeInfo> {
    Ok(meta.nodes().await?.into_iter().find(|node| node.name == name).ok_or_else(|| unknown("node", name))?)
}

/// Waits until a volume that is published to the node is served there.
pub async fn served_on(meta: &MetaClient, volume: &VolumeInfo, node: &str) -> Result<Attached> {
    let Some(tenure) = tenure_on(volume, node) else {
        let nodes: Vec<_> = holders(volume).into_iter().map(|(node, _)| node).collect();
        let (name, nodes) = (&volume.name, if nodes.is_empty() { "no node".into() } else { nodes.join(" and ") });
        bail!(Status::failed_precondition(format!("{node} cannot use volume '{name}': it is published to {nodes}")));
    };
    let socket = match &volume.migration {
        Some(pending) if pending.target == node => {
            migration::wait_listening(meta, &volume.name, node, WAIT_TIME).await?
        }
        // The source's socket is not reported while the target reads. Only a device can be migrated, which needs none.
        Some(_) if user(volume).is_some_and(|user| user.node_name != node) => String::new(),
        _ => wait_served(meta, volume, WAIT_TIME, &Progress::default(), Unserved::StaysAttached).await?.socket,
    };
    Ok(Attached { tenure, socket: socket.into(), iscsi_target: None })
}
