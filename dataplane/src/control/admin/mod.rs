//! The daemon's admin endpoint: status, verification, scrubbing, differences between snapshots, space used, latency,
//! disks, link tests, metrics.

mod ask;
mod disks;
mod guard;
mod link_test;
mod log;
mod metrics;

use super::node::Node;
use super::registration::Registration;
use super::report::Reporter;
use crate::core::{Command, Examine};
use anyhow::{Context, Result};
use ask::{Ask, Asks, ask, problem};
use axum::Router;
use axum::body::Body;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use levee_core::shared::SharedBlocks;
use levee_proto::DiskId;
use levee_proto::api::{DaemonStatus, DataMap, DiffVolume, NodeIo, ProblemKind, VolumeLatency};
use levee_trust::tls::ClientCertificate;
use serde::Serialize;
use std::future::Future;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::sync::mpsc;

/// Events that a slow reader may leave unread.
const EVENTS: usize = 64;

/// What questions are answered from.
pub struct Admin {
    pub node: Rc<Node>,
    pub registration: Rc<Registration>,
    pub reporter: Rc<Reporter>,
    /// What the cores remember of snapshots.
    pub shared: Option<SharedBlocks>,
}

/// Binds the endpoint; the future serves it.
pub async fn listen(admin: Admin) -> Result<impl Future<Output = Result<()>>> {
    let address = admin.node.args.admin;
    let listener = tokio::net::TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    let (asks, questions) = ask::channel();
    let router = Router::new()
        .route("/v1/status", get(status))
        .route("/v1/io", get(io))
        .route("/v1/volumes/{name}/verify", post(verify))
        .route("/v1/volumes/{name}/scrub", post(scrub))
        .route("/v1/volumes/{name}/diff", post(diff))
        .route("/v1/volumes/{name}/data-map", get(data_map))
        .route("/v1/volumes/{name}/usage", post(usage))
        .route("/v1/volumes/{name}/latency", get(latency))
        .route("/v1/disks", post(disks::add))
        .route("/v1/disks/{id}", get(disks::show))
        .route("/v1/disks/{id}/remove", post(disks::remove))
        .route("/v1/replicas", get(disks::replicas))
        .route("/v1/link-test", post(link_test::handle))
        .route("/metrics", get(show_metrics))
        .fallback(async || {
            problem(
                ProblemKind::NotFound,
                "no such page: this is a storage daemon, not a meta server; see /v1/status and /metrics",
            )
        })
        .layer(axum::middleware::from_fn(log::log))
        .layer(axum::middleware::from_fn_with_state(admin.node.args.credentials.is_none(), guard::admit))
        .with_state(asks);
    Ok(async move {
        let (keyring, (_running, stopping)) =
            (admin.node.meta.http.keyring.clone(), tokio::sync::watch::channel(false));
        let serve = levee_listener::serve(listener, router, keyring, ClientCertificate::Required, stopping);
        let local = tokio::task::LocalSet::new();
        tokio::select! {
            () = serve => Ok(()),
            () = local.run_until(answer(admin, questions)) => Ok(()),
        }
    })
}

/// Runs in a [`tokio::task::LocalSet`]: what takes long does not hold up other questions.
async fn answer(admin: Admin, mut questions: mpsc::Receiver<Ask>) {
    let link_tests = Rc::new(tokio::sync::Mutex::new(()));
    while let Some(ask) = questions.recv().await {
        match ask {
            Ask::Status(answer) => {
                let _ = answer.send(admin.reporter.status().await);
            }
            Ask::Io(answer) => {
                let _ = answer.send(admin.io().await);
            }
            Ask::Metrics(answer) => {
                let _ = answer.send(admin.metrics().await);
            }
            Ask::Examine { volume, what, answer } => {
                let _ = answer.send(admin.examine(&volume, what).await);
            }
            Ask::AddDisk { disk, answer } => {
                let registration = admin.registration.clone();
                tokio::task::spawn_local(async move { answer.send(registration.add_disk(disk).await) });
            }
            Ask::Disk { disk, answer } => {
                let _ = answer.send(admin.disk(disk).await);
            }
            Ask::RemoveDisk { disk, answer } => {
                let registration = admin.registration.clone();
                tokio::task::spawn_local(async move { answer.send(registration.remove_disk(disk).await) });
            }
            Ask::TestLink { link, answer } => {
                let (own, running) = (admin.node.clone(), link_tests.clone());
                tokio::task::spawn_local(async move { answer.send(link_test::run(&own, link, &running).await) });
            }
            Ask::Replicas { from, answer } => {
                let _ = answer.send(disks::page(admin.node.cores.replicas(from, disks::PAGE + 1).await));
            }
        }
    }
}

impl Admin {
    async fn io(&self) -> NodeIo {
        let mut io = NodeIo { incarnation: self.node.incarnation, projects: Default::default() };
        for (project, totals) in self.node.cores.report().await.into_iter().flat_map(|core| core.io) {
            *io.projects.entry(project).or_default() += totals;
        }
        io
    }

