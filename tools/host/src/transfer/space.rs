//! The space that a transfer may take. The meta servers grant it for a second at a time, and keep the last of it for
//! guests. A [`super::Device`] writes no data without a grant.
//!
//! The transfer blocks on a thread of its own, so it passes its requests to the task that has the client.

use crate::limits::TRANSFER_TICK;
use crate::transfer::Job;
use anyhow::Context;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::{ProblemKind, SPACE_GRANT_MS, SpaceRequest};
use std::convert::Infallible;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The wanted bytes, and where the granted ones go.
type Request = (u64, SyncSender<Result<u64, ClientError>>);

#[derive(Debug, thiserror::Error)]
#[error("the disks are nearly full, and the rest is kept for guests: add disks, or free space")]
pub struct Paused;

/// The side of the task.
pub struct Grants(mpsc::Receiver<Request>);

/// The side of the transfer.
pub(super) struct Allowance {
    requests: mpsc::Sender<Request>,
    granted: u64,
    used: u64,
    until: Instant,
    /// The last grant was smaller than its request.
    pub is_short: bool,
}

pub(super) fn pair() -> (Allowance, Grants) {
    let (requests, receiver) = mpsc::channel(1);
    (Allowance { requests, granted: 0, used: 0, until: Instant::now(), is_short: false }, Grants(receiver))
}

impl Grants {
    /// Obtains grants for as long as it is polled. See [`SpaceRequest::replaces`].
    pub async fn serve(&mut self, meta: &MetaClient, volume: &str, replaces: bool) -> Infallible {
        while let Some((bytes, response)) = self.0.recv().await {
            let granted = match meta.request_space(volume, &SpaceRequest { bytes, replaces }).await {
                Err(ClientError::Unreachable { .. } | ClientError::NoAnswer { .. }) => Ok(0),
                Err(error) if error.is(ProblemKind::Unavailable) || error.is(ProblemKind::TooMany) => Ok(0),
                granted => granted,
            };
            // The transfer may have been cancelled.
            let _ = response.try_send(granted);
        }
        std::future::pending().await
    }
}

impl Allowance {
    /// The last write of a grant may exceed it.
    pub fn take(&mut self, bytes: u64) -> bool {
        let is_granted = self.used < self.granted && Instant::now() < self.until;
        self.used += if is_granted { bytes } else { 0 };
        is_granted
    }

    /// Requests twice what the last grant was used for, and at least `bytes`. Returns whether anything was granted.
    pub fn renew(&mut self, bytes: u64, job: &Job) -> anyhow::Result<bool> {
        let (wanted, (sender, response)) = (bytes.max(2 * self.used), sync_channel(1));
        self.requests.blocking_send((wanted, sender)).ok().context("interrupted")?;
        self.granted = loop {
            job.check()?;
            match response.recv_timeout(TRANSFER_TICK) {
                Err(RecvTimeoutError::Timeout) => {}
                granted => break granted.ok().context("interrupted")??,
            }
        };
        (self.used, self.is_short) = (0, self.granted < wanted);
        self.until = Instant::now() + Duration::from_millis(SPACE_GRANT_MS);
        Ok(self.granted > 0)
    }
}
