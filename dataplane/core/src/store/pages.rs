//! Pages whose entries are in the log alone: they are read before anything looks at them, and written there when
//! memory is short.
//!
//! The log gets a page's entries packed, as a few blocks of data; these are live until the page's changes are merged. A
//! checkpoint says only where they are, and lists the changes. So a change of such a page costs one small read, and
//! what nobody touches costs neither memory nor checkpoints. When [`Inner::bring_back`] returns, all that was asked for
//! is in memory, and stays there until the caller waits for something.

use super::error::StoreError;
use super::image::{Image, StoredPage};
use super::index::Index;
use super::inner::Inner;
use super::layout::ShardGeometry;
use super::limits::*;
use super::packed::Packed;
use super::queue::Item;
use super::record::Record;
use super::segments::Pin;
use crate::ports::{Disk, Runtime};
use crate::sync::{collect_all, timeout};
use levee_buffer::List;
use levee_proto::ChunkId;
use levee_proto::wire::Crcs;
use std::rc::Rc;
use std::time::Duration;

/// Reads the entries of a page. `None`: they are not there, or not what they were.
pub async fn read<D: Disk>(disk: &D, g: &ShardGeometry, image: &Image) -> Option<Packed> {
    for _ in 0..2 {
        let Ok(blocks) = disk.read(g.block_pos(image.at), image.block_count() as usize * BLOCK).await else { continue };
        if let Some(entries) = Packed::from_blocks(&blocks, image.len as usize, image.crc) {
            return Some(entries);
        }
    }
    None
}

/// Keeps the pages of chunks in memory.
struct InUse<'a, D: Disk, R: Runtime> {
    inner: &'a Inner<D, R>,
    chunks: List<ChunkId>,
}

impl<D: Disk, R: Runtime> Drop for InUse<'_, D, R> {
    fn drop(&mut self) {
        if !self.chunks.is_empty() {
            let s = &mut *self.inner.state.borrow_mut();
            self.chunks.iter().for_each(|chunk| s.index.let_go(*chunk));
        }
    }
}

impl<D: Disk, R: Runtime> Inner<D, R> {
    /// Reads pages until none is missing: then all are in memory, until the caller waits for something.
    pub async fn bring_back(&self, missing: impl Fn(&Index) -> List<StoredPage>) -> Result<(), StoreError> {
        let mut in_use = InUse { inner: self, chunks: List::new() };
        loop {
            let wanted = {
                let s = &mut *self.state.borrow_mut();
                if let Some(e) = &s.failed {
                    return Err(e.clone());
                }
                if s.index.stored_pages() == 0 {
                    return Ok(());
                }
                let wanted = missing(&s.index);
                wanted.iter().for_each(|page| s.index.use_pages(page.chunk));
                wanted
            };
            if wanted.is_empty() {
                return Ok(());
            }
            in_use.chunks.extend(wanted.iter().map(|page| page.chunk));
            for some in wanted.chunks(PAGES_AT_ONCE) {
                self.read_pages(some).await?;
            }
        }
    }

    /// Reads pages, each once. What they are lost by is made durable.
    pub async fn read_pages(&self, pages: &[StoredPage]) -> Result<(), StoreError> {
        let pins: List<Pin> = {
            let s = self.state.borrow();
            pages.iter().map(|page| s.segments.pin(s.geometry.segment_of(page.image.at))).collect()
        };
        let read: List<_> = collect_all(pages.iter().map(|page| read(&self.disk, &self.geometry, &page.image))).await;
        drop(pins);
        self.take_pages(pages, read)
    }

    /// Makes one attempt to read the entries of a page, without a task.
    pub fn start_page(self: &Rc<Self>, page: StoredPage, done: impl FnOnce(Rc<Self>, Option<Packed>) + 'static) {
        let (Image { at, len, crc, .. }, inner) = (page.image, self.clone());
        let pin = self.state.borrow().segments.pin(self.geometry.segment_of(at));
        self.read_then(self.geometry.block_pos(at), page.image.block_count() as usize * BLOCK, move |blocks| {
            drop(pin);
            done(inner, blocks.ok().and_then(|blocks| Packed::from_blocks(&blocks, len as usize, crc)));
        });
    }

    /// Takes in what was read of pages. `None`: that one is lost.
    pub fn take_pages(
        &self,
        pages: &[StoredPage],
        read: impl IntoIterator<Item = Option<Packed>>,
    ) -> Result<(), StoreError> {
        if self.disk.has_failed() {
            return Err(StoreError::Io("the disk has failed".into()));
        }
        let s = &mut *self.state.borrow_mut();
        // Reads make room themselves: the background task may be busy for long.
        if s.index.wants_to_shrink() {
            s.index.evict_some();
        }
        let mut given_up = false;
        for (page, entries) in pages.iter().zip(read) {
            given_up |= s.index.bring_back(page, entries, &mut s.segments);
        }
        if given_up {
            s.recover_from_lost_page();
        }
        if given_up || s.index.wants_to_shrink() {
            self.background.notify();
        }
        Ok(())
    }

