//! `levee snapshot create --freeze`: freezes the file systems of volumes that are mounted on this host.

use crate::cli::Global;
use crate::cluster;
use anyhow::{Context, Result, ensure};
use levee_api_client::MetaClient;
use levee_mount::{Frozen, Volume};
use levee_proto::api::SnapshotName;
use levee_services::map;
use std::collections::BTreeSet;
use std::time::Duration;

/// Freezes none unless all are mounted. Each thaws by itself after `longest`.
pub async fn all(meta: &MetaClient, names: &[SnapshotName], global: &Global, longest: Duration) -> Result<Vec<Frozen>> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can freeze file systems: use sudo");
    let (levee, mut mount_points) = (cluster::program(global, None)?, BTreeSet::new());
    for SnapshotName { volume, .. } in names {
        meta.volume(volume).await?;
        let name = meta.full_name(volume).await?;
        let mounts = if map::is_served(&name, global)? { Volume::lock(&levee, &name)?.mounts()? } else { Vec::new() };
        // A path leads only to its topmost mount.
        let is_visible = |mount: &levee_mount::table::Entry| {
            levee_mount::table::at(&mount.target).is_ok_and(|top| top.is_some_and(|top| top.device == mount.device))
        };
        let mount = mounts.into_iter().find(|mount| is_visible(mount) && mount.target.is_dir());
        let missing =
            || format!("volume '{volume}' is not mounted on this host: run this where it is, or leave out --freeze");
        mount_points.insert(mount.with_context(missing)?.target);
    }
    mount_points.iter().map(|mount_point| Frozen::new(mount_point, longest)).collect()
}
