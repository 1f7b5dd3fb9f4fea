//! Reads lost blocks again while they hold up a move, so that it goes on once they are readable.

use crate::gateway::chunk::{Chunk, Mark};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::{Reader, Retried};
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use levee_proto::BLOCKS_PER_CHUNK;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(5);

pub struct LostBlocks<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub reader: Rc<Reader<R, C>>,
    pub is_running: Cell<bool>,
}

impl<R: Runtime, C: Cluster> LostBlocks<R, C> {
    /// Schedules a round, unless one is under way. It has its own task, because a failing disk is slow.
    pub fn retry(self: &Rc<Self>) {
        let leaving = self.volume.leaving.borrow();
        if leaving.is_empty() || self.is_running.get() {
            return;
        }
        let mut chunks = self.volume.marked(Mark::Damaged);
        chunks.retain(|chunk| chunk.is_move_put_off(&leaving));
        if chunks.is_empty() {
            return;
        }
        self.is_running.set(true);
        let this = self.clone();
        self.volume.rt.spawn(async move {
            this.volume.pause(PAUSE).await;
            for chunk in &chunks {
                this.retry_chunk(chunk).await;
                this.reader.heal_bad(chunk);
            }
            this.is_running.set(false);
        });
    }

    /// Stops at the first entry that is still lost, since the move needs all of them.
    async fn retry_chunk(&self, chunk: &Rc<Chunk>) {
        for (block, version) in chunk.lost(&(0..BLOCKS_PER_CHUNK)) {
            if self.volume.is_stopped() || self.reader.retry_bad(chunk, block, version).await != Retried::NotLost {
                return;
            }
        }
    }
}
