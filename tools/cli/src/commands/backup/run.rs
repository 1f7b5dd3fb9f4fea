//! `levee backup run`: all that a timer has to do for backups.

use super::create::{Options, Shown, describe, make};
use super::open::open;
use super::retention::{PREFIX, base_label, is_base, prune_backups, prune_snapshots};
use crate::cli::{self, Place};
use crate::client::MetaClient;
use crate::commands::lease::detach_leftover;
use crate::commands::snapshot;
use crate::errors::Found;
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_backup::{Backup, Owner, Repository};
use levee_proto::api::*;
use serde_json::json;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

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
            let options = Options { owner: Some(Owner::Run), full: false, rate, place };
            let backup = one(meta, repository, volume, &options, out).await?;
            // First, because it recognizes the snapshots of 0.2.0 by their backups.
            let snapshots = prune_snapshots(meta, repository, volume, &backup).await;
            prune_backups(meta, repository, &Owner::Run, keep, &backup).await.context("old backups are left")?;
            snapshots.context("old snapshots are left")?;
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
    let (repository, cluster) = (open(repository, out).await?, meta.cluster().await?.cluster);
    let owner = Owner::Schedule(meta.full_name(&schedule.name).await?);
    let options = Options { owner: Some(owner.clone()), full: false, rate, place };
    let (stamp, mut failed) = (stamped(&schedule.name, run_ms), vec![]);
    let is_its = |taken: &SnapshotInfo| taken.name == stamp && owner_of(&taken.volume) == owner_of(&schedule.name);
    for taken in meta.snapshots(None).await?.into_iter().filter(is_its) {
        let name = SnapshotName { volume: taken.volume.clone(), snapshot: stamp.clone() };
        let done = async {
            let text = meta.full_name(&name.to_string()).await?;
            let version = u64::from(taken.version.0);
            if !repository.has(&text).await? {
                snapshot::wait_complete(meta, vec![taken], place.timeout).await?;
                made.push(make(meta, &repository, &name, &text, &options, out).await?);
                // An attempt that was killed may have left it attached, and the schedule could not delete it then.
                detach_leftover(meta, &text).await?;
            }
            let newest = repository.backup(&text).await?;
            ensure!(newest.disk.cluster == cluster, "the repository has a backup {text} of another cluster");
            let is_its_own = newest.disk.volume == meta.volume(&name.volume).await?.id.0;
            ensure!(is_its_own, "the repository has a backup {text} of a volume that had this name before");
            ensure!(newest.disk.version == version, "the repository has a backup {text} of another snapshot");
            prune_backups(meta, &repository, &owner, &schedule.keep, &newest).await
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
    options: &Options<'_>,
    out: &Output,
) -> anyhow::Result<Backup> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let name = SnapshotName { volume: volume.into(), snapshot: stamped(PREFIX, now.as_millis() as u64) };
    let (key, value) = (base_label(repository), String::from("run"));
    let labels = BTreeMap::from([(key.clone(), value.clone())]);
    let request = CreateSnapshots { snapshots: vec![name.clone()], labels, ..Default::default() };
    if let Err(e) = snapshot::take(meta, &request, options.place.timeout).await {
        // One that is there is of a run in this minute, perhaps into another repository, or else a schedule's own.
        if is_base(&meta.snapshot(&name).await.map_err(|_| e)?) {
            let labels = BTreeMap::from([(key, Some(value))]);
            meta.update_snapshot(&name, &UpdateVolume { labels, ..Default::default() }).await?;
        }
    }
    make(meta, repository, &name, &name.to_string(), options, out).await
}
