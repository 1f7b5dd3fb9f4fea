//! Chunks without data are given back, so that their room is there for others.
//!
//! Invariant (hazard H14 in `docs/internals/protocol.md`): no write is acknowledged in a chunk that is freed. A chunk
//! is *closed* before the meta server is asked: writes wait, and go to a new chunk, with a new id, once it is known to
//! be freed. Reads go on meanwhile: what they return is zeros either way, at every version. A chunk that was asked to
//! be freed stays closed until the outcome is known.

use crate::gateway::chunk::{Chunk, Held, Mark, Mode};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{Peers, Waits};
use crate::gateway::volume::{Invalid, Volume};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::BLOCKS_PER_CHUNK;
use levee_proto::api::ChunkInfo;
use std::rc::Rc;
use std::time::Duration;
use tracing::info;

/// Between two looks: requests that zero a whole volume come in thousands.
const INTERVAL: Duration = Duration::from_millis(100);
/// Chunks freed with one request.
const BATCH: usize = 64;
/// How long writes under way are waited for: others wait behind.
const MAX_LOCK_WAIT: Duration = Duration::from_millis(100);

/// A chunk that writes are kept off.
struct Closed {
    chunk: Rc<Chunk>,
    _held: Held,
}

impl Drop for Closed {
    fn drop(&mut self) {
        self.chunk.set_closing(false);
    }
}

pub struct Freeing<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
}

impl<R: Runtime, C: Cluster> Freeing<R, C> {
    /// Frees chunks as they become empty, for as long as the gateway runs.
    pub async fn run(&self) {
        let chunks = &self.volume.chunks;
        while !self.volume.is_stopped() {
            let emptied = chunks.emptied.listen();
            let zeroed = self.volume.marked(Mark::Zeroed);
            if zeroed.is_empty() {
                emptied.await;
                continue;
            }
            for batch in zeroed.chunks(BATCH) {
                self.free_empty(batch).await;
            }
            self.volume.pause(INTERVAL).await;
        }
    }

    /// Frees those of the chunks that hold no data. Those that cannot be closed now are looked at again.
    async fn free_empty(&self, chunks: &[Rc<Chunk>]) {
        chunks.iter().for_each(|c| c.set_zeroed(false));
        // Writes wait once a chunk is closed: those that are not empty are sorted out before.
        let empty = join_all(chunks.iter().map(|c| self.is_empty(c))).await;
        let empty = chunks.iter().zip(empty).filter(|(_, is_empty)| *is_empty);
        let closed = join_all(empty.map(|(c, _)| self.close(c))).await;
        let closed: Vec<Closed> = closed.into_iter().flatten().collect();
        if closed.is_empty() {
            return;
        }
        let still_there = self.ask_to_free(&closed).await;
        for c in &closed {
            if still_there.as_ref().is_some_and(|left| !left.iter().any(|info| info.index == c.chunk.index)) {
                self.freed(&c.chunk);
            }
        }
        drop(closed);
        self.volume.changed.notify();
    }

    /// Whether all members confirm that a chunk holds no data. If one cannot, it is looked at again.
    async fn is_empty(&self, chunk: &Rc<Chunk>) -> bool {
        let has_data = self.has_data(chunk).await;
        if has_data.is_none() {
            chunk.set_zeroed(true);
        }
        has_data == Some(false)
    }

    /// Freeing deletes every copy, so a single member's answer is not enough: it may have lost entries.
    async fn has_data(&self, chunk: &Rc<Chunk>) -> Option<bool> {
        let members = chunk.all_readable(&(0..BLOCKS_PER_CHUNK)).filter(|all| chunk.is_served() && !all.is_empty())?;
        for slot in members {
            if self.peers.scan(chunk, slot, 0..0, Waits::Guests).await.ok()?.data > 0 {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Keeps writes off a chunk, if it can be done now and the chunk is empty still.
    async fn close(&self, chunk: &Rc<Chunk>) -> Option<Closed> {
        if !self.peers.announce_freeing(chunk).await {
            chunk.set_zeroed(true);
            return None;
        }
        let lock = chunk.locks.acquire(0..BLOCKS_PER_CHUNK, Mode::Shared).held();
        let held = timeout(&self.volume.rt, MAX_LOCK_WAIT, lock).await;
        let can_be_closed = |held: &Held| !held.has_passed_merges() && !chunk.is_changing() && !chunk.is_closing();
        let Some(held) = held.filter(can_be_closed) else {
            chunk.set_zeroed(true);
            return None;
        };
        chunk.set_closing(true);
        let closed = Closed { chunk: chunk.clone(), _held: held };
        (self.is_empty(chunk).await || crate::mutant!("a chunk with data is freed")).then_some(closed)
    }

    /// Asks until the outcome is known: the chunks that are still there. `None`: the gateway stopped.
    async fn ask_to_free(&self, closed: &[Closed]) -> Option<Vec<ChunkInfo>> {
        let changes: Vec<_> = closed.iter().map(|c| c.chunk.freeing()).collect();
        let answer = self.peers.change(&changes, "freed chunks wait for the meta server", |_| Ok::<_, Invalid>(()));
        Some(answer.await?.chunks)
    }

    /// The chunk is no more.
    fn freed(&self, chunk: &Rc<Chunk>) {
        crate::reached!("chunk freed");
        info!(volume = %self.volume.name(), chunk = %chunk.id, "it held no data and was given back");
        let sessions = self.peers.sessions_of(chunk);
        self.volume.chunks.remove(chunk);
        chunk.end(self.volume.rt.now());
        sessions.iter().for_each(|session| session.changed.notify());
    }
}
