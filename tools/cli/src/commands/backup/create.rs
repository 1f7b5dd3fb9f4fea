//! `levee backup create`: copies a snapshot into a repository.

use super::settings::Settings;
use crate::cli::Place;
use crate::output::{Output, shown_on};
use anyhow::ensure;
use levee_api_client::MetaClient;
use levee_backup::{Backup, Change, Disk, Inventory, NewBackup, Owner, Repository, Written};
use levee_host::progress::Update;
use levee_host::signals::Signals;
use levee_host::temporary_attach::Borrow;
use levee_host::{diff, snapshots, transfer};
use levee_proto::api::{ByteRange, DiffVolume, JobKind, SnapshotInfo, SnapshotName, VolumeInfo, volume_uuid};
use levee_proto::units::show_size;
use serde::Serialize;
use tokio::sync::mpsc::{Sender, channel};

/// Regions, or pieces of them, that may wait between a volume and a repository.
pub const QUEUE: usize = 8;

/// A backup in JSON: its manifest, and the time of its snapshot as all other commands write it.
#[derive(Serialize)]
pub struct Shown<'a> {
    #[serde(flatten)]
    pub backup: &'a Backup,
    #[serde(with = "levee_proto::api::rfc3339")]
    created_at: u64,
}

impl Shown<'_> {
    pub fn of(backup: &Backup) -> Shown<'_> {
        Shown { backup, created_at: backup.disk.created_ms }
    }
}

pub fn describe(backup: &Backup) -> String {
    let (size, read, added) = (show_size(backup.disk.size), show_size(backup.read), show_size(backup.added));
    let what = match &backup.since {
        Some(since) => format!("{read} read, the changes since {since}"),
        None => format!("{read} read"),
    };
    format!("Backup {} of {size} is complete: {what}; {added} added to the repository.", backup.name)
}

/// How to make a backup.
#[derive(Clone)]
pub struct Options<'a> {
    pub owner: Option<Owner>,
    /// Use no base, and no object of the repository.
    pub full: bool,
    pub rate: Option<u64>,
    pub place: &'a Place,
}

/// Backs a snapshot up.
pub async fn make(
    meta: &MetaClient,
    repository: &Repository,
    name: &SnapshotName,
    stored_as: &str,
    options: &Options<'_>,
    out: &Output,
) -> anyhow::Result<Backup> {
    let Options { owner, full, rate, place } = options.clone();
    let stored_as = &meta.full_name(stored_as).await?;
    ensure!(!repository.has(stored_as).await?, "the repository has a backup {stored_as} already");
    let snapshot = snapshots::complete(meta, name).await?;
    let volume = meta.volume(&name.volume).await?;
    let encrypted = volume.encryption.is_some();
    ensure!(
        !encrypted || repository.is_encrypted(),
        "volume '{}' is encrypted, and the repository is not: create one with `levee backup init --key-file FILE`",
        volume.name
    );
    let cluster = meta.cluster().await?.cluster;
    let disk = Disk {
        encrypted,
        cluster,
        volume: volume.id.0,
        version: snapshot.version.0.into(),
        size: snapshot.size,
        created_ms: snapshot.created_ms,
        volume_uuid: Some(volume_uuid(cluster, volume.id)),
        snapshot_uuid: snapshot.uuid,
    };
    let (mut since, mut parts) = (None, None);
    let Inventory { backups, unreadable } = if full { Inventory::default() } else { repository.inventory().await? };
    if let Some((base, from)) = base(meta, backups, &volume, &disk).await? {
        parts = repository.widen(&base, &changed(meta, name, &from, &snapshot, place, out).await?).await?;
        since = parts.is_some().then_some(base);
    }
    let settings = serde_json::to_value(Settings::of_volume(meta, &volume).await?)?;
    // `verify` cannot check the objects of an unreadable backup.
    let new = NewBackup { name: stored_as.clone(), disk, owner, settings, rewrite: full || !unreadable.is_empty() };
    let written = store(meta, repository, (&name.to_string(), new), since.as_ref(), (parts, rate), place, out).await?;
    // It was read by name, and the name may have been given to another snapshot meanwhile.
    let is_same = async {
        let (now, of) = (meta.snapshot(name).await?, meta.volume(&name.volume).await?.id);
        let is_same = (of, now.version, now.created_ms) == (volume.id, snapshot.version, snapshot.created_ms);
        ensure!(is_same, "{name} was replaced while it was backed up");
        Ok(())
    };
    if let Err(error) = is_same.await {
        written.abandon().await;
        return Err(error);
    }
    let bar = out.spinner(format!("completing the backup of {name}"));
    let backup = written.commit().await;
    bar.finish_and_clear();
    let backup = backup?;
    if let Err(error) = meta.record_backup(&snapshot).await {
        out.note(&format!("levee: backup {} is complete, but the cluster does not show it: {error}", backup.name));
    }
    Ok(backup)
}

