//! Writes that fail for lack of space, for users that cannot wait: SCSI initiators time out.
//!
//! A write that fails is dropped, like one whose guest has left. If it was sent, it keeps its place in the order of
//! its blocks, and lands when there is space. Only one that all members have refused is withdrawn.

use super::Writer;
use crate::gateway::chunk::{Chunk, WriteOp};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use crate::sync::timeout;
use std::pin::Pin;
use std::time::Duration;

/// How long a write waits for space. Discards free it after a few seconds, and Linux aborts a command after 30.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The same within that time after another write has failed, so that a host's queue drains, and its reads get through.
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);
/// Each failed write that one member has accepted stays in memory. While so many wait for space, writes are tried
/// one at a time, so that those that need none still succeed. At the maximum, all fail.
const MANY_STARVED: u64 = 1024;
const MAX_STARVED: u64 = 4 * MANY_STARVED;
const TURN_POLL: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoSpace;

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// See [`crate::gateway::Gateway::unless_full`].
    pub async fn unless_full<T>(&self, mut write: Pin<&mut impl Future<Output = T>>) -> Result<T, NoSpace> {
        let (rt, counters) = (&self.volume.rt, &self.volume.counters);
        let (mut since, last_failure) = (rt.recently(), self.ran_out_at.get());
        let mut turn = None;
        while counters.without_space.get() >= MANY_STARVED && turn.is_none() {
            if self.ran_out_at.get() != last_failure {
                return Err(NoSpace);
            }
            rt.sleep(TURN_POLL).await;
            turn = self.trial.try_begin();
        }
        while counters.without_space.get() < MAX_STARVED {
            if let Some(done) = timeout(rt, SHORT_TIMEOUT, write.as_mut()).await {
                return Ok(done);
            }
            let now = rt.now();
            if counters.without_space.get() == 0 && counters.without_chunks.get() == 0 {
                since = now;
            } else if now >= since + TIMEOUT || self.ran_out_at.get().is_some_and(|last| now < last + TIMEOUT) {
                break;
            }
        }
        self.ran_out_at.set(Some(rt.now()));
        Err(NoSpace)
    }

    /// Frees the blocks of a write that nobody waits for, if no member has it. Returns whether it did.
    pub(super) fn withdraw(&self, chunk: &Chunk, op: &WriteOp) -> bool {
        if !op.is_abandoned() || !chunk.withdraw(op) {
            return false;
        }
        crate::reached!("refused write withdrawn");
        self.end_starvation(op);
        op.waiter.take();
        self.volume.changed.notify();
        true
    }
}
