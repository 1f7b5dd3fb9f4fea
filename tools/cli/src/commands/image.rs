//! `levee image import`, `import-oci`, `export`, `list` and `delete`; images that `levee backup preheat` makes.
//!
//! An image is a volume with a snapshot named [`IMAGE_SNAPSHOT`] that says what it was made of. Until that snapshot is
//! taken there is just a volume, which is removed if anything goes wrong.

use super::transfer::{self, Target, Transferred};
use crate::cli::{ImageImport, ImportOci, Listing, NewImage, Place, TargetFile};
use crate::output::{Output, local};
use crate::table::Columns;
use anyhow::Context;
use levee_api_client::{ClientError, MetaClient};
use levee_host::job::{Marked, is_disposable};
use levee_host::leftovers::detach_abandoned;
use levee_host::settings::min_copies_for;
use levee_host::signals::Signals;
use levee_host::snapshots;
use levee_host::transfer::Moved;
use levee_image::{Format, Image, OpenOptions};
use levee_proto::api::*;
use levee_proto::units::show_size;
use serde_json::json;
use std::time::Duration;

/// The format of images that hold the files of a container image.
pub const OCI_FORMAT: &str = "oci";

fn snapshot_of(image: &str) -> SnapshotName {
    SnapshotName { volume: image.into(), snapshot: IMAGE_SNAPSHOT.into() }
}

/// The request for one clone of an image.
pub fn clone_of(image: &str, clone: &str) -> CreateClones {
    CreateClones::new(snapshot_of(image), Family::single(clone))
}

pub async fn import(meta: &MetaClient, args: &ImageImport, out: &Output) -> anyhow::Result<()> {
    let (name, min_copies) = (&args.new.name, min_copies_for(args.new.copies, args.new.min_copies)?);
    let image = transfer::open(&args.source, out).await?;
    let (file, format, size) = (image.name().to_owned(), image.format(), transfer::size_for(&image, &args.source)?);
    let (moved, taken) = store(meta, &args.new, size, min_copies, image, format, out).await?;
    let told = Transferred::named(name, &file, format, &moved);
    out.result(&json!({ "image": name, "snapshot": taken, "import": told }), || {
        let (file, amounts) = (&told.file, told.amounts());
        format!("Image {name} holds the disk of {file}: {amounts}; `levee volume create NAME --from {name}` clones it.")
    })
}

pub async fn import_oci(meta: &MetaClient, args: &ImportOci, out: &Output) -> anyhow::Result<()> {
    let (name, min_copies) = (&args.new.name, min_copies_for(args.new.copies, args.new.min_copies)?);
    let refused = || format!("cannot import {}", args.layout.display());
    let source = levee_oci::Image::open(&args.layout, args.reference.as_deref()).with_context(refused)?;
    let bar = out.spinner(format!("unpacking {}", source.digest));
    let unpacked = levee_oci::unpack(&source, args.size);
    bar.finish_and_clear();
    let raw = OpenOptions { format: Some(Format::Raw), allow_backing: false, allow_expansion: false };
    let image = Image::open(&unpacked.with_context(refused)?.path(), raw)?;
    let (moved, taken) = store(meta, &args.new, args.size, min_copies, image, OCI_FORMAT, out).await?;
    out.result(&json!({ "image": name, "digest": source.digest, "snapshot": taken }), || {
        let (digest, data) = (&source.digest, show_size(moved.data));
        format!("Image {name} holds {digest} in {data}; `levee image mount {name} DIRECTORY` mounts it.")
    })
}

async fn store(
    meta: &MetaClient,
    args: &NewImage,
    size: u64,
    min_copies: u8,
    image: Image,
    format: &str,
    out: &Output,
) -> anyhow::Result<(Moved, SnapshotInfo)> {
    let (mut signals, disk_size) = (Signals::install()?, image.size());
    let request = CreateVolume {
        options: VolumeOptions { encrypt: args.encrypt, ..Default::default() },
        ..CreateVolume::new(args.name.clone(), size, args.copies, min_copies)
    };
    let volume = create(meta, &request).await?;
    let filled = async {
        let moved = transfer::fill(meta, &mut signals, image, &volume, true, &args.place, out).await?;
        let made_of = ImageInfo { format: format.into(), disk_size, data: moved.data, crc32c: Some(moved.checksum) };
        let taken = seal(meta, &args.name, made_of, args.place.timeout).await?;
        anyhow::Ok((moved, taken))
    };
    match filled.await {
        Err(error) => Err(remove_half_made(meta, &volume, error).await),
        filled => filled,
    }
}

