//! `levee backup restore --overwrite`: replaces the content of an existing volume.
//!
//! A snapshot keeps the former content, and shares the blocks that are equal.
//! The restore is an import to the cluster, so an interrupted one leaves a volume
//! that cannot be attached until it is repeated or rolled back. Such a volume cannot be snapshotted, and a repetition
//! keeps the snapshot of the first attempt.

use super::restore::{Restored, compare, except_for, fill};
use crate::cli::Restore;
use crate::commands::{loss, room};
use crate::errors::Found;
use crate::output::Output;
use anyhow::{Context, Result, bail, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_backup::{Backup, Repository};
use levee_host::job::this_command;
use levee_host::{attachment, snapshots};
use levee_proto::api::*;
use levee_proto::units::show_size;
use serde_json::json;
use std::time::{Duration, SystemTime};

/// What the snapshots are named after.
const PREFIX: &str = "before-restore";

pub async fn overwrite(meta: &MetaClient, repository: &Repository, args: &Restore, out: &Output) -> Result<()> {
    let (from, name) = args.name.as_ref().zip(args.volume.as_ref()).context("name a backup and a volume")?;
    let backup = repository.backup(&meta.full_name(&from.to_string()).await?).await?;
    let asked = checked_volume(meta, name, &backup).await?;
    // Reads all maps, so that their damage is found before anything is changed.
    let data = match args.partial {
        true => backup.disk.size,
        false => repository.data(&backup).await.with_context(|| not_restored(&backup))?,
    };
    let kept = if is_unfinished(&asked) { "" } else { "; a snapshot keeps its content" };
    out.confirm(async { Ok(format!("This overwrites {} with {}{kept}", loss::content(&asked), backup.name)) }).await?;
    if !room::fits(meta, &room::adding(&asked, data)).await? {
        check_difference(meta, repository, &backup, &asked, args, out).await.with_context(|| not_restored(&backup))?;
    }
    // A guest may have started while the question was open.
    let before = checked_volume(meta, name, &backup).await?;
    ensure!(before.id == asked.id, "volume '{name}' was replaced meanwhile");
    let safety = safety_snapshot(meta, name, &before, args.place.timeout).await?;
    let filled = async {
        if backup.disk.size > before.size {
            meta.resize(name, &ResizeVolume { size: backup.disk.size, allow_shrink: false }).await?;
        }
        fill(meta, repository, &backup, &before, args, out).await
    };
    let missing = match filled.await {
        Ok(missing) => missing,
        Err(error) => return Err(error.context(after_failure(meta, name, &before, safety.as_ref()).await)),
    };
    let volume = meta.volume(name).await?;
    let snapshot = safety.as_ref().map(ToString::to_string);
    out.result(&json!({ "backup": backup.name, "volume": volume, "missing": missing, "snapshot": snapshot }), || {
        let done = format!("Volume {name} of {} is restored from {}", show_size(volume.size), backup.name);
        let size = backup.disk.size;
        let rest = (volume.size > size).then(|| format!("Beyond the backup's {} it reads as zeros.", show_size(size)));
        // Another command may have left the volume incomplete, long after that snapshot.
        let effect = if is_unfinished(&before) { "returns to its content of that time" } else { "undoes this" };
        let undo = snapshot.as_ref().map(|it| format!("`levee snapshot rollback {it}` {effect}."));
        [except_for(done, &missing)].into_iter().chain(rest).chain(undo).collect::<Vec<_>>().join("\n")
    })?;
    Restored::Fully(Box::new(volume), missing).check_complete().map_err(Found::after_document)
}

/// Refuses the restore if the blocks that differ do not fit.
async fn check_difference(
    meta: &MetaClient,
    repository: &Repository,
    backup: &Backup,
    volume: &VolumeInfo,
    args: &Restore,
    out: &Output,
) -> Result<()> {
    let difference = compare(meta, repository, backup, volume, args, out).await?;
    let write = match is_unfinished(volume) {
        true => room::overwriting(volume, difference),
        // The snapshot will keep all that is replaced.
        false => room::adding(volume, difference.added + difference.replaced),
    };
    Ok(meta.check_bulk_write(&write).await?)
}

fn not_restored(backup: &Backup) -> String {
    format!("{} is not restored, and nothing was changed", backup.name)
}

fn is_unfinished(volume: &VolumeInfo) -> bool {
    volume.unfinished_import().is_some()
}

/// Refuses the common mistakes before a snapshot is taken. The meta servers have the last word.
async fn checked_volume(meta: &MetaClient, name: &str, backup: &Backup) -> Result<VolumeInfo> {
    let idle = wait_for(Duration::from_millis(JOB_RENEWAL_MS), async || {
        let volume = meta.volume(name).await?;
        anyhow::Ok((volume.job.is_none() || !attachment::is_connected(&volume)).then_some(volume))
    });
    let volume =
        idle.await?.with_context(|| format!("another command uses volume '{name}': wait until it has ended"))?;
    ensure!(!volume.image && !volume.read_only, "'{name}' is read-only: restore to a new volume");
    ensure!(!volume.protected, "volume '{name}' is protected: `levee volume unprotect {name}` allows overwriting it");
    ensure!(
        !backup.disk.encrypted || volume.encryption.is_some(),
        "backup {} is of an encrypted volume, and '{name}' is not encrypted: restore to a new volume",
        backup.name
    );
    ensure!(
        !volume.is_served_by_target(),
        "volume '{name}' is in use over iSCSI: run `levee volume disallow {name} --all`"
    );
    if let Some(user) = attachment::lasting_user(&volume).filter(|_| !is_unfinished(&volume)) {
        bail!(
            "volume '{name}' is in use on {}: shut its guest down, and run `levee volume detach {name}`",
            user.node_name
        );
    }
    Ok(volume)
}

/// `None`: another command has left the volume incomplete, so it has no content to keep.
async fn safety_snapshot(
    meta: &MetaClient,
    name: &str,
    volume: &VolumeInfo,
    timeout: Duration,
) -> Result<Option<SnapshotName>> {
    let existing = meta.snapshots(Some(name)).await?;
    let named = |snapshot| SnapshotName { volume: name.into(), snapshot };
    if is_unfinished(volume) {
        let newest = existing.into_iter().filter(|it| it.state == SnapshotState::Done).max_by_key(|it| it.version);
        return Ok(newest.filter(|it| it.name.starts_with(PREFIX)).map(|it| named(it.name)));
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let stamp = stamped(PREFIX, now.as_millis() as u64);
    let mut candidates = [stamp.clone()].into_iter().chain((2..existing.len() + 2).map(|n| format!("{stamp}-{n}")));
    let free = candidates.find(|candidate| existing.iter().all(|it| it.name != *candidate));
    let snapshot = named(free.context("no name for a snapshot is free")?);
    let request = CreateSnapshots { snapshots: vec![snapshot.clone()], ..Default::default() };
    snapshots::take(meta, &request, timeout).await.context("nothing is restored without a snapshot of the volume")?;
    Ok(Some(snapshot))
}

/// Describes the volume's state. If nothing was written, this undoes its growth.
async fn after_failure(meta: &MetaClient, name: &str, before: &VolumeInfo, safety: Option<&SnapshotName>) -> String {
    let is_untouched = |now: &VolumeInfo| now.job.as_ref().is_none_or(|job| job.by != this_command());
    let Some(now) = meta.volume(name).await.ok().filter(is_untouched) else {
        let undo = safety.map(|it| format!(", or run `levee snapshot rollback {it}`")).unwrap_or_default();
        return format!("volume '{name}' may be incomplete (repeat this command{undo})");
    };
    let mut left = String::new();
    let shrink = ResizeVolume { size: before.size, allow_shrink: true };
    // Another import may have written beyond the former size.
    let is_contended = is_unfinished(before) || is_unfinished(&now);
    if now.size != before.size && (is_contended || meta.resize(name, &shrink).await.is_err()) {
        left += &format!(", but it has grown to {}", show_size(now.size));
    }
    if let Some(safety) = safety.filter(|_| !is_unfinished(before)) {
        left += &format!("; its snapshot {safety} is left");
    }
    format!("volume '{name}' is not restored{left}")
}
