//! Retries, in the background, the entries that members have failed to read.
//!
//! A failing disk is slow, so each chunk has at most one such task, and no request or repair waits for it.

use super::{Reader, Retried};
use crate::gateway::chunk::Chunk;
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use std::rc::Rc;
use std::time::Duration;

const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(600);

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// Schedules one pass over the chunk's unreadable entries.
    pub fn retry_unreadable(self: &Rc<Self>, chunk: &Rc<Chunk>) {
        if !chunk.has_unreadable_entries() {
            return;
        }
        chunk.is_retry_due.set(true);
        if chunk.is_retrying.replace(true) {
            return;
        }
        let (this, chunk) = (self.clone(), chunk.clone());
        self.volume.rt.spawn(async move {
            let mut pause = MIN_PAUSE;
            while chunk.is_retry_due.take() {
                // A sector that hangs gets its disk evicted, and the disk's return schedules the next pass.
                pause = if this.retry_all(&chunk).await { MIN_PAUSE } else { MAX_PAUSE.min(pause * 2) };
                this.volume.pause(pause).await;
            }
            chunk.is_retrying.set(false);
        });
    }

    /// Returns whether every read got a response.
    async fn retry_all(&self, chunk: &Rc<Chunk>) -> bool {
        let mut all_responded = true;
        for (block, version) in chunk.unreadable_entries() {
            // The replicas of a chunk that is freed or replaced may have been deleted.
            let is_in_use = self.volume.chunks.get(chunk.index).is_some_and(|current| Rc::ptr_eq(&current, chunk));
            if self.volume.is_stopped() || !is_in_use || chunk.is_closing() {
                return all_responded;
            }
            let mut holders = chunk.bad_holders(block, version);
            holders.retain(|slot| chunk.look(*slot, |m| m.is_source()));
            all_responded &= self.retry_at(chunk, holders, block, version).await != Retried::NoResponse;
        }
        self.heal_bad(chunk);
        all_responded
    }
}
