//! Deletes the backups and snapshots that `levee backup run` no longer needs.

use levee_api_client::MetaClient;
use levee_backup::{Backup, Locked, Owner, Repository, Retention};
use levee_host::leftovers::detach_leftover;
use levee_proto::api::*;
use std::collections::BTreeMap;

/// What the snapshots of `levee backup run VOLUME` are named after.
pub const PREFIX: &str = "backup";

/// The label of the snapshots that the runs into a repository need or will delete.
pub fn base_label(repository: &Repository) -> String {
    format!("{BACKUP_BASE_LABEL}{}", repository.fingerprint())
}

pub fn is_base(snapshot: &SnapshotInfo) -> bool {
    snapshot.labels.keys().any(|key| key.starts_with(BACKUP_BASE_LABEL))
}

/// A schedule called `backup` uses the same names as a run. Without an owner, a name then proves nothing.
async fn is_prefix_shared(meta: &MetaClient, volume: &str) -> anyhow::Result<bool> {
    let volume = meta.full_name(volume).await?;
    for info in meta.schedules().await?.iter().filter(|info| plain_name(&info.schedule.name) == PREFIX) {
        if owner_of(&meta.full_name(&info.schedule.name).await?) == owner_of(&volume) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes this owner's older backups of the same volume that no rule keeps.
pub async fn prune_backups(
    meta: &MetaClient,
    repository: &Repository,
    owner: &Owner,
    keep: &Keep,
    newest: &Backup,
) -> anyhow::Result<()> {
    let prefix = if let Owner::Schedule(name) = owner { plain_name(name) } else { PREFIX };
    let is_ambiguous = prefix == PREFIX && is_prefix_shared(meta, &newest.name).await?;
    let adopts =
        |name: &str| !is_ambiguous && SnapshotName::parse(name).is_some_and(|s| is_stamped(&s.snapshot, prefix));
    for old in
        repository.expired(newest, &Retention { owner, adopts: &adopts, choose: &|times| keep.choose(times) }).await?
    {
        match repository.delete(&old.name).await {
            // A later run deletes it.
            Err(error) if error.is::<Locked>() => {}
            deleted => deleted?,
        }
    }
    Ok(())
}

/// Releases the snapshots of earlier runs into this repository, and deletes those that no other repository needs.
pub async fn prune_snapshots(
    meta: &MetaClient,
    repository: &Repository,
    volume: &str,
    newest: &Backup,
) -> anyhow::Result<()> {
    let (label, is_ambiguous) = (base_label(repository), is_prefix_shared(meta, volume).await?);
    let backups = repository.inventory().await?.backups;
    let is_old = |s: &SnapshotInfo| u64::from(s.version.0) < newest.disk.version && s.state != SnapshotState::Deleting;
    for old in meta.snapshots(Some(volume)).await?.into_iter().filter(is_old) {
        let is_labelled = old.labels.contains_key(&label);
        // The snapshots of 0.2.0 have no label. One without a backup here may be the base of another repository.
        let is_backed_up =
            |it: &Backup| it.disk.is_of_same_volume(&newest.disk) && it.disk.version == u64::from(old.version.0);
        if is_labelled || !is_ambiguous && backups.iter().any(|it| it.owner.is_none() && is_backed_up(it)) {
            release(meta, volume, &old, &label).await?;
        }
    }
    Ok(())
}

/// Deletes a snapshot of the runs with this label, or removes the label if somebody else needs the snapshot.
pub async fn release(meta: &MetaClient, volume: &str, snapshot: &SnapshotInfo, label: &str) -> anyhow::Result<()> {
    let name = SnapshotName { volume: volume.into(), snapshot: snapshot.name.clone() };
    let is_shared = snapshot.labels.keys().any(|key| key.starts_with(BACKUP_BASE_LABEL) && key != label);
    // A user keeps one by renaming or protecting it.
    if !is_shared && is_stamped(&snapshot.name, PREFIX) && !snapshot.protected {
        // A run that was killed may have left it attached.
        if detach_leftover(meta, &name.to_string()).await? {
            meta.delete_snapshot(&name).await?;
        }
    } else if snapshot.labels.contains_key(label) && !snapshot.protected {
        let labels = BTreeMap::from([(label.into(), None)]);
        meta.update_snapshot(&name, &UpdateVolume { labels, ..Default::default() }).await?;
    }
    Ok(())
}
