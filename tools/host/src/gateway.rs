//! Has something done by the daemon that serves a volume, which is attached for that if nobody uses it.

use crate::attachment;
use crate::job::{Marked, keep};
use crate::progress::{Progress, Update};
use crate::served::Stage;
use crate::session::{Revoked, VolumeSession};
use crate::signals::Signals;
use anyhow::Context;
use levee_api_client::{AdminClient, MetaClient};
use levee_proto::api::{JobKind, NodeInfo, VolumeInfo};
use std::time::Duration;

/// The daemon that serves a volume.
pub struct Gateway {
    pub client: AdminClient,
    /// Name of its node.
    pub node: String,
    pub nodes: Vec<NodeInfo>,
}

/// What came of it, and whether the volume is free again if it was.
pub type Outcome<T> = (T, anyhow::Result<()>);

/// Signals end the work. If the volume was attached for this, it is detached again. If a user attaches it meanwhile,
/// the work starts again at the user's gateway. The error is [`Revoked`] if the attachment ends in another way.
pub async fn at_gateway<T>(
    meta: &MetaClient,
    name: &str,
    timeout: Duration,
    progress: &Progress,
    work: impl AsyncFn(Gateway) -> anyhow::Result<T>,
) -> anyhow::Result<Outcome<T>> {
    let before = meta.volume(name).await?;
    let outcome = attempt(meta, name, &before, timeout, progress, &work).await;
    if outcome.as_ref().is_err_and(|error| error.is::<Revoked>())
        && let Ok(now) = meta.volume(name).await
        && now.id == before.id
        && attachment::lasting_user(&now).is_some()
    {
        return attempt(meta, name, &now, timeout, progress, &work).await;
    }
    outcome
}

async fn attempt<T>(
    meta: &MetaClient,
    name: &str,
    before: &VolumeInfo,
    timeout: Duration,
    progress: &Progress,
    work: impl AsyncFnOnce(Gateway) -> anyhow::Result<T>,
) -> anyhow::Result<Outcome<T>> {
    let mut signals = Signals::install()?;
    let is_free = attachment::user(before).is_none();
    let marked = match is_free {
        true => Marked::begin(meta, before, JobKind::Export).await,
        false => Ok(None),
    };
    let session = match &marked {
        Ok(marked) if is_free => VolumeSession::temporary(meta, name, None, marked.as_ref(), true).await,
        Ok(_) => Ok(VolumeSession::existing(before.clone())),
        Err(_) => meta.volume(name).await.map(VolumeSession::existing).map_err(Into::into),
    };
    // A job is refused if a user has just attached the volume, whose gateway does as well.
    let is_attached = session.as_ref().is_ok_and(|session| attachment::user(&session.volume).is_some());
    let marked = if is_attached { marked.unwrap_or(None) } else { marked? };
    let outcome = async {
        let session = session?;
        let work = async {
            session.wait(meta, Stage::Serving, timeout, progress).await?;
            work(find(meta, name).await?).await
        };
        let outcome = tokio::select! {
            outcome = work => session.confirm(meta, outcome).await,
            revoked = session.revoked(meta) => Err(revoked),
            never = keep(marked.as_ref()) => match never {},
            () = signals.next() => Err(anyhow::anyhow!("interrupted")),
        };
        let detached = session.release(meta).await;
        Ok((outcome?, detached))
    };
    let outcome = outcome.await;
    if let Some(marked) = marked {
        // If it stays, the cluster takes it away.
        let _ = marked.end().await;
    }
    progress.report(Update::Done);
    outcome
}

/// The daemon that serves a volume now, or makes its copies whole.
pub async fn find(meta: &MetaClient, name: &str) -> anyhow::Result<Gateway> {
    let attachment = meta.volume(name).await?.attachment;
    let gateway = attachment.with_context(|| format!("volume '{name}' was detached meanwhile"))?;
    let nodes = meta.nodes().await?;
    let node = nodes.iter().find(|node| node.id == gateway.node);
    let node = node.with_context(|| format!("{}, which serves volume '{name}', is not known", gateway.node_name))?;
    Ok(Gateway { client: meta.admin(node), node: node.name.clone(), nodes })
}
