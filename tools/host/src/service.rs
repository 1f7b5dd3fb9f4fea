//! What all services need from their process.

use anyhow::{Context, Result};

/// Tells systemd that a service is ready, if this process is one.
pub fn notify_ready() -> Result<()> {
    sd_notify::notify(&[sd_notify::NotifyState::Ready]).context("cannot notify systemd")
}
