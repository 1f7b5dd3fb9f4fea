//! The shard: what callers see of the store.

use super::background;
use super::error::StoreError;
use super::image::StoredPage;
use super::index::Index;
use super::inner::Inner;
use super::limits::*;
use super::log;
use super::queue::Item;
use super::record::{CommitPoint, NewReplica, Record};
use super::recovery::RecoveryReport;
use super::replica::{Replica, ReplicaMeta};
use super::slot::Slot;
use super::start;
use super::state::State;
use super::superblock::Superblock;
use super::tickets::{Earlier, Ticket, Write};
use crate::ports::{Disk, Runtime};
use crate::sync::Event;
use levee_buffer::Bytes;
use levee_proto::api::FragmentRole;
use levee_proto::wire::{BlockEntry, BlockKind, Crcs, Scope, Spent};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Epoch, Fence, ReplicaId, Seq, Version, VolumeId};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const NO_VERSION: &str = "an entry at version 0";

/// How full a shard is. Bytes, but for the segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// What may hold live data.
    pub capacity: u64,
    /// Live data.
    pub used: u64,
    /// Entries of the index that are in the log.
    pub index: u64,
    /// What entries of the index take in memory.
    pub memory: u64,
    pub segments: u32,
    pub free_segments: u32,
    /// Log that a restart would have to replay.
    pub replay: u64,
    /// Replicas, without newcomers that are still being filled.
    pub complete_replicas: u64,
}

/// What a replica takes: its blocks with data, of all versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaBytes {
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub bytes: u64,
}

/// One log on one region of a disk, owned by one executor. Clones are handles to the same shard.
///
/// Requests are enqueued when the function is called, in the order of the calls; the returned
/// [`Ticket`] completes when the request is durable and visible. Fences, epochs and the checksums
/// of incoming data are the caller's to check.
pub struct Shard<D: Disk, R: Runtime>(pub(super) Rc<Inner<D, R>>);

impl<D: Disk, R: Runtime> Clone for Shard<D, R> {
    fn clone(&self) -> Self {
        Shard(self.0.clone())
    }
}

impl<D: Disk, R: Runtime> Shard<D, R> {
    /// Recovers the shard and starts its tasks. The entries of blocks may take `index_memory` bytes; beyond that, those
    /// that nobody has touched for long are in the log alone, and read when they are needed.
    pub async fn open(
        disk: D,
        rt: R,
        superblock: &Superblock,
        shard_no: u16,
        index_memory: u64,
    ) -> Result<(Shard<D, R>, RecoveryReport), StoreError> {
        let geometry = superblock.shard(shard_no).ok_or(StoreError::NoSuchShard(shard_no))?;
        let (mut state, report) = start::prepare(&disk, &geometry, index_memory).await?;
        state.index.histories.are_stored |= superblock.has_histories();
        let state = RefCell::new(state);
        let (work, background, checkpoints) = (Event::new(), Event::new(), Event::new());
        let (power_safe_cache, shards, tasks) = (superblock.power_safe_cache, superblock.shards, Cell::new(0));
        let inner = Inner { disk, rt, geometry, power_safe_cache, shards, state, work, background, checkpoints, tasks };
        let inner = Rc::new(inner);
        inner.spawn(log::run(inner.clone()));
        inner.spawn(background::run(inner.clone()));
        let shard = Shard(inner);
        if !report.is_clean() {
            // What was found damaged must not depend on finding it again.
            match shard.checkpoint().await {
                Ok(()) => {}
                Err(StoreError::Full) => tracing::warn!(shard = shard_no, "no room to record what is damaged"),
                Err(e) => return Err(e),
            }
        }
        Ok((shard, report))
    }

    /// Why the shard has stopped, if it has: a write or sync failed, and all requests fail from then on. What it says
    /// of its replicas is what was true before.
    pub fn failed(&self) -> Option<StoreError> {
        self.0.state.borrow().failed.clone()
    }

    /// Whether the log has once lost something that may have made a replica: that one is not here is not to be
    /// taken for its never having been here. So for the rest of the disk's life.
    pub fn has_log_gap(&self) -> bool {
        self.0.state.borrow().log_gap
    }

