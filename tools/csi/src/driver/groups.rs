//! Snapshots of several volumes at one point in time. The id of a group is the name that all its snapshots have.

use super::call::{Driver, found};
use super::snapshots::{self, IN_GROUP};
use crate::parameters::check_for_snapshot;
use crate::request::{self, missing, required, unknown, volume_id};
use crate::v1::*;
use anyhow::{Result, ensure};
use levee_api_client::MetaClient;
use levee_host::snapshots::name_of;
use levee_proto::api::{SnapshotInfo, SnapshotState, is_valid_name};
use tonic::Status;

pub async fn create(
    driver: &Driver,
    request: CreateVolumeGroupSnapshotRequest,
) -> Result<CreateVolumeGroupSnapshotResponse> {
    check_for_snapshot(&request.parameters)?;
    let name = request::name(&request.name)?;
    ensure!(!request.source_volume_ids.is_empty(), missing("source_volume_ids"));
    let volumes = request.source_volume_ids.iter().map(|id| volume_id(id)).collect::<tonic::Result<_>>()?;
    let _claim = driver.claim("snapshot", &name)?;
    let taken = snapshots::take(&driver.connect()?, IN_GROUP, &name, volumes).await?;
    Ok(CreateVolumeGroupSnapshotResponse { group_snapshot: Some(describe(name, &taken)) })
}

pub async fn get(driver: &Driver, request: GetVolumeGroupSnapshotRequest) -> Result<GetVolumeGroupSnapshotResponse> {
    let group = request.group_snapshot_id;
    let members = members(&driver.connect()?, &group, &request.snapshot_ids).await?;
    ensure!(members.len() == request.snapshot_ids.len(), mismatch(&group));
    Ok(GetVolumeGroupSnapshotResponse { group_snapshot: Some(describe(group, &members)) })
}

pub async fn delete(
    driver: &Driver,
    request: DeleteVolumeGroupSnapshotRequest,
) -> Result<DeleteVolumeGroupSnapshotResponse> {
    let group = &request.group_snapshot_id;
    let (_claim, meta) = (driver.claim("snapshot", group)?, driver.connect()?);
    for member in found(members(&meta, group, &request.snapshot_ids).await)?.unwrap_or_default() {
        found(meta.delete_snapshot(&name_of(&member)).await)?;
    }
    Ok(DeleteVolumeGroupSnapshotResponse {})
}

/// The caller must name all members. It may also name those that an interrupted call has deleted.
async fn members(meta: &MetaClient, group: &str, named: &[String]) -> Result<Vec<SnapshotInfo>> {
    ensure!(is_valid_name(required("group_snapshot_id", group)?), unknown("group snapshot", group));
    let mut members = meta.snapshots_labelled(IN_GROUP, group).await?;
    members.retain(|member| member.state != SnapshotState::Deleting);
    ensure!(!members.is_empty(), unknown("group snapshot", group));
    ensure!(members.iter().all(|member| named.contains(&name_of(member).to_string())), mismatch(group));
    ensure!(named.iter().all(|id| id.ends_with(&format!("@{group}"))), mismatch(group));
    Ok(members)
}

fn mismatch(group: &str) -> Status {
    Status::invalid_argument(format!("snapshot_ids must be the snapshots of the group '{group}'"))
}

fn describe(group_snapshot_id: String, members: &[SnapshotInfo]) -> VolumeGroupSnapshot {
    let snapshots: Vec<_> = members.iter().map(snapshots::describe).collect();
    let creation_time = snapshots.first().and_then(|first| first.creation_time);
    let ready_to_use = snapshots.iter().all(|snapshot| snapshot.ready_to_use);
    VolumeGroupSnapshot { group_snapshot_id, snapshots, creation_time, ready_to_use }
}
