//! Reading: from the index to verified data.

use super::coalesce::{coalesce, join_in_place};
use super::error::StoreError;
use super::image::StoredPage;
use super::layout::ShardGeometry;
use super::limits::*;
use super::page::span;
use super::replica::Replica;
use super::segments::Pin;
use super::shard::Shard;
use super::slot::{Place, Slot};
use crate::ports::{Disk, Runtime};
use crate::sync::join_all;
use levee_buffer::{Buffer, Bytes, List};
use levee_proto::wire::{BlockEntry, BlockKind, ReadEntries};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Seq, Version, View};
use std::io;
use std::ops::Range;

/// Blocks that lie one after the other on the disk.
struct Run {
    location: u32,
    count: u32,
    /// Keeps the segment from being reused meanwhile.
    _pin: Pin,
}

struct Read {
    chunk: ChunkId,
    blocks: Range<u32>,
    view: View,
    /// See [`Plan::counts_fragments`].
    counts_fragments: bool,
}

/// What a read found in the index.
struct Plan {
    entries: ReadEntries,
    runs: List<Run>,
    /// Which entries' data is known to be gone, or not to be readable now.
    lost: Vec<usize>,
    /// Whether it counts towards defragmentation. Scans, repairs and reads of snapshots do not.
    counts_fragments: bool,
}

/// One entry for each block, and the data of those that have any.
type Fetched = Result<(ReadEntries, Bytes), StoreError>;

/// What a read of the disk gave.
enum Piece {
    Stored(Bytes),
    /// One block, and where it is.
    Unreadable(u32),
}

impl<D: Disk, R: Runtime> Shard<D, R> {
    /// Reads `count` blocks as a view sees them: one entry per block, and the data of those of kind Data in order.
    ///
    /// Every block is checked. If any is bad, or cannot be read, [`StoreError::Corrupt`] names all that are.
    pub async fn read(
        &self,
        chunk: ChunkId,
        block: u32,
        count: u32,
        view: &View,
    ) -> Result<(ReadEntries, Bytes), StoreError> {
        self.fetch(chunk, self.load_and_plan(chunk, block, count, view).await?).await
    }

    async fn load_and_plan(&self, chunk: ChunkId, block: u32, count: u32, view: &View) -> Result<Plan, StoreError> {
        if count == 0 || block.checked_add(count).is_none_or(|end| end > BLOCKS_PER_CHUNK) {
            return Err(StoreError::Invalid("block range of a read"));
        }
        self.load(chunk, block..block + count).await?;
        self.plan(chunk, |r, each| r.chains.visible(block..block + count, view, each))
    }

    /// Like [`Shard::read`], but `done` gets the result, possibly inside this call. This needs no task if at most one
    /// page of the index has to be read, and the data is adjacent on the disk.
    pub fn start_read(
        self,
        chunk: ChunkId,
        blocks: Range<u32>,
        view: View,
        counts_fragments: bool,
        done: impl FnOnce(&Self, Fetched) + 'static,
    ) {
        let read = Read { chunk, blocks, view, counts_fragments };
        if read.blocks.is_empty() || read.blocks.end > BLOCKS_PER_CHUNK {
            return self.read_in_task(read, done);
        }
        let missing = self.inner().state.borrow().index.stored(chunk, read.blocks.clone());
        match missing[..] {
            [] => self.start_data(read, done),
            [page] => self.start_page(page, read, done),
            _ => self.read_in_task(read, done),
        }
    }

    fn read_in_task(self, read: Read, done: impl FnOnce(&Self, Fetched) + 'static) {
        let Read { chunk, blocks, view, counts_fragments } = read;
        let read = async move |shard: &Self| {
            let plan = shard.load_and_plan(chunk, blocks.start, blocks.len() as u32, &view).await?;
            shard.fetch(chunk, Plan { counts_fragments, ..plan }).await
        };
        self.in_task(read, done);
    }

