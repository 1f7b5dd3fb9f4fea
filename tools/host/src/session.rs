//! One use of a volume from this host: acquire it, wait until it is served, watch for its loss, and release it.
//!
//! `tenure.rs` decides when it is lost, and `ownership.rs` what its release ends. An unreachable meta server proves
//! nothing, so it never counts as a loss.

use crate::attachment::{self, lasting_user};
use crate::job::Marked;
use crate::limits::{ATTACHMENT_POLL, FAILOVER_PATIENCE, HOLD_PATIENCE};
use crate::nodes::local_node;
use crate::ownership::Ownership;
use crate::progress::Progress;
use crate::served::{Served, Stage, Unserved, wait_until};
use crate::tenure::{Loss, Policy, Standing, Tenure};
use anyhow::{Context, Result, ensure};
use levee_api_client::{ClientError, MetaClient, wait_for};
use levee_proto::VolumeId;
use levee_proto::api::{AttachVolume, FrontEndId, ProblemKind, TemporaryUse, VolumeInfo};
use std::collections::HashMap;
use std::time::Duration;
use uuid::Uuid;

/// Somebody else has ended the attachment that a command was using.
#[derive(Debug, thiserror::Error)]
#[error("'{0}' was {1} while this command was using it")]
pub struct Revoked(String, Loss);

#[derive(Clone)]
pub struct VolumeSession {
    /// As it was when the session began.
    pub volume: VolumeInfo,
    pub tenure: Tenure,
    policy: Policy,
    pub ownership: Ownership,
}

impl VolumeSession {
    /// Uses the attachment that `volume` shows.
    pub fn new(volume: VolumeInfo, policy: Policy, ownership: Ownership) -> VolumeSession {
        VolumeSession { tenure: Tenure::of(&volume), volume, policy, ownership }
    }

    /// The same for a command that leaves the attachment in place.
    pub fn existing(volume: VolumeInfo) -> VolumeSession {
        VolumeSession::new(volume, Policy::Temporary { exclusive: None }, Ownership::None)
    }

    /// Attaches the volume for a command. See [`TemporaryUse::movable`].
    pub async fn temporary(
        meta: &MetaClient,
        name: &str,
        node: Option<String>,
        marked: Option<&Marked<'_>>,
        movable: bool,
    ) -> Result<VolumeSession> {
        let (job, owner) = (marked.map(Marked::id), Uuid::new_v4());
        let request = AttachVolume { node, job, temporary: Some(TemporaryUse { owner, movable }), session: false };
        let volume = meta.attach(name, &request).await?;
        if volume.attachment_owner() != Some(owner) {
            return Ok(VolumeSession::existing(volume));
        }
        let exclusive = (!movable && !volume.read_only).then_some(owner);
        Ok(VolumeSession::new(volume, Policy::Temporary { exclusive }, Ownership::Recorded(owner)))
    }

    /// Attaches the volume as for a guest, unless it is attached already.
    pub async fn following(
        meta: &MetaClient,
        name: &str,
        read_only: bool,
        node: Option<&str>,
    ) -> Result<VolumeSession> {
        let mut volume = unused(meta, name).await?;
        let (user, mut ownership) = (lasting_user(&volume), Ownership::None);
        // A reader, such as a backup, must not fence a writer that waits for its daemon.
        let may_seize = !read_only || volume.read_only;
        ensure!(
            may_seize || user.is_none_or(|user| user.home.is_none()),
            "volume '{name}' is in use: it has failed over and waits for its user, so read a snapshot of it"
        );
        if user.is_none_or(|user| may_seize && (volume.failover.is_some() || user.continues.is_some())) {
            let node = Some(local_node(meta, node).await?);
            // Finding the node takes time, and an attachment that somebody has made meanwhile is not this session's.
            volume = meta.volume(name).await?;
            let tenure_of = |volume: &VolumeInfo| lasting_user(volume).map(|user| user.tenure());
            let found = tenure_of(&volume);
            match meta.attach(name, &AttachVolume { node, session: true, ..AttachVolume::default() }).await {
                // Its node may be another one on this host.
                Err(error) if found.is_some() && error.is(ProblemKind::Conflict) => {}
                attached => volume = attached?,
            }
            ownership = Ownership::lasting(tenure_of(&volume).filter(|now| Some(*now) != found));
        }
        Ok(VolumeSession::new(volume, Policy::Following, ownership))
    }

    /// Whether this session has made the attachment.
    pub fn is_owned(&self) -> bool {
        self.ownership != Ownership::None
    }

    pub async fn wait(
        &self,
        meta: &MetaClient,
        stage: Stage,
        timeout: Duration,
        progress: &Progress,
    ) -> Result<Served> {
        let unserved = if self.is_owned() { Unserved::IsDetached } else { Unserved::StaysAttached };
        wait_until(meta, &self.volume, stage, timeout, progress, unserved).await
    }

    pub fn standing(&self, now: &VolumeInfo, front_end: Option<FrontEndId>) -> Standing {
        self.tenure.standing(self.policy, front_end, now)
    }

    /// Whether it is among the tenures that a target's directory lists.
    pub fn is_listed(&self, served: &HashMap<VolumeId, u64>) -> bool {
        served.get(&self.volume.id).is_some_and(|tenure| Some(*tenure) == self.tenure.id)
    }

    /// Asks the meta servers whether the volume is lost.
    pub async fn loss(&self, meta: &MetaClient) -> Result<Option<Loss>, ClientError> {
        match meta.volume(&self.volume.name).await.map(|now| self.standing(&now, None)) {
            Ok(Standing::Lost(loss)) => Ok(Some(loss)),
            Err(error) if error.is(ProblemKind::NotFound) => Ok(Some(Loss::Deleted)),
            other => other.map(|_| None),
        }
    }

    /// Completes when the attachment has ended.
    pub async fn revoked(&self, meta: &MetaClient) -> anyhow::Error {
        loop {
            tokio::time::sleep(ATTACHMENT_POLL).await;
            if let Ok(Some(loss)) = self.loss(meta).await {
                return Revoked(self.volume.name.clone(), loss).into();
            }
        }
    }

    /// Passes on the outcome of work that used the attachment, if that has lasted until now. Sockets and daemons know
    /// volumes by name, so the work may otherwise have reached another volume or snapshot.
    pub async fn confirm<T>(&self, meta: &MetaClient, outcome: Result<T>) -> Result<T> {
        match self.loss(meta).await {
            Ok(None) => outcome,
            Ok(Some(loss)) => Err(Revoked(self.volume.name.clone(), loss).into()),
            Err(error) => outcome.and(Err(error.into())),
        }
    }

    /// Detaches the volume, unless the attachment is somebody else's.
    pub async fn release(&self, meta: &MetaClient) -> Result<()> {
        let name = &self.volume.name;
        self.ownership.release(meta, name).await.with_context(|| match self.policy {
            Policy::Temporary { .. } => format!("the command succeeded, but volume '{name}' cannot be detached again"),
            Policy::Following | Policy::Pinned => stays_attached(name),
        })
    }
}

/// Ends the attachment of a session whose process is gone.
pub async fn release_tenure(meta: &MetaClient, name: &str, tenure: u64) -> Result<()> {
    Ownership::Lasting(tenure).release(meta, name).await.with_context(|| stays_attached(name))
}

fn stays_attached(name: &str) -> String {
    format!("volume '{name}' stays attached until you run `levee volume detach {name}`")
}

pub(crate) async fn unused(meta: &MetaClient, name: &str) -> Result<VolumeInfo> {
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
