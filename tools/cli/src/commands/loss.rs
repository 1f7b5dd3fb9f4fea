//! What is lost by a command, said before it is done; and what a cluster lacks afterwards.

use crate::errors::Usage;
use crate::output::local;
use anyhow::ensure;
use levee_api_client::MetaClient;
use levee_proto::api::{
    ColdInfo, Condition, ConditionWord, DiskInfo, DiskState, EventKind, Family, JobKind, NodeInfo, SnapshotName,
    VolumeInfo,
};
use levee_proto::units::{counted, show_size, show_time};
use std::collections::BTreeSet;

/// Volumes that are looked at one by one.
const MAX_NAMED: usize = 8;

/// The most that a volume can hold: the chunks that it was given.
pub fn allocated(volume: &VolumeInfo) -> u64 {
    (u64::from(volume.chunks) * levee_proto::CHUNK_SIZE).min(volume.size)
}

pub async fn volumes(meta: &MetaClient, families: &[Family], purge: bool) -> anyhow::Result<String> {
    let kept = if purge { 0 } else { meta.trash_policy().await?.retention_seconds };
    let mut undo = match kept {
        0 => "That cannot be undone".into(),
        _ => format!("`levee volume undelete` can undo that for up to {}", show_time(kept)),
    };
    let all: usize = families.iter().map(|family| family.len() as usize).sum();
    if all > MAX_NAMED {
        let of = families.iter().map(|f| match f.len() {
            1 => f.name_at(0),
            count => format!("{} to {}", f.name_at(0), f.name_at(count - 1)),
        });
        let names = of.collect::<Vec<_>>().join(", ");
        return Ok(format!("This deletes {all} volumes with their data: {names}. {undo}"));
    }
    let mut what = Vec::new();
    for name in families.iter().flat_map(Family::names) {
        let volume = meta.volume(&name).await?;
        ensure!(!volume.image, "'{name}' is an image: delete it with `levee image delete {name}`");
        if kept > 0 && volume.job.as_ref().is_some_and(|job| job.kind != JobKind::Export) {
            undo = "Incomplete imports and temporary clones are not kept in the trash".into();
        }
        what.push(content(&volume));
    }
    Ok(format!("This deletes {}. {undo}", what.join(", ")))
}

/// A volume and how much data it holds.
pub fn content(volume: &VolumeInfo) -> String {
    let name = &volume.name;
    match allocated(volume) {
        0 if volume.parent.is_some() => format!("volume {name}, an unchanged clone"),
        0 => format!("volume {name}, which is empty"),
        most => format!("volume {name} with up to {} of data", show_size(most)),
    }
}

pub async fn snapshots(meta: &MetaClient, names: &[SnapshotName]) -> anyhow::Result<String> {
    let mut what = Vec::new();
    for name in names {
        let snapshot = meta.snapshot(name).await?;
        what.push(format!("{name} ({}, taken {})", show_size(snapshot.size), local(snapshot.created_ms)));
    }
    Ok(format!("This deletes {}", what.join(", ")))
}

pub async fn rollback(meta: &MetaClient, to: &SnapshotName) -> anyhow::Result<String> {
    let (volume, snapshot) = (meta.volume(&to.volume).await?, meta.snapshot(to).await?);
    let at = local(snapshot.created_ms);
    let mut loss = format!("This deletes what was written to volume {} since {at}", to.volume);
    if snapshot.size != volume.size {
        let verb = if snapshot.size < volume.size { "shrinks" } else { "grows" };
        loss.push_str(&format!(", and {verb} it from {} to {}", show_size(volume.size), show_size(snapshot.size)));
    }
    Ok(loss)
}

pub fn disk(disk: &DiskInfo, node: &str) -> String {
    let DiskInfo { id, path, replicas, .. } = disk;
    let held = match replicas {
        0 => "it is empty".into(),
        count => fate(*count, disk.state == DiskState::Dead),
    };
    format!("This removes disk {id} ({path} on {node}) from the cluster; {held}")
}

pub fn node(node: &NodeInfo, disks: &[DiskInfo]) -> String {
    let own = || disks.iter().filter(|disk| disk.node == node.id);
    let held = match own().map(|disk| disk.replicas).sum() {
        0 => "its disks are empty".into(),
        count => fate(count, own().any(|disk| disk.state == DiskState::Dead && disk.replicas > 0)),
    };
    format!("This removes node {} from the cluster; {held}", node.name)
}

/// Dead disks also count the retired copies, which a removal does not replace.
fn fate(copies: u64, is_dead: bool) -> String {
    let copies = counted(copies, "copy is", "copies are");
    match is_dead {
        true => format!("its {copies} given up, and data that no other disk can read is then lost for good"),
        false => format!("its {copies} re-replicated"),
    }
}

/// Refuses to take disks away if there are then fewer nodes than a volume has copies, or its packs have fragments.
pub async fn check_places(meta: &MetaClient, leaving: impl Fn(&DiskInfo) -> bool) -> anyhow::Result<()> {
    let disks = meta.disks().await?;
    let nodes = |stays: &dyn Fn(&DiskInfo) -> bool| {
        let serving = disks.iter().filter(|disk| disk.state == DiskState::InService && stays(disk));
        serving.map(|disk| disk.node).collect::<BTreeSet<_>>().len()
    };
    let (now, then) = (nodes(&|_| true), nodes(&|disk| !leaving(disk)));
    if then == now {
        return Ok(());
    }
    let volumes = meta.volumes().await?;
    let Some(neediest) = volumes.iter().max_by_key(|volume| volume.copies) else { return Ok(()) };
    ensure!(
        then >= usize::from(neediest.copies),
        Usage(format!(
            "{} would be left with disks in service, and volume '{}' has {} copies: add a node first, or use --force",
            counted(then as u64, "node", "nodes"),
            neediest.name,
            neediest.copies
        ))
    );
    let width = |cold: &ColdInfo| cold.policy.map_or(0, |policy| policy.code.width()).max(cold.max_fragments);
    let widths = volumes.iter().filter_map(|volume| Some((width(volume.cold.as_ref()?), &volume.name)));
    let Some((width, name)) = widths.max() else { return Ok(()) };
    ensure!(
        then >= usize::from(width),
        Usage(format!(
            "{} would be left with disks in service, and packs of volume '{name}' have {width} fragments: add a node \
             first, or use --force",
            counted(then as u64, "node", "nodes"),
        ))
    );
    Ok(())
}

/// Adds to a question about giving copies up that others are missing already.
pub async fn with_risk(meta: &MetaClient, question: String) -> String {
    let conditions = meta.health().await.map(|health| health.conditions).unwrap_or_default();
    let is_risk = |it: &&Condition| {
        matches!(it.kind, EventKind::Repair | EventKind::Volume)
            && matches!(
                it.word,
                ConditionWord::Lost | ConditionWord::Waiting | ConditionWord::Degraded | ConditionWord::Unknown
            )
    };
    match conditions.iter().find(is_risk) {
        Some(worst) => format!("{question}. Check `levee doctor` first, since {}", worst.text),
        None => question,
    }
}
