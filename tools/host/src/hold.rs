//! Uses a volume on this host for an unlimited time, as a guest does. It is left attached or detached, as it was found.

use crate::attachment;
use crate::follow::Follower;
use crate::limits::HOLD_PATIENCE;
use crate::migration::wait_listening;
use crate::nodes::{Place, is_here, local_node};
use crate::ownership::Ownership;
use crate::progress::Progress;
use crate::served::Stage;
use crate::session::{VolumeSession, unused};
use crate::tenure::Policy;
use anyhow::{Context, Result, ensure};
use levee_api_client::MetaClient;
use levee_export::Disk;

pub struct Held {
    pub disk: Disk,
    /// Has to run for as long as the disk is used.
    pub follower: Follower,
    pub socket: String,
}

impl Held {
    pub fn new(disk: Disk, socket: String, session: VolumeSession) -> Held {
        Held { follower: Follower::new(disk.clone(), session), disk, socket }
    }
}

/// Uses a volume that somebody else has attached or is migrating to this place, and will detach.
pub async fn borrow(meta: &MetaClient, name: &str, read_only: bool, place: &Place) -> Result<Held> {
    if let Some(mut held) = hold_incoming(meta, name, read_only, place).await? {
        held.follower.session.ownership = Ownership::None;
        return Ok(held);
    }
    let (volume, node) = (unused(meta, name).await?, local_node(meta, place.node.as_deref()).await?);
    let is_here = attachment::lasting_user(&volume).is_some_and(|user| user.node_name == node);
    ensure!(is_here, "volume '{name}' is not attached to {node}");
    let session = VolumeSession::new(volume, Policy::Following, Ownership::None);
    let socket = session.wait(meta, Stage::Serving, place.timeout, &Progress::default()).await?.socket;
    let disk = Disk::connect(socket.clone().into(), read_only).await.with_context(|| cannot_use(name, &node))?;
    Ok(Held::new(disk, socket, session))
}

pub async fn hold(meta: &MetaClient, name: &str, read_only: bool, place: &Place) -> Result<Held> {
    if let Some(held) = hold_incoming(meta, name, read_only, place).await? {
        return Ok(held);
    }
    let session = VolumeSession::following(meta, name, read_only, place.node.as_deref()).await?;
    let connect = async {
        let served = session.wait(meta, Stage::Listening, place.timeout, &Progress::default()).await?;
        if !session.is_owned() {
            // If the daemon has just restarted, a guest may be about to reconnect. It must get there first.
            tokio::time::sleep(HOLD_PATIENCE).await;
        }
        let disk = Disk::connect(served.socket.clone().into(), read_only || served.read_only).await;
        anyhow::Ok((disk.with_context(|| cannot_use(name, &served.node))?, served.socket))
    };
    let connected = connect.await;
    if connected.is_err() {
        // The first error is the one to tell.
        let _ = session.release(meta).await;
    }
    connected.map(|(disk, socket)| Held::new(disk, socket, session))
}

/// Connects to the target of the volume's migration, if that is this place.
async fn hold_incoming(meta: &MetaClient, name: &str, read_only: bool, place: &Place) -> Result<Option<Held>> {
    let mut volume = meta.volume(name).await?;
    let (Some(pending), Some(user)) = (&volume.migration, &mut volume.attachment) else { return Ok(None) };
    let target = meta.nodes().await?.into_iter().find(|node| node.name == pending.target);
    let target = target.filter(|node| place.node.as_ref().map_or_else(|| is_here(node), |named| *named == node.name));
    let Some(target) = target else { return Ok(None) };
    let socket = wait_listening(meta, name, &target.name, place.timeout).await?;
    let disk = Disk::connect(socket.clone().into(), read_only).await.with_context(|| cannot_use(name, &target.name))?;
    let tenure = pending.id;
    // The follower starts from the attachment that the target is going to have.
    (user.node, user.continues) = (target.id, Some(tenure));
    Ok(Some(Held::new(disk, socket, VolumeSession::new(volume, Policy::Following, Ownership::Lasting(tenure)))))
}

fn cannot_use(name: &str, node: &str) -> String {
    format!("cannot use volume '{name}' on {node}, which must run on this host and have no other user")
}
