//! `levee backup run`: all that a timer has to do for backups.

use super::create::{Shown, describe, make};
use super::open::open;
use crate::cli::{self, Place};
use crate::client::MetaClient;
use crate::commands::lease::detach_leftover;
use crate::commands::snapshot;
use crate::errors::Found;
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_backup::{Backup, Repository};
use levee_proto::api::*;
use serde_json::json;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

/// What its snapshots are named after.
const PREFIX: &str = "backup";
/// Characters of a failure that are reported to the cluster.
const MAX_REPORTED: usize = 250;

/// A volume that fails does not keep the others waiting.
pub async fn run(
    meta: &MetaClient,
    repository: &Repository,
    volumes: &[String],
    keep: &Keep,
    rate: Option<u64>,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let (mut made, mut failed) = (vec![], vec![]);
    for volume in volumes {
        let done = async {
            let backup = one(meta, repository, volume, rate, place, out).await?;
            prune_backups(meta, repository, PREFIX, keep, &backup).await.context("old backups are left")?;
            prune_snapshots(meta, volume, &backup).await.context("old snapshots are left")?;
            Ok::<_, anyhow::Error>(backup)
        };
        match done.await {
            Ok(backup) => made.push(backup),
            Err(e) => failed.push(format!("volume {volume}: {e:#}")),
        }
    }
    conclude(&made, &failed, out)
}

/// Backs up the snapshots of each schedule's last run, unless that is done. Earlier runs are not made up for.
pub async fn scheduled(
    meta: &MetaClient,
    repository: &cli::Repository,
    rate: Option<u64>,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let schedules = meta.schedules().await?;
    let due: Vec<_> = schedules.iter().filter_map(|info| Some((&info.schedule, info.backups_due()?))).collect();
    let (mut made, mut failed) = (vec![], vec![]);
    let work = async {
        for &(schedule, run_ms) in &due {
            let done = of_run(meta, repository, (schedule, run_ms), rate, place, &mut made, out).await;
            let problem = done.err().map(|e| format!("{e:#}"));
            failed.extend(problem.iter().map(|problem| format!("schedule {}: {problem}", schedule.name)));
            let problem = problem.map(|text| text.chars().filter(|c| !c.is_control()).take(MAX_REPORTED).collect());
            let report = BackupReport { run_ms, complete: problem.is_none(), problem };
            if let Err(e) = meta.report_backups(&schedule.name, &report).await {
                failed.push(format!("schedule {}: the result cannot be reported: {e}", schedule.name));
            }
        }
    };
    tokio::select! {
        () = work => {}
        never = keep_reporting(meta, &due) => match never {},
    }
    conclude(&made, &failed, out)
}

/// Tells the cluster that this host is at work, for as long as it is polled.
async fn keep_reporting(meta: &MetaClient, due: &[(&Schedule, u64)]) -> Infallible {
    loop {
        tokio::time::sleep(Duration::from_millis(BACKUP_REPORT_MS)).await;
        for &(schedule, run_ms) in due {
            // The result is reported at the end.
            let _ = meta.report_backups(&schedule.name, &BackupReport { run_ms, complete: false, problem: None }).await;
        }
    }
}

/// Backs up the snapshots of one run, and adds the backups to `made`.
async fn of_run(
    meta: &MetaClient,
    repository: &cli::Repository,
    (schedule, run_ms): (&Schedule, u64),
    rate: Option<u64>,
    place: &Place,
    made: &mut Vec<Backup>,
    out: &Output,
) -> anyhow::Result<()> {
    let (repository, cluster) = (open(repository).await?, meta.cluster().await?.cluster);
    let (stamp, mut failed) = (stamped(&schedule.name, run_ms), vec![]);
    let is_its = |taken: &SnapshotInfo| taken.name == stamp && owner_of(&taken.volume) == owner_of(&schedule.name);
    for taken in meta.snapshots(None).await?.into_iter().filter(is_its) {
        let name = SnapshotName { volume: taken.volume.clone(), snapshot: stamp.clone() };
        let done = async {
            let text = meta.full_name(&name.to_string()).await?;
            if !repository.has(&text).await? {
                snapshot::wait_complete(meta, vec![taken], place.timeout).await?;
                made.push(make(meta, &repository, &name, &text, rate, place, out).await?);
                // An attempt that was killed may have left it attached, and the schedule could not delete it then.
                detach_leftover(meta, &text).await?;
            }
            let newest = repository.backup(&text).await?;
            ensure!(newest.disk.cluster == cluster, "the repository has a backup {text} of another cluster");
            let is_its_own = newest.disk.volume == meta.volume(&name.volume).await?.id.0;
            ensure!(is_its_own, "the repository has a backup {text} of a volume that had this name before");
            prune_backups(meta, &repository, &schedule.name, &schedule.keep, &newest).await
        };
        failed.extend(done.await.err().map(|e| format!("volume {}: {e:#}", name.volume)));
    }
    ensure!(failed.is_empty(), "{}", failed.join("; "));
    Ok(())
}

