//! To publish a volume of the mode iscsi to a node is to allow that node's initiator. A target attaches the volume.
//!
//! Responses of the controller end up in objects of Kubernetes, so the node fetches its secret from the cluster. The
//! only request that returns a secret also allows the initiator. `by_name` tells the two callers apart: only the
//! controller sets it, so an initiator without it was created by a node that lost a race with its unpublication.

use crate::capability::Capability;
use crate::iscsi::{initiator_of, node_of};
use anyhow::{Result, bail, ensure};
use levee_api_client::MetaClient;
use levee_host::attachment::user;
use levee_proto::api::{AllowInitiator, InitiatorInfo, IscsiLogin, VolumeInfo};
use tonic::Status;

pub async fn publish(meta: &MetaClient, volume: &VolumeInfo, node: &str, wanted: &Capability) -> Result<()> {
    let name = &volume.name;
    let refusal = |why| Status::failed_precondition(format!("{node} cannot use volume '{name}': {why}"));
    if let Some(user) = user(volume).filter(|user| user.temporary.is_none() && !volume.is_served_by_target()) {
        bail!(refusal(format!("it is attached to {} without iSCSI", user.node_name)));
    }
    // A node that lost the race may have died before it removed its initiator.
    for stray in all(volume).filter(|one| !one.by_name && node_of(&one.name).is_some()) {
        meta.disallow_initiator(name, Some(&stray.name)).await?;
    }
    if wanted.is_multi_node {
        meta.set_sharing(name, true).await?;
    } else if let Some(other) = nodes(volume).find(|other| other != node) {
        bail!(refusal(format!("it is published to {other}")));
    }
    meta.allow_initiator(name, &initiator_of(node), &AllowInitiator { secret: None, by_name: Some(true) }).await?;
    Ok(())
}

/// An empty `node` stands for all nodes. Initiators that are not the driver's stay.
pub async fn unpublish(meta: &MetaClient, volume: &VolumeInfo, node: &str) -> Result<()> {
    for initiator in all(volume).filter(|one| node_of(&one.name).is_some_and(|own| node.is_empty() || own == node)) {
        meta.disallow_initiator(&volume.name, Some(&initiator.name)).await?;
    }
    Ok(())
}

/// The nodes to which a volume is published in the mode iscsi.
pub fn nodes(volume: &VolumeInfo) -> impl Iterator<Item = String> {
    all(volume).filter(|one| one.by_name).filter_map(|one| node_of(&one.name))
}

pub fn check_unpublished(volume: &VolumeInfo) -> Result<()> {
    let Some(node) = nodes(volume).next() else { return Ok(()) };
    bail!(Status::failed_precondition(format!("volume '{}' is published to {node} over iSCSI", volume.name)))
}

/// Fetches the login of a node to which the volume is published.
pub async fn login(meta: &MetaClient, name: &str, node: &str) -> Result<IscsiLogin> {
    let (initiator, volume) = (initiator_of(node), meta.volume(name).await?);
    let unpublished = || Status::failed_precondition(format!("volume '{name}' is not published to {node} over iSCSI"));
    ensure!(all(&volume).any(|one| one.name == initiator), unpublished());
    let login = meta.allow_initiator(name, &initiator, &AllowInitiator::default()).await?;
    if !login.by_name {
        meta.disallow_initiator(name, Some(&initiator)).await?;
        bail!(unpublished());
    }
    Ok(login)
}

fn all(volume: &VolumeInfo) -> impl Iterator<Item = &InitiatorInfo> {
    volume.iscsi.iter().flat_map(|iscsi| &iscsi.initiators)
}
