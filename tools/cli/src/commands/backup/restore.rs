//! `levee backup restore` and `preheat`: volumes and images made of backups.

use super::create::QUEUE;
use super::plan::{Plan, volume_type};
use super::settings::{Settings, is_missing_project};
use crate::cli::{Preheat, Restore};
use crate::commands::volume::family;
use crate::commands::{image, room};
use crate::errors::{Found, Usage, kind};
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_api_client::{ClientError, MetaClient, wait_for};
use levee_backup::{BLOCK, Backup, BegunRestore, OnDamage, Piece, Repository};
use levee_host::job::is_disposable;
use levee_host::progress::Update;
use levee_host::settings::min_copies_for;
use levee_host::signals::Signals;
use levee_host::temporary_attach::{Borrow, Borrowed};
use levee_host::transfer::{self, Difference, Job, Overwrite};
use levee_image::data_runs;
use levee_proto::api::*;
use levee_proto::units::show_size;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{Receiver, channel};

/// How long the snapshot of an image takes at most: nothing is written to it.
const SEAL_PATIENCE: Duration = Duration::from_secs(60);

pub enum Restored {
    Lazily(CreatedClones),
    /// With the ranges that are zeros in place of lost data.
    Fully(Box<VolumeInfo>, Vec<ByteRange>),
}

impl Restored {
    pub fn check_complete(&self) -> anyhow::Result<()> {
        let Restored::Fully(volume, missing) = self else { return Ok(()) };
        let lost = show_size(missing.iter().map(|range| range.length).sum());
        ensure!(missing.is_empty(), "volume {} has zeros in place of {lost} that the backup has lost", volume.name);
        Ok(())
    }
}

pub async fn restore(meta: &MetaClient, repository: &Repository, args: &Restore, out: &Output) -> anyhow::Result<()> {
    let (Some(name), Some(volume)) = (&args.name, &args.volume) else {
        return Err(Usage("name a backup and a volume, or use --all".into()).into());
    };
    let names = family(volume, args.count, args.first)?;
    min_copies_for(args.copies.or(args.same_settings.then_some(u8::MAX)), args.min_copies)?;
    let backup = repository.backup(&meta.full_name(&name.to_string()).await?).await?;
    let settings = Settings::of_backup(&backup)?;
    let project = owner_of(&backup.name);
    let is_its_project = owner_of(&meta.full_name(volume).await?) == project;
    let is_new_project = is_its_project && is_missing_project(meta, project).await?;
    if is_new_project {
        settings.create_prerequisites(meta, project).await?;
        out.note(&format!("levee: project {project} is created with the settings in the backup"));
    }
    let plan = Plan::new(meta, args, (&backup.name, &settings), names, out).await?;
    let restored = carry_out(meta, repository, &backup, plan, args, out).await.map_err(|error| {
        match args.count.is_none() && kind(&error) == "exists" {
            true => error.context(format!("{} is not restored (--overwrite restores into a volume)", backup.name)),
            false => error,
        }
    })?;
    if is_new_project {
        let applied = settings.project.apply(meta, project, out).await;
        applied.with_context(|| format!("{volume} is restored, but not the settings of its project"))?;
    }
    match &restored {
        Restored::Lazily(created) => out.result(created, || told(created, args.count.is_some()))?,
        Restored::Fully(info, missing) => {
            out.result(&json!({ "backup": backup.name, "volume": info, "missing": missing }), || {
                let done = format!("Volume {volume} of {} is restored from {}", show_size(info.size), backup.name);
                except_for(done, missing)
            })?;
        }
    }
    restored.check_complete().map_err(Found::after_document)
}

/// Completes a sentence with the ranges that are lost.
pub fn except_for(done: String, missing: &[ByteRange]) -> String {
    let ranges: String = missing.iter().map(|it| format!("\n{} {}", it.offset, it.length)).collect();
    if missing.is_empty() { done + "." } else { format!("{done}, except for (offset, length):{ranges}") }
}

