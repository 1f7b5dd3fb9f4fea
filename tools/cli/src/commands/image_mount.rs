//! `levee image mount`: root file systems for containers.
//!
//! Each is an overlay on one read-only mount for the whole host, so all share the page cache. That mount is of a clone,
//! because only one node at a time can serve a snapshot. The overlays have the clone's name as their source: the mount
//! table tells when the last one has gone.

use super::image::{OCI_FORMAT, clone_of};
use crate::cli::{Global, ImageMount};
use crate::cluster;
use crate::output::Output;
use anyhow::{Context, Result, ensure};
use levee_api_client::MetaClient;
use levee_format::NEWER;
use levee_host::nodes::local_node;
use levee_host::ownership::Ownership;
use levee_mount::{FileSystem, Levee, Options, Volume, create_private, table};
use levee_oci::{CONFIG, MAX_DOCUMENT, MOUNT_POINTS, ROOTFS};
use levee_proto::api::{ProblemKind, Scope, VolumeInfo, project_of};
use nix::mount::MsFlags;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

const SOURCE_PREFIX: &str = "levee:";

fn base_of(clone: &str) -> PathBuf {
    Path::new("/run/levee-images").join(clone)
}

fn clone_below(mount: table::Entry) -> Option<String> {
    mount.source.strip_prefix(SOURCE_PREFIX).filter(|_| mount.file_system == "overlay").map(String::from)
}

/// The clone whose image is mounted at a path.
pub fn clone_at(target: &Path) -> Result<Option<String>> {
    Ok(table::at(target)?.and_then(clone_below))
}

pub async fn mount(meta: &MetaClient, args: &ImageMount, global: &Global, out: &Output) -> Result<()> {
    let name = meta.full_name(&args.image).await?;
    let (image, node) = (meta.volume(&name).await?, local_node(meta, args.node.as_deref()).await?);
    // The id tells an image from an earlier one of the same name, which containers may still use.
    let clone = Scope(project_of(&name)).full_name(&format!("oci-{}-{node}", image.id));
    let (levee, base) = (cluster::program(global, Some(&node))?, base_of(&clone));
    let volume = Volume::lock(&levee, &clone)?;
    if table::at(&base)?.is_none() {
        create_clone(meta, &image, &clone).await?;
    }
    let flags = vec!["nodev".into(), "nosuid".into()];
    let options = Options { file_system: Some(FileSystem::Ext4), read_only: true, flags };
    let mounted = volume.mount(&base, &options).and_then(|_| {
        let config = inspect(&base)
            .with_context(|| format!("image '{name}' was {NEWER}, or is not an intact container image"))?;
        overlay(&clone, &args.directory, args.layer.as_deref(), out).map(|()| config)
    });
    if mounted.is_err() {
        // The first error is the one to tell.
        let _ = release_if_unused(meta, &volume, &clone).await;
    }
    let (config, path) = (mounted?, args.directory.to_string_lossy());
    out.result(&json!({ "image": name, "path": path, "volume": clone, "config": config }), || {
        format!("Image {name} is mounted at {path}{}.", if args.layer.is_some() { "" } else { ", read-only" })
    })
}

pub async fn unmount(meta: &MetaClient, levee: &Levee, clone: &str, target: &Path) -> Result<()> {
    let volume = Volume::lock(levee, clone)?;
    let target = &table::at(target)?.map_or(target.into(), |mount| mount.target);
    table::unmount(target)?;
    // A copy of the overlay would keep the image's device busy.
    table::drop_copies(target)?;
    release_if_unused(meta, &volume, clone).await.with_context(|| {
        format!("{} is unmounted, but its volume remains: run `levee unmount {clone}` later", target.display())
    })
}

async fn create_clone(meta: &MetaClient, image: &VolumeInfo, clone: &str) -> Result<()> {
    let request = clone_of(&image.name, clone);
    let is_oci = image.image && meta.snapshot(&request.from).await?.image.is_some_and(|of| of.format == OCI_FORMAT);
    ensure!(is_oci, "'{}' is not a container image: `levee image import-oci` imports one", image.name);
    match meta.create_clones(&request).await {
        // It is left from before a crash of this host.
        Err(error) if error.is(ProblemKind::Exists) => {
            let found = meta.volume(clone).await?;
            let is_pristine = found.chunks == 0 && found.parent.is_some_and(|parent| parent.id == image.id);
            ensure!(is_pristine, "volume '{clone}' has a name that this command needs: rename or delete it");
            Ok(())
        }
        created => Ok(created.map(drop)?),
    }
}

