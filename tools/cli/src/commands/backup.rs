//! `levee backup`: snapshots in a repository, and volumes made of them.

use super::gateway::at_gateway;
use super::lists::shown;
use super::temporary_attach::Borrow;
use super::{backup_restore, backup_run, diff, snapshot};
use crate::cli::{self, Backup as Command, Place};
use crate::client::MetaClient;
use crate::errors::Found;
use crate::output::{Output, local, measure_bytes};
use crate::signals::Signals;
use crate::table::Columns;
use crate::transfer::{self, Job};
use anyhow::{Context, ensure};
use levee_backup::{Backup, Change, Disk, Key, Repository};
use levee_proto::api::{ByteRange, DiffVolume, IMAGE_SNAPSHOT, JobKind, Scope, SnapshotInfo, SnapshotName, VolumeInfo};
use levee_proto::units::show_size;
use serde::Serialize;
use serde_json::json;
use tokio::sync::mpsc::{Sender, channel};

/// Regions, or pieces of them, that may wait between a volume and a repository.
pub const QUEUE: usize = 8;

/// A backup in JSON: its manifest, and the time of its snapshot as all other commands write it.
#[derive(Serialize)]
pub struct Shown<'a> {
    #[serde(flatten)]
    backup: &'a Backup,
    #[serde(with = "levee_proto::api::rfc3339")]
    created_at: u64,
}

impl Shown<'_> {
    pub fn of(backup: &Backup) -> Shown<'_> {
        Shown { backup, created_at: backup.disk.created_ms }
    }
}

pub async fn run(command: &Command, global: &cli::Global, out: &Output) -> anyhow::Result<()> {
    let (connect, scope) = (|| crate::cluster::connect(global), Scope(global.project.as_deref()));
    let full = |names: &[SnapshotName]| -> Vec<SnapshotName> {
        names.iter().map(|name| SnapshotName { volume: scope.full_name(&name.volume), ..name.clone() }).collect()
    };
    match command {
        Command::Init { location, key } => init(location, key, out).await,
        Command::Create { name, as_image, rate, repository, place } => {
            let stored_as = as_image.as_ref().map_or(name.to_string(), |image| format!("{image}@{IMAGE_SNAPSHOT}"));
            let backup = make(&connect()?, &open(repository).await?, name, &stored_as, *rate, place, out).await?;
            out.result(&Shown::of(&backup), || describe(&backup))
        }
        Command::Run { scheduled: true, rate, repository, place, .. } => {
            backup_run::scheduled(&connect()?, repository, *rate, place, out).await
        }
        Command::Run { volumes, keep, rate, repository, place, .. } => {
            backup_run::run(&connect()?, &open(repository).await?, volumes, &keep.rules(), *rate, place, out).await
        }
        Command::List { repository, how } => {
            let repository = open(repository).await?;
            shown(how, async || list(&repository, scope, how, out).await).await
        }
        Command::Preheat(args) => backup_restore::preheat(&connect()?, &open(&args.repository).await?, args, out).await,
        Command::Restore(args) => backup_restore::restore(&connect()?, &open(&args.repository).await?, args, out).await,
        Command::Verify { names, repository } => verify(&open(repository).await?, &full(names), out).await,
        Command::Delete { names, repository } => delete(&open(repository).await?, &full(names), out).await,
        Command::Clean { repository } => clean(&open(repository).await?, out).await,
    }
}

pub async fn open(repository: &cli::Repository) -> anyhow::Result<Repository> {
    open_at(&repository.location, &repository.key).await
}

pub async fn open_at(location: &str, key: &cli::KeyFile) -> anyhow::Result<Repository> {
    Repository::open(location, key.path.as_deref().map(Key::read).transpose()?).await
}