    /// Reads the page that a read lacks, and then the data. A task deals with anything unusual.
    #[inline(never)]
    fn start_page(self, page: StoredPage, read: Read, done: impl FnOnce(&Self, Fetched) + 'static) {
        self.0.start_page(page, move |inner, entries| {
            let shard = Shard(inner);
            let Some(entries) = entries else { return shard.read_in_task(read, done) };
            shard.inner().state.borrow_mut().index.note_read_miss(&page);
            let is_loaded = shard.inner().take_pages(&[page], [Some(entries)]).is_ok()
                && !shard.inner().state.borrow().index.are_stored(read.chunk, read.blocks.clone());
            if is_loaded { shard.start_data(read, done) } else { shard.read_in_task(read, done) }
        });
    }

    /// The entries must be in memory.
    #[inline]
    fn start_data(self, read: Read, done: impl FnOnce(&Self, Fetched) + 'static) {
        let Read { chunk, blocks, view, counts_fragments } = read;
        match self.plan(chunk, |r, each| r.chains.visible(blocks, &view, each)) {
            Ok(plan) if plan.runs.is_empty() => done(&self, self.verify(chunk, plan, [])),
            Ok(plan) if plan.runs.len() == 1 => self.start_run(chunk, plan, done),
            Ok(plan) => {
                self.in_task(async move |shard| shard.fetch(chunk, Plan { counts_fragments, ..plan }).await, done)
            }
            Err(e) => done(&self, Err(e)),
        }
    }

    /// Reads the only run of a plan.
    fn start_run(self, chunk: ChunkId, plan: Plan, done: impl FnOnce(&Self, Fetched) + 'static) {
        let (run, shard) = (&plan.runs[0], self.clone());
        let (pos, len) = (self.inner().geometry.block_pos(run.location), run.count as usize * BLOCK);
        let finish = move |read| match read {
            Ok(data) => done(&shard, shard.verify(chunk, plan, [Piece::Stored(data)])),
            Err(e) => {
                let retry = async move |shard: &Self| {
                    let pieces = shard.retry_by_block(&plan.runs[0], &e).await?;
                    shard.verify(chunk, plan, pieces)
                };
                shard.in_task(retry, done);
            }
        };
        self.0.read_then(pos, len, finish);
    }

    #[inline(never)]
    fn in_task(self, read: impl AsyncFnOnce(&Self) -> Fetched + 'static, done: impl FnOnce(&Self, Fetched) + 'static) {
        let rt = self.inner().rt.clone();
        rt.spawn(async move { done(&self, read(&self).await) });
    }

    /// Reads entries by block and version, like [`Shard::read`]; those that are not there are left out.
    pub async fn read_entries(
        &self,
        chunk: ChunkId,
        wanted: &[(u32, Version)],
    ) -> Result<(ReadEntries, Bytes), StoreError> {
        if wanted.len() > MAX_CALL_ENTRIES || wanted.iter().any(|(b, _)| *b >= BLOCKS_PER_CHUNK) {
            return Err(StoreError::Invalid("blocks of a read"));
        }
        let blocks = span(wanted.iter().map(|(block, _)| *block));
        self.load(chunk, blocks).await?;
        let plan = self.plan(chunk, |r, each| {
            let found = wanted.iter().map(|(block, version)| (*block, r.chains.get(*block, *version)));
            found.filter(|(_, slot)| slot.place != Place::ABSENT).for_each(|(block, slot)| each(block, slot));
        })?;
        self.fetch(chunk, plan).await
    }

    async fn fetch(&self, chunk: ChunkId, plan: Plan) -> Fetched {
        let pieces = match &plan.runs[..] {
            [] => List::new(),
            [one] => self.read_run(one).await?,
            _ => self.read_runs(chunk, &plan).await?,
        };
        self.verify(chunk, plan, pieces)
    }

