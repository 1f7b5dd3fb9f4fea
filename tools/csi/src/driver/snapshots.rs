//! Calls about snapshots. CSI's names are unique across volumes and Levee's are not, so a label repeats the name.

use super::call::{Driver, found, is_taken};
use crate::limits::WAIT_TIME;
use crate::parameters::check_for_snapshot;
use crate::request::{self, paginate, snapshot_id, volume_id};
use crate::v1::*;
use anyhow::{Result, ensure};
use levee_api_client::MetaClient;
use levee_host::snapshots::{self, name_of};
use levee_proto::api::{CreateSnapshots, Rename, SnapshotInfo, SnapshotName, SnapshotState};
use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};
use tonic::Status;

/// The keys of that label, which also tell what a snapshot was taken for.
const SINGLE: &str = "csi.snapshot";
pub const IN_GROUP: &str = "csi.group";
pub const FOR_CLONE: &str = "csi.clone";

pub fn describe(snapshot: &SnapshotInfo) -> Snapshot {
    Snapshot {
        snapshot_id: name_of(snapshot).to_string(),
        source_volume_id: snapshot.volume.clone(),
        size_bytes: snapshot.size.cast_signed(),
        creation_time: Some((UNIX_EPOCH + Duration::from_millis(snapshot.created_ms)).into()),
        ready_to_use: snapshot.state == SnapshotState::Done,
        group_snapshot_id: snapshot.labels.get(IN_GROUP).cloned().unwrap_or_default(),
    }
}

/// Takes snapshots at one point in time, unless that was done before. Only a complete snapshot is known to lack later
/// writes, so this waits for them.
pub async fn take(meta: &MetaClient, key: &str, name: &str, volumes: BTreeSet<&str>) -> Result<Vec<SnapshotInfo>> {
    match find_or_take(meta, key, name, &volumes).await {
        Err(error) if is_taken(&error) => find_or_take(meta, key, name, &volumes).await,
        taken => taken,
    }
}

async fn find_or_take(meta: &MetaClient, key: &str, name: &str, volumes: &BTreeSet<&str>) -> Result<Vec<SnapshotInfo>> {
    let known = meta.snapshots_labelled(key, name).await?.into_iter();
    let (deleted, taken): (Vec<_>, Vec<_>) = known.partition(|snapshot| snapshot.state == SnapshotState::Deleting);
    if !taken.is_empty() {
        let is_same = *volumes == taken.iter().map(|snapshot| snapshot.volume.as_str()).collect();
        ensure!(is_same, Status::already_exists(format!("the snapshot '{name}' exists, but of other volumes")));
        return snapshots::wait_complete(meta, taken, WAIT_TIME).await;
    }
    // A deleted snapshot keeps its name while it has clones.
    for old in deleted.iter().filter(|old| old.name == name) {
        found(meta.rename_snapshot(&name_of(old), &Rename { name: format!("csi-deleted-{}", old.version) }).await)?;
    }
    let snapshots = volumes.iter().map(|&volume| SnapshotName { volume: volume.into(), snapshot: name.into() });
    let labels = [(key.into(), name.into())].into();
    let request = CreateSnapshots { snapshots: snapshots.collect(), labels, ..CreateSnapshots::default() };
    snapshots::take(meta, &request, WAIT_TIME).await
}

pub async fn create(driver: &Driver, request: CreateSnapshotRequest) -> Result<CreateSnapshotResponse> {
    check_for_snapshot(&request.parameters)?;
    let (name, volume) = (request::name(&request.name)?, volume_id(&request.source_volume_id)?);
    let _claim = driver.claim("snapshot", &name)?;
    let taken = take(&driver.connect()?, SINGLE, &name, [volume].into()).await?;
    Ok(CreateSnapshotResponse { snapshot: taken.first().map(describe) })
}

pub async fn delete(driver: &Driver, request: DeleteSnapshotRequest) -> Result<DeleteSnapshotResponse> {
    let Some(name) = found(snapshot_id(&request.snapshot_id))? else { return Ok(DeleteSnapshotResponse {}) };
    let (_claim, meta) = (driver.claim("snapshot", &name.snapshot)?, driver.connect()?);
    if let Some(snapshot) = found(meta.snapshot(&name).await)?.filter(|it| it.state != SnapshotState::Deleting) {
        let is_single = !snapshot.labels.contains_key(IN_GROUP);
        ensure!(is_single, Status::invalid_argument(format!("snapshot {name} belongs to a group: delete the group")));
        found(meta.delete_snapshot(&name).await)?;
    }
    Ok(DeleteSnapshotResponse {})
}

pub async fn get(driver: &Driver, request: GetSnapshotRequest) -> Result<GetSnapshotResponse> {
    let snapshot = driver.connect()?.snapshot(&snapshot_id(&request.snapshot_id)?).await?;
    ensure!(snapshot.state != SnapshotState::Deleting, request::unknown("snapshot", &request.snapshot_id));
    Ok(GetSnapshotResponse { snapshot: Some(describe(&snapshot)) })
}

/// Why a volume's snapshots keep it from being deleted, in the terms of Kubernetes. Deleting one behind its back would
/// leave a VolumeSnapshot without data.
pub async fn obstacle(meta: &MetaClient, volume: &str) -> Result<Option<Status>> {
    let mut snapshots = meta.snapshots(Some(volume)).await?;
    snapshots.retain(|snapshot| snapshot.state != SnapshotState::Deleting);
    let Some(last) = snapshots.last() else { return Ok(None) };
    let (count, handle) = (snapshots.len(), name_of(last));
    let remedy = match [SINGLE, IN_GROUP, FOR_CLONE].map(|key| last.labels.contains_key(key)) {
        [true, ..] => format!("delete the VolumeSnapshot whose content has the handle {handle}"),
        [_, true, _] => format!("delete the VolumeGroupSnapshot whose content has the handle {}", last.name),
        [.., true] => "wait until the claim that is being cloned from it is bound".into(),
        _ => format!("{handle} was taken outside of Kubernetes, so ask the storage administrator"),
    };
    Ok(Some(Status::failed_precondition(format!(
        "volume '{volume}' is deleted after its last snapshot, and has {count}: {remedy}"
    ))))
}

pub async fn list(driver: &Driver, request: ListSnapshotsRequest) -> Result<ListSnapshotsResponse> {
    let mut all = found(matching(&driver.connect()?, &request).await)?.unwrap_or_default();
    all.retain(|snapshot| snapshot.state == SnapshotState::Done && !snapshot.labels.contains_key(FOR_CLONE));
    let mut page: Vec<_> = all.iter().map(describe).collect();
    let next_token = paginate(&mut page, |one| &one.snapshot_id, request.max_entries, &request.starting_token)?;
    let entries = page.into_iter().map(|one| list_snapshots_response::Entry { snapshot: Some(one) }).collect();
    Ok(ListSnapshotsResponse { entries, next_token })
}

async fn matching(meta: &MetaClient, request: &ListSnapshotsRequest) -> Result<Vec<SnapshotInfo>> {
    let volume = Some(request.source_volume_id.as_str()).filter(|id| !id.is_empty()).map(volume_id).transpose()?;
    if request.snapshot_id.is_empty() {
        return Ok(meta.snapshots(volume).await?);
    }
    let snapshot = meta.snapshot(&snapshot_id(&request.snapshot_id)?).await?;
    Ok(if volume.is_none_or(|volume| volume == snapshot.volume) { vec![snapshot] } else { Vec::new() })
}
