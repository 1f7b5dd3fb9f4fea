//! `levee backup run`: all that a timer has to do for backups.

use super::create::{Options, Shown, describe, make};
use super::open::open;
use super::retention::{PREFIX, base_label, is_base, prune_backups, prune_snapshots, release};
use crate::cli::{self, Place};
use crate::errors::{Found, is_interrupted};
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_api_client::MetaClient;
use levee_backup::{Backup, Owner, Repository};
use levee_host::leftovers::detach_leftover;
use levee_host::signals::Signals;
use levee_host::snapshots;
use levee_proto::api::*;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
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
            Signals::check()?;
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
            Err(e) => {
                failed.push(format!("volume {volume}: {e:#}"));
                if is_interrupted(&e) {
                    break;
                }
            }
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
    let due: Vec<_> = schedules.iter().filter_map(|info| Some((info, info.backups_due()?))).collect();
    let (mut made, mut failed) = (vec![], vec![]);
    let work = async {
        for &(info, run_ms) in &due {
            let done = of_run(meta, repository, (info, run_ms), rate, place, &mut made, out).await;
            let (schedule, must_stop) = (&info.schedule, done.as_ref().is_err_and(is_interrupted));
            let problem = done.err().map(|e| format!("{e:#}"));
            failed.extend(problem.iter().map(|problem| format!("schedule {}: {problem}", schedule.name)));
            let problem = problem.map(|text| text.chars().filter(|c| !c.is_control()).take(MAX_REPORTED).collect());
            let report = BackupReport { run_ms, complete: problem.is_none(), problem };
            if let Err(e) = meta.report_backups(&schedule.name, &report).await {
                failed.push(format!("schedule {}: the result cannot be reported: {e}", schedule.name));
            }
            if must_stop {
                break;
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
async fn keep_reporting(meta: &MetaClient, due: &[(&ScheduleInfo, u64)]) -> Infallible {
    loop {
        tokio::time::sleep(Duration::from_millis(BACKUP_REPORT_MS)).await;
        for &(ScheduleInfo { schedule, .. }, run_ms) in due {
            // The result is reported at the end.
            let _ = meta.report_backups(&schedule.name, &BackupReport { run_ms, complete: false, problem: None }).await;
        }
    }
}

/// Backs up the snapshots of one run, and adds the backups to `made`.
async fn of_run(
    meta: &MetaClient,
    repository: &cli::Repository,
    (info, run_ms): (&ScheduleInfo, u64),
    rate: Option<u64>,
    place: &Place,
    made: &mut Vec<Backup>,
    out: &Output,
) -> anyhow::Result<()> {
    let (repository, cluster) = (open(repository, out).await?, meta.cluster().await?.cluster);
    let schedule = &info.schedule;
    let owner = Owner::Schedule(meta.full_name(&schedule.name).await?);
    let options = Options { owner: Some(owner.clone()), full: false, rate, place };
    let (stamp, mut failed) = (stamped(&schedule.name, run_ms), vec![]);
    let mut snapshots = meta.snapshots(None).await?;
    snapshots.retain(|it| is_stamped(&it.name, &schedule.name) && owner_of(&it.volume) == owner_of(&schedule.name));
    // The cluster itself reports snapshots that it could not take.
    for volume in without_snapshot(schedule, &snapshots, &stamp).into_iter().filter(|_| info.problem.is_none()) {
        let is_skipped = match meta.volume(volume).await {
            Ok(found) => found.replication.is_some_and(|group| group.role == SiteRole::Standby),
            Err(error) => error.is(ProblemKind::NotFound),
        };
        if !is_skipped && !repository.has(&meta.full_name(&format!("{volume}@{stamp}")).await?).await? {
            let advice = format!("`levee schedule run {}` takes a new one", schedule.name);
            failed.push(format!("volume {volume}: its snapshot {stamp} is gone, and has no backup; {advice}"));
        }
    }
    for taken in snapshots.into_iter().filter(|taken| taken.name == stamp) {
        let name = SnapshotName { volume: taken.volume.clone(), snapshot: stamp.clone() };
        let done = async {
            Signals::check()?;
            let text = meta.full_name(&name.to_string()).await?;
            let version = u64::from(taken.version.0);
            if !repository.has(&text).await? {
                snapshots::wait_complete(meta, vec![taken], place.timeout).await?;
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
        match done.await.with_context(|| format!("volume {}", name.volume)) {
            Err(e) if is_interrupted(&e) => return Err(e),
            done => failed.extend(done.err().map(|e| format!("{e:#}"))),
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("; "));
    Ok(())
}

/// The volumes that lack the snapshot of a run. One that a prefix matches may be newer than the run, so it counts only
/// if it has another of the schedule's `snapshots`.
fn without_snapshot<'a>(schedule: &'a Schedule, snapshots: &'a [SnapshotInfo], stamp: &str) -> BTreeSet<&'a str> {
    let is_matched = |volume: &&String| schedule.volumes.iter().any(|entry| Schedule::entry_matches(entry, volume));
    let named = schedule.volumes.iter().filter(|wanted| !wanted.ends_with('*'));
    let matched = snapshots.iter().map(|it| &it.volume).filter(is_matched);
    let mut volumes: BTreeSet<&str> = named.chain(matched).map(String::as_str).collect();
    snapshots.iter().filter(|it| it.name == stamp).for_each(|it| _ = volumes.remove(it.volume.as_str()));
    volumes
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
    let mut is_own = true;
    if let Err(e) = snapshots::take(meta, &request, options.place.timeout).await {
        // One that is there is of a run in this minute, perhaps into another repository, or else a schedule's own.
        let found = meta.snapshot(&name).await.map_err(|_| e)?;
        is_own = is_base(&found) && !found.labels.contains_key(&key);
        if is_own {
            let labels = BTreeMap::from([(key.clone(), Some(value))]);
            meta.update_snapshot(&name, &UpdateVolume { labels, ..Default::default() }).await?;
        }
    }
    let made = make(meta, repository, &name, &name.to_string(), options, out).await;
    if made.is_err()
        && is_own
        && let Ok(taken) = meta.snapshot(&name).await
    {
        // Failed runs would otherwise use up the volume's snapshots, after which no run could succeed. If this fails,
        // the next complete run releases it.
        let _ = release(meta, volume, &taken, &key).await;
    }
    made
}