pub async fn carry_out(
    meta: &MetaClient,
    repository: &Repository,
    backup: &Backup,
    plan: Plan,
    args: &Restore,
    out: &Output,
) -> anyhow::Result<Restored> {
    let Plan { names, copies, min_copies, class, mut options, limits, identity } = plan;
    let (size, all_names) = (args.size.unwrap_or(backup.disk.size), names.clone());
    ensure!(size >= backup.disk.size, "--size is below the {} of backup {}", show_size(backup.disk.size), backup.name);
    let restored = if args.lazy {
        let from = SnapshotName::parse(&backup.name).context("the backup's name is not valid")?;
        let request = CreateClones { size: args.size, options, ..clones(&from, names, copies, min_copies) };
        let created = begin(meta, repository, request, out).await?;
        set_identity(meta, &all_names.name, identity, out).await;
        Restored::Lazily(created)
    } else {
        // A protected volume could not be discarded after a failure.
        let (name, protected) = (names.name, std::mem::take(&mut options.protected));
        options.encrypt |= backup.disk.encrypted;
        let request = CreateVolume { name: name.clone(), size, copies: Some(copies), min_copies, class, options };
        let mut volume = meta.create_volume(&request).await?;
        volume = set_identity(meta, &name, identity, out).await.unwrap_or(volume);
        let filled = async {
            check_room(meta, repository, backup, room::adding(&volume, backup.disk.size)).await?;
            fill(meta, repository, backup, &volume, args, out).await
        };
        let missing = match filled.await {
            Ok(missing) => missing,
            Err(e) => {
                let left =
                    discard(meta, &volume).await.err().map(|_| format!(", and volume {name} is left: delete it"));
                let hint = if levee_backup::is_lost(&e) { " (--partial restores what is left)" } else { "" };
                return Err(e.context(format!("{} is not restored{hint}{}", backup.name, left.unwrap_or_default())));
            }
        };
        if protected {
            volume = meta.update_volume(&name, &UpdateVolume { protected: Some(true), ..Default::default() }).await?;
        }
        Restored::Fully(Box::new(volume), missing)
    };
    for name in all_names.names().filter(|_| limits != IoPolicy::default()) {
        meta.set_volume_qos(&name, &limits).await.with_context(|| format!("{name} is restored, but not its limits"))?;
    }
    Ok(restored)
}

/// Refuses a backup whose data does not fit. `write` has the size of its disk.
async fn check_room(
    meta: &MetaClient,
    repository: &Repository,
    backup: &Backup,
    write: BulkWrite,
) -> anyhow::Result<()> {
    if !room::fits(meta, &write).await? {
        // Damaged maps are for the restore to report, or to skip.
        let bytes = repository.data(backup).await.unwrap_or(BLOCK as u64);
        meta.check_bulk_write(&BulkWrite { bytes, ..write }).await?;
    }
    Ok(())
}

async fn set_identity(
    meta: &MetaClient,
    name: &str,
    identity: Option<Box<DiskIdentity>>,
    out: &Output,
) -> Option<VolumeInfo> {
    let updated = meta.update_volume(name, &UpdateVolume { identity: Some(identity?), ..Default::default() }).await;
    updated.inspect_err(|error| out.note(&format!("levee: {name} has a new serial number and WWID: {error}"))).ok()
}

/// Deletes the volume of a failed restore. A user who gave up waiting may have reused the name or the volume.
async fn discard(meta: &MetaClient, created: &VolumeInfo) -> Result<(), ClientError> {
    match meta.volume(&created.name).await {
        Ok(now) if is_disposable(created, &now) => meta.discard_volume(&created.name).await,
        Err(error) if !error.is(ProblemKind::NotFound) => Err(error),
        _ => Ok(()),
    }
}

fn clones(from: &SnapshotName, names: Family, copies: u8, min_copies: u8) -> CreateClones {
    let (copies, min_copies) = (Some(copies), Some(min_copies));
    CreateClones {
        from: from.clone(),
        names,
        size: None,
        copies,
        min_copies,
        restore: None,
        options: Default::default(),
    }
}

/// Creates volumes from the backup that the request names. Storage daemons restore them while they are in use.
pub async fn lazily(
    meta: &MetaClient,
    repository: &Repository,
    request: CreateClones,
    out: &Output,
) -> anyhow::Result<()> {
    let are_many = request.names.count.is_some();
    let created = begin(meta, repository, with_type(meta, repository, request, out).await?, out).await?;
    out.result(&created, || told(&created, are_many))
}

/// Gives the request the backup's volume type, unless it has one.
async fn with_type(
    meta: &MetaClient,
    repository: &Repository,
    mut request: CreateClones,
    out: &Output,
) -> anyhow::Result<CreateClones> {
    if request.options.volume_type.is_none() {
        let stored = Settings::of_backup(&repository.backup(&meta.full_name(&request.from.to_string()).await?).await?)?;
        request.options.volume_type = volume_type(meta, &stored, &request.names.name, out).await?;
    }
    Ok(request)
}