    /// The volume's fence.
    pub fn fence(&self, volume: VolumeId) -> Fence {
        self.0.state.borrow().index.fence(volume)
    }

    /// All fences.
    pub fn fences(&self) -> Vec<(VolumeId, Fence)> {
        self.0.state.borrow().index.fences().collect()
    }

    /// What is known of the chunk's replica.
    pub fn replica(&self, chunk: ChunkId) -> Option<ReplicaMeta> {
        self.0.state.borrow().index.get(chunk).map(|r| r.meta())
    }

    /// The volume's replicas of chunks above `after`, by chunk, at most `max`.
    pub fn replicas_of(&self, volume: VolumeId, after: ChunkId, max: usize) -> Vec<ReplicaMeta> {
        self.0.state.borrow().index.of_volume(volume, after).take(max).map(|r| r.meta()).collect()
    }

    /// The volume's gateway is being told that the replica is damaged.
    pub fn set_loss_reported(&self, chunk: ChunkId) {
        self.0.state.borrow().index.get(chunk).inspect(|r| r.has_unreported_loss.set(false));
    }

    /// All replicas, by chunk.
    pub fn all_replicas(&self) -> Vec<ReplicaMeta> {
        self.0.state.borrow().index.replicas().map(|r| r.meta()).collect()
    }

    /// Reads the entries of blocks into memory, as far as they are in the log alone. They stay there until the caller
    /// waits for something. What says that it needs them in memory is called right after this.
    pub async fn load(&self, chunk: ChunkId, blocks: Range<u32>) -> Result<(), StoreError> {
        self.0.bring_back(|index| index.stored(chunk, blocks.clone())).await
    }

    /// The same for what [`Shard::entries`] looks at: entries of the blocks from `from` on with a larger seq than
    /// `above`.
    pub async fn load_newer(&self, chunk: ChunkId, from: u32, above: Seq) -> Result<(), StoreError> {
        let is_wanted = |page: &StoredPage| page.image.has_newer(above);
        let missing =
            |index: &Index| index.stored(chunk, from..BLOCKS_PER_CHUNK).into_iter().filter(is_wanted).collect();
        self.0.bring_back(missing).await
    }

    /// Whether a request that adds data to these blocks may be refused for want of space only because nobody knows
    /// whether they have some: so it may be until they are [in memory](Shard::load).
    pub fn must_load(&self, chunk: ChunkId, blocks: Range<u32>) -> bool {
        let s = self.0.state.borrow();
        s.index.stored_pages() > 0 && !s.has_room_for(blocks.len() as u32, false) && s.index.are_stored(chunk, blocks)
    }

    /// At most `max` entries that are not absent and have a larger seq than `above`, by block, of each the newest
    /// first, from version `from_version` of block `from` on, and whether there are more. Needs them [in
    /// memory](Shard::load_newer).
    pub fn entries(
        &self,
        chunk: ChunkId,
        from: u32,
        from_version: Version,
        max: usize,
        above: Seq,
    ) -> (Vec<BlockEntry>, bool) {
        let s = self.0.state.borrow();
        let Some(r) = s.index.get(chunk) else { return (Vec::new(), false) };
        let is_behind = |(block, s): &(u32, Slot)| *block > from || s.version <= from_version;
        let mut all = r.chains.newer(from, above).filter(is_behind).map(|(block, slot)| slot.entry(block));
        let entries = all.by_ref().take(max).collect();
        (entries, all.next().is_some())
    }

    /// Remembers the volume's fence, unless it is below one that is known; all requests made before are durable then,
    /// too.
    pub fn set_fence(&self, volume: VolumeId, fence: Fence) -> Ticket {
        self.enqueue_one(Record::Fence { volume, fence })
    }

    /// Makes an empty replica. Repeating does nothing; a higher replica id replaces a lower one.
    ///
    /// If the shard may have forgotten replicas, this may be one of them: it is born damaged. Not so with one that is
    /// new with its chunk (adopted from birth): nobody has been acknowledged anything by that one.
    pub fn create_replica(&self, new: NewReplica) -> Ticket {
        self.create_replica_at(new, None)
    }