/// Creates the volume of an image. One that an import of the same name has left half filled makes room.
async fn create(meta: &MetaClient, request: &CreateVolume) -> anyhow::Result<VolumeInfo> {
    let taken = match meta.create_volume(request).await {
        Err(ClientError::Problem(problem)) if problem.kind == ProblemKind::Exists => problem,
        created => return Ok(created?),
    };
    let name = &request.name;
    let there = meta.volume(name).await?;
    if there.unfinished_import().is_none() {
        return Err(ClientError::Problem(taken).into());
    }
    // Refused while that import goes on.
    let _ours = Marked::begin(meta, &there, JobKind::Import).await?;
    detach_abandoned(meta, &there).await?;
    meta.discard_volume(name).await?;
    Ok(meta.create_volume(request).await?)
}

/// Makes an image of a volume that is filled.
pub async fn seal(
    meta: &MetaClient,
    name: &str,
    made_of: ImageInfo,
    timeout: Duration,
) -> anyhow::Result<SnapshotInfo> {
    let request = CreateSnapshots { snapshots: vec![snapshot_of(name)], image: Some(made_of), ..Default::default() };
    let taken = snapshots::take(meta, &request, timeout).await?;
    taken.into_iter().next().with_context(|| format!("no snapshot of volume '{name}' was taken"))
}

/// An image that is not complete is no use to anybody. A snapshot that is taken already is completed by the cluster.
pub async fn remove_half_made(meta: &MetaClient, made: &VolumeInfo, error: anyhow::Error) -> anyhow::Error {
    let name = &made.name;
    let is_ours = meta.volume(name).await.is_ok_and(|there| is_disposable(made, &there));
    if meta.snapshot(&snapshot_of(name)).await.is_ok() || !is_ours {
        return error;
    }
    match meta.discard_volume(name).await {
        Ok(()) => error.context(format!("image '{name}' was not created")),
        Err(_) => error.context(format!("image '{name}' was not created, and its volume '{name}' remains: delete it")),
    }
}

pub async fn export(
    meta: &MetaClient,
    name: &str,
    target: &TargetFile,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let from = snapshot_of(name);
    let info = meta.snapshot(&from).await?;
    anyhow::ensure!(info.image.is_some(), "volume '{name}' has a snapshot {from}, but it is not an image");
    let target = Target::open(target, info.size, out).await?;
    let (file, format, is_stdout) = (target.path.clone(), target.format, target.is_stdout);
    // Whatever became of the volume since: what is exported is the snapshot.
    let clone = format!("{name}-export-{}", std::process::id());
    let request = CreateClones { copies: Some(1), min_copies: Some(1), ..clone_of(name, &clone) };
    let mut signals = Signals::install()?;
    meta.create_clones(&request).await?;
    let exported = transfer::export_volume(meta, &mut signals, (&clone, JobKind::Copy), target, place, out).await;
    let deleted = meta.discard_volume(&clone).await;
    let moved = exported?;
    deleted.with_context(|| format!("the image is exported, but its clone {clone} cannot be deleted"))?;
    let told = Transferred::new(name, &file, format, &moved);
    let text = format!("{} holds the disk of image {name}: {}.", told.file, told.amounts());
    transfer::report_export(&json!({ "image": name, "export": told }), text, is_stdout, out)
}

const COLUMNS: Columns<'_> =
    Columns { always: &["IMAGE", "SIZE", "DATA", "FORMAT", "CLONES", "CREATED"], wide: &["CRC32C"] };

pub async fn list(meta: &MetaClient, how: &Listing, out: &Output) -> anyhow::Result<()> {
    let mut images = meta.snapshots(None).await?;
    images.retain(|snapshot| snapshot.image.is_some());
    images.sort_by(|a, b| a.volume.cmp(&b.volume));
    out.list(how, &images, &COLUMNS, row, "No images. `levee image import FILE NAME` imports one.")
}

fn row(snapshot: &SnapshotInfo) -> Vec<String> {
    let made_of = |tell: fn(&ImageInfo) -> String| snapshot.image.as_ref().map(tell).unwrap_or_default();
    vec![
        snapshot.volume.clone(),
        show_size(snapshot.size),
        made_of(|image| show_size(image.data)),
        made_of(|image| image.format.clone()),
        snapshot.clones.to_string(),
        local(snapshot.created_ms),
        made_of(|image| image.crc32c.map(|crc| format!("{crc:08x}")).unwrap_or_default()),
    ]
}

pub async fn delete(meta: &MetaClient, name: &str, out: &Output) -> anyhow::Result<()> {
    let loss = async {
        let image = meta.volume(name).await?;
        anyhow::ensure!(image.image, "volume '{name}' is not an image: `levee image list` shows them");
        Ok(format!("This deletes image {name} of {}", show_size(image.size)))
    };
    out.confirm(loss).await?;
    let kept = meta.delete_image(name).await?.map_or(0, |image| image.clones);
    out.result(&json!({ "image": name, "deleted": true, "clones": kept }), || match kept {
        0 => format!("Image {name} is deleted."),
        kept => format!("Image {name} is deleted; the data that its {kept} clones need is kept."),
    })
}
