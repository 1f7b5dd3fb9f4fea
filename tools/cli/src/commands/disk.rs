//! `levee disk add`, `drain`, `undrain`, `fail`, `remove`, `replace` and `weight`.

use super::lists::node_name;
use super::node::wait_until_empty;
use super::{forecast, loss};
use crate::cli::{How, NewDisk};
use crate::output::Output;
use crate::values::DiskName;
use anyhow::{Context, bail};
use levee_api_client::{MetaClient, wait_for};
use levee_host::nodes;
use levee_proto::api::*;
use levee_proto::ids::DiskId;
use levee_proto::units::{counted, show_size};
use std::time::Duration;

/// How long the meta servers may take to hear of a disk that a daemon has taken.
const KNOWN_WITHIN: Duration = Duration::from_secs(30);

pub async fn find(meta: &MetaClient, id: DiskId) -> anyhow::Result<DiskInfo> {
    let found = meta.disks().await?.into_iter().find(|disk| disk.id == id);
    found.with_context(|| format!("there is no disk {id}: `levee disk list` shows them"))
}

/// The disk that is meant.
pub async fn resolve(meta: &MetaClient, name: &DiskName) -> anyhow::Result<DiskId> {
    let (node, path) = match name {
        DiskName::Number(id) => return Ok(*id),
        DiskName::Path { node, path } => (node.as_deref(), path),
    };
    let nodes = meta.nodes().await?;
    let is_there = |disk: &&DiskInfo| {
        disk.path == *path
            && node.is_none_or(|node| node_name(disk.node, &nodes) == node || disk.node.to_string() == node)
    };
    let disks = meta.disks().await?;
    match disks.iter().filter(is_there).collect::<Vec<_>>()[..] {
        [disk] => Ok(disk.id),
        [] => bail!(
            "there is no disk {path}{}: `levee disk list` shows them",
            node.map(|n| format!(" on {n}")).unwrap_or_default()
        ),
        [first, ..] => {
            bail!("several nodes have a disk {path}: say which, such as {}:{path}", node_name(first.node, &nodes))
        }
    }
}

pub async fn add(meta: &MetaClient, node: &str, new: &NewDisk, out: &Output) -> anyhow::Result<()> {
    let disk = take(meta, node, new, out).await?;
    out.result(&disk, || match disk.state {
        DiskState::InService => format!(
            "Disk {} of {node} is in service, with {}. `levee rebalance run` moves copies to it.",
            disk.id,
            show_size(disk.capacity)
        ),
        // A disk that returns keeps its state.
        DiskState::Draining | DiskState::Dead => describe(&disk, node),
    })
}

/// Has the node's daemon take the disk; answers when the meta servers know it.
async fn take(meta: &MetaClient, node: &str, new: &NewDisk, out: &Output) -> anyhow::Result<DiskInfo> {
    let path = new.path.display().to_string();
    let daemon = meta.admin(&nodes::find(meta, node).await?);
    if new.force {
        out.confirm(async { Ok(format!("This deletes everything on {path} of {node}")) }).await?;
    }
    let bar = out.spinner(format!("{node} adds disk {path}"));
    let request =
        AddDisk { path, format: new.format, force: new.force, size: new.size, class: new.class.map(Into::into) };
    let added = daemon.add_disk(&request).await?;
    let look = async || anyhow::Ok(meta.disks().await?.into_iter().find(|disk| disk.id == added.disk));
    let known = wait_for(KNOWN_WITHIN, look).await?;
    bar.finish_and_clear();
    known.context("the node has added the disk, but the meta servers do not know it yet: check `levee disk list`")
}

pub async fn drain(meta: &MetaClient, id: DiskId, reason: Option<&str>, how: &How, out: &Output) -> anyhow::Result<()> {
    if how.dry_run {
        return forecast::show(meta, &WhatIf { nodes: Vec::new(), disks: vec![id] }, out).await;
    }
    if !how.force {
        loss::check_places(meta, |disk| disk.id == id).await?;
    }
    if !how.wait {
        return set(meta, id, DiskState::Draining, reason, out).await;
    }
    meta.set_disk(id, &SetDiskState { state: DiskState::Draining, reason: reason.map(Into::into) }).await?;
    wait_until_empty(meta, &format!("disk {id}"), |disk| disk.id == id, how.timeout, out).await?;
    let disk = find(meta, id).await?;
    out.result(&disk, || format!("Disk {id} is drained. `levee disk remove {id}` removes it from the cluster."))
}

pub async fn set(
    meta: &MetaClient,
    id: DiskId,
    state: DiskState,
    reason: Option<&str>,
    out: &Output,
) -> anyhow::Result<()> {
    if state == DiskState::Dead {
        out.confirm(async {
            let DiskInfo { path, node, replicas, .. } = find(meta, id).await?;
            let (node, copies) = (node_name(node, &meta.nodes().await?), counted(replicas, "copy", "copies"));
            let question = format!("This declares disk {id} ({path} on {node}) dead, and treats its {copies} as lost");
            Ok(loss::with_risk(meta, question).await)
        })
        .await?;
    }
    let disk = meta.set_disk(id, &SetDiskState { state, reason: reason.map(Into::into) }).await?;
    let nodes = if out.json { Vec::new() } else { meta.nodes().await? };
    out.result(&disk, || describe(&disk, &node_name(disk.node, &nodes)))
}

