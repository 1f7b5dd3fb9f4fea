//! For decisions that must not rest on an old report.

use super::call::Call;
use crate::clock;
use crate::error::Error;
use crate::health::{self, View};
use std::time::Duration;

/// How long a request waits for nodes to report, and how often it checks.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_POLL: Duration = Duration::from_millis(50);

/// Waits until each node has reported anew or is down: one that has just died still looks up, with working disks.
pub async fn await_heartbeats(call: &Call) -> Result<(), Error> {
    let asked = clock::moment();
    let is_known = |view: &View<'_>, node| view.is_down(node) || view.observed.is_heard_after(node, asked);
    while clock::moment().saturating_duration_since(asked) < HEARTBEAT_TIMEOUT
        && !health::with_view(call, |view| view.state.node_ids().all(|node| is_known(view, node)))
    {
        tokio::time::sleep(HEARTBEAT_POLL).await;
    }
    call.barrier.pass().await?;
    Ok(())
}
