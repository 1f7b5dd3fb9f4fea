//! Tells systemd, if it has started this member, that it runs and that Raft's core still answers.
//!
//! Neither depends on a leader: members are started one after the other, and a restart does not bring back a quorum.

use crate::raft::Raft;
use sd_notify::NotifyState;
use tokio::time::sleep;

/// Notifications per `WatchdogSec`, so that a late one does no harm.
const NOTIFICATIONS: u32 = 6;

/// Reports readiness, then feeds the watchdog until the core ends or hangs, such as in a write to the log.
pub async fn notify(raft: Raft) {
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!("cannot tell systemd that this member is ready: {error}");
    }
    let Some(timeout) = sd_notify::watchdog_enabled() else { return };
    while raft.with_raft_state(|_| ()).await.is_ok() {
        if let Err(error) = sd_notify::notify(&[NotifyState::Watchdog]) {
            tracing::warn!("cannot notify systemd's watchdog, which may restart this member: {error}");
        }
        sleep(timeout / NOTIFICATIONS).await;
    }
}
