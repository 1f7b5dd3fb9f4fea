//! How copies are placed, and what would become of them.

use super::call::Call;
use super::extract::{Answer, Body};
use crate::error::Error;
use crate::leader::planning;
use levee_proto::api::*;

/// Get the placement policy
#[utoipa::path(get, path = "/v1/placement", tag = "cluster", operation_id = "get_placement",
    responses((status = 200, body = PlacementPolicy)))]
pub async fn show(call: Call) -> Result<Answer<PlacementPolicy>, Error> {
    Ok(Answer(call.read_current(|state| state.placement()).await?))
}

/// Change the placement policy
///
/// Existing copies stay where they are.
#[utoipa::path(patch, path = "/v1/placement", tag = "cluster", request_body = ChangePlacement,
    operation_id = "update_placement",
    responses((status = 200, body = PlacementPolicy)))]
pub async fn change(call: Call, Body(request): Body<ChangePlacement>) -> Result<Answer<PlacementPolicy>, Error> {
    call.propose(request).await?;
    Ok(Answer(call.replicated.read(|state| state.placement())))
}

/// Predict the effect of draining or losing nodes or disks; nothing is changed
#[utoipa::path(post, path = "/v1/what-if", tag = "cluster", request_body = WhatIf, operation_id = "forecast_drain",
    responses((status = 200, body = Forecast)))]
pub async fn what_if(call: Call, Body(request): Body<WhatIf>) -> Result<Answer<Forecast>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(planning::what_if(&call, request).await?))
}
