//! `levee backup restore --all`: the newest backup of every volume and image, with their projects and types.
//!
//! A volume that fails does not stop the others, and those that exist are left alone, so the command can be repeated.
//! A volume has a label from its creation until it is complete, so a repetition recognizes what an interruption left.

use super::plan::Plan;
use super::restore;
use super::settings::{ProjectSettings, Settings, UNFINISHED_LABEL, create_types};
use crate::cli::Restore;
use crate::errors::{Found, is_interrupted};
use crate::output::Output;
use anyhow::Context;
use levee_api_client::MetaClient;
use levee_backup::{Backup, Inventory, Repository};
use levee_host::signals::Signals;
use levee_proto::api::*;
use serde::Serialize;
use std::collections::BTreeMap;

/// Values of [`UNFINISHED_LABEL`].
const LACKS_DATA: &str = "data";
const LACKS_SETTINGS: &str = "settings";

#[derive(Default, Serialize)]
struct Report {
    /// Names of backups.
    restored: Vec<String>,
    /// Their volumes exist already.
    existing: Vec<String>,
    /// A newer backup of another volume has the same volume name.
    superseded: Vec<String>,
    failed: Vec<String>,
}

pub async fn restore_all(
    meta: &MetaClient,
    repository: &Repository,
    args: &Restore,
    out: &Output,
) -> anyhow::Result<()> {
    let project = meta.own_project().await?;
    let scope = Scope(project.as_deref());
    let (Inventory { mut backups, unreadable }, doubt) = repository.readable_inventory().await?;
    let doubt = doubt.map(|error| format!("{error:#}"));
    doubt.iter().for_each(|doubt| out.note(&format!("levee: warning: {doubt}")));
    backups.retain(|backup| scope.covers(&backup.name));
    let (chosen, superseded) = newest(backups);
    let unreadable = unreadable.iter().filter(|backup| scope.covers(&backup.name));
    let unreadable: Vec<_> = unreadable.collect();
    let failed = unreadable.iter().map(|backup| format!("{}: {:#}", backup.name, backup.error)).chain(doubt).collect();
    let (mut report, mut projects) = (Report { superseded, failed, ..Report::default() }, BTreeMap::new());
    create_types(meta, chosen.iter().map(|(_, backup)| backup)).await;
    for (name, backup) in chosen {
        // A repetition would take a volume with older data for done.
        if unreadable.iter().any(|it| SnapshotName::parse(&it.name).is_some_and(|it| it.volume == name.volume)) {
            let (name, volume) = (&backup.name, &name.volume);
            report.failed.push(format!("{name} may not be the newest backup of {volume}: restore it by its name"));
            continue;
        }
        match restore_one(meta, repository, &name, &backup, args, out).await {
            Ok((settings, is_new)) => {
                // An earlier run may have ended before it applied them.
                projects.insert(owner_of(&name.volume).to_string(), settings);
                if is_new { &mut report.restored } else { &mut report.existing }.push(backup.name);
            }
            Err(error) => {
                let text = format!("{}: {error:#}", backup.name);
                // Otherwise each volume would need a signal of its own.
                anyhow::ensure!(!is_interrupted(&error), text);
                report.failed.push(text);
            }
        }
    }
    for (project, settings) in projects {
        let applied = settings.apply(meta, &project, out).await;
        report.failed.extend(applied.err().map(|error| format!("the settings of project {project}: {error:#}")));
    }
    out.result(&report, || describe(&report))?;
    match &report.failed[..] {
        [] => Ok(()),
        failed => Err(Found::after_document(anyhow::anyhow!("not everything is restored: {}", failed.join("; ")))),
    }
}

