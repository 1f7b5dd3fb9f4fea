//! Scrubs the chunks in which damage was found before they were served. What is still bad is then repaired as usual.

use super::scrub::{Scrub, Scrubbed};
use crate::gateway::chunk::Mark;
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(250);

impl<R: Runtime, C: Cluster> Scrub<R, C> {
    /// Runs for as long as the gateway does.
    pub async fn check_suspects(&self) {
        let (volume, mut number) = (&self.volume, self.volume.versions.told().number);
        while !volume.is_stopped() {
            let (changed, told) = (volume.changed.listen(), volume.versions.told());
            if std::mem::replace(&mut number, told.number) != told.number && told.scrub.is_some() && !told.prune {
                // An unreadable entry may have been dropped with its snapshot.
                volume.marked(Mark::Damaged).iter().for_each(|chunk| self.reader.retry_unreadable(chunk));
            }
            let suspects = volume.suspects.chunks.borrow().clone();
            if suspects.is_empty() {
                changed.await;
                continue;
            }
            for (index, was_scrubbed) in suspects {
                if self.check_suspect(index, was_scrubbed).await {
                    volume.suspects.chunks.borrow_mut().remove(&index);
                }
            }
            volume.pause(POLL).await;
        }
    }

    /// Returns whether all its damage is known now.
    async fn check_suspect(&self, index: u32, was_scrubbed: bool) -> bool {
        let Some(chunk) = self.volume.chunks.get(index) else { return true };
        if !chunk.is_served() || (was_scrubbed && !chunk.is_fully_reachable()) {
            return false;
        }
        let mut found = Scrubbed::default();
        let is_done = self.scrub_chunk(&chunk, &mut found).await.is_ok() && !self.volume.is_stopped();
        self.volume.suspects.chunks.borrow_mut().insert(index, true);
        // Bad blocks are noted by further reads, which may have failed.
        is_done && found.skipped == 0 && (found.bad == 0 || chunk.has_damage())
    }
}
