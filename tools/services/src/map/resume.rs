//! Reconnects a new process to the volume of a waiting device.
//!
//! The kernel's caches and unfinished requests are valid only if nobody else has had the volume since the last process.
//! The new front end has a new identity, so the daemon cannot check that. The meta servers are asked instead, after the
//! socket is taken: from then on nobody else can write. Without their answer, the device goes on waiting.

use super::record::{Record, Session};
use crate::limits::RESUME_RETRY;
use anyhow::{Context, Result};
use levee_api_client::MetaClient;
use levee_export::Disk;
use levee_host::hold::Held;
use levee_host::log::ProblemLog;
use levee_host::nodes;
use levee_host::ownership::Ownership;
use levee_host::served::socket_of;
use levee_host::session::VolumeSession;
use levee_host::tenure::{Policy, Standing, Tenure};
use levee_proto::NodeId;
use levee_proto::api::{FrontEndId, ProblemKind, ResumeVolume, Scope, VolumeInfo};

/// Retries until it is connected. `None`: the volume is lost.
pub async fn reconnect(meta: &MetaClient, name: &str, record: &Record, session: &Session) -> Option<Held> {
    let mut log = ProblemLog::default();
    loop {
        match attempt(meta, name, record, session).await {
            Ok(held) => return held,
            Err(error) => log.warn(format!("the requests of {} wait: {error:#}", record.device.path())),
        }
        meta.forget_server();
        tokio::time::sleep(RESUME_RETRY).await;
    }
}

async fn attempt(meta: &MetaClient, name: &str, record: &Record, session: &Session) -> Result<Option<Held>> {
    let (tenure, home) = (tenure_of(session), NodeId(session.node));
    let Some(volume) = if_still_ours(meta, name, session).await? else { return Ok(None) };
    let socket = match tenure.own(&volume).filter(|_| !tenure.is_migrating(&volume)) {
        // In a migration both nodes keep their sockets, whichever has the volume.
        None => session.socket.clone(),
        Some(user) if user.node == home && user.home.is_none() => {
            socket_of(user).context("it is not served yet")?.into()
        }
        Some(user) => {
            let node = nodes::node(meta, home).await?.name;
            meta.resume(name, &ResumeVolume { node: node.clone(), tenure: user.tenure() }).await?;
            anyhow::bail!("the volume has failed over, and returns to {node}");
        }
    };
    meta.pin_project().await?;
    let disk = Disk::connect(socket.clone().into(), record.read_only).await?;
    let mut volume = match if_still_ours(meta, name, session).await {
        Ok(Some(volume)) => volume,
        other => {
            disk.close().await;
            return other.map(|_| None);
        }
    };
    // The follower starts from this side's attachment, also while the other side of a migration has the volume.
    if let Some(user) = &mut volume.attachment {
        (user.node, user.continues) = (home, session.tenure);
    }
    let resumed = VolumeSession::new(volume, Policy::Following, Ownership::lasting(record.attachment));
    Ok(Some(Held::new(disk, socket, resumed)))
}

fn tenure_of(session: &Session) -> Tenure {
    Tenure { id: session.tenure, seizures: session.seizures }
}

pub async fn if_still_ours(meta: &MetaClient, name: &str, session: &Session) -> Result<Option<VolumeInfo>> {
    let found = meta.volume(name).await;
    if !found.as_ref().is_ok_and(|volume| volume.id.0 == session.volume_id) {
        let project = meta.own_project().await?;
        let is_same = Scope(project.as_deref()).full_name(name) == session.full_name;
        anyhow::ensure!(is_same, "the token is for another project than that of volume '{}'", session.full_name);
    }
    let volume = match found {
        Err(error) if error.is(ProblemKind::NotFound) => return Ok(None),
        volume => volume?,
    };
    let front_end = session.front_end.map(|(id, seen)| FrontEndId { id, seen });
    let is_lost = matches!(tenure_of(session).standing(Policy::Following, front_end, &volume), Standing::Lost(_));
    Ok((volume.id.0 == session.volume_id && !is_lost).then_some(volume))
}
