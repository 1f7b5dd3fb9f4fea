//! How full the cluster is, and how full it may become.

use super::call::Call;
use super::extract::{Answer, Body};
use crate::error::Error;
use levee_leader::observed::fullness::info_with_room;
use levee_proto::api::*;

fn current(call: &Call) -> CapacityInfo {
    call.observed_state(|state, observed, now| info_with_room(state, observed, now))
}

/// Get capacity, usage and limits
#[utoipa::path(get, path = "/v1/capacity", tag = "cluster", operation_id = "get_capacity",
    responses((status = 200, body = CapacityInfo)))]
pub async fn show(call: Call) -> Result<Answer<CapacityInfo>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(current(&call)))
}

/// Change the overcommit and fullness limits
///
/// Existing volumes are kept, even beyond the new limits.
#[utoipa::path(patch, path = "/v1/capacity/limits", tag = "cluster", request_body = ChangeLimits,
    operation_id = "update_limits",
    responses((status = 200, body = CapacityInfo)))]
pub async fn set_limits(call: Call, Body(request): Body<ChangeLimits>) -> Result<Answer<CapacityInfo>, Error> {
    call.propose(request).await?;
    Ok(Answer(current(&call)))
}
