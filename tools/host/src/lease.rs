//! The attachment that a command works with: it is watched meanwhile, and detached only if it is still the command's.

use crate::attachment::{is_connected, user};
use crate::job::Marked;
use crate::limits::{ABANDONED_POLLS, ATTACHMENT_POLL, DETACH_PATIENCE};
use crate::ownership::Ownership;
use anyhow::Context;
use levee_api_client::limits::POLL_PAUSE;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::{AttachVolume, Attachment, ProblemKind, TemporaryUse, VolumeInfo};
use uuid::Uuid;

/// Somebody else has ended the attachment that a command was using.
#[derive(Debug, thiserror::Error)]
#[error("'{name}' was {how} while this command was using it")]
pub struct Revoked {
    name: String,
    how: String,
}

pub struct Lease<'a> {
    meta: &'a MetaClient,
    name: &'a str,
    /// As it was when the lease began.
    pub volume: VolumeInfo,
    ownership: Ownership,
    /// The command reads or writes the volume, so nobody else may write to it meanwhile.
    is_exclusive: bool,
}

impl<'a> Lease<'a> {
    /// Uses the attachment that `volume` has, and leaves it in place.
    pub fn existing(meta: &'a MetaClient, name: &'a str, volume: VolumeInfo) -> Lease<'a> {
        Lease { meta, name, volume, ownership: Ownership::None, is_exclusive: false }
    }

    /// Attaches the volume. See [`TemporaryUse::movable`].
    pub async fn attach(
        meta: &'a MetaClient,
        name: &'a str,
        node: Option<String>,
        marked: Option<&Marked<'_>>,
        movable: bool,
    ) -> anyhow::Result<Lease<'a>> {
        let (job, owner) = (marked.map(Marked::id), Uuid::new_v4());
        let request = AttachVolume { node, job, temporary: Some(TemporaryUse { owner, movable }) };
        let (volume, ownership) = match meta.attach(name, &request).await {
            Ok(volume) if volume.attachment_owner() == Some(owner) => (volume, Ownership::Recorded(owner)),
            Ok(volume) => (volume, Ownership::None),
            Err(error) if error.is(ProblemKind::Invalid) => {
                let volume = meta.attach(name, &AttachVolume { temporary: None, ..request }).await?;
                let assumed = user(&volume).map(|user| Ownership::Assumed { tenure: user.tenure(), job });
                (volume, assumed.unwrap_or(Ownership::None))
            }
            Err(error) => return Err(error.into()),
        };
        let is_exclusive = !movable && !volume.read_only;
        Ok(Lease { meta, name, volume, ownership, is_exclusive })
    }

    /// Whether this command made the attachment.
    pub fn is_owned(&self) -> bool {
        !matches!(self.ownership, Ownership::None)
    }

    /// The volume, if it still has the same attachment. An unreachable meta server proves nothing, so it is an error of
    /// its own.
    async fn current(&self) -> Result<Result<VolumeInfo, Revoked>, ClientError> {
        let revoked = |how: String| Ok(Err(Revoked { name: self.name.into(), how }));
        let now = match self.meta.volume(self.name).await {
            Err(error) if error.is(ProblemKind::NotFound) => return revoked("detached and deleted".into()),
            now => now?,
        };
        match user(&now) {
            None => revoked("detached".into()),
            Some(other) if Some(other.tenure()) != user(&self.volume).map(Attachment::tenure) => {
                revoked(format!("attached anew to {}", other.node_name))
            }
            Some(_) => match self.ownership {
                Ownership::Recorded(owner) if self.is_exclusive && now.attachment_owner() != Some(owner) => {
                    revoked("attached by somebody else".into())
                }
                _ => Ok(Ok(now)),
            },
        }
    }

    /// Completes when the attachment has ended.
    pub async fn revoked(&self) -> anyhow::Error {
        loop {
            tokio::time::sleep(ATTACHMENT_POLL).await;
            if let Ok(Err(revoked)) = self.current().await {
                return revoked.into();
            }
        }
    }

    /// Passes on the outcome of work that used the attachment, if that has lasted until now. Sockets and daemons know
    /// volumes by name, so the work may otherwise have reached another volume or snapshot.
    pub async fn confirm<T>(&self, outcome: anyhow::Result<T>) -> anyhow::Result<T> {
        match self.current().await {
            Ok(Ok(_)) => outcome,
            Ok(Err(revoked)) => Err(revoked.into()),
            Err(error) => outcome.and(Err(error.into())),
        }
    }

    /// Detaches the volume, unless the attachment is somebody else's by now.
    pub async fn release(self) -> anyhow::Result<()> {
        let name = self.name;
        let released = self.ownership.release(self.meta, name).await;
        released.with_context(|| format!("the command succeeded, but volume '{name}' cannot be detached again"))
    }
}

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
    match meta.detach_owned(snapshot, owner.unwrap_or_default(), DETACH_PATIENCE).await {
        // Older meta servers record no owner, so any unused attachment counts as left over.
        Err(error) if error.is(ProblemKind::Invalid) => Ownership::of(&found).release(meta, snapshot).await?,
        detached => detached?,
    }
    Ok(user(&meta.volume(snapshot).await?).is_none())
}
