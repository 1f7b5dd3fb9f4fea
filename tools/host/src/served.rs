//! Waits until the gateway serves an attachment.

use crate::nodes::is_outage;
use crate::progress::{Progress, Update};
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{Attachment, ServeState, VolumeInfo};
use levee_proto::ids::Epoch;
use serde::Serialize;
use std::time::Duration;

/// A volume that is ready for a virtual machine.
#[derive(Debug, Serialize)]
pub struct Served {
    pub volume: String,
    pub node: String,
    pub epoch: Epoch,
    /// Path of the vhost-user socket on the node.
    pub socket: String,
    /// It is a snapshot.
    pub read_only: bool,
    /// What some of its requests would wait for.
    #[serde(skip)]
    pub waits_for: Option<String>,
}

/// What becomes of an attachment that is not served.
#[derive(Clone, Copy)]
pub enum Unserved {
    StaysAttached,
    IsDetached,
    IsRetried,
}

impl Unserved {
    /// The end of a sentence that says why.
    fn words(self, name: &str) -> String {
        match self {
            Unserved::StaysAttached => format!(
                "it stays attached, `levee volume show {name}` shows its state and `levee volume detach {name}` cancels"
            ),
            Unserved::IsDetached => "it is detached again".into(),
            Unserved::IsRetried => "it is tried again".into(),
        }
    }
}

/// How far a gateway has to come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Its socket takes requests. The takeover may still run.
    Listening,
    Serving,
    /// It serves, and not all chunks wait for copies.
    Usable,
}

/// Waits until the attachment that `volume` shows is served.
pub async fn wait_served(
    meta: &MetaClient,
    volume: &VolumeInfo,
    timeout: Duration,
    progress: &Progress,
    unserved: Unserved,
) -> anyhow::Result<Served> {
    wait_until(meta, volume, Stage::Serving, timeout, progress, unserved).await
}

pub async fn wait_until(
    meta: &MetaClient,
    volume: &VolumeInfo,
    stage: Stage,
    timeout: Duration,
    progress: &Progress,
    unserved: Unserved,
) -> anyhow::Result<Served> {
    let name = &volume.name;
    let Some(asked) = &volume.attachment else {
        anyhow::bail!("volume '{name}' was detached at once by somebody else")
    };
    let mut reported = String::from("the gateway has not reported yet");
    let mut outage = None;
    let served = wait_for(timeout, async || {
        outage = None;
        let now = match meta.volume(name).await {
            Err(error) if is_outage(&error) => {
                outage = Some(error);
                return Ok(None);
            }
            now => now?,
        };
        let attachment = match now.attachment {
            Some(attachment) if attachment.attachment == asked.attachment => attachment,
            Some(other) => anyhow::bail!("volume '{name}' was attached to {} meanwhile", other.node_name),
            None => anyhow::bail!("volume '{name}' was detached meanwhile"),
        };
        let readiness = look(volume, &attachment, stage, unserved)?;
        if let Readiness::Waiting(words) = &readiness {
            progress.report(Update::Status(format!("attaching {name} to {}: {words}", attachment.node_name)));
            reported.clone_from(words);
        }
        Ok(match readiness {
            Readiness::Served(served) => Some(served),
            Readiness::Waiting(_) => None,
        })
    });
    let (seconds, node) = (timeout.as_secs_f64(), &asked.node_name);
    match (served.await?, outage) {
        (Some(served), _) => Ok(served),
        (None, Some(outage)) => {
            let context = format!("volume '{name}' may not be served yet; {}", unserved.words(name));
            Err(anyhow::Error::from(outage).context(context))
        }
        (None, None) => anyhow::bail!(
            "volume '{name}' is not served by {node} after {seconds} s: {reported}; {}",
            unserved.words(name)
        ),
    }
}

/// The attachment's socket, once it takes requests. The takeover may still run.
pub fn socket_of(attachment: &Attachment) -> Option<&str> {
    let report = attachment.report.as_ref()?;
    report.socket.as_deref().filter(|_| matches!(report.state, ServeState::Opening | ServeState::Serving))
}

enum Readiness {
    Served(Served),
    Waiting(String),
}

fn look(volume: &VolumeInfo, attachment: &Attachment, stage: Stage, unserved: Unserved) -> anyhow::Result<Readiness> {
    let name = &volume.name;
    let node = &attachment.node_name;
    let Some(report) = &attachment.report else {
        return Ok(Readiness::Waiting(format!("{node} has not reported yet")));
    };
    let detail = report.detail.as_deref();
    let do_all_wait = report.healthy_chunks == 0 && report.waiting_chunks >= report.degraded_chunks.max(1);
    let is_enough = stage == Stage::Listening && socket_of(attachment).is_some();
    Ok(match (if is_enough { ServeState::Serving } else { report.state }, &report.socket) {
        (ServeState::Serving, _) if do_all_wait && stage == Stage::Usable => {
            Readiness::Waiting(detail.unwrap_or("all of its chunks wait for copies").into())
        }
        // The gateway of a repair has no socket.
        (ServeState::Serving, socket) if socket.is_some() || attachment.repair => Readiness::Served(Served {
            volume: name.clone(),
            node: node.clone(),
            epoch: report.epoch,
            socket: socket.clone().unwrap_or_default(),
            read_only: volume.read_only,
            waits_for: report.detail.clone().filter(|_| report.waiting_chunks > 0),
        }),
        (ServeState::Failed, _) => anyhow::bail!(
            "{node} cannot serve volume '{name}': {}; {}",
            detail.unwrap_or("it gives no reason"),
            unserved.words(name)
        ),
        (ServeState::Serving, _) => Readiness::Waiting(detail.unwrap_or("its socket is not ready").into()),
        (ServeState::Opening, _) => Readiness::Waiting(detail.unwrap_or("opening").into()),
        (ServeState::Closing, _) => Readiness::Waiting(detail.unwrap_or("closing an earlier attachment").into()),
    })
}