/// Returns the settings of its project, and false if the volume was complete before.
async fn restore_one(
    meta: &MetaClient,
    repository: &Repository,
    name: &SnapshotName,
    backup: &Backup,
    args: &Restore,
    out: &Output,
) -> anyhow::Result<(ProjectSettings, bool)> {
    Signals::check()?;
    let (settings, volume) = (Settings::of_backup(backup)?, &name.volume);
    settings.create_prerequisites(meta, owner_of(volume)).await?;
    let found = match meta.volume(volume).await {
        Err(error) if error.is(ProblemKind::NotFound) => None,
        found => Some(found?),
    };
    let is_image = name.snapshot == IMAGE_SNAPSHOT;
    if let Some(found) = &found
        && !lacks_settings(found, is_image)?
    {
        return Ok((settings.project, false));
    }
    let mut plan = Plan::new(meta, args, (&backup.name, &settings), Family::single(volume), out).await?;
    let missing = if args.lazy { LACKS_SETTINGS } else { LACKS_DATA };
    let (mut update, limits) = plan.defer([(UNFINISHED_LABEL.into(), missing.into())].into());
    let mut complete = Ok(());
    if found.is_none() {
        complete = restore::carry_out(meta, repository, backup, plan, args, out).await?.check_complete();
        if complete.is_ok() && !args.lazy {
            let labels = [(UNFINISHED_LABEL.into(), Some(LACKS_SETTINGS.into()))].into();
            meta.update_volume(volume, &UpdateVolume { labels, ..Default::default() }).await?;
        }
    }
    if is_image && complete.is_ok() && !found.is_some_and(|found| found.image) {
        restore::seal(meta, repository, backup, volume).await?;
    }
    if limits != IoPolicy::default() {
        meta.set_volume_qos(volume, &limits).await.context("it is restored, but not its settings")?;
    }
    update.labels.insert(UNFINISHED_LABEL.into(), None);
    meta.update_volume(volume, &update).await.context("it is restored, but not its settings")?;
    complete.map(|()| (settings.project, true))
}

/// Whether an earlier run has restored only the data of an existing volume. Fails if the volume is unusable.
fn lacks_settings(found: &VolumeInfo, is_image: bool) -> anyhow::Result<bool> {
    let (volume, missing) = (&found.name, found.labels.get(UNFINISHED_LABEL).map(String::as_str));
    anyhow::ensure!(
        missing != Some(LACKS_DATA) && found.unfinished_import().is_none(),
        "volume {volume} is not completely written: unless that is under way, delete it and try again"
    );
    anyhow::ensure!(
        missing.is_some() || found.image || !is_image,
        "volume {volume} exists, but is no image: if an interrupted restore left it, delete it"
    );
    Ok(missing.is_some())
}

/// The backups to restore, oldest first, and the names of those that would be but for a newer namesake.
fn newest(backups: Vec<Backup>) -> (Vec<(SnapshotName, Backup)>, Vec<String>) {
    let mut named: Vec<_> = backups.into_iter().filter_map(|it| Some((SnapshotName::parse(&it.name)?, it))).collect();
    // A renamed volume comes back once, under its last name. An image may be made of any volume's snapshot.
    named.sort_by_key(|(_, backup)| backup.disk.version);
    let key = |name: &SnapshotName, backup: &Backup| {
        (backup.disk.cluster, backup.disk.volume, (name.snapshot == IMAGE_SNAPSHOT).then(|| name.volume.clone()))
    };
    let by_volume: BTreeMap<_, _> = named.into_iter().map(|(name, it)| (key(&name, &it), (name, it))).collect();
    let mut chosen: Vec<_> = by_volume.into_values().collect();
    chosen.sort_by_key(|(_, backup)| backup.disk.created_ms);
    let last: BTreeMap<_, _> = chosen.iter().map(|(name, it)| (name.volume.clone(), it.name.clone())).collect();
    let (chosen, superseded): (Vec<_>, Vec<_>) =
        chosen.into_iter().partition(|(name, it)| last[&name.volume] == it.name);
    (chosen, superseded.into_iter().map(|(_, backup)| backup.name).collect())
}

fn describe(report: &Report) -> String {
    let parts = [
        ("Restored", &report.restored),
        ("Skipped, because their volumes exist", &report.existing),
        ("Skipped, because a newer backup of another volume has the name", &report.superseded),
    ];
    let lines = parts.iter().filter(|(_, names)| !names.is_empty());
    let lines: Vec<String> = lines.map(|(what, names)| format!("{what}: {}.", names.join(", "))).collect();
    if lines.is_empty() { "Nothing was restored.".into() } else { lines.join("\n") }
}
