//! How the cluster does.

use super::call::Call;
use super::extract::Answer;
use crate::error::Error;
use crate::health;
use crate::limits::{FIRST_REPORT_WAIT, REPORT_LOOK};
use crate::members;
use levee_proto::api::{Health, MAX_CONDITIONS, Scope, Severity};
use tokio::time::{sleep, timeout};

/// Get every problem of the cluster and its remedy, as `levee doctor` shows them
#[utoipa::path(get, path = "/v1/health", tag = "cluster", operation_id = "get_health",
    responses((status = 200, body = Health)))]
pub async fn show(call: Call) -> Result<Answer<Health>, Error> {
    call.barrier.pass().await?;
    let reported = async {
        while health::with_view(&call, |view| view.unreported_nodes().next().is_some()) {
            sleep(REPORT_LOOK).await;
        }
    };
    // Nodes that take longer are part of the answer.
    _ = timeout(FIRST_REPORT_WAIT, reported).await;
    health::recount(&call);
    let members = members::status(&call);
    let mut health = health::with_view(&call, |view| health::health(view, &members));
    if let scope @ Scope(Some(project)) = call.scope() {
        // The problems of this project may be among those that the list has no room for.
        let is_complete = health.healthy || health.conditions.len() < MAX_CONDITIONS;
        health.conditions.retain(|condition| scope.covers_subject(condition.kind, &condition.subject));
        health.healthy = is_complete && health.conditions.iter().all(|condition| condition.severity == Severity::Info);
        health.summary = format!("the volumes of project {project}");
    }
    Ok(Answer(health))
}
