//! `levee backup restore --all`: the newest backup of every volume and image, with their projects and types.
//!
//! A volume that fails does not stop the others, and those that exist are left alone, so the command can be repeated.

use super::restore::{self, Plan};
use super::settings::{ProjectSettings, Settings};
use crate::cli::Restore;
use crate::client::MetaClient;
use crate::errors::Found;
use crate::output::Output;
use levee_backup::{Backup, Inventory, Repository};
use levee_proto::api::{Family, IMAGE_SNAPSHOT, JobKind, ProblemKind, Scope, SnapshotName, owner_of};
use serde::Serialize;
use std::collections::BTreeMap;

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
    let Inventory { mut backups, unreadable } = repository.inventory().await?;
    backups.retain(|backup| scope.covers(&backup.name));
    let (chosen, superseded) = newest(backups);
    let unreadable = unreadable.iter().filter(|backup| scope.covers(&backup.name));
    let unreadable: Vec<_> = unreadable.collect();
    let failed = unreadable.iter().map(|backup| format!("{}: {:#}", backup.name, backup.error)).collect();
    let (mut report, mut projects) = (Report { superseded, failed, ..Report::default() }, BTreeMap::new());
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
                anyhow::ensure!(!error.chain().any(|cause| cause.to_string() == "interrupted"), text);
                report.failed.push(text);
            }
        }
    }
    for (project, settings) in projects {
        let applied = settings.apply(meta, &project).await;
        report.failed.extend(applied.err().map(|error| format!("the settings of project {project}: {error:#}")));
    }
    out.result(&report, || describe(&report))?;
    match &report.failed[..] {
        [] => Ok(()),
        failed => Err(Found::after_document(anyhow::anyhow!("not everything is restored: {}", failed.join("; ")))),
    }
}

/// Returns the settings of its project, and false if the volume exists.
async fn restore_one(
    meta: &MetaClient,
    repository: &Repository,
    name: &SnapshotName,
    backup: &Backup,
    args: &Restore,
    out: &Output,
) -> anyhow::Result<(ProjectSettings, bool)> {
    let (settings, volume) = (Settings::of_backup(backup)?, &name.volume);
    settings.create_prerequisites(meta, owner_of(volume)).await?;
    match meta.volume(volume).await {
        Ok(found) if found.job.as_ref().is_some_and(|job| job.kind == JobKind::Import) => {
            anyhow::bail!(
                "volume {volume} is not completely written: unless that is under way, delete it and try again"
            )
        }
        Ok(found) if name.snapshot == IMAGE_SNAPSHOT && !found.image => {
            anyhow::bail!("volume {volume} exists, but is no image: if an interrupted restore left it, delete it")
        }
        Ok(_) => return Ok((settings.project, false)),
        Err(error) if error.is(ProblemKind::NotFound) => {}
        Err(error) => return Err(error.into()),
    }
    let plan = Plan::new(meta, args, &settings, Family::single(volume), out).await?;
    restore::carry_out(meta, repository, backup, plan, args, out).await?.check_complete()?;
    if name.snapshot == IMAGE_SNAPSHOT {
        restore::seal(meta, repository, backup, volume).await?;
    }
    Ok((settings.project, true))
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
