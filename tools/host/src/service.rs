//! What all services need from their process.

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

/// Tells systemd that a service is ready, if this process is one.
pub fn notify_ready() -> Result<()> {
    sd_notify::notify(&[sd_notify::NotifyState::Ready]).context("cannot notify systemd")
}