    /// The same; a disk of format version 2 also records the chunk's index in its volume.
    pub fn create_replica_at(&self, new: NewReplica, index: Option<u32>) -> Ticket {
        let damaged = self.has_log_gap() && new.adopted == Epoch(0);
        let index = index.filter(|_| self.stores_histories());
        let position = index.map(|index| Record::Position { chunk: new.chunk, index });
        self.enqueue([Record::Create { new, damaged }].into_iter().chain(position).map(Item::of))
    }

    /// Forgets the chunk, if this replica of it is here.
    pub fn delete_replica(&self, chunk: ChunkId, replica: ReplicaId) -> Ticket {
        self.enqueue_one(Record::Delete { chunk, replica })
    }

    /// Records that these chunks hold the reconciled state of `epoch`.
    pub fn set_adopted(&self, epoch: Epoch, chunks: Vec<ChunkId>) -> Ticket {
        if chunks.is_empty() {
            return self.flush();
        }
        let lists = chunks.chunks(MAX_ADOPT_CHUNKS);
        self.enqueue(lists.map(|list| Item::of(Record::Adopt { epoch, chunks: list.to_vec() })))
    }

    /// Records commit points. Those of replicas that are damaged or have not adopted `epoch` are left out: what is true
    /// of their chunks need not be true of them. A point above what a replica holds is an error, and records none.
    pub fn set_commit(&self, epoch: Epoch, points: Vec<CommitPoint>) -> Ticket {
        let mut valid = Vec::with_capacity(points.len());
        for p in points {
            match self.replica(p.chunk).filter(|r| r.replica == p.replica) {
                Some(r) if r.damaged || r.adopted != epoch => {}
                Some(r) if r.max_seq < p.seq => {
                    return Ticket::refused(StoreError::Invalid("commit point above what the replica holds"));
                }
                Some(_) => valid.push(p),
                None => return Ticket::refused(StoreError::UnknownReplica(p.chunk)),
            }
        }
        if valid.is_empty() {
            return self.flush();
        }
        let lists = valid.chunks(MAX_COMMIT_POINTS);
        self.enqueue(lists.map(|list| Item::of(Record::Commit { points: list.to_vec() })))
    }

    /// The replica has been repaired from others.
    pub fn clear_damaged(&self, chunk: ChunkId) -> Ticket {
        self.enqueue_one(Record::ClearDamaged { chunk })
    }

    /// Writes `count` blocks at a version. Takes effect for each block whose entry of that version has a smaller seq.
    ///
    /// Made again, it is not written again: it is done when the first is. However often a gateway sends a write to a
    /// slow disk, it costs the disk no more.
    #[expect(clippy::too_many_arguments, reason = "a write has that many parts, and no one holds them as one")]
    pub fn write(
        &self,
        chunk: ChunkId,
        kind: BlockKind,
        version: Version,
        seq: Seq,
        block: u32,
        count: u32,
        crcs: Crcs,
        data: Bytes,
    ) -> Ticket {
        let blocks = if kind == BlockKind::Data { count as usize } else { 0 };
        let in_chunk = count > 0 && block.checked_add(count).is_some_and(|end| end <= BLOCKS_PER_CHUNK);
        if kind == BlockKind::Absent || !in_chunk || blocks * BLOCK > MAX_BATCH_DATA {
            return Ticket::refused(StoreError::Invalid("block range of a write"));
        }
        if version == Version(0) {
            return Ticket::refused(StoreError::Invalid(NO_VERSION));
        }
        if crcs.len() != blocks || data.len() != blocks * BLOCK {
            return Ticket::refused(StoreError::Invalid("length of a write"));
        }
        let s = self.0.state.borrow();
        let Some(r) = s.index.get(chunk) else { return Ticket::refused(StoreError::UnknownReplica(chunk)) };
        if let Some(first) = repeated(&s, r, Write { chunk, version, seq, block, count }) {
            crate::reached!("repeated write joined the first");
            return first;
        }
        let growth = match check_room(&s, r, blocks as u32, |s| s.index.growth(chunk, version, block, count)) {
            Ok(growth) => growth,
            Err(e) => return Ticket::refused(e),
        };
        r.taken.set(r.taken.get().max(seq));
        drop(s);
        let record = Record::Write { chunk, kind, version, seq, block, count, crcs };
        self.enqueue([Item { record, data, growth, last: true }])
    }

