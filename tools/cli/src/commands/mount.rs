//! `levee mount` and `levee unmount`.

use super::image_mount;
use crate::cli::{Global, Mount, Unmount};
use crate::cluster;
use crate::output::Output;
use anyhow::{Result, ensure};
use levee_mount::{Mounted, Options, Volume, mounted_at, table};
use serde_json::json;
use std::path::Path;

pub async fn mount(args: &Mount, global: &Global, out: &Output) -> Result<()> {
    let levee = cluster::program(global, args.node.as_deref())?;
    // The tokens of two projects must not lead to the same mapping.
    let name = cluster::connect(global)?.full_name(&args.volume).await?;
    let flags = args.options.iter().flat_map(|options| options.split(',')).map(String::from).collect();
    let options = Options { file_system: args.fs, read_only: args.read_only, flags };
    let volume = Volume::lock(&levee, &name)?;
    let Mounted { device, file_system, formatted } = volume.mount(&args.directory, &options)?;
    if args.grow {
        volume.grow()?;
    }
    let (path, fs) = (args.directory.to_string_lossy(), file_system.name());
    out.result(&json!({ "name": name, "path": path, "device": device, "fs": fs, "formatted": formatted }), || {
        format!("{name} is mounted at {path} ({fs}{}).", if formatted { ", newly formatted" } else { "" })
    })
}

pub async fn unmount(Unmount { what }: &Unmount, global: &Global, out: &Output) -> Result<()> {
    let (mut levee, path) = (cluster::program(global, None)?, Path::new(what));
    if !what.contains('/') {
        let meta = cluster::connect(global)?;
        let volume = Volume::lock(&levee, &meta.full_name(what).await?)?;
        let mounts = volume.mounts()?;
        ensure!(!mounts.is_empty() || table::at(path)?.is_none(), "if '{what}' is the directory, write ./{what}");
        mounts.iter().rev().try_for_each(|mount| volume.unmount(&mount.target).map(drop))?;
        volume.unmap()?;
    } else if let Some(clone) = image_mount::clone_at(path)? {
        image_mount::unmount(&cluster::connect(global)?, &levee, &clone, path).await?;
    } else if let Some(name) = mounted_at(&levee, path)? {
        // The name is complete already.
        levee.project = None;
        if !Volume::lock(&levee, &name)?.unmount(path)? {
            out.note(&format!("{name} stays mapped, because it has other mounts."));
        }
    }
    out.result(&json!({ "unmounted": what }), || format!("{what} is unmounted."))
}
