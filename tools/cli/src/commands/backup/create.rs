//! `levee backup create`: copies a snapshot into a repository.

use crate::cli::Place;
use crate::client::MetaClient;
use crate::commands::temporary_attach::Borrow;
use crate::commands::{diff, snapshot};
use crate::output::{Output, measure_bytes};
use crate::signals::Signals;
use crate::transfer::{self, Job};
use anyhow::ensure;
use levee_backup::{Backup, Change, Disk, Repository};
use levee_proto::api::{ByteRange, DiffVolume, JobKind, SnapshotInfo, SnapshotName, VolumeInfo};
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

/// Backs a snapshot up.
pub async fn make(
    meta: &MetaClient,
    repository: &Repository,
    name: &SnapshotName,
    stored_as: &str,
    rate: Option<u64>,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Backup> {
    let stored_as = &meta.full_name(stored_as).await?;
    ensure!(!repository.has(stored_as).await?, "the repository has a backup {stored_as} already");
    let snapshot = snapshot::complete(meta, name).await?;
    let volume = meta.volume(&name.volume).await?;
    let encrypted = volume.encryption.is_some();
    ensure!(
        !encrypted || repository.is_encrypted(),
        "volume '{}' is encrypted, and the repository is not: create one with `levee backup init --key-file FILE`",
        volume.name
    );
    let disk = Disk {
        encrypted,
        cluster: meta.cluster().await?.cluster,
        volume: volume.id.0,
        version: snapshot.version.0.into(),
        size: snapshot.size,
        created_ms: snapshot.created_ms,
    };
    let base = base(meta, repository, &volume, &disk).await?;
    let mut parts = None;
    if let Some((since, from)) = &base {
        let changed = changed(meta, name, from, &snapshot, place, out).await?;
        parts = Some(repository.widen(since, &changed).await?);
    }
    let since = base.as_ref().map(|(since, _)| since);
    store(meta, repository, (&name.to_string(), stored_as, disk), since, (parts, rate), place, out).await
}

/// The newest backup of an earlier snapshot that is still there, and that snapshot.
async fn base(
    meta: &MetaClient,
    repository: &Repository,
    volume: &VolumeInfo,
    disk: &Disk,
) -> anyhow::Result<Option<(Backup, SnapshotInfo)>> {
    let snapshots = meta.snapshots(Some(&volume.name)).await?;
    // Any readable backup is a valid base.
    let (mut backups, _) = repository.readable_backups().await?;
    backups.retain(|b| (b.disk.cluster, b.disk.volume) == (disk.cluster, disk.volume) && b.disk.version < disk.version);
    Ok(backups.into_iter().rev().find_map(|backup| {
        let is_its = |snapshot: &&SnapshotInfo| u64::from(snapshot.version.0) == backup.disk.version;
        let snapshot = snapshots.iter().find(is_its)?.clone();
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
    let (ranges, detached) = diff::compare(meta, &name.volume, &what, place.timeout, &bar).await?;
    detached?;
    Ok(ranges.into_iter().map(|range| range.offset..range.offset + range.length).collect())
}

/// Reads the parts of a snapshot, or all that it holds, into the repository.
async fn store(
    meta: &MetaClient,
    repository: &Repository,
    (name, stored_as, disk): (&str, &str, Disk),
    since: Option<&Backup>,
    (parts, rate): (Option<Vec<std::ops::Range<u64>>>, Option<u64>),
    place: &Place,
    out: &Output,
) -> anyhow::Result<Backup> {
    let mut signals = Signals::install()?;
    let title = format!("backing up {name}");
    let job = Job::new(out.spinner(&title), title);
    let borrow = Borrow {
        meta,
        volume: name,
        kind: JobKind::Export,
        goes_on: false,
        node: place.node.as_deref(),
        timeout: place.timeout,
    };
    let (sender, changes) = channel(QUEUE);
    let (inner, everything) = (job.clone(), vec![ByteRange { offset: 0, length: disk.size }]);
    let parts =
        parts.map(|parts| parts.iter().map(|p| ByteRange { offset: p.start, length: p.end - p.start }).collect());
    let read = borrow.run(&mut signals, &job, move |borrowed| {
        let parts: Vec<ByteRange> = parts.or(borrowed.mapped).unwrap_or(everything);
        measure_bytes(&inner.bar, parts.iter().map(|part| part.length).sum());
        let sender: Sender<Change> = sender;
        transfer::read_changes(&borrowed.socket, &parts, rate, &sender, &inner)
    });
    let (read, written) = tokio::join!(read, repository.write(stored_as, disk, since, changes));
    job.bar.finish_and_clear();
    // Where writing has failed, reading has come to an early end.
    let written = written?;
    match read {
        Ok(()) => written.commit().await,
        Err(e) => {
            written.abandon().await;
            Err(e.context(format!("{name} is not backed up; the next attempt resumes from what was stored")))
        }
    }
}
