//! `levee volume import` and `export`: a whole disk from a file into a volume, and back.

use crate::cli::{FileFormat, Place, SourceFile, TargetFile};
use crate::errors::Usage;
use crate::output::Output;
use anyhow::Context;
use levee_api_client::MetaClient;
use levee_host::progress::Update;
use levee_host::signals::Signals;
use levee_host::temporary_attach::Borrow;
use levee_host::transfer::{self, Moved, PartFile};
use levee_image::{Format, Image, OpenOptions};
use levee_proto::api::{JobKind, VolumeInfo};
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
        Transferred {
            volume,
            file: file.display().to_string(),
            format: format.name(),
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

/// Opens the file of an import.
pub fn open(source: &SourceFile) -> anyhow::Result<Image> {
    let options = OpenOptions {
        format: source.format.map(FileFormat::format),
        allow_backing: source.allow_backing,
        allow_expansion: source.allow_expansion,
    };
    let image = Image::open(&source.file, options)?;
    anyhow::ensure!(image.size() > 0, "{}: the image is empty", source.file.display());
    Ok(image)
}

/// Whether a volume has never held anything.
pub fn is_fresh(volume: &VolumeInfo) -> bool {
    volume.chunks == 0 && volume.parent.is_none()
}

pub async fn import(
    meta: &MetaClient,
    source: &SourceFile,
    name: &str,
    overwrite: bool,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let image = open(source)?;
    let format = image.format();
    let volume = meta.volume(name).await?;
    anyhow::ensure!(
        !volume.image,
        "'{name}' is an image, which is read-only: use `levee image import` with a new name"
    );
    if image.size() > volume.size {
        let (has, needs) = (show_size(volume.size), show_size(image.size()));
        anyhow::bail!("volume '{name}' of {has} is too small: the disk in {} has {needs}", source.file.display());
    }
    let unfinished = volume.job.as_ref().is_some_and(|job| job.kind == JobKind::Import);
    if !is_fresh(&volume) && !overwrite && !unfinished {
        anyhow::bail!("volume '{name}' holds data already; --overwrite replaces all of it");
    }
    if !is_fresh(&volume) && !unfinished {
        out.confirm(async { Ok(format!("This overwrites {}", super::loss::content(&volume))) }).await?;
    }
    let mut signals = Signals::install()?;
    let moved = fill(meta, &mut signals, image, &volume, false, place, out)
        .await
        .with_context(|| format!("volume '{name}' was not imported completely; repeat the import before you use it"))?;
    let told = Transferred::new(name, &source.file, format, &moved);
    out.result(&told, || format!("Volume {name} holds the disk of {}: {}.", told.file, told.amounts()))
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
    let job = out.job(format!("importing {}", volume.name));
    let borrow = Borrow { goes_on, ..Borrow::new(meta, &volume.name, JobKind::Import, place.into()) };
    let (size, inner) = (volume.size, job.clone());
    let outcome = borrow.run(signals, &job, move |borrowed| {
        inner.begin(size);
        transfer::fill(image, &borrowed.socket, borrowed.fresh, &inner)
    });
    let outcome = outcome.await;
    job.progress.report(Update::Done);
    outcome
}

pub async fn export(
    meta: &MetaClient,
    name: &str,
    target: &TargetFile,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let mut signals = Signals::install()?;
    let moved = export_volume(meta, &mut signals, (name, JobKind::Export), target, place, out).await?;
    let told = Transferred::new(name, &target.file, format_of(target)?, &moved);
    out.result(&told, || format!("{} holds the disk of volume {name}: {}.", told.file, told.amounts()))
}

/// The format of a file that is to be written; a name that contradicts it is refused.
pub fn format_of(target: &TargetFile) -> anyhow::Result<Format> {
    let asked = target.format.map(FileFormat::format);
    let foreign = ["vmdk", "vdi", "vhd", "vhdx", "vpc", "qed", "gz", "xz", "zst"];
    let extension = target.file.extension().and_then(|e| e.to_str()).unwrap_or_default().to_ascii_lowercase();
    let file = target.file.display();
    if foreign.contains(&extension.as_str()) && asked.is_none() {
        return Err(Usage(format!(
            "{file}: .{extension} is not a supported format: name it .qcow2 or .raw, or use --format"
        ))
        .into());
    }
    match (asked, Format::of_name(&target.file)) {
        (Some(asked), Some(named)) if asked != named => {
            let (asked, named) = (asked.name(), named.name());
            Err(Usage(format!("{file}: its name says {named} and --format says {asked}: change one of them")).into())
        }
        (asked, named) => Ok(asked.or(named).unwrap_or(Format::Qcow2)),
    }
}

/// Writes the disk of a volume that is not in use to a file.
pub async fn export_volume(
    meta: &MetaClient,
    signals: &mut Signals,
    (name, kind): (&str, JobKind),
    target: &TargetFile,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Moved> {
    let format = format_of(target)?;
    let volume = meta.volume(name).await?;
    let (part, file) = PartFile::create(&target.file, target.overwrite)?;
    let job = out.job(format!("exporting {name}"));
    let borrow = Borrow::new(meta, name, kind, place.into());
    let (size, inner, path) = (volume.size, job.clone(), target.file.clone());
    let outcome = borrow.run(signals, &job, move |borrowed| {
        inner.begin(size);
        transfer::drain(&borrowed.socket, borrowed.mapped, (file, &path), format, &inner)
    });
    let outcome = outcome.await;
    job.progress.report(Update::Done);
    let moved = outcome.with_context(|| format!("{} was not written", target.file.display()))?;
    part.keep()?;
    Ok(moved)
}
