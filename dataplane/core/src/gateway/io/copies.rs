//! Reading what the volume itself has, from one of its copies.

use super::{Reader, blocks_of};
use crate::gateway::chunk::{Chunk, Mode, RoundTrip, Slot, Slots, Swap};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{Blocks, Waits, hedged};
use crate::gateway::volume::{Trace, Unread, count};
use crate::ports::Runtime;
use crate::sync::{join_all, oneshot};
use levee_buffer::Bytes;
use levee_proto::DiskId;
use levee_proto::api::ReplicaPlace;
use levee_proto::wire::BlockEntry;
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// What the volume itself has of blocks that the caller holds. Asks one copy after the other, each once.
    pub(super) async fn read_entries(
        &self,
        chunk: &Rc<Chunk>,
        blocks: Range<u32>,
        trace: &Trace,
    ) -> Result<Blocks, Unread> {
        self.volume.until_served(chunk).await?;
        let tried = Cell::new(Slots::NONE);
        loop {
            let changed = chunk.changed.listen();
            self.volume.check_stopped()?;
            if chunk.is_replaced() {
                crate::reached!("read of a chunk that was packed");
                return Err(Unread::GaveWay);
            }
            if chunk.is_freed() {
                return Ok((blocks.map(BlockEntry::absent).collect(), Bytes::new()));
            }
            let Some(first) = self.choose(chunk, &blocks, &tried) else {
                let is_lost = self.is_lost(chunk, &blocks).await && chunk.swap() == Swap::None;
                return Err(if is_lost { Unread::Lost } else { Unread::NotNow(changed) });
            };
            if let Some((read, trip)) = self.read_soon(chunk, first, &blocks, &tried).await {
                trace.last_copy.set(Some(trip));
                return Ok(read);
            }
        }
    }

    /// See [`crate::gateway::Gateway::read_each_copy`].
    pub async fn read_each_copy(&self, offset: u64) -> Vec<(DiskId, Bytes)> {
        let extent = self.volume.opened.geometry.locate(offset, 1);
        let (blocks, view) = (blocks_of(&extent), self.volume.versions.head_view());
        let (chunk, _held) = self.volume.hold(extent.chunk_index, &blocks, Mode::Shared).await;
        let Some(chunk) = chunk.filter(|chunk| chunk.is_served()) else { return vec![] };
        let readable = chunk.members().into_iter().filter(|(slot, _)| chunk.look(*slot, |m| m.is_readable(&blocks)));
        let read = async |(slot, place): (Slot, ReplicaPlace)| {
            let read = self.read_member(&chunk, slot, blocks.clone(), view.clone(), false, Waits::Nobody).await;
            read.ok().map(|((_, data), _)| (place.disk, data))
        };
        join_all(readable.map(read)).await.into_iter().flatten().collect()
    }

    /// A member that has every acknowledged write of the blocks, and that is not in `tried`, which it joins. The
    /// local one comes first, and the one that was late most recently comes last.
    fn choose(&self, chunk: &Chunk, blocks: &Range<u32>, tried: &Cell<Slots>) -> Option<Slot> {
        let slot = self.readable(chunk, blocks, tried.get())?;
        tried.set(tried.get().with(slot));
        Some(slot)
    }

    /// The same, but `tried` stays as it is.
    pub fn readable(&self, chunk: &Chunk, blocks: &Range<u32>, tried: Slots) -> Option<Slot> {
        chunk.readable(blocks, tried, self.volume.node, |disk| self.peers.shunned_until(disk))
    }

    /// Reads from `first` or, when that is late, from another that was not `tried` yet.
    async fn read_soon(
        &self,
        chunk: &Rc<Chunk>,
        first: Slot,
        blocks: &Range<u32>,
        tried: &Cell<Slots>,
    ) -> Option<(Blocks, RoundTrip)> {
        let read = async |slot, waits| {
            let view = self.volume.versions.head_view();
            self.read_member(chunk, slot, blocks.clone(), view, false, waits).await.ok()
        };
        let (late, is_late) = oneshot();
        let another = || {
            self.peers.shun(&self.peers.session_of(chunk, first));
            let other = self.choose(chunk, blocks, tried)?;
            count(&self.volume.counters.hedged_reads, 1);
            Some(read(other, Waits::Guests))
        };
        hedged(read(first, Waits::Guest(late)), is_late, another).await
    }
}
