//! Which pages of the index are in memory, and which are left to the log. No I/O: see `pages`.

use super::Index;
use crate::store::bad_blocks::Loading;
use crate::store::image::{Image, StoredPage};
use crate::store::limits::*;
use crate::store::packed::Packed;
use crate::store::page::span;
use crate::store::record::Record;
use crate::store::slot::Ledger;
use levee_buffer::List;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId};
use std::ops::{Bound, Range};

impl Index {
    pub(super) fn has_memory_for_changes(&self) -> bool {
        self.counts.change_memory < (self.memory.limit / 2).max(LEAST_CHANGE_MEMORY)
    }

    /// Packs pages that have not been written lately, while open ones take more than [`open_memory`], or more than half
    /// the memory.
    pub(super) fn settle(&mut self) {
        let affordable = open_memory().min(self.memory.limit / 2);
        let least = if self.memory.limit == 0 { 0 } else { LEAST_OPEN_PAGES };
        while self.counts.open_memory > affordable && self.counts.open_pages > least {
            let behind = self.with_open_pages.range((Bound::Excluded(self.last_settled), Bound::Unbounded)).next();
            let Some(next) = behind.or(self.with_open_pages.first()) else { return };
            self.last_settled = *next;
            self.with(self.last_settled, u64::MAX, |r| r.chains.settle());
        }
    }

    /// Pages of a chunk whose entries are in the log alone.
    pub fn stored(&self, chunk: ChunkId, blocks: Range<u32>) -> List<StoredPage> {
        if self.counts.stored_pages == 0 {
            return List::new();
        }
        let Some(r) = self.replicas.get(&chunk) else { return List::new() };
        r.chains.stored(blocks).map(|(first, image)| StoredPage { chunk, first, image: *image }).collect()
    }

    /// Whether there are any.
    pub fn are_stored(&self, chunk: ChunkId, blocks: Range<u32>) -> bool {
        self.replicas.get(&chunk).is_some_and(|r| r.chains.are_stored(blocks))
    }

    /// Those whose entries a record changes, or looks at to see whether it does.
    pub fn stored_for(&self, record: &Record) -> List<StoredPage> {
        match record {
            Record::Write { chunk, block, count, .. } => self.stored(*chunk, *block..*block + *count),
            Record::Repair { chunk, entries, .. } | Record::Gone { chunk, entries, .. } => {
                self.stored(*chunk, span(entries.iter().map(|e| e.block)))
            }
            Record::Prune { chunk, drops } => self.stored(*chunk, span(drops.iter().map(|d| d.block))),
            Record::Move { blocks } | Record::Relocate { blocks, .. } | Record::Lost { blocks } => {
                blocks.iter().flat_map(|m| self.stored(m.chunk, m.block..m.block + 1)).collect()
            }
            // What they refer to is not live any more.
            Record::Delete { chunk, .. } => self.stored(*chunk, 0..BLOCKS_PER_CHUNK),
            Record::Create { new, .. } => self.stored(new.chunk, 0..BLOCKS_PER_CHUNK),
            _ => List::new(),
        }
    }

