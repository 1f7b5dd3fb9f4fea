//! `levee volume import` and `export`: a whole disk from a file into a volume, and back.

mod http;
mod source;
mod target;

pub use source::open;
pub use target::{Target, format_of};

use super::room;
use crate::cli::{Place, SourceFile, VolumeExport, VolumeImport};
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_api_client::MetaClient;
use levee_host::job::{is_disposable, this_command};
use levee_host::progress::Update;
use levee_host::settings::min_copies_for;
use levee_host::signals::Signals;
use levee_host::temporary_attach::{Borrow, Borrowed};
use levee_host::transfer::{self, Difference, Moved};
use levee_image::{Format, Image};
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{CreateVolume, JobKind, ProblemKind, VolumeInfo, VolumeOptions};
use levee_proto::units::show_size;
use serde::Serialize;
use std::path::Path;

/// What is told about a transfer.
#[derive(Debug, Serialize)]
pub struct Transferred<'a> {
    pub volume: &'a str,
    pub file: String,
    pub format: &'static str,
    /// Bytes of the disk.
    pub size: u64,
    /// Bytes that were not zero.
    pub data: u64,
    /// CRC-32C of the whole disk, in hexadecimal digits.
    pub crc32c: String,
}

impl<'a> Transferred<'a> {
    pub fn new(volume: &'a str, file: &Path, format: Format, moved: &Moved) -> Transferred<'a> {
        Transferred::named(volume, file, format.name(), moved)
    }

    /// The same for any format that can be read.
    pub fn named(volume: &'a str, file: &Path, format: &'static str, moved: &Moved) -> Transferred<'a> {
        Transferred {
            volume,
            file: file.display().to_string(),
            format,
            size: moved.size,
            data: moved.data,
            crc32c: format!("{:08x}", moved.checksum),
        }
    }

    /// Of what a person is told, the part that is the same whatever was done.
    pub fn amounts(&self) -> String {
        let (size, data) = (show_size(self.size), show_size(self.data));
        format!("{size}, of which {data} hold data ({}, crc32c {})", self.format, self.crc32c)
    }
}

#[derive(Serialize)]
struct Imported<'a> {
    #[serde(flatten)]
    told: &'a Transferred<'a>,
    /// The volume did not exist before.
    created: bool,
}

/// The size of a volume that is created for an image.
pub fn size_for(image: &Image, source: &SourceFile) -> anyhow::Result<u64> {
    let (file, has) = (image.name().display(), image.size());
    let size = source.size.unwrap_or(has);
    ensure!(has <= size, "the disk in {file} has {has} bytes, more than the {size} bytes of --size");
    Ok(size.next_multiple_of(BLOCK_SIZE as u64))
}

pub async fn import(meta: &MetaClient, args: &VolumeImport, out: &Output) -> anyhow::Result<()> {
    let VolumeImport { source, volume: name, new, place, .. } = args;
    // An existing volume may have more copies than the default.
    new.copies.map(|copies| min_copies_for(copies, new.min_copies)).transpose()?;
    let image = open(source, out).await?;
    let (file, format, is_stream) = (image.name().to_owned(), image.format(), image.is_stream());
    let size = size_for(&image, source)?;
    let existing = match meta.volume(name).await {
        Err(error) if error.is(ProblemKind::NotFound) => None,
        found => Some(found?),
    };
    if let Some(volume) = &existing {
        check_settings(volume, args)?;
        check_overwrite(volume, size, args.overwrite, out).await?;
    }
    let (mut signals, created) = (Signals::install()?, existing.is_none());
    let volume = match existing {
        Some(volume) => volume,
        None => meta.create_volume(&new_volume(args, size)?).await?,
    };
    let moved = match fill(meta, &mut signals, image, &volume, false, place, out).await {
        Ok(moved) => moved,
        Err(error) => return Err(clean_up(meta, &volume, created, is_stream, error).await),
    };
    let told = Transferred::named(name, &file, format, &moved);
    out.result(&Imported { told: &told, created }, || {
        let how = if created { "is created, and holds" } else { "holds" };
        format!("Volume {name} {how} the disk of {}: {}.", told.file, told.amounts())
    })
}

fn new_volume(args: &VolumeImport, size: u64) -> anyhow::Result<CreateVolume> {
    let (new, copies) = (&args.new, args.new.copies);
    Ok(CreateVolume {
        class: new.class.map(Into::into),
        options: VolumeOptions { encrypt: new.encrypt, volume_type: new.volume_type.clone(), ..Default::default() },
        ..CreateVolume::new(args.volume.clone(), size, copies, min_copies_for(copies, new.min_copies)?)
    })
}

/// Options that match are accepted, so that an interrupted command can be repeated.
fn check_settings(volume: &VolumeInfo, args: &VolumeImport) -> anyhow::Result<()> {
    let (name, new) = (&args.volume, &args.new);
    ensure!(!volume.image, "'{name}' is an image, which is read-only: use `levee image import` with a new name");
    let volume_type = volume.qos.as_ref().and_then(|qos| qos.volume_type.as_ref());
    for (option, differs) in [
        ("--encrypt", new.encrypt && volume.encryption.is_none()),
        ("--copies", new.copies.is_some_and(|copies| copies != volume.copies)),
        ("--min-copies", new.min_copies.is_some_and(|copies| copies != volume.min_copies)),
        ("--class", new.class.is_some_and(|class| Some(class.into()) != volume.class)),
        ("--type", new.volume_type.is_some() && new.volume_type.as_ref() != volume_type),
    ] {
        ensure!(!differs, "volume '{name}' exists, and does not match {option}: omit that, or choose a new name");
    }
    Ok(())
}

