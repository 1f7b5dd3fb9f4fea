//! Compaction: empties a segment by copying its live blocks to a [segment of their own](super::cold), or through the
//! log.
//!
//! A copy keeps version, seq and CRC and changes only where the data is; it takes effect only if the
//! entry still points at the old place. What does not match its CRC is never copied: the entry is
//! marked as lost, reads of it answer "corrupt", and a repair brings it back. What cannot be read stays where it is, as
//! it may be the only copy and the next try may succeed; it is lost only when requests would wait for its segment for
//! ever, among them the repair. Both kinds are [reported](super::bad_blocks).

use super::cold;
use super::image::StoredPage;
use super::index::Index;
use super::inner::Inner;
use super::layout::{SegmentHeader, ShardGeometry};
use super::limits::*;
use super::queue::Item;
use super::record::{Moved, Record};
use super::segments::State as Use;
use super::slot::Slot;
use super::tickets::Ticket;
use super::walk::{FoundBatch, Window};
use crate::ports::{Disk, Runtime};
use crate::sync::timeout;
use levee_buffer::{Buffer, Bytes, List};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Version};
use std::collections::VecDeque;
use std::time::Duration;

/// What becomes of blocks that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadBlocks {
    Stay,
    AreLost,
}

/// Gathers blocks until there are enough for a record.
struct Mover<'a, D, R> {
    inner: &'a Inner<D, R>,
    segment: u32,
    bad_blocks: BadBlocks,
    moved: Vec<Moved>,
    data: Vec<u8>,
    lost: Vec<Moved>,
    /// Records that are not durable yet, the oldest first.
    sent: VecDeque<Ticket>,
}

/// The shard stops, fails, or needs a checkpoint first.
pub struct Interrupted;

/// Moves the live blocks of `segment` away, unless something more urgent comes.
pub async fn empty<D: Disk, R: Runtime>(inner: &Inner<D, R>, segment: u32, bad_blocks: BadBlocks) {
    crate::reached!("segment compacted");
    let _pin = inner.state.borrow().segments.pin(segment);
    let (moved, data, lost) = (Vec::new(), Vec::new(), Vec::new());
    let mut mover = Mover { inner, segment, bad_blocks, moved, data, lost, sent: VecDeque::new() };
    if mover.run().await.is_ok() && inner.state.borrow().segments.live(segment) > 0 {
        tracing::warn!(shard = inner.geometry.shard, segment, "blocks cannot be read: the segment is left as it is");
        inner.state.borrow_mut().segments.set_unmovable(segment);
    }
}

