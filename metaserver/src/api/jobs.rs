//! What commands do to whole volumes.

use super::call::Call;
use super::extract::{Answer, Body, Path, Query};
use super::volumes::{admit, change, look_at};
use crate::clock::now_ms;
use crate::error::Error;
use crate::limits::JOB_HOLD;
use levee_meta_state::{EndJob, OnVolume, Operation};
use levee_proto::api::*;
use serde::Deserialize;
use std::time::Duration;
use utoipa::IntoParams;
use uuid::Uuid;

/// What the caller has based its decision to write on.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Expected {
    /// Refuse unless this is the id of the volume's unfinished import; the nil UUID stands for none.
    replaces: Option<Uuid>,
}

/// Begin or renew an import or export
#[utoipa::path(post, path = "/v1/volumes/{name}/job", tag = "volumes", request_body = BeginJob,
    operation_id = "begin_job",
    params(("name" = String, Path, description = "The volume"), Expected),
    responses((status = 200, body = VolumeInfo)))]
pub async fn begin(
    call: Call,
    Path(name): Path<String>,
    Query(Expected { replaces }): Query<Expected>,
    Body(request): Body<BeginJob>,
) -> Result<Answer<VolumeInfo>, Error> {
    if !call.origin.is_repeated() {
        call.barrier.pass().await?;
        let volume = look_at(&call, &name)?;
        if let Some(expected) = replaces.filter(|_| volume.unfinished_import() != Some(request.id)) {
            volume.check_unfinished_import(Some(expected).filter(|id| !id.is_nil()))?;
        }
        check_free(&volume, &request)?;
        if request.kind == JobKind::Import {
            admit(&call, &name, Operation::Import)?;
        }
    }
    change(&call, OnVolume { name, request }).await
}

/// A job whose command still uses the volume, or has said a moment ago that it goes on, does not give way.
fn check_free(volume: &VolumeInfo, request: &BeginJob) -> Result<(), Problem> {
    let Some(job) = volume.job.as_ref().filter(|job| job.id != request.id) else { return Ok(()) };
    let report = volume.attachment.as_ref().and_then(|attachment| attachment.report.as_ref());
    let seconds = JOB_HOLD.as_secs();
    let detail = match report.is_some_and(|report| report.front_end.connected) {
        true => format!("volume '{}' is in use by {}: wait for that, or stop it", volume.name, job.by),
        false if Duration::from_millis(now_ms().saturating_sub(job.renewed_ms)) >= JOB_HOLD => return Ok(()),
        false => format!(
            "volume '{}' was in use by {} a moment ago: if that is gone, try again in {seconds} s",
            volume.name, job.by
        ),
    };
    Err(Problem::new(ProblemKind::Conflict, detail))
}

/// Which job has ended.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Ended {
    /// The id of the job.
    id: Uuid,
}

/// Mark an import or export as complete
#[utoipa::path(delete, path = "/v1/volumes/{name}/job", tag = "volumes", operation_id = "end_job",
    params(("name" = String, Path, description = "The volume"), Ended), responses((status = 200, body = VolumeInfo)))]
pub async fn end(
    call: Call,
    Path(name): Path<String>,
    Query(Ended { id }): Query<Ended>,
) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, EndJob { name, id }).await
}