    /// Checks the data of a plan's runs.
    fn verify(&self, chunk: ChunkId, plan: Plan, pieces: impl IntoIterator<Item = Piece>) -> Fetched {
        let mut check = Check::new(&plan);
        pieces.into_iter().for_each(|piece| check.take(piece));
        let Check { stored, mut bad, unreadable, .. } = check;
        unreadable.iter().for_each(|(location, seq)| self.note_unreadable(*location, *seq));
        if bad.is_empty() && plan.lost.is_empty() {
            return Ok((plan.entries, joined(stored)));
        }
        bad.extend(plan.lost.iter().map(|at| plan.entries[*at].block));
        bad.sort_unstable();
        Err(StoreError::Corrupt { chunk, blocks: bad })
    }

    fn note_unreadable(&self, location: u32, seq: Seq) {
        crate::reached!("stored block is unreadable");
        self.inner().state.borrow_mut().unreadable.note(location, seq, self.inner().rt.now());
    }

    /// Reads runs that are close to each other on the disk together.
    async fn read_runs(
        &self,
        chunk: ChunkId,
        Plan { runs, entries, counts_fragments, .. }: &Plan,
    ) -> Result<List<Piece>, StoreError> {
        let ranges = runs.iter().map(|run| run.location..run.location + run.count).collect();
        let merged =
            coalesce(ranges, self.inner().geometry.segment_blocks(), &self.inner().state.borrow().faulty_segments);
        // The replica may have been deleted since the plan was made.
        let exists = || self.inner().state.borrow().index.get(chunk).is_some();
        if *counts_fragments && merged.len() >= fragmented_reads() && exists() {
            self.inner().state.borrow_mut().index.fragmented.note(chunk, span(entries.iter().map(|e| e.block)));
            self.inner().background.notify();
        }
        let mut reads = join_all(merged.iter().map(|range| self.read_at(range.start, range.end - range.start))).await;
        let locate = |run: &Run| {
            let at = merged
                .iter()
                .position(|range| range.start <= run.location && run.location + run.count <= range.end)
                .expect("every run is covered");
            let start = (run.location - merged[at].start) as usize * BLOCK;
            (at, start..start + run.count as usize * BLOCK)
        };
        let places: List<_> = runs.iter().map(locate).collect();
        if let Some(whole) = join_in_place(&mut reads, &places) {
            return Ok([Piece::Stored(whole)].into());
        }
        let mut pieces = List::new();
        for (run, (at, place)) in runs.iter().zip(places) {
            match &reads[at] {
                Ok(data) => pieces.push(Piece::Stored(data.slice(place))),
                // The bad sector may be in a gap, or in another run.
                Err(e) => pieces.extend(Box::pin(self.retry_by_block(run, e)).await?),
            }
        }
        Ok(pieces)
    }

    /// Reads a run in one piece, or, if that fails, block by block: a bad sector costs its block, and a cable that
    /// shook nothing.
    async fn read_run(&self, run: &Run) -> Result<List<Piece>, StoreError> {
        match self.read_at(run.location, run.count).await {
            Ok(data) => Ok([Piece::Stored(data)].into()),
            Err(e) => Box::pin(self.retry_by_block(run, &e)).await,
        }
    }

    async fn read_at(&self, location: u32, count: u32) -> io::Result<Bytes> {
        let inner = self.inner();
        inner.disk.read(inner.geometry.block_pos(location), count as usize * BLOCK).await.map(Into::into)
    }

    async fn retry_by_block(&self, run: &Run, error: &io::Error) -> Result<List<Piece>, StoreError> {
        self.check_disk(error)?;
        self.inner().state.borrow_mut().faulty_segments.insert(self.inner().geometry.segment_of(run.location));
        let mut pieces = List::new();
        for location in run.location..run.location + run.count {
            pieces.push(match self.read_at(location, 1).await {
                Ok(data) => Piece::Stored(data),
                Err(e) => {
                    self.check_disk(&e)?;
                    Piece::Unreadable(location)
                }
            });
        }
        Ok(pieces)
    }