impl<D: Disk, R: Runtime> Mover<'_, D, R> {
    async fn run(&mut self) -> Result<(), Interrupted> {
        let mut window = Window::new(&self.inner.disk, &self.inner.geometry, self.segment);
        self.by_batches(&mut window).await?;
        if self.inner.state.borrow().segments.live(self.segment) > 0 {
            // Headers in it are damaged: the index still knows what is live.
            self.by_index(&mut window).await?;
        }
        Ok(())
    }

    /// Follows the segment's own headers.
    async fn by_batches(&mut self, window: &mut Window<'_, D>) -> Result<(), Interrupted> {
        let state = self.inner.state.borrow().segments.state(self.segment);
        let generation = match state {
            Use::Log(0) => match SegmentHeader::parse(&self.inner.geometry, window.get(0, BLOCK).await) {
                Some((_, header)) => header.generation.get(),
                None => return Ok(()),
            },
            Use::Log(generation) => generation,
            _ => return Ok(()),
        };
        let mut offset = BLOCK as u32;
        while self.inner.state.borrow().segments.live(self.segment) > 0
            && let Some((batch, _)) = window.find(offset, |g, _| g == generation).await
        {
            self.inner.report_progress((batch.end() - offset) as usize / BLOCK);
            offset = batch.end();
            self.bring_back(|index| stored_pages(index, &self.inner.geometry, &batch)).await?;
            for (chunk, block, version) in self.live_blocks(&batch) {
                self.block(window, chunk, block, version).await?;
            }
            for (chunk, first) in batch.records.iter().filter_map(Record::page) {
                self.page(chunk, first).await?;
            }
        }
        self.send().await?;
        self.wait(0).await
    }

    async fn by_index(&mut self, window: &mut Window<'_, D>) -> Result<(), Interrupted> {
        let mut next = ChunkId(0);
        loop {
            let Some(chunk) = self.inner.state.borrow().index.first_from(next).map(|r| r.chunk) else { break };
            self.bring_back(|index| index.stored(chunk, 0..BLOCKS_PER_CHUNK)).await?;
            let (mut blocks, pages) = self.find_in(chunk);
            for first in pages {
                self.page(chunk, first).await?;
            }
            blocks.sort_unstable();
            for (_, block, version) in blocks {
                self.block(window, chunk, block, version).await?;
                self.inner.report_progress(1);
            }
            self.pause().await;
            match chunk.0.checked_add(1) {
                Some(n) => next = ChunkId(n),
                None => break,
            }
        }
        self.send().await?;
        self.wait(0).await
    }

    fn holds(&self, slot: &Slot) -> bool {
        slot.place.location().is_some_and(|l| self.is_here(l))
    }

    fn is_here(&self, location: u32) -> bool {
        self.inner.geometry.segment_of(location) == self.segment
    }

    /// The blocks of a chunk that are here, with place and version, and the first ones of pages whose entries are.
    fn find_in(&self, chunk: ChunkId) -> (Vec<(u32, u32, Version)>, Vec<u32>) {
        let s = self.inner.state.borrow();
        let Some(r) = s.index.get(chunk) else { return Default::default() };
        let here = r.chains.all().filter(|(_, slot)| self.holds(slot));
        let blocks = here.map(|(block, slot)| (slot.place.0, block, slot.version)).collect();
        (blocks, r.chains.images().filter(|(_, image)| self.is_here(image.at)).map(|(first, _)| first).collect())
    }

    async fn bring_back(&self, missing: impl Fn(&Index) -> List<StoredPage>) -> Result<(), Interrupted> {
        self.inner.bring_back(missing).await.map_err(|_| Interrupted)
    }

    /// Takes the entries of a page back into memory, if they are here. They may be written to the log again later.
    async fn page(&self, chunk: ChunkId, first: u32) -> Result<(), Interrupted> {
        let is_here = |index: &Index| index.image(chunk, first).is_some_and(|image| self.is_here(image.at));
        if is_here(&self.inner.state.borrow().index) {
            self.bring_back(|index| index.stored(chunk, first..first + 1)).await?;
            let s = &mut *self.inner.state.borrow_mut();
            if is_here(&s.index) {
                s.index.drop_image(chunk, first, &mut s.segments);
            }
        }
        Ok(())
    }

    /// The blocks of a batch that the index still finds in it.
    fn live_blocks(&self, batch: &FoundBatch) -> Vec<(ChunkId, u32, Version)> {
        let s = self.inner.state.borrow();
        let mut live = Vec::new();
        batch.each_block(&self.inner.geometry, |at, chunk, block, version| {
            let slot = s.index.get(chunk).map_or(Slot::ABSENT, |r| r.chains.get(block, version));
            if slot.place.location() == Some(at) {
                live.push((chunk, block, version));
            }
        });
        live
    }

    /// Takes one block along, if it is still here.
    async fn block(
        &mut self,
        window: &mut Window<'_, D>,
        chunk: ChunkId,
        block: u32,
        version: Version,
    ) -> Result<(), Interrupted> {
        self.bring_back(|index| index.stored(chunk, block..block + 1)).await?;
        let slot = self.inner.state.borrow().index.get(chunk).map_or(Slot::ABSENT, |r| r.chains.get(block, version));
        let Some(from) = slot.place.location().filter(|_| self.holds(&slot)) else { return Ok(()) };
        let moved = Moved { chunk, block, version: slot.version, seq: slot.seq(), crc: slot.crc, from };
        let offset = (from % self.inner.geometry.segment_blocks()) * BLOCK as u32;
        let stored = window.get(offset, BLOCK).await;
        if levee_checksum::checksum(stored) == slot.crc {
            self.data.extend_from_slice(stored);
            self.moved.push(moved);
        } else {
            self.second_try(moved).await;
        }
        if self.moved.len() + self.lost.len() >= MAX_MOVE_BLOCKS {
            self.send().await?;
            self.pause().await;
        }
        Ok(())
    }

    /// A read that fails leaves the block where it is; one that gives other data shows that it is lost.
    async fn second_try(&mut self, moved: Moved) {
        let stored = self.inner.disk.read(self.inner.geometry.block_pos(moved.from), BLOCK).await;
        match stored {
            Ok(b) if levee_checksum::checksum(&b) == moved.crc => {
                self.data.extend_from_slice(&b);
                self.moved.push(moved);
            }
            Ok(_) => {
                tracing::error!(chunk = %moved.chunk, block = moved.block, "stored block is corrupt");
                self.lost.push(moved);
            }
            Err(e) if self.bad_blocks == BadBlocks::AreLost && !self.inner.disk.has_failed() => {
                tracing::error!(chunk = %moved.chunk, block = moved.block, "dropped, its space is needed: {e}");
                self.lost.push(moved);
            }
            Err(e) => {
                tracing::warn!(chunk = %moved.chunk, block = moved.block, "reading a block to move: {e}");
                self.inner.note_bad_block(moved.chunk);
            }
        }
    }

    /// Queues what was gathered: one record at a time, or enough to fill the batches while requests wait for them.
    async fn send(&mut self) -> Result<(), Interrupted> {
        let is_urgent = self.inner.state.borrow().is_urgent();
        self.wait(if is_urgent { MOVES_WHEN_URGENT - 1 } else { 0 }).await?;
        let (mut items, mut data) = (Vec::new(), Bytes::from(Buffer::concat(&[&self.data[..]])));
        self.data.clear();
        while !self.moved.is_empty() {
            match cold::write(self.inner, &mut self.moved, &mut data).await {
                Ok(Some(record)) => items.push(Item::of(record)),
                Ok(None) => {
                    let record = Record::Move { blocks: std::mem::take(&mut self.moved) };
                    items.push(Item { data: std::mem::take(&mut data), ..Item::of(record) });
                }
                Err(e) => {
                    self.inner.fail("moving blocks", &e);
                    return Err(Interrupted);
                }
            }
        }
        if !self.lost.is_empty() {
            items.push(Item::of(Record::Lost { blocks: std::mem::take(&mut self.lost) }));
        }
        if !items.is_empty() {
            self.sent.push_back(self.inner.state.borrow_mut().moves.push(items));
            self.inner.work.notify();
        }
        Ok(())
    }

    /// Waits until at most `pending` records are not durable.
    async fn wait(&mut self, pending: usize) -> Result<(), Interrupted> {
        while self.sent.len() > pending
            && let Some(ticket) = self.sent.pop_front()
        {
            until_durable(self.inner, ticket).await?;
        }
        if must_stop(self.inner) { Err(Interrupted) } else { Ok(()) }
    }

    /// Lets foreground I/O through, unless it waits for space itself.
    async fn pause(&self) {
        if !self.inner.state.borrow().is_urgent() {
            self.inner.rt.sleep(Duration::from_micros(COMPACT_PAUSE_US)).await;
        }
    }
}