async fn init(location: &str, key_file: &cli::KeyFile, out: &Output) -> anyhow::Result<()> {
    let path = key_file.path.as_deref();
    let is_new = path.is_some_and(|path| !path.exists());
    let key = path.map(|path| if is_new { Key::create(path) } else { Key::read(path) }).transpose()?;
    let created = Repository::create(location, key).await;
    if let (Err(_), Some(path), true) = (&created, path, is_new) {
        // Nothing is encrypted with it.
        let _ = std::fs::remove_file(path);
    }
    created?;
    out.result(&json!({ "repository": location }), || {
        format!("The repository is created; `levee backup create VOLUME@SNAPSHOT --repository {location}` uses it.")
    })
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
    let work = async |gateway| diff::ranges(&gateway, &name.volume, &what).await;
    let (ranges, detached) = at_gateway(meta, &name.volume, place.timeout, &bar, work).await?;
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

async fn list(repository: &Repository, scope: Scope<'_>, how: &cli::Listing, out: &Output) -> anyhow::Result<()> {
    let columns = Columns { always: &["BACKUP", "SIZE", "READ", "ADDED", "SINCE", "TAKEN"], wide: &[] };
    let none = "No backups. `levee backup create VOLUME@SNAPSHOT` creates one.";
    let row = |Shown { backup, .. }: &Shown<'_>| {
        vec![
            backup.name.clone(),
            show_size(backup.disk.size),
            show_size(backup.read),
            show_size(backup.added),
            backup.since.clone().unwrap_or("-".into()),
            local(backup.disk.created_ms),
        ]
    };
    let (mut backups, unreadable) = repository.readable_backups().await?;
    backups.retain(|backup| scope.covers(&backup.name));
    out.list(how, &backups.iter().map(Shown::of).collect::<Vec<_>>(), &columns, row, none)?;
    report_unreadable(&unreadable)
}

/// Fails after the readable backups have been shown.
fn report_unreadable(errors: &[levee_format::Error]) -> anyhow::Result<()> {
    if errors.is_empty() {
        return Ok(());
    }
    let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
    Err(Found::after_document(anyhow::anyhow!(errors.join("; "))))
}

async fn verify(repository: &Repository, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    let (mut backups, mut unreadable) = (vec![], vec![]);
    for name in names {
        backups.push(repository.backup(&name.to_string()).await?);
    }
    if names.is_empty() {
        (backups, unreadable) = repository.readable_backups().await?;
    }
    let bar = out.spinner(format!("reading {} backups", backups.len()));
    let wrong = repository.verify(&backups).await;
    bar.finish_and_clear();
    let mut wrong = wrong?;
    wrong.extend(unreadable.iter().map(ToString::to_string));
    let checked: Vec<&str> = backups.iter().map(|backup| backup.name.as_str()).collect();
    out.result(&json!({ "backups": checked, "wrong": wrong }), || match wrong.as_slice() {
        [] => format!("No data is missing or damaged; backups checked: {}.", backups.len()),
        wrong => wrong.join("\n"),
    })?;
    report_unreadable(&unreadable)?;
    let found = || anyhow::anyhow!("{} objects are missing or damaged", wrong.len());
    if wrong.is_empty() { Ok(()) } else { Err(Found::after_document(found())) }
}

async fn delete(repository: &Repository, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    let loss = names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    out.confirm(async { Ok(format!("This deletes the backups {loss}")) }).await?;
    let mut deleted = vec![];
    for name in names {
        let so_far =
            || format!("deleted before: {}", if deleted.is_empty() { "none".into() } else { deleted.join(", ") });
        repository.delete(&name.to_string()).await.with_context(so_far)?;
        deleted.push(name.to_string());
    }
    out.result(&json!({ "deleted": deleted }), || {
        format!("{} deleted; `levee backup clean` frees their space.", deleted.join(", "))
    })
}

async fn clean(repository: &Repository, out: &Output) -> anyhow::Result<()> {
    let bar = out.spinner("looking for unreferenced data");
    let cleaned = repository.clean().await;
    bar.finish_and_clear();
    let cleaned = cleaned?;
    out.result(&json!({ "objects": cleaned.objects, "bytes": cleaned.bytes }), || {
        format!("{} freed; objects deleted: {}.", show_size(cleaned.bytes), cleaned.objects)
    })
}