    /// The same of several records, each page once.
    pub fn stored_for_all<'a>(&self, records: impl Iterator<Item = &'a Record>) -> List<StoredPage> {
        if self.counts.stored_pages == 0 {
            return List::new();
        }
        StoredPage::each_once(records.flat_map(|record| self.stored_for(record)))
    }

    /// The entries of a page were read from the log. `None`: they are lost, and the replica lacks them. Whether that is
    /// new.
    pub fn bring_back(&mut self, page: &StoredPage, read: Option<Packed>, ledger: &mut impl Ledger) -> bool {
        let (mut is_lost, ledger) = (false, &mut Loading::new(ledger));
        self.with(page.chunk, u64::MAX, |r| match read {
            Some(entries) => r.chains.bring_back(page.first, &page.image, entries, ledger),
            None => {
                is_lost = r.chains.give_up(page.first, &page.image, ledger);
                if is_lost && !crate::mutant!("lost entries are taken for absent") {
                    tracing::error!(chunk = %r.chunk, block = page.first, "entries of the index cannot be read");
                    r.set_damaged();
                    r.has_unreported_loss.set(true);
                }
            }
        });
        if ledger.has_lost_entry {
            self.bad_chunks.note(page.chunk);
        }
        is_lost
    }

    /// Tells a ledger that has forgotten everything of all blocks that are live, as if they had just come to be: at
    /// once of those whose entries are in memory, and of the others as they are read.
    pub fn declare_anew(&mut self, ledger: &mut impl Ledger) {
        let chunks: Vec<ChunkId> = self.replicas.keys().copied().collect();
        chunks.into_iter().for_each(|chunk| self.with(chunk, u64::MAX, |r| r.chains.declare_anew(ledger)));
        self.memory.counted_to = ChunkId(0);
    }

    /// Where the log has the entries of a page, if it has.
    pub fn image(&self, chunk: ChunkId, first: u32) -> Option<&Image> {
        self.replicas.get(&chunk)?.chains.image(first)
    }

    /// A page is to be written to the log again, as where it is now is needed.
    pub fn drop_image(&mut self, chunk: ChunkId, first: u32, ledger: &mut impl Ledger) {
        self.with(chunk, u64::MAX, |r| r.chains.drop_image(first, ledger));
    }

    /// What entries take in memory, bytes.
    pub fn memory(&self) -> u64 {
        self.counts.memory
    }

    /// Sets what entries may take in memory, bytes. With 0, for simulations, not even the pages written last stay.
    pub fn limit_memory(&mut self, limit: u64) {
        self.memory.limit = limit;
    }

    /// Whether entries take more memory than they may.
    pub fn is_too_large(&self) -> bool {
        self.counts.memory > self.memory.limit
    }

    /// Whether they take so much more that writing pages to the log evidently does not keep up with the requests.
    pub fn is_far_too_large(&self) -> bool {
        self.counts.memory.saturating_sub(self.memory.limit) > (self.memory.limit / 16).max(LEAST_EXCESS)
    }

    /// Whether they take more than they may, and something can be done.
    pub fn wants_to_shrink(&self) -> bool {
        self.is_too_large() && self.counts.memory >= self.memory.stuck_at
    }

    /// Nothing can be done now: to be tried again when more is taken.
    pub fn shrink_later(&mut self) {
        let least = if self.memory.limit == 0 { 1 } else { PAGE_SLOTS as u64 };
        self.memory.stuck_at = self.counts.memory + (self.memory.limit / 16).max(least);
    }

    /// Somebody is about to look at pages of a chunk: they stay.
    pub fn use_pages(&mut self, chunk: ChunkId) {
        self.memory.in_use.push(chunk);
    }

    pub fn let_go(&mut self, chunk: ChunkId) {
        if let Some(at) = self.memory.in_use.iter().position(|c| *c == chunk) {
            self.memory.in_use.swap_remove(at);
        }
    }

    /// Leaves entries of a chunk to the log that it has, unless they are in use.
    pub fn evict(&mut self, chunk: ChunkId) {
        if !self.memory.in_use.contains(&chunk) {
            self.with(chunk, u64::MAX, |r| r.chains.evict());
        }
    }

    /// A read has brought a page back. Makes room for it at the cost of an earlier one: see [`ADMIT_ONE_IN`].
    pub fn note_read_miss(&mut self, page: &StoredPage) {
        let memory = &mut self.memory;
        memory.read_misses = memory.read_misses.wrapping_add(1);
        if !memory.read_misses.is_multiple_of(ADMIT_ONE_IN) {
            memory.on_probation.push_back((page.chunk, page.first));
        }
        let is_full = self.counts.memory > memory.limit - memory.limit / 16;
        if memory.on_probation.len() > probation()
            && let Some((chunk, first)) = memory.on_probation.pop_front()
            && is_full
            && !memory.in_use.contains(&chunk)
        {
            self.with(chunk, u64::MAX, |r| r.chains.evict_at(first));
        }
    }

    /// Evicts the pages of some chunks, in turn, until entries take no more memory than they may.
    pub fn evict_some(&mut self) {
        // A second visit evicts nothing, so further whole rounds over the replicas are skipped.
        let round = self.replicas.len().max(1);
        for _ in 0..EVICT_AT_ONCE.min(round + 1 + (EVICT_AT_ONCE - 1) % round) {
            if !self.is_too_large() {
                self.memory.stuck_at = 0;
                return;
            }
            let behind = self.replicas.range((Bound::Excluded(self.memory.last), Bound::Unbounded)).next();
            let Some((chunk, _)) = behind.or(self.replicas.first_key_value()) else { return };
            self.memory.last = *chunk;
            self.evict(self.memory.last);
        }
    }

    /// Pages that the log does not have, of some replicas in turn: their chunks and first blocks. Whether the last
    /// replica is among these: the next call starts over then.
    pub fn next_unstored(&mut self) -> (Vec<(ChunkId, u32)>, bool) {
        let (found, behind) = self.unstored_from(self.memory.next_to_store);
        self.memory.next_to_store = behind.unwrap_or_default();
        (found, behind.is_none())
    }

    /// Such pages of some replicas from a chunk on, and the chunk of the replica that follows these, if one does.
    pub fn unstored_from(&self, from: ChunkId) -> (Vec<(ChunkId, u32)>, Option<ChunkId>) {
        let mut found = Vec::new();
        let enough = if self.is_too_large() { PAGES_WHEN_TOO_LARGE } else { PAGES_AT_ONCE };
        for (looks, r) in self.replicas_from(from).enumerate() {
            if found.len() >= enough || looks == EVICT_AT_ONCE {
                return (found, Some(r.chunk));
            }
            found.extend(r.chains.unstored().map(|first| (r.chunk, first)));
        }
        (found, None)
    }

    /// Pages whose entries are in the log alone.
    pub fn stored_pages(&self) -> u64 {
        self.counts.stored_pages
    }

    /// Blocks of the log that have entries of pages.
    pub fn image_blocks(&self) -> u64 {
        self.counts.image_blocks
    }

    /// All entries of a page that the log does not have.
    pub fn packed(&mut self, chunk: ChunkId, first: u32) -> Option<&Packed> {
        self.with(chunk, u64::MAX, |r| r.chains.merge_unstored(first));
        self.replicas.get(&chunk)?.chains.unstored_at(first)
    }

    /// Blocks of data in no count of live blocks, as their entries have not been read since the start.
    pub fn uncounted(&self) -> u64 {
        self.counts.uncounted
    }

    /// Some pages with such entries.
    pub fn next_uncounted(&mut self, max: usize) -> List<StoredPage> {
        while let Some((chunk, r)) = self.replicas.range(self.memory.counted_to..).next() {
            self.memory.counted_to = *chunk;
            let stored = r.chains.stored(0..BLOCKS_PER_CHUNK).filter(|(_, image)| !image.counted).take(max);
            let pages: List<_> =
                stored.map(|(first, image)| StoredPage { chunk: *chunk, first, image: *image }).collect();
            match chunk.0.checked_add(1) {
                _ if !pages.is_empty() => return pages,
                Some(next) => self.memory.counted_to = ChunkId(next),
                None => break,
            }
        }
        self.memory.counted_to = ChunkId(0);
        List::new()
    }
}
