//! Takes snapshots, and waits until they are complete.

use crate::limits::SNAPSHOT_WAIT;
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{CreateSnapshots, SnapshotInfo, SnapshotName, SnapshotState};
use std::time::Duration;

/// Takes them, and waits until all are complete.
pub async fn take(
    meta: &MetaClient,
    request: &CreateSnapshots,
    timeout: Duration,
) -> anyhow::Result<Vec<SnapshotInfo>> {
    let taken = meta.create_snapshots(request, SNAPSHOT_WAIT.min(timeout)).await?;
    wait_complete(meta, taken, timeout).await
}

/// A snapshot that can be read: it holds all that it should.
pub async fn complete(meta: &MetaClient, name: &SnapshotName) -> anyhow::Result<SnapshotInfo> {
    let snapshot = meta.snapshot(name).await?;
    anyhow::ensure!(snapshot.state == SnapshotState::Done, "snapshot {name} is not complete, or is being deleted");
    Ok(snapshot)
}

pub async fn wait_complete(
    meta: &MetaClient,
    mut snapshots: Vec<SnapshotInfo>,
    timeout: Duration,
) -> anyhow::Result<Vec<SnapshotInfo>> {
    let complete = wait_for(timeout.saturating_sub(SNAPSHOT_WAIT), async || {
        for snapshot in snapshots.iter_mut().filter(|s| s.state == SnapshotState::Pending) {
            *snapshot = meta.snapshot(&name_of(snapshot)).await?;
            if snapshot.state == SnapshotState::Pending {
                return Ok::<_, anyhow::Error>(None);
            }
        }
        Ok(Some(()))
    });
    if complete.await?.is_some() {
        return Ok(snapshots);
    }
    let pending: Vec<SnapshotName> =
        snapshots.iter().filter(|s| s.state == SnapshotState::Pending).map(name_of).collect();
    anyhow::bail!(
        "snapshot {} is taken, but not complete after {} s: too few copies hold all of it yet; it is completed in the \
         background, `levee snapshot list {}` shows its state, and `levee doctor` what it waits for",
        joined(&pending),
        timeout.as_secs_f64(),
        pending[0].volume
    )
}

pub fn name_of(snapshot: &SnapshotInfo) -> SnapshotName {
    SnapshotName { volume: snapshot.volume.clone(), snapshot: snapshot.name.clone() }
}

pub fn joined(names: &[SnapshotName]) -> String {
    names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