    /// Counts as live what the entries of some pages refer to that have not been read since the start. Until all are
    /// counted nobody knows which segments are empty.
    pub async fn count_pages(&self) -> Result<(), StoreError> {
        let uncounted = self.state.borrow_mut().index.next_uncounted(PAGES_AT_ONCE);
        self.read_pages(&uncounted).await?;
        self.report_progress(uncounted.len());
        let s = &mut *self.state.borrow_mut();
        uncounted.iter().for_each(|page| s.index.evict(page.chunk));
        if s.index.uncounted() == 0 {
            s.segments.all_are_counted();
            self.work.notify();
        }
        Ok(())
    }

    /// Shrinks between two steps of long background work, unless space waits for that work. Returns whether it has.
    pub async fn shrink_meanwhile(&self) -> bool {
        let is_due = self.state.borrow().index.wants_to_shrink() && !self.state.borrow().is_low();
        if is_due {
            self.shrink().await;
        }
        is_due
    }

    /// Gives memory back: leaves entries to the log that it has, or else writes some there. It yields unless there is
    /// nothing left to do, so it can be called in a loop.
    pub async fn shrink(&self) {
        let unstored = {
            let s = &mut *self.state.borrow_mut();
            s.index.evict_some();
            let (mut unstored, is_last) =
                if s.index.is_too_large() { s.index.next_unstored() } else { (Vec::new(), true) };
            if !s.may_store() {
                unstored.clear();
            }
            if unstored.is_empty() && is_last {
                return s.index.shrink_later();
            }
            unstored
        };
        if !self.store(&unstored).await {
            self.rt.sleep(Duration::from_micros(SHRINK_PAUSE_US)).await;
        }
    }

    /// Writes the entries of all quiet pages to the log that are not there, as long as there is plenty of space: the
    /// checkpoint that follows then names them, as all later ones do.
    pub async fn store_pages(&self) {
        let mut next = Some(ChunkId(0));
        while let Some(from) = next {
            next = self.store_pages_from(from).await;
        }
    }

    /// One step of that, for some replicas from a chunk on. Returns the chunk to go on with, if there is more to do.
    pub async fn store_pages_from(&self, from: ChunkId) -> Option<ChunkId> {
        let (unstored, next) = {
            let s = &mut *self.state.borrow_mut();
            if s.failed.is_some() || s.is_low() || !s.may_store() {
                return None;
            }
            s.index.evict_some();
            s.index.unstored_from(from)
        };
        // Others have their turn, as they do while pages are written.
        if !self.store(&unstored).await && next.is_some() {
            self.rt.sleep(Duration::from_micros(1)).await;
        }
        next
    }

    /// Writes the entries of pages to the log, unless they were changed since. Waits for that only as long as the log
    /// does not wait for space, which is to be made by who waits here. Returns whether it has waited.
    async fn store(&self, pages: &[(ChunkId, u32)]) -> bool {
        let written = {
            let s = &mut *self.state.borrow_mut();
            let (mut items, mut room, with_table) = (Vec::new(), MAX_BATCH_DATA, s.index.has_format_3);
            for (chunk, first) in pages.iter().copied() {
                let Some(entries) = s.index.packed(chunk, first) else { continue };
                let Some(left) = room.checked_sub(entries.bytes().len()) else { break };
                room = left;
                items.push(item(chunk, first, entries, with_table));
            }
            if items.is_empty() || !s.moves.is_empty() { None } else { Some(s.moves.push(items)) }
        };
        let Some(mut written) = written else { return false };
        self.work.notify();
        let pause = Duration::from_millis(SHORT_OF_SPACE_POLL_MS);
        while timeout(&self.rt, pause, &mut written).await.is_none() {
            let s = self.state.borrow();
            if s.failed.is_some() || s.stopping || s.segments.is_starved() || s.moves_are_stuck() {
                break;
            }
        }
        self.report_progress(pages.len());
        true
    }
}

/// What is written to the log for a page.
fn item(chunk: ChunkId, first: u32, entries: &Packed, with_table: bool) -> Item {
    let (bytes, data) = (entries.bytes(), entries.to_blocks(with_table));
    let (len, crc, crcs) = (bytes.len() as u32, crc32c::crc32c(bytes), Crcs::of(&data));
    Item { data: data.into(), ..Item::of(Record::Page { chunk, first, len, crc, crcs }) }
}
