//! The index: which replicas a shard holds, what each says of every block, and where its data is.
//!
//! Pure state. Records are applied in log order, at run time when their batch is durable and at start when it is
//! replayed. What a replica says of its blocks is in [`Chains`]. Replay starts from a checkpoint that was written while
//! the log went on, so applying must be idempotent: writes merge by seq, repairs set what the log says they set, and
//! records of an earlier life of a chunk are told apart by [`Replica::birth`].
//!
//! Invariant: a location belongs to at most one entry. The [`Ledger`] hears of every change, so the
//! count of live blocks per segment is exact.

use super::chains::Listed;
use super::counts::Counts;
use super::damaged::DamagedReplicas;
use super::fragmented::Fragmented;
use super::history::Histories;
use super::image::{Image, StoredPage};
use super::limits::*;
use super::packed::Packed;
use super::page::span;
use super::record::{NewReplica, Record, Seal};
use super::replica::*;
use super::slot::{Ledger, Place};
use levee_buffer::List;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Epoch, Fence, Version, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

/// All replicas and fences of a shard.
#[derive(Default)]
pub struct Index {
    replicas: BTreeMap<ChunkId, Replica>,
    by_volume: BTreeSet<(VolumeId, ChunkId)>,
    /// Replicas that have adopted no epoch: they are still being filled.
    newcomers: BTreeSet<ChunkId>,
    pub damaged: DamagedReplicas,
    pub fragmented: Fragmented,
    fences: BTreeMap<VolumeId, Fence>,
    pub histories: Histories,
    counts: Counts,
    /// Replicas with open pages.
    with_open_pages: BTreeSet<ChunkId>,
    /// The replica of these that packing came by last.
    last_settled: ChunkId,
    /// What entries may take in memory before quiet ones are left to the log.
    memory: Memory,
}

/// How much there may be in memory, and what has been looked at to keep it so.
struct Memory {
    /// Bytes.
    limit: u64,
    /// Nothing could be done when this much was taken.
    stuck_at: u64,
    /// The replica that was looked at last.
    last: ChunkId,
    /// The search for pages to be written to the log goes on here.
    next_to_store: ChunkId,
    /// Chunks whose pages somebody is about to look at; as often as there are such.
    in_use: Vec<ChunkId>,
    /// All pages of replicas before this one are counted.
    counted_to: ChunkId,
}

impl Default for Memory {
    fn default() -> Memory {
        let none = ChunkId(0);
        Memory { limit: u64::MAX, stuck_at: 0, last: none, next_to_store: none, in_use: Vec::new(), counted_to: none }
    }
}

impl Index {
    pub fn fence(&self, volume: VolumeId) -> Fence {
        self.fences.get(&volume).copied().unwrap_or_default()
    }

