//! Questions of the endpoint's handlers to the control thread: they run on threads of their own, its state does not.

use crate::core::Examine;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use levee_proto::api::{
    AddDisk, AddedDisk, DaemonStatus, LinkTest, NodeIo, Page, Problem, ProblemKind, RemovedDisk, ReplicaSize, TestLink,
};
use levee_proto::{ChunkId, DiskId};
use std::path::PathBuf;
use tokio::sync::{mpsc, oneshot};

/// Questions that may wait for the control thread.
const QUEUE: usize = 32;

/// A question, and where its answer goes.
pub enum Ask {
    Status(oneshot::Sender<DaemonStatus>),
    Metrics(oneshot::Sender<String>),
    Io(oneshot::Sender<NodeIo>),
    /// Answers whether the volume is served here.
    Examine {
        volume: String,
        what: Examine,
        answer: oneshot::Sender<bool>,
    },
    AddDisk {
        disk: AddDisk,
        answer: oneshot::Sender<Result<AddedDisk, Problem>>,
    },
    /// Answers with the disk's path and its failed reads, if the daemon has it.
    Disk {
        disk: DiskId,
        answer: oneshot::Sender<Option<(PathBuf, u64)>>,
    },
    RemoveDisk {
        disk: DiskId,
        answer: oneshot::Sender<Result<RemovedDisk, Problem>>,
    },
    TestLink {
        link: TestLink,
        answer: oneshot::Sender<Result<LinkTest, Problem>>,
    },
    Replicas {
        from: (DiskId, ChunkId),
        answer: oneshot::Sender<Page<ReplicaSize>>,
    },
}

pub type Asks = mpsc::Sender<Ask>;

pub fn channel() -> (Asks, mpsc::Receiver<Ask>) {
    mpsc::channel(QUEUE)
}

pub async fn ask<T>(asks: &Asks, question: impl FnOnce(oneshot::Sender<T>) -> Ask) -> Result<T, Response> {
    let stopping = || problem(ProblemKind::Unavailable, "the daemon is stopping");
    let (answer, answered) = oneshot::channel();
    asks.send(question(answer)).await.map_err(|_| stopping())?;
    answered.await.map_err(|_| stopping())
}

/// A refusal as the API's clients understand it.
pub fn problem(kind: ProblemKind, detail: &str) -> Response {
    refusal(Problem::new(kind, detail))
}

pub fn refusal(problem: Problem) -> Response {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = serde_json::json!(problem.into_body());
    (status, [(header::CONTENT_TYPE, "application/problem+json")], axum::Json(body)).into_response()
}