async fn begin(
    meta: &MetaClient,
    repository: &Repository,
    mut request: CreateClones,
    out: &Output,
) -> anyhow::Result<CreatedClones> {
    let name = meta.full_name(&request.from.to_string()).await?;
    let BegunRestore { id, backup, unrecorded } = repository.begin_restore(&name).await?;
    if let Some(error) = unrecorded {
        out.note(&format!("levee: keep backup {name} until the restore is complete; it cannot be recorded: {error:#}"));
    }
    // The cluster only shows this name, and the backup may be of another project.
    request.from.volume = plain_name(&request.from.volume).into();
    let (content, size) = (backup.content()?, backup.disk.size);
    request.options.encrypt |= backup.disk.encrypted;
    let copies = request.copies.unwrap_or(DEFAULT_COPIES);
    let write = BulkWrite { bytes: size, copies, content: Some(content.clone()), ..BulkWrite::default() };
    if let Err(error) = check_room(meta, repository, &backup, write).await {
        // It expires otherwise.
        let _ = repository.end_restore(id).await;
        return Err(error.context(format!("{name} is not restored")));
    }
    request.restore = Some(RestoreSource { repository: repository.address(), id, content, size });
    let created = meta.create_clones(&request).await;
    // Whether it took effect is not always known. The repository forgets by itself what nobody goes on with.
    let refusals = [
        ProblemKind::Exists,
        ProblemKind::Invalid,
        ProblemKind::NoSpace,
        ProblemKind::OverQuota,
        ProblemKind::Forbidden,
    ];
    let is_needless = match &created {
        Ok(created) => created.restore != Some(id),
        Err(e) => refusals.iter().any(|kind| e.is(*kind)),
    };
    if is_needless {
        // It expires otherwise.
        let _ = repository.end_restore(id).await;
    }
    Ok(created?)
}

fn told(created: &CreatedClones, are_many: bool) -> String {
    let CreatedClones { count, first, last, size, .. } = created;
    let size = show_size(*size);
    match are_many {
        false => {
            format!(
                "Volume {first} of {size} can be used while it is restored: `levee volume attach {first}` serves it."
            )
        }
        true => format!("{count} volumes of {size}, {first} to {last}, can be used while they are restored."),
    }
}

pub async fn preheat(meta: &MetaClient, repository: &Repository, args: &Preheat, out: &Output) -> anyhow::Result<()> {
    let SnapshotName { volume, snapshot } = &args.name;
    let backup = repository.backup(&meta.full_name(&args.name.to_string()).await?).await?;
    let name = args.image.clone().unwrap_or_else(|| match snapshot == IMAGE_SNAPSHOT {
        true => volume.clone(),
        false => format!("{volume}-{snapshot}"),
    });
    let copies = args.copies.unwrap_or(super::facilities::Disks::of(meta).await?.default_copies());
    let request = clones(&args.name, Family::single(&name), copies, min_copies_for(copies, None)?);
    begin(meta, repository, with_type(meta, repository, request, out).await?, out).await?;
    seal(meta, repository, &backup, &name).await?;
    if args.wait {
        let bar = out.spinner("fetching the backup");
        let fetched = wait_for(args.timeout, async || {
            let is_there = meta.volume(&name).await?.restoring.is_none();
            Ok::<_, anyhow::Error>(is_there.then_some(()))
        });
        let fetched = fetched.await;
        bar.finish_and_clear();
        fetched?
            .with_context(|| format!("image {name} is not fetched yet; the cluster continues in the background"))?;
    }
    out.result(&json!({ "image": name, "backup": backup.name, "fetched": args.wait }), || {
        let state = if args.wait { "is in the cluster" } else { "is being fetched, and can be used" };
        format!("Image {name} {state}: `levee volume create NAME --from {name}` clones it.")
    })
}

/// Makes an image of a volume that was just created from a backup.
pub async fn seal(meta: &MetaClient, repository: &Repository, backup: &Backup, name: &str) -> anyhow::Result<()> {
    let made = meta.volume(name).await?;
    let sealed = async {
        let data = repository.data(backup).await?;
        let made_of = ImageInfo { format: "backup".into(), disk_size: backup.disk.size, data, crc32c: None };
        image::seal(meta, name, made_of, SEAL_PATIENCE).await
    };
    match sealed.await {
        Ok(_) => Ok(()),
        Err(e) => Err(image::remove_half_made(meta, &made, e).await),
    }
}