    /// Brings entries to the given states, as epoch `epoch` reconciled them: those of older epochs are replaced, those
    /// of `epoch` and later merged by seq. `data` holds the blocks of kind Data, unless these are gone by the scope:
    /// then they are noted as such, to be answered as corrupt, and a later repair brings them back.
    pub fn repair(&self, chunk: ChunkId, epoch: Epoch, scope: Scope, entries: Vec<BlockEntry>, data: Bytes) -> Ticket {
        let is_data = |e: &BlockEntry| e.kind == BlockKind::Data;
        if scope == Scope::Gone && !entries.iter().all(is_data) {
            return Ticket::refused(StoreError::Invalid("an entry without data that is to be gone"));
        }
        let blocks = if scope == Scope::Gone { 0 } else { entries.iter().filter(|e| is_data(e)).count() };
        if data.len() != blocks * BLOCK || data.len() > MAX_CALL_DATA {
            return Ticket::refused(StoreError::Invalid("length of a repair"));
        }
        if entries.iter().any(|e| e.block >= BLOCKS_PER_CHUNK) {
            return Ticket::refused(StoreError::Invalid("block of a repair"));
        }
        if entries.iter().any(|e| e.kind != BlockKind::Absent && e.version == Version(0)) {
            return Ticket::refused(StoreError::Invalid(NO_VERSION));
        }
        if entries.is_empty() {
            return self.flush();
        }
        if scope == Scope::Gone {
            let lists = entries.chunks(MAX_REPAIR_ENTRIES);
            return match self.admit(chunk, 0, |_| 0) {
                Ok(_) => {
                    self.enqueue(lists.map(|list| Item::of(Record::Gone { chunk, epoch, entries: list.to_vec() })))
                }
                Err(e) => Ticket::refused(e),
            };
        }
        let new_data =
            |s: &State, e: &&BlockEntry| e.kind == BlockKind::Data && s.index.growth(chunk, e.version, e.block, 1) > 0;
        let growth = |s: &State| entries.iter().filter(|e| new_data(s, e)).count() as u32;
        if let Err(e) = self.admit(chunk, entries.len() as u32, growth) {
            return Ticket::refused(e);
        }
        self.enqueue(repair_items(chunk, epoch, &entries, data))
    }

    /// How full the shard is.
    pub fn usage(&self) -> Usage {
        let s = self.0.state.borrow();
        Usage {
            capacity: s.usable_blocks() * BLOCK as u64,
            used: s.live_blocks() * BLOCK as u64,
            index: s.index.image_blocks() * BLOCK as u64,
            memory: s.index.memory(),
            segments: s.segments.count(),
            free_segments: s.segments.free(),
            replay: s.checkpoint.log_bytes,
            complete_replicas: (s.index.replica_count() - s.index.newcomer_count()) as u64,
        }
    }

    /// What each replica takes, as the index counts it: those of chunks from `from` on, by chunk, at most `max`.
    pub fn replica_bytes(&self, from: ChunkId, max: usize) -> Vec<ReplicaBytes> {
        let s = self.0.state.borrow();
        let of = |r: &Replica| ReplicaBytes {
            chunk: r.chunk,
            replica: r.replica,
            bytes: r.chains.counts().data_entries * BLOCK as u64,
        };
        s.index.replicas_from(from).take(max).map(of).collect()
    }

    /// Where the time of a write went that `arrived` then, and whose ticket has just completed.
    pub fn spent_since(&self, arrived: Duration) -> Spent {
        let Range { start, end } = self.0.state.borrow().last_batch;
        Spent::new(start.saturating_sub(arrived), end.saturating_sub(start.max(arrived)))
    }

    /// Completes when all requests made so far are durable.
    pub fn flush(&self) -> Ticket {
        match self.0.state.borrow().failed.clone() {
            Some(e) => Ticket::refused(e),
            None => self.0.state.borrow().foreground.tickets().last(),
        }
    }

