//! Attachments that killed commands have left.

use crate::attachment::{is_connected, user};
use crate::limits::{ABANDONED_POLLS, DETACH_PATIENCE};
use crate::ownership::Ownership;
use levee_api_client::limits::POLL_PAUSE;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::VolumeInfo;

/// Ends the attachment that `volume` shows, which a killed command has left. The caller must have taken over that
/// command's job.
pub async fn detach_abandoned(meta: &MetaClient, volume: &VolumeInfo) -> Result<(), ClientError> {
    Ownership::of(volume).release(meta, &volume.name).await
}

/// The volume or snapshot, once it is clear whether a command that has attached it is alive. Snapshots have no job
/// that would tell, and the gateway reports a new connection only after a while.
pub async fn settled(meta: &MetaClient, name: &str) -> Result<VolumeInfo, ClientError> {
    let (mut volume, mut unchanged) = (meta.volume(name).await?, 0);
    // Another command that waits here may take it over first.
    for _ in 0..2 * ABANDONED_POLLS {
        let owner = volume.attachment_owner();
        if !volume.read_only || owner.is_none() || is_connected(&volume) || unchanged == ABANDONED_POLLS {
            break;
        }
        tokio::time::sleep(POLL_PAUSE).await;
        volume = meta.volume(name).await?;
        unchanged = if volume.attachment_owner() == owner { unchanged + 1 } else { 0 };
    }
    Ok(volume)
}

/// Ends a temporary attachment that a killed command has left on a snapshot. Returns false if a user or a running
/// command has attached the snapshot, which then stays attached.
pub async fn detach_leftover(meta: &MetaClient, snapshot: &str) -> Result<bool, ClientError> {
    let found = settled(meta, snapshot).await?;
    let owner = found.attachment_owner();
    if owner.is_some() && is_connected(&found) {
        return Ok(false);
    }
    meta.detach_owned(snapshot, owner.unwrap_or_default(), DETACH_PATIENCE).await?;
    Ok(user(&meta.volume(snapshot).await?).is_none())
}
