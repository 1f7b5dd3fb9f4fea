//! Mounts a snapshot by way of a hidden clone.
//!
//! A snapshot of a mounted file system has its latest changes only in the journal. Replaying that needs a writable
//! device, even for a read-only mount. Each node has one clone for each snapshot, which ends with its last mount.

use crate::attachment::is_connected;
use crate::nodes::{self, is_here, local_node};
use crate::ownership::Ownership;
use anyhow::{Result, ensure};
use levee_api_client::MetaClient;
use levee_mount::{Levee, Mapping, Volume};
use levee_proto::api::*;

/// The label with the name of the snapshot's volume. [`MOUNT_CLONE_LABEL`] has that of the snapshot.
const VOLUME_LABEL: &str = "levee.mounted-volume";
const PREFIX: &str = "mount-";

/// Whether services list the volume to their clients.
pub fn is_visible(volume: &VolumeInfo) -> bool {
    !volume.image && !volume.read_only && !is_mount_clone(volume)
}

fn is_mount_clone(volume: &VolumeInfo) -> bool {
    volume.labels.contains_key(MOUNT_CLONE_LABEL)
}

/// Whether a mapping may be that of such a clone. Other volumes can be unmounted without asking the cluster.
pub fn may_be_clone(name: &str) -> bool {
    plain_name(name).starts_with(PREFIX)
}

/// The full name of the clone. Numbers tell the snapshot from an earlier one of the same name.
pub async fn clone_name(meta: &MetaClient, snapshot: &SnapshotName, node: Option<&str>) -> Result<String> {
    let (volume, version) = (meta.volume(&snapshot.volume).await?, meta.snapshot(snapshot).await?.version);
    let name = local_node(meta, node).await?;
    let node = nodes::find(meta, &name).await?.id;
    Ok(Scope(project_of(&snapshot.volume)).full_name(&format!("{PREFIX}{}-{version}-{node}", volume.id)))
}

/// The caller holds the clone's lock.
pub async fn create(meta: &MetaClient, from: &SnapshotName, clone: &str) -> Result<()> {
    let labels = [(MOUNT_CLONE_LABEL, from.snapshot.as_str()), (VOLUME_LABEL, plain_name(&from.volume))];
    let options = VolumeOptions {
        labels: labels.map(|(key, value)| (key.into(), value.into())).into(),
        ..VolumeOptions::default()
    };
    match meta.volume(clone).await {
        Ok(found) => ensure!(is_mount_clone(&found), "volume '{clone}' has the name that it needs"),
        Err(error) if error.is(ProblemKind::NotFound) => {
            let (from, names) = (from.clone(), Family::single(clone));
            let request =
                CreateClones { from, names, size: None, copies: None, min_copies: None, restore: None, options };
            meta.create_clones(&request).await?;
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Deletes a volume that is not mapped any more, if it is such a clone. The caller holds its lock.
pub async fn discard(meta: &MetaClient, name: &str) -> Result<()> {
    match meta.volume(name).await {
        Ok(volume) if is_mount_clone(&volume) => {
            Ownership::of(&volume).release(meta, name).await?;
            Ok(meta.discard_volume(name).await?)
        }
        Err(error) if !error.is(ProblemKind::NotFound) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Unmaps and deletes this host's clones of a snapshot, and those that a crash has left. Returns whether it had any.
pub async fn release(
    meta: &MetaClient,
    levee: &Levee,
    snapshot: &SnapshotName,
    unmap: impl Fn(&Volume) -> Result<()>,
) -> Result<bool> {
    let mut had_any = false;
    for clone in meta.volumes().await?.iter().filter(|clone| is_clone_of(clone, snapshot)) {
        let name = meta.full_name(&clone.name).await?;
        if project_of(&name) != project_of(&snapshot.volume) {
            continue;
        }
        let volume = Volume::lock(levee, &name)?;
        if Mapping::find(levee, &name)?.is_some() || is_leftover_here(meta, clone).await? {
            unmap(&volume)?;
            discard(meta, &name).await?;
            had_any = true;
        }
    }
    Ok(had_any)
}

/// The parent follows a rename. The label names a volume that has been deleted.
fn is_clone_of(clone: &VolumeInfo, snapshot: &SnapshotName) -> bool {
    clone.parent.as_ref().filter(|_| is_mount_clone(clone)).is_some_and(|parent| {
        let volume = parent.volume.as_ref().or(clone.labels.get(VOLUME_LABEL));
        parent.snapshot == snapshot.snapshot && volume.is_some_and(|it| plain_name(it) == plain_name(&snapshot.volume))
    })
}

/// Whether it is such a clone, and in use. One that a crash has left must be seen: it keeps its snapshot's data.
pub fn is_hidden(volume: &VolumeInfo) -> bool {
    is_mount_clone(volume) && is_connected(volume)
}

async fn is_leftover_here(meta: &MetaClient, clone: &VolumeInfo) -> Result<bool> {
    let is_own = |node: &NodeInfo| clone.name.ends_with(&format!("-{}", node.id)) && is_here(node);
    Ok(!is_connected(clone) && meta.nodes().await?.iter().any(is_own))
}
