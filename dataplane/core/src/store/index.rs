//! The index: which replicas a shard holds, what each says of every block, and where its data is.
//!
//! Pure state. Records are applied in log order, at run time when their batch is durable and at start when it is
//! replayed. What a replica says of its blocks is in [`Chains`]. Replay starts from a checkpoint that was written while
//! the log went on, so applying must be idempotent: writes merge by seq, repairs set what the log says they set, and
//! records of an earlier life of a chunk are told apart by [`Replica::birth`].
//!
//! Invariant: a location belongs to at most one entry. The [`Ledger`] hears of every change, so the
//! count of live blocks per segment is exact.

mod memory;
mod paging;

use super::bad_blocks::{BadChunks, Loading};
use super::chains::Listed;
use super::counts::Counts;
use super::damaged::DamagedReplicas;
use super::fragmented::Fragmented;
use super::history::Histories;
use super::record::{Moved, NewReplica, Record, Seal};
use super::replica::*;
use super::slot::{Applying, Ledger, Place};
use levee_proto::{ChunkId, Epoch, Fence, Version, VolumeId};
use memory::Memory;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// All replicas and fences of a shard.
#[derive(Default)]
pub struct Index {
    replicas: BTreeMap<ChunkId, Replica>,
    by_volume: BTreeSet<(VolumeId, ChunkId)>,
    /// Replicas that have adopted no epoch: they are still being filled.
    newcomers: BTreeSet<ChunkId>,
    pub damaged: DamagedReplicas,
    pub bad_chunks: BadChunks,
    pub fragmented: Fragmented,
    fences: BTreeMap<VolumeId, Fence>,
    pub histories: Histories,
    /// The disk is known to have format version 3.
    pub has_format_3: bool,
    counts: Counts,
    /// Replicas with open pages.
    with_open_pages: BTreeSet<ChunkId>,
    /// The replica of these that packing came by last.
    last_settled: ChunkId,
    /// What entries may take in memory before quiet ones are left to the log.
    memory: Memory,
}

impl Index {
    pub fn fence(&self, volume: VolumeId) -> Fence {
        self.fences.get(&volume).copied().unwrap_or_default()
    }

    pub fn fences(&self) -> impl Iterator<Item = (VolumeId, Fence)> + '_ {
        self.fences.iter().map(|(v, f)| (*v, *f))
    }

    #[inline]
    pub fn get(&self, chunk: ChunkId) -> Option<&Replica> {
        self.replicas.get(&chunk).inspect(|replica| levee_buffer::prefetch(*replica))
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
        let ledger = &mut Loading::new(ledger);
        replica.chains.declare(ledger);
        if ledger.has_lost_entry {
            self.bad_chunks.note(replica.chunk);
        }
        self.by_volume.insert((replica.volume, replica.chunk));
        self.newcomers.extend((replica.adopted == Epoch(0)).then_some(replica.chunk));
        self.damaged.update(&replica);
        self.counts += *replica.chains.counts();
        self.replicas.insert(replica.chunk, replica);
    }

    /// Adds entries to a replica that was put in before; whether it is still that one.
    pub fn extend(&mut self, part: &Replica, ledger: &mut impl Ledger) -> bool {
        let same = self.replicas.get(&part.chunk).is_some_and(|r| (r.replica, r.birth) == (part.replica, part.birth));
        let ledger = &mut Loading::new(ledger);
        if same {
            self.with(part.chunk, u64::MAX, |r| {
                // The oldest first: then each entry goes to the head of its chain.
                for listed in Vec::from_iter(part.chains.list(0, Version::MAX)).into_iter().rev() {
                    match listed {
                        // Whoever made this up is not to end the process.
                        Listed::Entry(block, _) if r.chains.are_stored(block..block + 1) => {}
                        Listed::Entry(block, s) => r.chains.put(block, s.version, s, ledger),
                        Listed::Image(first, image, changes) => r.chains.restore(first, *image, changes, ledger),
                    }
                }
                r.chains.pack();
            });
        }
        if ledger.has_lost_entry {
            self.bad_chunks.note(part.chunk);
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
            self.bad_chunks.forget(chunk);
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
        let ledger = &mut Applying { ledger, keeps_changed_images: self.has_format_3 && self.has_memory_for_changes() };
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
            Record::Move { blocks } => self.relocate(blocks, first, number, ledger),
            Record::Relocate { to, blocks } => self.relocate(blocks, *to, number, ledger),
            Record::Lost { blocks } => {
                for m in blocks {
                    self.with(m.chunk, number, |r| r_move(r, m, Place::LOST, ledger));
                    self.bad_chunks.note(m.chunk);
                }
            }
        }
        self.settle();
    }

    fn relocate(&mut self, blocks: &[Moved], to: u32, number: u64, ledger: &mut impl Ledger) {
        blocks.iter().zip(to..).for_each(|(m, at)| self.with(m.chunk, number, |r| r_move(r, m, Place(at), ledger)));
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