/// The newest backup of an earlier snapshot that is still there, and that snapshot.
async fn base(
    meta: &MetaClient,
    mut backups: Vec<Backup>,
    volume: &VolumeInfo,
    disk: &Disk,
) -> anyhow::Result<Option<(Backup, SnapshotInfo)>> {
    let snapshots = meta.snapshots(Some(&volume.name)).await?;
    backups.retain(|backup| backup.disk.is_of_same_volume(disk) && backup.disk.version < disk.version);
    backups.sort_by_key(|backup| backup.disk.version);
    Ok(backups.into_iter().rev().find_map(|backup| {
        // These are what a snapshot's UUID is derived from, and backups of 0.2.0 have them too.
        let identity = (backup.disk.version, backup.disk.created_ms);
        let snapshot = snapshots.iter().find(|it| (it.version.0.into(), it.created_ms) == identity)?.clone();
        Some((backup, snapshot))
    }))
}

/// What has changed between two snapshots.
async fn changed(
    meta: &MetaClient,
    name: &SnapshotName,
    from: &SnapshotInfo,
    to: &SnapshotInfo,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Vec<std::ops::Range<u64>>> {
    let what = DiffVolume { from: from.version, to: Some(to.version) };
    let bar = out.spinner(format!("comparing {name} with {}", from.name));
    let (ranges, detached) = diff::compare(meta, &name.volume, &what, place.timeout, &shown_on(&bar)).await?;
    detached?;
    Ok(ranges.into_iter().map(|range| range.offset..range.offset + range.length).collect())
}

/// Reads the parts of a snapshot, or all that it holds, into the repository.
async fn store(
    meta: &MetaClient,
    repository: &Repository,
    (name, new): (&str, NewBackup),
    since: Option<&Backup>,
    (parts, rate): (Option<Vec<std::ops::Range<u64>>>, Option<u64>),
    place: &Place,
    out: &Output,
) -> anyhow::Result<Written> {
    let mut signals = Signals::install()?;
    let job = out.job(format!("backing up {name}"));
    let borrow = Borrow::new(meta, name, JobKind::Export, place.into());
    let (sender, changes) = channel(QUEUE);
    let (inner, everything) = (job.clone(), vec![ByteRange { offset: 0, length: new.disk.size }]);
    let parts =
        parts.map(|parts| parts.iter().map(|p| ByteRange { offset: p.start, length: p.end - p.start }).collect());
    let read = borrow.run(&mut signals, &job, move |borrowed| {
        let parts: Vec<ByteRange> = parts.or(borrowed.mapped).unwrap_or(everything);
        inner.begin(parts.iter().map(|part| part.length).sum());
        let sender: Sender<Change> = sender;
        transfer::read_changes(&borrowed.socket, &parts, rate, &sender, &inner)
    });
    let (read, written) = tokio::join!(read, repository.write(new, since, changes));
    job.progress.report(Update::Done);
    // Where writing has failed, reading has come to an early end.
    let written = written?;
    match read {
        Ok(()) => Ok(written),
        Err(e) => {
            written.abandon().await;
            Err(e.context(format!("{name} is not backed up; the next attempt resumes from what was stored")))
        }
    }
}
