//! Link tests that are requested through the admin endpoint.

use super::ask::{Ask, Asks, ask, problem, refusal};
use crate::control::node::Node;
use crate::core::Command;
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::response::Response;
use levee_proto::api::{LinkTest, Problem, ProblemKind, TestLink};
use tokio::sync::Mutex;

pub async fn handle(
    State(asks): State<Asks>,
    body: Result<Json<TestLink>, JsonRejection>,
) -> Result<Json<LinkTest>, Response> {
    let Json(link) = body.map_err(|e| problem(ProblemKind::Invalid, &e.body_text()))?;
    ask(&asks, |answer| Ask::TestLink { link, answer }).await?.map(Json).map_err(refusal)
}

/// One at a time: two tests would end each other's connections.
pub async fn run(own: &Node, link: TestLink, running: &Mutex<()>) -> Result<LinkTest, Problem> {
    let TestLink { node, from_core, to_core: core } = link;
    if usize::from(from_core) >= own.args.data.len() {
        return Err(Problem::new(ProblemKind::NotFound, format!("this daemon has no core {from_core}")));
    }
    let busy = |_| Problem::new(ProblemKind::Conflict, "another link test is running on this node: try again soon");
    let _running = running.try_lock().map_err(busy)?;
    let (done, result) = async_channel::bounded(1);
    own.cores.send(from_core.into(), Command::TestLink { node, core, done }).await;
    let unknown = || Problem::new(ProblemKind::NotFound, format!("core {core} of node {node} has no known address"));
    result.recv().await.ok().flatten().ok_or_else(unknown)
}
