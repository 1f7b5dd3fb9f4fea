//! What all services need from their process.

use crate::limits::BOOT_TIMEOUT;
use crate::nodes::Place;
use anyhow::{Context, Result};
use levee_api_client::MetaClient;
use levee_mount::Levee;

/// The cluster, token and project that the user has selected. Each call reads their files again.
pub trait ClusterConfig: Send + Sync {
    fn project(&self) -> Option<&str>;

    /// Of the meta servers.
    fn urls(&self) -> Result<Vec<String>>;

    fn connect(&self) -> Result<MetaClient>;

    /// How to run `levee` with the same selection.
    fn program(&self, node: Option<&str>) -> Result<Levee>;
}

/// Under systemd, waits for the meta servers and this host's storage daemon. Containers and guests are started as soon
/// as the service is ready, and only once. After the timeout, those without a volume should start anyway.
pub async fn wait_for_cluster(meta: &MetaClient, node: Option<&str>) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    tracing::info!("waiting for the meta servers and this host's storage daemon");
    let place = Place { node: node.map(String::from), timeout: BOOT_TIMEOUT };
    if let Err(error) = place.wait_until_up(meta, None).await {
        tracing::warn!("no longer waiting for the cluster: {error:#}");
    }
}

/// Tells systemd that a service is ready, if this process is one.
pub fn notify_ready() -> Result<()> {
    sd_notify::notify(&[sd_notify::NotifyState::Ready]).context("cannot notify systemd")
}