    /// Writes a checkpoint, so that a restart replays only what comes after this call.
    pub async fn checkpoint(&self) -> Result<(), StoreError> {
        let mine = {
            let s = &mut *self.0.state.borrow_mut();
            s.checkpoint.requested += 1;
            s.checkpoint.requested
        };
        self.0.background.notify();
        loop {
            let changed = self.0.checkpoints.listen();
            {
                let s = self.0.state.borrow();
                if let Some(e) = &s.failed {
                    return Err(e.clone());
                }
                if s.checkpoint.served >= mine {
                    return if s.checkpoint.no_room { Err(StoreError::Full) } else { Ok(()) };
                }
                if s.stopping {
                    return Err(StoreError::Closed);
                }
            }
            changed.await;
        }
    }

    /// Completes what was asked, refuses what comes, writes a checkpoint and ends the tasks.
    ///
    /// A shard that has failed answers with its error, but not before its tasks have ended: from then on nothing is
    /// written any more, and the shard may be opened again.
    pub async fn close(&self) -> Result<(), StoreError> {
        self.0.state.borrow_mut().closing = true;
        let flushed = self.flush().await;
        let written = match flushed {
            Ok(()) => self.checkpoint().await,
            Err(e) => Err(e),
        };
        self.0.state.borrow_mut().stopping = true;
        self.0.work.notify();
        self.0.background.notify();
        self.0.checkpoints.notify();
        loop {
            let changed = self.0.checkpoints.listen();
            if self.0.tasks.get() == 0 {
                return written;
            }
            changed.await;
        }
    }

    pub(super) fn inner(&self) -> &Inner<D, R> {
        &self.0
    }

    /// Checks that there is a replica, and [room](check_room) in it.
    fn admit(&self, chunk: ChunkId, most: u32, growth: impl FnOnce(&State) -> u32) -> Result<u32, StoreError> {
        let s = self.0.state.borrow();
        check_room(&s, s.index.get(chunk).ok_or(StoreError::UnknownReplica(chunk))?, most, growth)
    }

    fn enqueue_one(&self, record: Record) -> Ticket {
        self.enqueue([Item::of(record)])
    }

    pub(super) fn enqueue(&self, items: impl IntoIterator<Item = Item>) -> Ticket {
        let ticket = {
            let s = &mut *self.0.state.borrow_mut();
            if let Some(e) = &s.failed {
                return Ticket::refused(e.clone());
            }
            if s.closing {
                return Ticket::refused(StoreError::Closed);
            }
            s.foreground.push(items)
        };
        self.0.work.notify();
        ticket
    }
}

/// Checks that there is room for a request that adds at most `most` blocks. Only a shard that is nearly full computes
/// the exact `growth`. Returns the blocks to reserve.
fn check_room(s: &State, r: &Replica, most: u32, growth: impl FnOnce(&State) -> u32) -> Result<u32, StoreError> {
    if most == 0 || s.has_room_for(most + AMPLE_BLOCKS, false) {
        return Ok(most);
    }
    let growth = growth(s);
    if s.has_room_for(growth, FragmentRole::of(r.config).is_some()) { Ok(growth) } else { Err(StoreError::Full) }
}

/// If a write was made before: a ticket that completes when it is durable.
#[inline]
fn repeated(s: &State, r: &Replica, write: Write) -> Option<Ticket> {
    if write.seq > r.taken.get() {
        return None;
    }
    match s.foreground.tickets().earlier(write) {
        Earlier::UnderWay(ticket) => Some(ticket),
        Earlier::MayBeUndone => None,
        Earlier::NotUnderWay => {
            let mut blocks = write.block..write.block + write.count;
            if r.chains.are_stored(blocks.clone()) {
                return None;
            }
            blocks.all(|b| r.chains.get(b, write.version).seq() >= write.seq).then(Ticket::done)
        }
    }
}

/// Cuts a repair into records that fit a batch.
fn repair_items(chunk: ChunkId, epoch: Epoch, entries: &[BlockEntry], mut data: Bytes) -> Vec<Item> {
    const MAX_BLOCKS: usize = MAX_BATCH_DATA / BLOCK;
    let lists = entries.chunks(MAX_REPAIR_ENTRIES.min(MAX_BLOCKS));
    let mut items = Vec::with_capacity(lists.len());
    for list in lists {
        let blocks = list.iter().filter(|e| e.kind == BlockKind::Data).count();
        let record = Record::Repair { chunk, epoch, entries: list.to_vec() };
        items.push(Item { record, data: data.split_to(blocks * BLOCK), growth: blocks as u32, last: false });
    }
    items
}