async fn check_overwrite(volume: &VolumeInfo, size: u64, overwrite: bool, out: &Output) -> anyhow::Result<()> {
    let (name, has) = (&volume.name, volume.size);
    ensure!(
        size <= has,
        "volume '{name}' is too small: it has {has} bytes, and the disk needs {size}; `levee volume resize {name} \
         --size {}K` enlarges it",
        size >> 10
    );
    if volume.is_fresh() || volume.unfinished_import().is_some() {
        return Ok(());
    }
    ensure!(overwrite, "volume '{name}' holds data already; --overwrite replaces all of it");
    out.confirm(async { Ok(format!("This overwrites {}", super::loss::content(volume))) }).await
}

/// Removes the volume if the failed import has created it, and says what is left. What a stream has delivered is kept,
/// because it may not be repeatable.
async fn clean_up(
    meta: &MetaClient,
    volume: &VolumeInfo,
    created: bool,
    is_stream: bool,
    error: anyhow::Error,
) -> anyhow::Error {
    let name = &volume.name;
    let incomplete = format!("volume '{name}' was not imported completely; repeat the import before you use it");
    let now = match meta.volume(name).await {
        Ok(now) if now.id == volume.id => now,
        Ok(_) => return error,
        Err(_) => return error.context(incomplete),
    };
    // Another command may have taken the name's volume meanwhile.
    let is_ours = now.job.as_ref().is_some_and(|job| job.by == this_command());
    if created && is_disposable(volume, &now) && !(is_ours && is_stream) && meta.discard_volume(name).await.is_ok() {
        return error.context(format!("volume '{name}' was not created"));
    }
    if is_ours { error.context(incomplete) } else { error }
}

/// Fills a volume that is not in use. `goes_on`: it counts as unfinished until something else is done.
pub async fn fill(
    meta: &MetaClient,
    signals: &mut Signals,
    image: Image,
    volume: &VolumeInfo,
    goes_on: bool,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Moved> {
    let (image, volume) = check_room(meta, signals, image, volume, place, out).await?;
    let job = out.job(format!("importing {}", volume.name));
    let (borrow, inner) = (Borrow { goes_on, ..Borrow::to_overwrite(meta, &volume, place.into()) }, job.clone());
    let outcome = borrow.run(signals, &job, move |borrowed| transfer::fill(image, borrowed.overwrite(&inner)?, &inner));
    let outcome = outcome.await;
    job.progress.report(Update::Done);
    outcome
}

/// Refuses an image whose data does not fit. Returns image and volume ready for the import.
async fn check_room(
    meta: &MetaClient,
    signals: &mut Signals,
    image: Image,
    volume: &VolumeInfo,
    place: &Place,
    out: &Output,
) -> anyhow::Result<(Image, VolumeInfo)> {
    if room::fits(meta, &room::adding(volume, image.size())).await? {
        return Ok((image, volume.clone()));
    }
    if image.is_stream() {
        // Its data cannot be counted. The import pauses if that turns out to be too much.
        let first_block = Difference { replaced: BLOCK_SIZE as u64, ..Difference::default() };
        meta.check_bulk_write(&room::overwriting(volume, first_block)).await?;
        return Ok((image, volume.clone()));
    }
    let job = out.job(format!("checking the room for {}", volume.name));
    let (borrow, inner) = (room::to_compare(meta, volume, place), job.clone());
    let compare = move |borrowed: Borrowed| transfer::compare(image, borrowed.overwrite(&inner)?, &inner);
    let compared = borrow.run(signals, &job, compare).await;
    job.progress.report(Update::Done);
    let (image, difference) = compared?;
    meta.check_bulk_write(&room::overwriting(volume, difference)).await?;
    Ok((image, room::after_comparison(meta, volume).await?))
}

pub async fn export(meta: &MetaClient, args: &VolumeExport, out: &Output) -> anyhow::Result<()> {
    let VolumeExport { volume: name, target, place } = args;
    format_of(target)?;
    let target = Target::open(target, meta.volume(name).await?.size, out).await?;
    let (file, format, is_stdout) = (target.path.clone(), target.format, target.is_stdout);
    let mut signals = Signals::install()?;
    let moved = export_volume(meta, &mut signals, (name, JobKind::Export), target, place, out).await?;
    let told = Transferred::new(name, &file, format, &moved);
    report_export(&told, format!("{} holds the disk of volume {name}: {}.", told.file, told.amounts()), is_stdout, out)
}

/// If standard output has carried the disk, the result goes to standard error.
pub fn report_export(document: &impl Serialize, text: String, is_stdout: bool, out: &Output) -> anyhow::Result<()> {
    if is_stdout {
        out.note(&text);
        return Ok(());
    }
    out.result(document, || text)
}

/// Writes the disk of a volume that is not in use.
pub async fn export_volume(
    meta: &MetaClient,
    signals: &mut Signals,
    (name, kind): (&str, JobKind),
    target: Target,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Moved> {
    let (size, failure) = (target.size, target.failure());
    let (part, create) = target.begin()?;
    let job = out.job(format!("exporting {name}"));
    let (borrow, inner) = (Borrow::new(meta, name, kind, place.into()), job.clone());
    let outcome = borrow.run(signals, &job, move |borrowed| {
        inner.begin(size);
        transfer::drain(&borrowed.socket, borrowed.mapped, create, &inner)
    });
    let outcome = outcome.await;
    job.progress.report(Update::Done);
    let moved = outcome.context(failure)?;
    part.map(|part| part.keep()).transpose()?;
    Ok(moved)
}
