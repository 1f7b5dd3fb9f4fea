//! The steps before and after a live migration.

use anyhow::{Context, Result};
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{MigrateVolume, MigrationSide};
use std::time::Duration;

/// Makes a node the target of a migration, and returns its socket.
pub async fn prepare(meta: &MetaClient, name: &str, node: &str, timeout: Duration) -> Result<String> {
    meta.migrate(name, &MigrateVolume { node: node.into() }).await?;
    let socket = wait_listening(meta, name, node, timeout).await;
    if socket.is_err() {
        // The first error is the one to tell.
        let _ = cancel_to(meta, name, node).await;
    }
    socket
}

/// The socket of the target of a pending migration.
pub async fn wait_listening(meta: &MetaClient, name: &str, node: &str, timeout: Duration) -> Result<String> {
    let socket = wait_for(timeout, async || {
        let pending = meta.volume(name).await?.migration.filter(|pending| pending.target == node);
        let ended = || format!("the migration of volume '{name}' has ended: see `levee volume show {name}`");
        pending.map(|pending| pending.socket).with_context(ended)
    });
    socket.await?.with_context(|| format!("{node} has not opened a socket for '{name}': check its log and its version"))
}

/// Cancels the volume's migration if this node is its target.
pub async fn cancel_to(meta: &MetaClient, name: &str, node: &str) -> Result<()> {
    if let Some(pending) = meta.volume(name).await?.migration.filter(|pending| pending.target == node) {
        meta.end_migration(name, MigrationSide::Source, Some(pending.id)).await?;
    }
    Ok(())
}