    pub fn fences(&self) -> impl Iterator<Item = (VolumeId, Fence)> + '_ {
        self.fences.iter().map(|(v, f)| (*v, *f))
    }

    pub fn get(&self, chunk: ChunkId) -> Option<&Replica> {
        self.replicas.get(&chunk)
    }

    pub fn replicas(&self) -> impl Iterator<Item = &Replica> + '_ {
        self.replicas.values()
    }

    /// Replicas of chunks from `from` on, by chunk.
    pub fn replicas_from(&self, from: ChunkId) -> impl Iterator<Item = &Replica> + '_ {
        self.replicas.range(from..).map(|(_, r)| r)
    }

    /// The first replica whose chunk is not below `from`.
    pub fn first_from(&self, from: ChunkId) -> Option<&Replica> {
        self.replicas_from(from).next()
    }

    /// The volume's replicas of chunks above `after`, by chunk.
    pub fn of_volume(&self, volume: VolumeId, after: ChunkId) -> impl Iterator<Item = &Replica> + '_ {
        let range = (Bound::Excluded((volume, after)), Bound::Included((volume, ChunkId(u64::MAX))));
        self.by_volume.range(range).filter_map(|(_, chunk)| self.replicas.get(chunk))
    }

    pub fn replica_count(&self) -> usize {
        self.replicas.len()
    }

    pub fn newcomer_count(&self) -> usize {
        self.newcomers.len()
    }

    /// Entries with data, and without.
    pub fn entry_counts(&self) -> (u64, u64) {
        (self.counts.data_entries, self.counts.entries - self.counts.data_entries)
    }

    pub fn fence_count(&self) -> usize {
        self.fences.len()
    }

    /// Blocks of the range that have no data at the version yet: what a write of data would add. All of them, if only
    /// the log knows.
    pub fn growth(&self, chunk: ChunkId, version: Version, block: u32, count: u32) -> u32 {
        let Some(r) = self.replicas.get(&chunk) else { return count };
        if r.chains.are_stored(block..block + count) {
            return count;
        }
        (block..block + count).filter(|b| r.chains.get(*b, version).place.location().is_none()).count() as u32
    }

    pub fn set_fence(&mut self, volume: VolumeId, fence: Fence) {
        let highest = self.fences.entry(volume).or_default();
        *highest = fence.max(*highest);
    }

    /// Puts a replica in, in place of one of the same chunk.
    pub fn insert(&mut self, mut replica: Replica, ledger: &mut impl Ledger) {
        replica.chains.pack();
        self.remove(replica.chunk, ledger);
        replica.chains.declare(ledger);
        self.by_volume.insert((replica.volume, replica.chunk));
        self.newcomers.extend((replica.adopted == Epoch(0)).then_some(replica.chunk));
        self.damaged.update(&replica);
        self.counts += *replica.chains.counts();
        self.replicas.insert(replica.chunk, replica);
    }

    /// Adds entries to a replica that was put in before; whether it is still that one.
    pub fn extend(&mut self, part: &Replica, ledger: &mut impl Ledger) -> bool {
        let same = self.replicas.get(&part.chunk).is_some_and(|r| (r.replica, r.birth) == (part.replica, part.birth));
        if same {
            self.with(part.chunk, u64::MAX, |r| {
                // The oldest first: then each entry goes to the head of its chain.
                for listed in Vec::from_iter(part.chains.list(0, Version::MAX)).into_iter().rev() {
                    match listed {
                        // Whoever made this up is not to end the process.
                        Listed::Entry(block, _) if r.chains.are_stored(block..block + 1) => {}
                        Listed::Entry(block, s) => r.chains.put(block, s.version, s, ledger),
                        Listed::Image(first, image) => r.chains.restore(first, *image, ledger),
                    }
                }
                r.chains.pack();
            });
        }
        same
    }

    /// A seal that was durable; see [`Record::Seal`].
    pub fn seal(&mut self, seal: &Seal) {
        self.with(seal.chunk, u64::MAX, |r| r_seal(r, seal));
    }

    fn remove(&mut self, chunk: ChunkId, ledger: &mut impl Ledger) {
        if let Some(mut r) = self.replicas.remove(&chunk) {
            self.by_volume.remove(&(r.volume, chunk));
            self.newcomers.remove(&chunk);
            self.damaged.remove(&r);
            self.fragmented.forget(chunk);
            self.counts -= *r.chains.counts();
            self.with_open_pages.remove(&chunk);
            r.chains.clear(ledger);
        }
    }

    /// Marks replicas as possibly incomplete.
    pub fn mark_damaged(&mut self, is_suspect: impl Fn(&Replica) -> bool) {
        for replica in self.replicas.values_mut().filter(|r| is_suspect(r)) {
            replica.set_damaged();
            self.damaged.update(replica);
        }
    }

    /// Applies record `number` of the log, whose data blocks are at `first`, `first + 1`, ….
    pub fn apply(&mut self, record: &Record, number: u64, first: u32, ledger: &mut impl Ledger) {
        match record {
            Record::Write { chunk, kind, version, seq, block, count, crcs } => {
                let write = Written { kind: *kind, version: *version, seq: *seq, block: *block, count: *count, crcs };
                self.with(*chunk, number, |r| r_write(r, &write, first, ledger));
            }
            Record::Repair { chunk, epoch, entries } => {
                self.with(*chunk, number, |r| r_repair(r, *epoch, entries, first, ledger));
            }
            Record::Gone { chunk, epoch, entries } => {
                self.with(*chunk, number, |r| r_gone(r, *epoch, entries, ledger));
            }
            Record::Create { new, damaged } => self.create(new, *damaged, number, ledger),
            Record::Delete { chunk, replica } => {
                if self.replicas.get(chunk).is_some_and(|r| r.replica == *replica && r.birth < number) {
                    self.remove(*chunk, ledger);
                }
            }
            Record::Adopt { epoch, chunks } => chunks.iter().for_each(|c| self.adopt(*c, *epoch, number)),
            Record::Fence { volume, fence } => self.set_fence(*volume, *fence),
            Record::History(history) => self.histories.apply(history),
            Record::Position { chunk, index } => self.with(*chunk, number, |r| r.index = Some(*index)),
            Record::Config { chunk, config } => {
                self.with(*chunk, number, |r| r.config = r.config.max(*config));
            }
            Record::ClearDamaged { chunk } => self.with(*chunk, number, Replica::clear_damaged),
            Record::Commit { points } => {
                for p in points {
                    self.with(p.chunk, number, |r| r_commit(r, p));
                }
            }
            Record::Prune { chunk, drops } => self.with(*chunk, number, |r| r_prune(r, drops, ledger)),
            Record::Seal { seals } => {
                seals.iter().for_each(|s| self.with(s.chunk, number, |r| r_seal(r, s)));
            }
            Record::Page { chunk, first: page, len, crc, .. } => {
                self.with(*chunk, number, |r| r.chains.note_image(*page, (*len, *crc), first, ledger));
            }
            Record::Move { blocks } => {
                for (m, at) in blocks.iter().zip(first..) {
                    self.with(m.chunk, number, |r| r_move(r, m, Place(at), ledger));
                }
            }
            Record::Lost { blocks } => {
                blocks.iter().for_each(|m| self.with(m.chunk, number, |r| r_move(r, m, Place::LOST, ledger)));
            }
        }
        self.settle();
    }

    /// Runs `change` on the replica that record `number` is about, if it is still there.
    fn with(&mut self, chunk: ChunkId, number: u64, change: impl FnOnce(&mut Replica)) {
        let Some(r) = self.replicas.get_mut(&chunk).filter(|r| r.birth < number) else { return };
        let (before, was_damaged) = (*r.chains.counts(), r.damaged);
        change(r);
        if r.damaged != was_damaged {
            self.damaged.update(r);
        }
        let after = *r.chains.counts();
        if after == before {
            return;
        }
        self.counts += after;
        self.counts -= before;
        match (before.open_pages > 0, after.open_pages > 0) {
            (false, true) => _ = self.with_open_pages.insert(chunk),
            (true, false) => _ = self.with_open_pages.remove(&chunk),
            _ => {}
        }
    }

    /// Packs pages that have not been written lately, while open ones take more than [`open_memory`], or more than half
    /// the memory.
    fn settle(&mut self) {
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
        let pages = self.replicas.get(&chunk).into_iter().flat_map(|r| r.chains.stored(blocks.clone()));
        pages.map(|(first, image)| StoredPage { chunk, first, image: *image }).collect()
    }

    /// Those whose entries a record changes, or looks at to see whether it does.
    pub fn stored_for(&self, record: &Record) -> List<StoredPage> {
        match record {
            Record::Write { chunk, block, count, .. } => self.stored(*chunk, *block..*block + *count),
            Record::Repair { chunk, entries, .. } | Record::Gone { chunk, entries, .. } => {
                self.stored(*chunk, span(entries.iter().map(|e| e.block)))
            }
            Record::Prune { chunk, drops } => self.stored(*chunk, span(drops.iter().map(|d| d.block))),
            Record::Move { blocks } | Record::Lost { blocks } => {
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
        let mut is_lost = false;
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

    /// The same for some chunks, in turn, until entries take no more memory than they may.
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
            found.extend(r.chains.unstored().map(|(first, _)| (r.chunk, first)));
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

    /// The entries of a page that the log does not have.
    pub fn packed(&self, chunk: ChunkId, first: u32) -> Option<&Packed> {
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

    fn adopt(&mut self, chunk: ChunkId, epoch: Epoch, number: u64) {
        self.with(chunk, number, |r| r.adopted = r.adopted.max(epoch));
        if self.get(chunk).is_some_and(|r| r.adopted > Epoch(0)) {
            self.newcomers.remove(&chunk);
        }
    }

    /// Ids of replicas only grow: an older one never replaces a newer one.
    fn create(&mut self, n: &NewReplica, damaged: bool, number: u64, ledger: &mut impl Ledger) {
        if self.replicas.get(&n.chunk).is_none_or(|r| r.replica < n.replica && r.birth < number) {
            self.insert(Replica { damaged, ..Replica::new(n, number) }, ledger);
        }
    }
}

#[cfg(test)]
#[path = "index_tests.rs"]
mod tests;
