//! `levee docker-plugin`: the server for Docker's plugin protocol, which is JSON over HTTP on a unix socket.

mod driver;
mod users;

use crate::limits::DOCKER_SWEEP_PAUSE;
use anyhow::{Context, Result, ensure};
use axum::body::Bytes;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Path, State};
use axum::serve::IncomingStream;
use axum::{Json, Router};
use driver::Driver;
use levee_host::service::{ClusterConfig, notify_ready, wait_for_cluster};
use levee_host::signals::Signals;
use levee_mount::create_private;
use levee_proto::api::without_commands;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::net::unix::UCred;
use tokio::net::{UnixListener, UnixStream};
use tracing::warn;

pub use driver::Options;

const SOCKETS: &str = "/run/docker/plugins";

#[derive(Clone)]
struct Peer(Option<UCred>);

impl Connected<IncomingStream<'_, UnixListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, UnixListener>) -> Peer {
        Peer(stream.io().peer_cred().ok())
    }
}

/// `ready` gets the socket's path.
pub async fn serve(
    args: &Options,
    config: Box<dyn ClusterConfig>,
    ready: impl FnOnce(&str) -> Result<()>,
) -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can mount volumes for Docker: use sudo");
    // This checks the token's file. The cluster may come up later.
    let meta = config.connect()?;
    let (driver, mut signals) = (Arc::new(Driver::new(args, config)?), Signals::install()?);
    let socket = format!("{SOCKETS}/{}.sock", args.name);
    ensure!(UnixStream::connect(&socket).await.is_err(), "another plugin serves {socket}: stop it, or use --name");
    // A plugin that was killed has left its socket.
    let _ = std::fs::remove_file(&socket);
    let listener = create_private(SOCKETS.as_ref()).and_then(|()| UnixListener::bind(&socket));
    let listener = listener.with_context(|| format!("cannot listen on {socket}"))?;
    ready(&socket)?;
    tokio::spawn(sweep(driver.clone()));
    let routes = Router::new().route("/{call}", axum::routing::post(answer)).with_state(driver);
    let server = axum::serve(listener, routes.into_make_service_with_connect_info::<Peer>());
    let notify = async {
        wait_for_cluster(&meta, args.node.as_deref()).await;
        notify_ready()
    };
    tokio::select! {
        served = server.with_graceful_shutdown(async move { signals.next().await }) => served?,
        Err(error) = notify => return Err(error),
    }
    std::fs::remove_file(&socket).with_context(|| format!("cannot remove {socket}"))
}

async fn answer(
    State(driver): State<Arc<Driver>>,
    ConnectInfo(Peer(peer)): ConnectInfo<Peer>,
    Path(call): Path<String>,
    body: Bytes,
) -> Json<Value> {
    let answer = on_own_thread(async move || {
        let peer = peer.filter(|peer| peer.uid() == 0).context("only root may use this plugin")?;
        driver.answer(&call, &body, peer.pid()).await
    });
    Json(answer.await.unwrap_or_else(|error| json!({ "Err": without_commands(&format!("{error:#}")) })))
}

async fn sweep(driver: Arc<Driver>) {
    loop {
        let driver = driver.clone();
        if let Err(error) = on_own_thread(async move || driver.sweep().await).await {
            warn!("cannot release an unused volume yet: {error:#}");
        }
        tokio::time::sleep(DOCKER_SWEEP_PAUSE).await;
    }
}

/// Mounting blocks, and must neither hold up other volumes nor be cancelled when the caller goes away.
async fn on_own_thread<T: Send + 'static>(work: impl AsyncFnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work());
    tokio::task::spawn_blocking(run).await?
}
