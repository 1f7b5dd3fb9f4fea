//! Making disks even: plans, and carrying them out.

use super::call::Call;
use super::extract::{Answer, Body};
use crate::error::Error;
use crate::leader::planning;
use levee_meta_state::{CancelRebalance, StartRebalance};
use levee_proto::api::*;

/// Plan a rebalance; nothing is changed
#[utoipa::path(post, path = "/v1/rebalance/plan", tag = "repair", request_body = RebalanceRequest,
    operation_id = "plan_rebalance",
    responses((status = 200, body = RebalancePlan)))]
pub async fn plan(call: Call, Body(request): Body<RebalanceRequest>) -> Result<Answer<RebalancePlan>, Error> {
    call.barrier.pass().await?;
    let mut plan = planning::plan(&call, request).await?;
    plan.moves.truncate(MAX_SHOWN_MOVES);
    Ok(Answer(plan))
}

/// Start a rebalance
///
/// Gateways move a few copies at a time, within the rate limit of background copying. An old copy is deleted only when
/// the new one is complete. If the disks are balanced, nothing is started.
#[utoipa::path(post, path = "/v1/rebalance", tag = "repair", request_body = RebalanceRequest,
    operation_id = "start_rebalance",
    responses((status = 200, body = RebalanceStatus)))]
pub async fn run(call: Call, Body(request): Body<RebalanceRequest>) -> Result<Answer<RebalanceStatus>, Error> {
    call.barrier.pass().await?;
    let plan = planning::plan(&call, request).await?;
    if plan.moves.is_empty() {
        return Ok(Answer(RebalanceStatus { state: RebalanceState::Done, goal: plan.goal, ..Default::default() }));
    }
    Ok(Answer(call.propose(StartRebalance { goal: plan.goal, moves: plan.moves }).await?))
}

/// Get the progress of the last rebalance
#[utoipa::path(get, path = "/v1/rebalance", tag = "repair", operation_id = "get_rebalance",
    responses((status = 200, body = RebalanceStatus)))]
pub async fn status(call: Call) -> Result<Answer<RebalanceStatus>, Error> {
    Ok(Answer(call.read_current(|state| state.rebalance_status()).await?))
}

/// Cancel a rebalance; copies already moved stay where they are
#[utoipa::path(delete, path = "/v1/rebalance", tag = "repair", operation_id = "cancel_rebalance",
    responses((status = 200, body = RebalanceStatus)))]
pub async fn cancel(call: Call) -> Result<Answer<RebalanceStatus>, Error> {
    Ok(Answer(call.propose(CancelRebalance).await?))
}
