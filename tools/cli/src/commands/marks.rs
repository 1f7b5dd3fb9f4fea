//! `label`, `protect`, `unprotect`, `failover` and `rename`, of volumes and of snapshots (`VOLUME@NAME`).

use crate::output::Output;
use levee_api_client::MetaClient;
use levee_proto::api::{Rename, ScheduleInfo, SnapshotName, UpdateVolume};
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// The labels as text, or `none`.
pub fn labels(labels: &Labels, none: &str) -> String {
    let labels: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if labels.is_empty() { none.into() } else { labels.join(", ") }
}

/// The column PROTECTED.
pub fn protection(protected: bool) -> String {
    if protected { "yes" } else { "no" }.into()
}

pub async fn label(
    meta: &MetaClient,
    name: &str,
    changes: &[(String, Option<String>)],
    out: &Output,
) -> anyhow::Result<()> {
    let request = UpdateVolume { labels: changes.iter().cloned().collect(), ..UpdateVolume::default() };
    update(meta, name, &request, |what, all| format!("Labels of {what} {name}: {}.", labels(all, "none")), out).await
}

pub async fn protect(meta: &MetaClient, name: &str, protected: bool, out: &Output) -> anyhow::Result<()> {
    let request = UpdateVolume { protected: Some(protected), ..UpdateVolume::default() };
    let state = if protected { "on" } else { "off" };
    update(meta, name, &request, |what, _| format!("Deletion protection of {what} {name} is {state}."), out).await
}

pub async fn failover(meta: &MetaClient, name: &str, policy: &str, out: &Output) -> anyhow::Result<()> {
    let request = UpdateVolume { failover: Some(policy.into()), ..UpdateVolume::default() };
    update(meta, name, &request, |what, _| format!("The failover policy of {what} {name} is '{policy}'."), out).await
}

async fn update(
    meta: &MetaClient,
    name: &str,
    request: &UpdateVolume,
    text: impl FnOnce(&str, &Labels) -> String,
    out: &Output,
) -> anyhow::Result<()> {
    if let Some(name) = SnapshotName::parse(name) {
        let snapshot = meta.update_snapshot(&name, request).await?;
        return out.result(&snapshot, || text("snapshot", &snapshot.labels));
    }
    let volume = meta.update_volume(name, request).await?;
    out.result(&volume, || text("volume", &volume.labels))
}

pub async fn rename(meta: &MetaClient, name: &str, new_name: &str, out: &Output) -> anyhow::Result<()> {
    let request = Rename { name: new_name.into() };
    if let Some(name) = SnapshotName::parse(name) {
        let snapshot = meta.rename_snapshot(&name, &request).await?;
        return out.result(&snapshot, || format!("Snapshot {name} is now {}@{new_name}.", name.volume));
    }
    let volume = meta.rename_volume(name, &request).await?;
    out.result(&volume, || format!("Volume {name} is now {}.", volume.name))?;
    // The rename has succeeded even if this request fails, and `levee doctor` gives the same warning.
    for ScheduleInfo { schedule, uncovered, .. } in meta.schedules().await.unwrap_or_default() {
        if uncovered.contains(&volume.name) {
            let verb = if schedule.backup { "back up" } else { "take snapshots of" };
            out.note(&format!(
                "warning: schedule {0} does not {verb} {1}, because it followed the volume that had this name: run \
                 `levee schedule delete {0}`, and create it again for {1}",
                schedule.name, volume.name
            ));
        }
    }
    Ok(())
}
