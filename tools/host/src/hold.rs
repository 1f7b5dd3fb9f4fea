//! Uses a volume on this host for an unlimited time, as a guest does. It is left attached or detached, as it was found.

use crate::attachment;
use crate::follow::Follower;
use crate::limits::{FAILOVER_PATIENCE, HOLD_PATIENCE};
use crate::migration::wait_listening;
use crate::nodes::{Place, is_here, local_node};
use crate::ownership::Ownership;
use crate::progress::Progress;
use crate::served::{Stage, Unserved, wait_served, wait_until};
use anyhow::{Context, Result, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_export::Disk;
use levee_proto::api::{AttachVolume, ProblemKind, VolumeInfo};

pub struct Held {
    pub disk: Disk,
    /// Has to run for as long as the disk is used.
    pub follower: Follower,
    /// The tenure of the attachment that was made for this, if any.
    pub attachment: Option<u64>,
    pub socket: String,
}

/// Uses a volume that somebody else has attached or is migrating to this place, and will detach.
pub async fn borrow(meta: &MetaClient, name: &str, read_only: bool, place: &Place) -> Result<Held> {
    if let Some(held) = hold_incoming(meta, name, read_only, place).await? {
        return Ok(Held { attachment: None, ..held });
    }
    let (volume, node) = (unused(meta, name).await?, local_node(meta, place.node.as_deref()).await?);
    let is_here = attachment::lasting_user(&volume).is_some_and(|user| user.node_name == node);
    ensure!(is_here, "volume '{name}' is not attached to {node}");
    let socket = wait_served(meta, &volume, place.timeout, &Progress::default(), Unserved::StaysAttached).await?.socket;
    let disk = Disk::connect(socket.clone().into(), read_only).await.with_context(|| cannot_use(name, &node))?;
    Ok(Held { follower: Follower::new(disk.clone(), volume), disk, attachment: None, socket })
}

pub async fn hold(meta: &MetaClient, name: &str, read_only: bool, place: &Place) -> Result<Held> {
    if let Some(held) = hold_incoming(meta, name, read_only, place).await? {
        return Ok(held);
    }
    let mut volume = unused(meta, name).await?;
    let (mut attachment, mut unserved) = (None, Unserved::StaysAttached);
    let (user, mut found) = (attachment::lasting_user(&volume), attachment_of(&volume));
    // A reader, such as a backup, must not fence a writer that waits for its daemon.
    let may_seize = !read_only || volume.read_only;
    ensure!(
        may_seize || user.is_none_or(|user| user.home.is_none()),
        "volume '{name}' is in use: it has failed over and waits for its user, so read a snapshot of it"
    );
    if user.is_none_or(|user| may_seize && (volume.failover.is_some() || user.continues.is_some())) {
        let node = local_node(meta, place.node.as_deref()).await?;
        // Finding the node takes time, and an attachment that somebody has made meanwhile must not count as this one's.
        volume = meta.volume(name).await?;
        found = attachment_of(&volume);
        match meta.attach(name, &AttachVolume { node: Some(node), job: None, temporary: None }).await {
            // Its node may be another one on this host.
            Err(error) if found.is_some() && error.is(ProblemKind::Conflict) => {}
            attached => volume = attached?,
        }
    }
    if attachment_of(&volume) != found {
        (attachment, unserved) = (attachment_of(&volume), Unserved::IsDetached);
    }
    let connect = async {
        let served = wait_until(meta, &volume, Stage::Listening, place.timeout, &Progress::default(), unserved).await?;
        if attachment.is_none() {
            // If the daemon has just restarted, a guest may be about to reconnect. It must get there first.
            tokio::time::sleep(HOLD_PATIENCE).await;
        }
        let disk = Disk::connect(served.socket.clone().into(), read_only || served.read_only).await;
        anyhow::Ok((disk.with_context(|| cannot_use(name, &served.node))?, served.socket))
    };
    let disk = connect.await;
    if disk.is_err() {
        // The first error is the one to tell.
        let _ = release(meta, name, attachment).await;
    }
    let (disk, socket) = disk?;
    Ok(Held { follower: Follower::new(disk.clone(), volume), disk, attachment, socket })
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
    let attachment = Some(pending.id);
    // The follower starts from the attachment that the target is going to have.
    (user.node, user.continues) = (target.id, attachment);
    Ok(Some(Held { follower: Follower::new(disk.clone(), volume), disk, attachment, socket }))
}

fn cannot_use(name: &str, node: &str) -> String {
    format!("cannot use volume '{name}' on {node}, which must run on this host and have no other user")
}

/// Ends that attachment, but none that somebody has made since. The source of a migration leaves it to the target.
pub async fn release(meta: &MetaClient, name: &str, attachment: Option<u64>) -> Result<()> {
    let detached = Ownership::lasting(attachment).release(meta, name).await;
    detached.with_context(|| format!("volume '{name}' stays attached until you run `levee volume detach {name}`"))
}

fn attachment_of(volume: &VolumeInfo) -> Option<u64> {
    attachment::lasting_user(volume).map(|user| user.tenure())
}

async fn unused(meta: &MetaClient, name: &str) -> Result<VolumeInfo> {
    // Its user may have died with its node a moment ago.
    let patience = if meta.volume(name).await?.failover.is_some() { FAILOVER_PATIENCE } else { HOLD_PATIENCE };
    let found = wait_for(patience, async || {
        let volume = meta.volume(name).await?;
        ensure!(
            !volume.is_served_by_target(),
            "volume '{name}' is in use over iSCSI: `levee volume show {name}` shows by whom"
        );
        let gives_way = attachment::user(&volume).and_then(|user| user.temporary).is_some_and(|used| used.movable);
        let is_used = volume.job.is_some() && !gives_way || attachment::is_connected(&volume);
        anyhow::Ok((!is_used).then_some(volume))
    });
    found.await?.with_context(|| format!("volume '{name}' is in use: `levee volume show {name}` shows by whom"))
}
