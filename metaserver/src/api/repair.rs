//! Repair: how the cluster goes about it, and disks in and out of service.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use super::operate::change_disk;
use crate::error::Error;
use levee_meta_state::{Decider, Disk, SetDisk};
use levee_proto::DiskId;
use levee_proto::api::*;

/// Get the settings and state of repair
#[utoipa::path(get, path = "/v1/repair", tag = "repair", operation_id = "get_repair",
    responses((status = 200, body = RepairInfo)))]
pub async fn show(call: Call) -> Result<Answer<RepairInfo>, Error> {
    call.barrier.pass().await?;
    let policy = call.policy;
    Ok(Answer(RepairInfo { after_s: policy.after.as_secs(), rate: policy.rate, held: call.repair_held() }))
}

/// Drain a disk, declare it dead, or return it to service
#[utoipa::path(post, path = "/v1/disks/{id}/state", tag = "repair", request_body = SetDiskState,
    operation_id = "set_disk_state",
    params(("id" = DiskId, Path, description = "The disk")), responses((status = 200, body = DiskInfo)))]
pub async fn set_disk_state(
    call: Call,
    Path(disk): Path<DiskId>,
    Body(request): Body<SetDiskState>,
) -> Result<Answer<DiskInfo>, Error> {
    // A node drains a disk before it lets go of it. It must not undo what an operator has decided.
    let is_drain = |disk: &Disk| (disk.state(), request.state) == (DiskState::InService, DiskState::Draining);
    call.check_own(|state, own| state.disk(disk).is_some_and(|disk| disk.node == own && is_drain(disk))).await?;
    if request.state != DiskState::Dead && !call.origin.is_repeated() {
        check_works(&call, disk)?;
    }
    let SetDiskState { state, reason } = request;
    change_disk(&call, SetDisk { disk, state, reason, by: Decider::Operator }).await
}

/// A disk that reports a failure would be declared dead again at once.
fn check_works(call: &Call, id: DiskId) -> Result<(), Error> {
    let node = call.replicated.read(|state| state.disk(id).map(|d| d.node));
    let failed = |node| call.observed(|observed, _| observed.disk_failure(node, id).map(String::from));
    match node.and_then(failed) {
        None => Ok(()),
        Some(why) => Err(Error::new(
            ProblemKind::Conflict,
            format!(
                "disk {id} has failed: {why}; repeat this once it works again, and restart its daemon if that fails"
            ),
        )),
    }
}