    async fn disk(&self, id: DiskId) -> Option<(PathBuf, u64)> {
        let position = *self.node.joined()?.disks.iter().find(|(_, disk)| disk.id == id)?.0;
        let cores = self.node.cores.report().await;
        let shards = cores.iter().filter_map(|core| core.disks.get(&position)).flat_map(|share| &share.shards);
        Some((self.registration.paths().remove(&position)?, shards.map(|shard| u64::from(shard.read_errors)).sum()))
    }

    async fn metrics(&self) -> String {
        let cores = self.node.cores.report().await;
        let failed: Vec<bool> = self.reporter.disk_usage(&cores).iter().map(|disk| disk.failed.is_some()).collect();
        let cache = self.shared.as_ref().map(SharedBlocks::report).unwrap_or_default();
        metrics::render(&cores, &self.registration.paths(), &failed, cache)
    }

    /// Has the core that serves a volume begin something that takes a while; whether one does.
    async fn examine(&self, name: &str, what: Examine) -> bool {
        let reports = self.node.cores.report().await;
        let served = reports.iter().flat_map(|core| &core.volumes).find(|volume| volume.name == name);
        let Some(volume) = served.map(|served| served.report.volume) else { return false };
        self.node.send_to_volume(volume, Command::Examine { volume, what }).await;
        true
    }
}

async fn status(State(asks): State<Asks>) -> Result<axum::Json<DaemonStatus>, Response> {
    ask(&asks, Ask::Status).await.map(axum::Json)
}

async fn io(State(asks): State<Asks>) -> Result<axum::Json<NodeIo>, Response> {
    ask(&asks, Ask::Io).await.map(axum::Json)
}

async fn show_metrics(State(asks): State<Asks>) -> Result<Response, Response> {
    let text = ask(&asks, Ask::Metrics).await?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response())
}

async fn verify(State(asks): State<Asks>, Path(volume): Path<String>) -> Result<Response, Response> {
    examine(&asks, volume, Examine::Verify).await
}

async fn scrub(State(asks): State<Asks>, Path(volume): Path<String>) -> Result<Response, Response> {
    examine(&asks, volume, Examine::Scrub).await
}

async fn usage(State(asks): State<Asks>, Path(volume): Path<String>) -> Result<Response, Response> {
    examine(&asks, volume, Examine::Usage).await
}

async fn latency(State(asks): State<Asks>, Path(volume): Path<String>) -> Result<axum::Json<VolumeLatency>, Response> {
    let found = begin(&asks, &volume, Examine::Latency).await?;
    found.recv().await.map(axum::Json).map_err(|_| not_served(&volume))
}

async fn data_map(
    State(asks): State<Asks>,
    Path(volume): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<axum::Json<DataMap>, Response> {
    let offset = query.unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("offset=")?.parse().ok());
    let offset = offset.ok_or_else(|| problem(ProblemKind::Invalid, "give the parameter offset, in bytes"))?;
    let found = begin(&asks, &volume, |answer| Examine::DataMap(offset, answer)).await?;
    let map = found.recv().await.map_err(|_| not_served(&volume))?;
    map.map(axum::Json).map_err(|detail| problem(ProblemKind::Unavailable, &detail))
}

async fn diff(
    State(asks): State<Asks>,
    Path(volume): Path<String>,
    body: Result<axum::Json<DiffVolume>, JsonRejection>,
) -> Result<Response, Response> {
    let axum::Json(what) = body.map_err(|e| problem(ProblemKind::Invalid, &e.body_text()))?;
    examine(&asks, volume, |events| Examine::Diff(what, events)).await
}

/// Has a volume examined, and answers with the events of that.
async fn examine<E: Serialize + Send + 'static>(
    asks: &Asks,
    volume: String,
    what: impl FnOnce(async_channel::Sender<E>) -> Examine,
) -> Result<Response, Response> {
    begin(asks, &volume, what).await.map(stream)
}

/// Has a volume examined; returns where the events come.
async fn begin<E>(
    asks: &Asks,
    volume: &str,
    what: impl FnOnce(async_channel::Sender<E>) -> Examine,
) -> Result<async_channel::Receiver<E>, Response> {
    let (events, receiver) = async_channel::bounded(EVENTS);
    let (what, name) = (what(events), volume.to_string());
    let is_served = ask(asks, |answer| Ask::Examine { volume: name, what, answer }).await?;
    if is_served { Ok(receiver) } else { Err(not_served(volume)) }
}

fn not_served(volume: &str) -> Response {
    let detail = format!("volume '{volume}' is not served by this daemon: ask the node that it is attached to");
    problem(ProblemKind::NotFound, &detail)
}

/// Events as they come, one JSON document a line.
fn stream<E: Serialize + Send + 'static>(events: async_channel::Receiver<E>) -> Response {
    let lines = futures_lite::stream::unfold(events, async |events: async_channel::Receiver<E>| {
        let event = events.recv().await.ok()?;
        let mut line = serde_json::to_vec(&event).ok()?;
        line.push(b'\n');
        Some((Ok::<_, std::convert::Infallible>(line), events))
    });
    ([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response()
}
