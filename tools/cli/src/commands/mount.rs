//! `levee mount` and `levee unmount`.

use super::image_mount;
use crate::cli::{Global, Mount, Unmount};
use crate::cluster;
use crate::output::Output;
use anyhow::{Context, Result, ensure};
use levee_api_client::MetaClient;
use levee_host::snapshot_mount;
use levee_mount::{Levee, Mapping, Mounted, Options, Volume, mounted_at, table};
use levee_proto::api::SnapshotName;
use serde_json::json;
use std::path::Path;

pub async fn mount(args: &Mount, global: &Global, out: &Output) -> Result<()> {
    let (levee, meta) = (cluster::program(global, args.node.as_deref())?, cluster::connect(global)?);
    // The tokens of two projects must not lead to the same mapping.
    let name = meta.full_name(&args.volume).await?;
    // A partitioned disk is usually a guest's, whose programs and device files must give no rights on this host.
    let flags = args.partition.map(|_| "nosuid,nodev").into_iter().chain(args.options.as_deref());
    let flags = flags.flat_map(|options| options.split(',')).map(String::from).collect();
    let snapshot = SnapshotName::parse(&name);
    let options = Options { file_system: args.fs, read_only: args.read_only || snapshot.is_some(), flags };
    let Mounted { device, file_system, formatted, not_grown } = match snapshot {
        Some(snapshot) => mount_snapshot(&meta, &levee, &snapshot, args, &options, out).await?,
        None => {
            let volume = Volume::lock(&levee, &name)?;
            let mounted = volume.mount_part(args.partition, &args.directory, &options)?;
            if args.grow {
                volume.grow()?;
            }
            mounted
        }
    };
    if let Some(why) = not_grown {
        out.note(&format!("levee: warning: the file system of '{name}' keeps its old size: {why}"));
    }
    let (path, fs) = (args.directory.to_string_lossy(), file_system.name());
    let mut document = json!({ "name": name, "path": path, "device": device, "fs": fs, "formatted": formatted });
    let mut what = name;
    if let Some(number) = args.partition {
        (document["partition"], what) = (number.into(), format!("Partition {number} of {what}"));
    }
    out.result(&document, || {
        format!("{what} is mounted at {path} ({fs}{}).", if formatted { ", newly formatted" } else { "" })
    })
}

/// Files must stay readable when no clone can be created, as on a full cluster.
async fn mount_snapshot(
    meta: &MetaClient,
    levee: &Levee,
    snapshot: &SnapshotName,
    Mount { directory: target, partition, .. }: &Mount,
    options: &Options,
    out: &Output,
) -> Result<Mounted> {
    let (name, present) = (snapshot.to_string(), mounted_at(levee, target)?);
    let why = if present.as_ref() == Some(&name) {
        anyhow::anyhow!("it was mounted without one")
    } else {
        let clone = snapshot_mount::clone_name(meta, snapshot, levee.node.as_deref()).await?;
        let volume = Volume::lock(levee, &clone)?;
        let created = snapshot_mount::create(meta, snapshot, &clone).await;
        let error = match created.and_then(|()| volume.mount_part(*partition, target, options)) {
            Ok(mounted) => return Ok(mounted),
            Err(error) => error,
        };
        if Mapping::find(levee, &clone)?.is_none() {
            // The first error is the one to report.
            let _ = snapshot_mount::discard(meta, &clone).await;
        }
        error
    };
    let mounted = Volume::lock(levee, &name)?.mount_part(*partition, target, options)?;
    out.note(&format!(
        "levee: warning: the journal of {name} is not replayed, so recent files may be missing. That needs a clone: \
         {why:#}"
    ));
    Ok(mounted)
}

pub async fn unmount(Unmount { what }: &Unmount, global: &Global, out: &Output) -> Result<()> {
    let (mut levee, path) = (cluster::program(global, None)?, Path::new(what));
    if !what.contains('/') {
        let meta = cluster::connect(global)?;
        let name = meta.full_name(what).await?;
        if let Some(snapshot) = SnapshotName::parse(&name) {
            snapshot_mount::release(&meta, &levee, &snapshot, |clone| clone.unmount_all()).await?;
        }
        let volume = Volume::lock(&levee, &name)?;
        let is_meant = !volume.mounts()?.is_empty() || table::at(path)?.is_none();
        ensure!(is_meant, "if '{what}' is the directory, write ./{what}");
        volume.unmount_all()?;
        discard_if_clone(global, &name).await?;
    } else if let Some(clone) = image_mount::clone_at(path)? {
        image_mount::unmount(&cluster::connect(global)?, &levee, &clone, path).await?;
    } else if let Some(name) = mounted_at(&levee, path)? {
        // The name is complete already.
        levee.project = None;
        let volume = Volume::lock(&levee, &name)?;
        match volume.unmount(path)? {
            true => discard_if_clone(global, &name).await?,
            false => out.note(&format!("{name} stays mapped, because it has other mounts.")),
        }
    }
    out.result(&json!({ "unmounted": what }), || format!("{what} is unmounted."))
}

async fn discard_if_clone(global: &Global, name: &str) -> Result<()> {
    if !snapshot_mount::may_be_clone(name) {
        return Ok(());
    }
    let discarded = snapshot_mount::discard(&cluster::connect(global)?, name).await;
    discarded.with_context(|| format!("it is unmounted, but its clone remains: run `levee unmount {name}` later"))
}