fn describe(disk: &DiskInfo, node: &str) -> String {
    let DiskInfo { id, state, .. } = disk;
    let copies = counted(disk.replicas, "copy", "copies");
    match state {
        DiskState::InService => format!("Disk {id} of {node} is in service, with {copies}."),
        DiskState::Draining => format!(
            "Disk {id} of {node} is being drained: {copies} to move; `levee disk list` shows how many are left."
        ),
        DiskState::Dead => format!(
            "Disk {id} of {node} is dead: {copies} to re-replicate; `levee disk undrain {id}` returns it to service."
        ),
    }
}

pub async fn weight(meta: &MetaClient, id: DiskId, weight: u32, out: &Output) -> anyhow::Result<()> {
    let disk = meta.set_weight(id, weight).await?;
    out.result(&disk, || match weight {
        0 => format!("Disk {id} gets no new data; `levee disk drain {id}` moves its data to other disks."),
        _ => format!("Disk {id} has weight {weight}; `levee rebalance run` moves copies accordingly."),
    })
}

pub async fn remove(meta: &MetaClient, id: DiskId, force: bool, out: &Output) -> anyhow::Result<()> {
    let was = find(meta, id).await?;
    if !force {
        loss::check_places(meta, |disk| disk.id == id).await?;
    }
    out.confirm(async {
        let question = loss::disk(&was, &node_name(was.node, &meta.nodes().await?));
        Ok(loss::with_risk(meta, question).await)
    })
    .await?;
    let then = leave(meta, &was, force, out).await?;
    let stays = meta.disks().await?.iter().any(|disk| disk.id == id);
    out.result(&was, || match stays {
        false => with(format!("Disk {id} was removed."), &then),
        true => with(format!("Disk {id} is dead: it is removed once its copies are re-replicated."), &then),
    })
}

/// The daemon lets go of the disk first, if it runs: what the cluster has forgotten it would bring along again.
/// Answers with what is left to do on the host.
async fn leave(meta: &MetaClient, disk: &DiskInfo, force: bool, out: &Output) -> anyhow::Result<String> {
    let id = disk.id;
    let nodes = meta.nodes().await?;
    let node = node_name(disk.node, &nodes);
    let mut then = format!("If `disk` in /etc/levee/levee-stored.toml on {node} names {}, delete it there.", disk.path);
    if disk.replicas == 0
        && let Some(node) = nodes.iter().find(|node| node.id == disk.node && node.state == NodeState::Up)
    {
        match meta.admin(node).remove_disk(id).await {
            Ok(RemovedDisk { note, .. }) => then = note.map_or_else(String::new, |note| format!("{note}.")),
            Err(error) => out.note(&format!("levee: note: node {} did not release disk {id}: {error}", node.name)),
        }
    }
    meta.remove_disk(id, force).await?;
    Ok(then)
}

/// A sentence, and what is left to do, if something is.
fn with(done: String, then: &str) -> String {
    if then.is_empty() { done } else { format!("{done}\n{then}") }
}

/// A disk that was just taken may be no good.
fn check_serves(disk: &DiskInfo) -> anyhow::Result<()> {
    let DiskInfo { id, state, status, .. } = disk;
    if *state == DiskState::InService && !status.contains("failed") {
        return Ok(());
    }
    let why = disk.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    bail!("the new disk {id} is {status}{why}; replace that one, the old disk is unchanged")
}

/// Each step is skipped that an earlier attempt has done already.
pub async fn replace(
    meta: &MetaClient,
    id: DiskId,
    new: &NewDisk,
    timeout: Duration,
    out: &Output,
) -> anyhow::Result<()> {
    let old = find(meta, id).await?;
    let nodes = meta.nodes().await?;
    let node = node_name(old.node, &nodes);
    let path = std::path::absolute(&new.path)?.display().to_string();
    if path == old.path {
        bail!(
            "disk {id} is {path} itself: for a new disk at the same path, run `levee disk remove {id}` first (with \
             --force if it is lost), then `levee disk add {node} {}`",
            levee_file::quoted(&path)
        );
    }
    let disks = meta.disks().await?;
    let there = disks.into_iter().find(|disk| disk.node == old.node && disk.path == path && disk.id != id);
    let added = match there {
        Some(added) => added,
        None => take(meta, &node, new, out).await?,
    };
    if old.state == DiskState::InService {
        let reason = Some(format!("replaced by disk {}", added.id));
        meta.set_disk(id, &SetDiskState { state: DiskState::Draining, reason }).await?;
    }
    let empty = wait_until_empty(meta, &format!("disk {id}"), |disk| disk.id == id, timeout, out).await;
    // What was to come there has gone elsewhere, or nowhere, if it has died meanwhile.
    check_serves(&find(meta, added.id).await?)?;
    empty?;
    let then = leave(meta, &find(meta, id).await?, false, out).await?;
    out.result(&added, || {
        let new = added.id;
        with(format!("Disk {new} of {node} has replaced disk {id}, which was removed."), &then)
    })
}