fn conclude(made: &[Backup], failed: &[String], out: &Output) -> anyhow::Result<()> {
    let shown: Vec<_> = made.iter().map(Shown::of).collect();
    out.result(&json!({ "backups": shown, "failed": failed }), || match made {
        [] => "Nothing was backed up.".into(),
        made => made.iter().map(describe).collect::<Vec<_>>().join("\n"),
    })?;
    match failed {
        [] => Ok(()),
        failed => Err(Found::after_document(anyhow::anyhow!("{}", failed.join("; ")))),
    }
}

async fn one(
    meta: &MetaClient,
    repository: &Repository,
    volume: &str,
    rate: Option<u64>,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Backup> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let name = SnapshotName { volume: volume.into(), snapshot: stamped(PREFIX, now.as_millis() as u64) };
    let request = CreateSnapshots { snapshots: vec![name.clone()], ..Default::default() };
    if let Err(e) = snapshot::take(meta, &request, place.timeout).await {
        // One that is there is left of an attempt in this minute.
        meta.snapshot(&name).await.map_err(|_| e)?;
    }
    make(meta, repository, &name, &name.to_string(), rate, place, out).await
}

/// Deletes the backups of the same volume as `newest` that are named after `prefix`, and that no rule keeps.
/// They include those under its former names, and those of deleted volumes that had its name.
async fn prune_backups(
    meta: &MetaClient,
    repository: &Repository,
    prefix: &str,
    keep: &Keep,
    newest: &Backup,
) -> anyhow::Result<()> {
    let volume = newest.name.split('@').next().unwrap_or_default();
    let is_of_run = |name: &str| SnapshotName::parse(name).is_some_and(|s| is_stamped(&s.snapshot, prefix));
    // Unreadable backups are neither deleted nor counted as kept.
    let (mut backups, _) = repository.readable_backups().await?;
    backups.retain(|b| b.disk.cluster == newest.disk.cluster && is_of_run(&b.name));
    let is_own = |backup: &Backup| backup.disk.volume == newest.disk.volume;
    backups.retain(|b| is_own(b) || SnapshotName::parse(&b.name).is_some_and(|name| name.volume == volume));
    if !backups.iter().all(is_own) {
        let existing: BTreeSet<u64> = meta.volumes().await?.iter().map(|volume| volume.id.0).collect();
        backups.retain(|b| is_own(b) || !existing.contains(&b.disk.volume));
    }
    backups.sort_by_key(|b| std::cmp::Reverse(b.disk.created_ms));
    let times: Vec<u64> = backups.iter().map(|b| b.disk.created_ms).collect();
    for (old, _) in backups.iter().zip(keep.choose(&times)).filter(|(_, kept)| !kept) {
        repository.delete(&old.name).await?;
    }
    Ok(())
}

/// Deletes the snapshots of earlier runs: the next backup does not need them.
async fn prune_snapshots(meta: &MetaClient, volume: &str, newest: &Backup) -> anyhow::Result<()> {
    let is_old = |s: &SnapshotInfo| u64::from(s.version.0) < newest.disk.version && s.state != SnapshotState::Deleting;
    for old in meta.snapshots(Some(volume)).await?.into_iter().filter(is_old) {
        if is_stamped(&old.name, PREFIX) && !old.protected {
            let old = SnapshotName { volume: volume.into(), snapshot: old.name };
            // A run that was killed may have left it attached.
            if detach_leftover(meta, &old.to_string()).await? {
                meta.delete_snapshot(&old).await?;
            }
        }
    }
    Ok(())
}