/// Returns the ranges that were skipped.
pub async fn fill(
    meta: &MetaClient,
    repository: &Repository,
    backup: &Backup,
    volume: &VolumeInfo,
    args: &Restore,
    out: &Output,
) -> anyhow::Result<Vec<ByteRange>> {
    let job = out.job(format!("restoring {}", volume.name));
    let borrow = Borrow { needs_map: args.overwrite, ..Borrow::to_overwrite(meta, volume, (&args.place).into()) };
    let (inner, overwrite) = (job.clone(), args.overwrite);
    let write = move |borrowed: Borrowed, pieces, check: &CheckWhole| match overwrite {
        true => replace(borrowed.overwrite(&inner)?, pieces, check, &inner).map(drop),
        false => transfer::write_pieces(&borrowed.socket, pieces, &inner).and_then(|()| check()),
    };
    Ok(read_into(repository, backup, &borrow, args, &job, write).await?.1)
}

/// What an overwrite of the volume with the backup would change.
pub async fn compare(
    meta: &MetaClient,
    repository: &Repository,
    backup: &Backup,
    volume: &VolumeInfo,
    args: &Restore,
    out: &Output,
) -> anyhow::Result<Difference> {
    let job = out.job(format!("checking the room for {}", volume.name));
    let (borrow, inner) = (room::to_compare(meta, volume, &args.place), job.clone());
    let count = move |borrowed: Borrowed, pieces, check: &CheckWhole| {
        replace(borrowed.overwrite(&inner)?.dry_run(), pieces, check, &inner)
    };
    Ok(read_into(repository, backup, &borrow, args, &job, count).await?.0)
}

/// Fails if the pieces have ended early.
type CheckWhole = dyn Fn() -> anyhow::Result<()>;

/// Passes the backup's pieces to `work`. Returns its result, and the ranges that were skipped.
async fn read_into<T: Send + 'static>(
    repository: &Repository,
    backup: &Backup,
    borrow: &Borrow<'_>,
    args: &Restore,
    job: &Job,
    work: impl FnOnce(Borrowed, Receiver<Piece>, &CheckWhole) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<(T, Vec<ByteRange>)> {
    let mut signals = Signals::install()?;
    let (on_damage, overwrite) = (if args.partial { OnDamage::Skip } else { OnDamage::Fail }, args.overwrite);
    let (sender, pieces) = channel(QUEUE);
    let is_whole = Arc::new(AtomicBool::new(false));
    let known = is_whole.clone();
    let written = borrow.run(&mut signals, job, move |borrowed| {
        let check = move || known.load(Ordering::Acquire).then_some(()).context("not all of the backup could be read");
        work(borrowed, pieces, &check)
    });
    let read = async {
        // Writing ends only when it is known whether everything was read.
        let last = sender.clone();
        let read = match overwrite {
            true => repository.read_in_order(backup, on_damage, sender).await,
            false => repository.read_backup(backup, on_damage, sender).await,
        };
        is_whole.store(read.is_ok(), Ordering::Release);
        drop(last);
        read
    };
    let (written, read) = tokio::join!(written, read);
    job.progress.report(Update::Done);
    let missing = read?;
    written.map(|done| (done, missing.into_iter().map(ByteRange::from).collect()))
}

/// Gives the target ascending pieces, and zeros everywhere else.
fn replace(
    mut target: Overwrite,
    mut pieces: Receiver<Piece>,
    check_whole: &CheckWhole,
    job: &Job,
) -> anyhow::Result<Difference> {
    job.begin(target.capacity());
    loop {
        let next =
            if target.is_idle() { pieces.blocking_recv().ok_or(TryRecvError::Disconnected) } else { pieces.try_recv() };
        match next {
            Ok(Piece { offset, bytes }) => {
                for run in data_runs(&bytes, BLOCK) {
                    target.put(offset + run.start as u64, &bytes[run])?;
                }
                job.progress.report(Update::Position(offset + bytes.len() as u64));
            }
            Err(TryRecvError::Empty) => target.turn()?,
            Err(TryRecvError::Disconnected) => break,
        }
    }
    check_whole()?;
    target.finish()
}