    /// A read failed: was it the place, or is it the whole disk?
    fn check_disk(&self, e: &std::io::Error) -> Result<(), StoreError> {
        let is_whole = self.inner().disk.has_failed() || crate::mutant!("an unreadable sector is the whole disk's");
        if is_whole { Err(StoreError::Io(e.to_string().into())) } else { Ok(()) }
    }

    /// `find` tells the entries.
    fn plan(&self, chunk: ChunkId, find: impl FnOnce(&Replica, &mut dyn FnMut(u32, Slot))) -> Result<Plan, StoreError> {
        let s = self.inner().state.borrow();
        if let Some(e) = &s.failed {
            return Err(e.clone());
        }
        let r = s.index.get(chunk).ok_or(StoreError::UnknownReplica(chunk))?;
        let mut plan =
            Plan { entries: ReadEntries::default(), runs: List::new(), lost: Vec::new(), counts_fragments: false };
        let now = self.inner().rt.recently();
        find(r, &mut |block, slot| {
            if slot.place == Place::LOST || s.unreadable.knows(&slot, now) {
                plan.lost.push(plan.entries.len());
            } else if let Some(location) = slot.place.location() {
                plan.extend(&s.geometry, location, |segment| s.segments.pin(segment));
            }
            plan.entries.push(slot.entry(block));
        });
        Ok(plan)
    }
}

impl Plan {
    /// Adds a block to the last run if it continues it within the segment, else begins another.
    fn extend(&mut self, g: &ShardGeometry, location: u32, pin: impl FnOnce(u32) -> Pin) {
        let segment = g.segment_of(location);
        match self.runs.last_mut() {
            Some(run)
                if run.location + run.count == location
                    && g.segment_of(run.location) == segment
                    && (run.count as usize) < MAX_BATCH_DATA / BLOCK =>
            {
                run.count += 1;
            }
            _ => self.runs.push(Run { location, count: 1, _pin: pin(segment) }),
        }
    }
}

/// What was read, in one piece: as it came if it was one.
#[inline]
fn joined(mut stored: List<Bytes>) -> Bytes {
    if stored.len() <= 1 {
        return stored.pop().unwrap_or_default();
    }
    Buffer::concat(&stored[..]).into()
}

/// Verifies and collects data as it comes, in the order of the entries.
struct Check<'a> {
    plan: &'a Plan,
    /// The next entry.
    at: usize,
    stored: List<Bytes>,
    bad: Vec<u32>,
    /// Where, and whose data it was.
    unreadable: Vec<(u32, Seq)>,
}

impl<'a> Check<'a> {
    fn new(plan: &'a Plan) -> Check<'a> {
        Check { plan, at: 0, stored: List::new(), bad: Vec::new(), unreadable: Vec::new() }
    }

    fn take(&mut self, piece: Piece) {
        match piece {
            Piece::Stored(buf) => self.take_stored(buf),
            Piece::Unreadable(location) => {
                let Some(e) = self.next() else { return };
                self.bad.push(e.block);
                self.unreadable.push((location, e.seq));
            }
        }
    }

    fn take_stored(&mut self, buf: Bytes) {
        for stored in buf.as_chunks::<BLOCK>().0 {
            let Some(e) = self.next() else { break };
            if levee_checksum::checksum(stored) != e.crc && !crate::mutant!("stored checksums ignored") {
                crate::reached!("stored block is corrupt");
                self.bad.push(e.block);
            }
        }
        self.stored.push(buf);
    }

    /// The next entry whose data is read.
    fn next(&mut self) -> Option<&'a BlockEntry> {
        loop {
            let at = self.at;
            self.at += 1;
            let e = self.plan.entries.get(at)?;
            if e.kind == BlockKind::Data && self.plan.lost.binary_search(&at).is_err() {
                return Some(e);
            }
        }
    }
}