async fn release_if_unused(meta: &MetaClient, volume: &Volume<'_>, clone: &str) -> Result<()> {
    let is_used = table::entries()?.into_iter().filter_map(clone_below).any(|used| used == clone);
    if !is_used {
        ensure!(volume.unmount(&base_of(clone))?, "a container still uses it");
        // It is missing if the clone could not be mapped.
        let _ = fs::remove_dir(base_of(clone));
        Ownership::of(&meta.volume(clone).await?).release(meta, clone).await?;
        meta.discard_volume(clone).await?;
    }
    Ok(())
}

/// Returns the configuration for runtimes. Any volume can be declared an image, so links to the host are ruled out.
fn inspect(base: &Path) -> Result<Value> {
    let entry = |name| base.join(name).symlink_metadata();
    let has_config = entry(CONFIG).is_ok_and(|file| file.is_file() && file.len() <= MAX_DOCUMENT);
    ensure!(has_config && entry(ROOTFS)?.is_dir() && entry(MOUNT_POINTS)?.is_dir(), "it has unexpected files");
    let document: Value = serde_json::from_slice(&fs::read(base.join(CONFIG))?)?;
    Ok(document["config"].clone())
}

fn overlay(clone: &str, target: &Path, layer: Option<&Path>, out: &Output) -> Result<()> {
    let (source, base, shown) = (format!("{SOURCE_PREFIX}{clone}"), base_of(clone), target.display());
    if let Some(mount) = table::at(target)? {
        ensure!(mount.source == source && mount.read_only == layer.is_none(), "{shown} has another mount: unmount it");
        return Ok(());
    }
    let (mut flags, root) = (MsFlags::MS_NODEV, base.join(ROOTFS));
    let mut options = format!("lowerdir={}:{}", escaped(&root)?, escaped(&base.join(MOUNT_POINTS))?);
    let mut hint = "";
    if let Some(layer) = layer {
        // The given directory may be open to everybody.
        let layer = &layer.join("overlay");
        prepare_layer(layer, &root).with_context(|| format!("cannot create the layer {}", layer.display()))?;
        // With an index, hard links survive writes, and the kernel refuses the wrong layer.
        options += &format!(",index=on,upperdir={0}/upper,workdir={0}/work", escaped(&layer.canonicalize()?)?);
        hint = " (the layer must not be in use, belong to another image, or be on an overlay)";
    } else {
        flags |= MsFlags::MS_RDONLY;
    }
    create_private(target).with_context(|| format!("cannot create the directory {shown}"))?;
    if !is_private(&target.canonicalize()?) {
        out.note(&format!("Other users can reach {shown}, so set-user-ID bits and file capabilities are ignored."));
        flags |= MsFlags::MS_NOSUID;
    }
    nix::mount::mount(Some(&*source), target, Some("overlay"), flags, Some(&*options))
        .with_context(|| format!("cannot mount an overlay at {shown}{hint}"))
}

/// The container's root directory has the owner and the mode of the upper directory.
fn prepare_layer(layer: &Path, root: &Path) -> std::io::Result<()> {
    let (upper, work, root) = (layer.join("upper"), layer.join("work"), root.metadata()?);
    if !work.exists() {
        create_private(&upper)?;
        chown(&upper, Some(root.uid()), Some(root.gid()))?;
        fs::set_permissions(&upper, root.permissions())?;
    }
    create_private(&work)
}

/// Whether only root can get there. The mode of the mount point itself is hidden by the mount.
fn is_private(target: &Path) -> bool {
    target.ancestors().skip(1).flat_map(Path::metadata).any(|dir| dir.uid() == 0 && dir.mode() & 0o011 == 0)
}

fn escaped(path: &Path) -> Result<String> {
    let text = path.to_str().with_context(|| format!("the path {path:?} is not UTF-8"))?;
    Ok(text.replace('\\', r"\\").replace(',', r"\,").replace(':', r"\:"))
}