/// Waits for a move, unless the background task is needed for something else.
pub async fn until_durable<D: Disk, R: Runtime>(inner: &Inner<D, R>, mut ticket: Ticket) -> Result<(), Interrupted> {
    loop {
        match timeout(&inner.rt, Duration::from_millis(SHORT_OF_SPACE_POLL_MS), &mut ticket).await {
            Some(outcome) => return outcome.map_err(|_| Interrupted),
            None if must_stop(inner) => return Err(Interrupted),
            None => {}
        }
    }
}

fn must_stop<D, R>(inner: &Inner<D, R>) -> bool {
    let s = inner.state.borrow();
    let wanted = s.checkpoint.requested > s.checkpoint.served;
    s.stopping || s.failed.is_some() || wanted || s.moves_are_stuck()
}

/// Pages with entries of blocks whose data a batch brought, as far as these are in the log alone.
fn stored_pages(index: &Index, geometry: &ShardGeometry, batch: &FoundBatch) -> List<StoredPage> {
    let mut pages: List<StoredPage> = List::new();
    batch.each_block(geometry, |_, chunk, block, _| {
        let is_known = pages.last().is_some_and(|p| p.chunk == chunk && (p.first..p.end()).contains(&block));
        if !is_known {
            pages.extend(index.stored(chunk, block..block + 1));
        }
    });
    StoredPage::each_once(pages)
}
