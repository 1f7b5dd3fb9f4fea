//! `levee volume attach`: asks for an attachment and waits until the gateway serves it.

use crate::output::{Output, shown_on};
use levee_api_client::{ClientError, MetaClient};
use levee_host::served::{Stage, Unserved, wait_until};
use levee_host::{attachment, nodes};
use levee_proto::api::{AttachVolume, ProblemKind, VolumeInfo};
use std::time::Duration;

pub async fn attach(
    meta: &MetaClient,
    name: &str,
    node: Option<&str>,
    timeout: Duration,
    out: &Output,
) -> anyhow::Result<()> {
    let volume = match node {
        Some(_) => meta.attach(name, &AttachVolume::to(node)).await?,
        None => attach_here_if_possible(meta, name).await?,
    };
    let bar = out.spinner(format!("attaching {name}"));
    let served = wait_until(meta, &volume, Stage::Usable, timeout, &shown_on(&bar), Unserved::StaysAttached).await?;
    bar.finish_and_clear();
    if let Some(why) = &served.waits_for {
        out.note(&format!("Parts of {name} cannot be used yet: {why}"));
    }
    out.result(&served, || {
        let (what, way) = if served.read_only { ("Snapshot", ", read-only") } else { ("Volume", "") };
        format!(
            "{what} {name} is served by {} at {}{way} (epoch {}); `levee qemu {name}` shows how to use it.",
            served.node, served.socket, served.epoch
        )
    })
}

async fn attach_here_if_possible(meta: &MetaClient, name: &str) -> Result<VolumeInfo, ClientError> {
    if let Some(node) = preferred_node(meta, name).await? {
        match meta.attach(name, &AttachVolume::to(Some(&node))).await {
            // The node is at its limit of volumes, or something has changed meanwhile.
            Err(error) if error.is(ProblemKind::Conflict) => {}
            outcome => return outcome,
        }
    }
    meta.attach(name, &AttachVolume::to(None)).await
}

async fn preferred_node(meta: &MetaClient, name: &str) -> Result<Option<String>, ClientError> {
    let all = match meta.nodes().await {
        // A token that may not list nodes may still attach.
        Err(ClientError::Problem(problem)) if problem.kind != ProblemKind::Unavailable => return Ok(None),
        all => all?,
    };
    let Some(node) = nodes::preferred(meta, all).await else { return Ok(None) };
    match meta.volume(name).await {
        // Naming a node would take the volume from a node that is down, and from its guest.
        Ok(volume) => Ok(attachment::user(&volume).is_none().then_some(node)),
        // A snapshot that is not attached.
        Err(error) if error.is(ProblemKind::NotFound) => Ok(Some(node)),
        Err(error) => Err(error),
    }
}
