//! `levee backup restore` and `preheat`: volumes and images made of backups.

use super::create::QUEUE;
use crate::cli::{Place, Preheat, Restore};
use crate::client::{MetaClient, wait_for};
use crate::commands::image;
use crate::commands::temporary_attach::Borrow;
use crate::commands::volume::{family, min_copies_for};
use crate::output::Output;
use crate::signals::Signals;
use crate::transfer::{self, Job};
use anyhow::{Context, ensure};
use levee_backup::{Backup, Repository};
use levee_proto::api::{
    CreateClones, CreateVolume, CreatedClones, Family, IMAGE_SNAPSHOT, ImageInfo, JobKind, ProblemKind, RestoreSource,
    SnapshotName, VolumeInfo, VolumeOptions, plain_name,
};
use levee_proto::units::show_size;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::channel;

/// How long the snapshot of an image takes at most: nothing is written to it.
const SEAL_PATIENCE: Duration = Duration::from_secs(60);

pub async fn restore(meta: &MetaClient, repository: &Repository, args: &Restore, out: &Output) -> anyhow::Result<()> {
    let (min_copies, names) = (min_copies_for(args.copies, args.min_copies)?, family(&args.volume, args.count, 1)?);
    if args.lazy {
        return lazily(meta, repository, clones(&args.name, names, args.copies, min_copies), out).await;
    }
    let backup = repository.backup(&meta.full_name(&args.name.to_string()).await?).await?;
    let name = args.volume.as_str();
    let (size, copies) = (backup.disk.size, args.copies);
    let request = CreateVolume {
        name: name.into(),
        size,
        copies,
        min_copies,
        class: None,
        options: VolumeOptions { encrypt: backup.disk.encrypted, ..Default::default() },
    };
    let volume = meta.create_volume(&request).await?;
    if let Err(e) = fill(meta, repository, &backup, &volume, &args.place, out).await {
        let left = meta.discard_volume(name).await.err().map(|_| format!(", and volume {name} is left: delete it"));
        return Err(e.context(format!("{} is not restored{}", backup.name, left.unwrap_or_default())));
    }
    out.result(&json!({ "backup": backup.name, "volume": volume }), || {
        format!("Volume {name} of {} is restored from {}.", show_size(volume.size), backup.name)
    })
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
    let created = begin(meta, repository, request).await?;
    out.result(&created, || told(&created, are_many))
}

async fn begin(meta: &MetaClient, repository: &Repository, mut request: CreateClones) -> anyhow::Result<CreatedClones> {
    let (id, backup) = repository.begin_restore(&meta.full_name(&request.from.to_string()).await?).await?;
    // The cluster only shows this name, and the backup may be of another project.
    request.from.volume = plain_name(&request.from.volume).into();
    let (content, size) = (backup.content()?, backup.disk.size);
    request.options.encrypt |= backup.disk.encrypted;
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
        repository.end_restore(id).await?;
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
    let data = repository.data(&backup).await?;
    let made_of = ImageInfo { format: "backup".into(), disk_size: backup.disk.size, data, crc32c: None };
    let request = clones(&args.name, Family::single(&name), args.copies, min_copies_for(args.copies, None)?);
    begin(meta, repository, request).await?;
    let made = meta.volume(&name).await?;
    if let Err(e) = image::seal(meta, &name, made_of, SEAL_PATIENCE).await {
        return Err(image::remove_half_made(meta, &made, e).await);
    }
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

async fn fill(
    meta: &MetaClient,
    repository: &Repository,
    backup: &Backup,
    volume: &VolumeInfo,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let mut signals = Signals::install()?;
    let title = format!("restoring {}", volume.name);
    let job = Job::new(out.spinner(&title), title);
    let borrow = Borrow {
        meta,
        volume: &volume.name,
        kind: JobKind::Import,
        goes_on: false,
        node: place.node.as_deref(),
        timeout: place.timeout,
    };
    let (sender, pieces) = channel(QUEUE);
    let is_whole = Arc::new(AtomicBool::new(false));
    let (inner, known) = (job.clone(), is_whole.clone());
    let written = borrow.run(&mut signals, &job, move |borrowed| {
        transfer::write_pieces(&borrowed.socket, pieces, &inner)?;
        ensure!(known.load(Ordering::Acquire), "not all of the backup could be read");
        Ok(())
    });
    let read = async {
        // Writing ends only when it is known whether everything was read.
        let last = sender.clone();
        let read = repository.read_backup(backup, sender).await;
        is_whole.store(read.is_ok(), Ordering::Release);
        drop(last);
        read
    };
    let (written, read) = tokio::join!(written, read);
    job.bar.finish_and_clear();
    read.and(written)
}
