//! Recovery: from what is on the disk to the state of a shard.
//!
//! The newest root gives a checkpoint and where the log goes on; the log is followed by generation
//! of segment and number of batch. Numbers leave no room for silent loss: every batch was issued
//! after its predecessor was durable, so a missing number with a later one present is damage, and
//! only the very last batch can be torn.
//!
//! What was lost is not known, so every replica is flagged `damaged`, also those made later: what harmed the log once
//! may have cut its end, too. It answers "unknown" until it has been repaired from others. If the checkpoint itself
//! is bad, the older root is tried: the log since then may still be there.

use super::error::StoreError;
use super::image::StoredPage;
use super::index::Index;
use super::layout::ShardGeometry;
use super::limits::{BLOCK, PAGES_AT_ONCE};
use super::load::{self, Checkpoint};
use super::pacing::Pacer;
use super::pages;
use super::queue::Queue;
use super::record::Record;
use super::resume::LogEnd;
use super::root::{self, Root};
use super::scan::{Found, Scan};
use super::segment_list::SegmentList;
use super::segments::{SegmentTable, State as Use};
use super::state::{CheckpointState, State};
use super::unreadable::Unreadable;
use super::walk::{FoundBatch, Window};
use crate::ports::Disk;
use crate::sync::join_all;
use levee_proto::ChunkId;
use levee_proto::units::counted;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

/// What opening a shard found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Batches replayed after the checkpoint.
    pub batches: u64,
    pub records: u64,
    /// The last batch was torn and has been cut: it was never acknowledged.
    pub tail_cut: bool,
    /// Numbers of batches that are missing.
    pub lost_batches: Vec<Range<u64>>,
    /// Pieces of the checkpoint that could not be read.
    pub bad_pieces: u32,
    /// The newest checkpoint was bad, an older one was used.
    pub fell_back: bool,
    /// Segments that could not be read at all.
    pub unreadable_segments: u32,
    /// Replicas that may have lost entries, now or found earlier.
    pub damaged: Vec<ChunkId>,
    /// Replicas may have been forgotten, now or earlier: records that made them may have been lost.
    pub log_gap: bool,
    /// Roots that had the layout of release 0.1.0.
    pub converted_roots: u32,
}

impl RecoveryReport {
    /// Nothing was lost but what was never acknowledged.
    pub fn is_clean(&self) -> bool {
        self.lost_batches.is_empty() && self.bad_pieces == 0 && !self.fell_back && self.unreadable_segments == 0
    }

    /// Complete, though perhaps from an older root.
    fn is_complete(&self) -> bool {
        self.lost_batches.is_empty() && self.bad_pieces == 0 && self.unreadable_segments == 0
    }

    /// What is damaged, one phrase each.
    fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        if !self.lost_batches.is_empty() {
            let lost: u64 = self.lost_batches.iter().map(|r| r.end - r.start).sum();
            faults.push(format!("{} of the log missing", counted(lost, "batch", "batches")));
        }
        if self.bad_pieces > 0 {
            faults.push(format!("{} of the checkpoint unreadable", counted(self.bad_pieces.into(), "piece", "pieces")));
        }
        if self.unreadable_segments > 0 {
            faults.push(format!("{} unreadable", counted(self.unreadable_segments.into(), "segment", "segments")));
        }
        if self.fell_back {
            faults.push("the newest checkpoint unusable, the one before it used".into());
        }
        faults
    }
}

/// One line for an operator: what was done, what is damaged, and what comes of it.
impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (batches, records) =
            (counted(self.batches, "batch", "batches"), counted(self.records, "record", "records"));
        if self.converted_roots > 0 {
            write!(f, "converted {} of Levee 0.1.0; ", counted(self.converted_roots.into(), "root", "roots"))?;
        }
        write!(f, "replayed {batches}, {records}")?;
        if self.tail_cut {
            f.write_str("; cut a torn tail")?;
        }
        let faults = self.faults();
        if !faults.is_empty() {
            write!(f, "; damaged: {}", faults.join(", "))?;
        }
        let suspects = self.damaged.len() as u64;
        if suspects > 0 {
            let replicas = counted(suspects, "replica", "replicas");
            write!(f, "; {replicas} may have lost blocks, repaired from other copies once the volume is attached")?;
        } else if !faults.is_empty() && !self.log_gap {
            f.write_str("; no replica lost anything")?;
        }
        match self.log_gap {
            true => f.write_str("; replicas may have been forgotten: what is not here counts as unknown"),
            false => Ok(()),
        }
    }
}

/// One root's way to a state.
struct Attempt<'a> {
    root: &'a Root,
    index: Index,
    segments: SegmentTable,
    report: RecoveryReport,
    next_batch: u64,
    next_record: u64,
    log_bytes: u64,
    /// Records are missing, no matter which.
    has_gap: bool,
    /// The last batch.
    tail: Option<Tail>,
    end: Option<LogEnd>,
    /// Segments that had live blocks at the checkpoint.
    with_live_blocks: Vec<u32>,
    has_lost_pages: bool,
}

/// Where the last whole batch of the log is: bytes into a segment.
pub struct Tail {
    pub segment: u32,
    pub bytes: Range<u32>,
}

/// What was found.
pub struct Recovered {
    pub state: State,
    pub report: RecoveryReport,
    /// What is relied upon and may not be durable, although it could be read: a batch whose sync failed, or was never
    /// made.
    pub tail: Option<Tail>,
    /// Likewise; it counts this start.
    pub root: Root,
    /// Where the log could be continued.
    pub end: Option<LogEnd>,
    /// Unused segments whose header is neither valid nor zeros.
    pub garbled: Vec<u32>,
    pub scan: Scan,
}

/// Recovers the state of a shard, whose entries may take `index_memory` bytes. Changes nothing on the disk.
pub async fn recover<D: Disk>(disk: &D, g: &ShardGeometry, index_memory: u64) -> Result<Recovered, StoreError> {
    let roots = root::read_all(disk, g).await.map_err(StoreError::Unrecoverable)?;
    let newest = &roots[0];
    let ((list, is_whole), has_list) = (SegmentList::read(disk, g).await, root::is_list_current(&roots));
    let mut scan = match is_whole && has_list {
        true => Scan::listed(disk, g, &roots, &list).await,
        false => Scan::full(disk, g, &roots, list.used_below).await,
    };
    let mut best: Option<Attempt> = None;
    let mut reasons = Vec::new();
    for root in &roots {
        if !scan.covers(root) && !crate::mutant!("a replay begins before the segment list") {
            scan = Scan::full(disk, g, &roots, scan.used_below).await;
        }
        match attempt(disk, g, root, &scan.found, newest.replay.next_batch, index_memory).await {
            Ok(a) if a.report.is_complete() => {
                best = Some(a);
                break;
            }
            Ok(a) => best = best.or(Some(a)),
            Err(reason) => reasons.push(reason),
        }
    }
    let Some(mut best) = best else { return Err(StoreError::Unrecoverable(reasons.join("; "))) };
    best.report.fell_back = best.root.sequence != newest.sequence;
    best.report.log_gap = best.has_gap || roots.iter().any(|r| r.log_gap);
    best.report.damaged = best.index.replicas().filter(|r| r.damaged).map(|r| r.chunk).collect();
    let starts = roots.iter().map(|r| r.starts).max().unwrap_or(0).saturating_add(1);
    let (tail, root) = (best.tail.take(), Root { starts, has_list, ..best.root.clone() });
    let has_lost_pages = best.has_lost_pages;
    // A segment without a whole batch is freed by the next checkpoint, and its header may not be durable.
    let end = best.end.filter(|end| end.offset as usize > BLOCK && best.report.is_clean());
    let (mut state, report) = finish(g, best, &roots, &scan, starts);
    if has_lost_pages {
        state.recover_from_lost_page();
    }
    if roots.len() < 2 {
        // Until then another damaged root would lose the shard, and each start would scan it.
        tracing::warn!(shard = g.shard, "one of the two roots is missing or damaged: a checkpoint replaces it");
        state.checkpoint.requested += 1;
    }
    let is_garbled = |s: &u32| scan.found[*s as usize] == Found::Garbage && state.segments.state(*s) == Use::Unused;
    let garbled = (0..g.segments).filter(is_garbled).collect();
    Ok(Recovered { state, report, tail, root, end, garbled, scan })
}

async fn attempt<'a, D: Disk>(
    disk: &D,
    g: &ShardGeometry,
    root: &'a Root,
    found: &[Found],
    at_least_to: u64,
    index_memory: u64,
) -> Result<Attempt<'a>, String> {
    let mut segments = SegmentTable::new(g.segments, g.segment_blocks());
    let Checkpoint { mut index, bad_pieces, incomplete, segments: with_live_blocks } =
        load::load(disk, g, root, &mut segments).await?;
    index.limit_memory(index_memory);
    index.has_format_3 = g.format >= 3;
    let report = RecoveryReport { bad_pieces, ..RecoveryReport::default() };
    let (next_batch, next_record) = (root.replay.next_batch, root.replay.next_record);
    let (log_bytes, has_gap, tail, has_lost_pages) = (0, false, None, false);
    let mut a = Attempt {
        root,
        index,
        segments,
        report,
        next_batch,
        next_record,
        log_bytes,
        has_gap,
        tail,
        end: None,
        with_live_blocks,
        has_lost_pages,
    };
    a.replay(disk, g, found).await;
    if a.next_batch < at_least_to {
        a.gap(at_least_to);
    }
    let unreadable = |(s, f): &(usize, &Found)| **f == Found::Unreadable && !root.segments.contains(&(*s as u32));
    a.report.unreadable_segments = found.iter().enumerate().filter(unreadable).count() as u32;
    a.has_gap |= a.report.unreadable_segments > 0;
    // Only now: what the log says of a replica having been made whole was said before this damage was found.
    let is_suspect = a.has_gap && !crate::mutant!("lost batches go unnoticed");
    a.index.mark_damaged(|_| is_suspect);
    a.index.mark_damaged(|r| r.birth < root.replay.next_record && incomplete.contains(&r.chunk));
    Ok(a)
}

/// A segment to replay.
struct Link {
    segment: u32,
    generation: u64,
    offset: u32,
    first_batch: u64,
}

/// The segments that replay has to follow, by generation.
fn chain(root: &Root, found: &[Found]) -> Vec<Link> {
    let start = &root.replay;
    let mut links = Vec::new();
    if start.offset > 0 {
        let (segment, generation) = (start.segment, start.generation);
        links.push(Link { segment, generation, offset: start.offset, first_batch: start.next_batch });
    }
    let from = start.generation + u64::from(start.offset > 0);
    for (segment, f) in found.iter().enumerate() {
        if let Found::Log { generation, first_batch } = *f
            && generation >= from
        {
            let offset = BLOCK as u32;
            links.push(Link { segment: segment as u32, generation, offset, first_batch });
        }
    }
    links.sort_by_key(|l| l.generation);
    links
}

impl Attempt<'_> {
    async fn replay<D: Disk>(&mut self, disk: &D, g: &ShardGeometry, found: &[Found]) {
        let links = chain(self.root, found);
        // The last whole batch so far: applied once a later one shows that it was durable.
        let mut last: Option<FoundBatch> = None;
        for (i, link) in links.iter().enumerate() {
            if crate::mutant!("replay ends with the first segment") && i > 0 {
                break;
            }
            // What a later generation began with, an earlier one does not have: it was cut.
            let limit = links[i + 1..].iter().map(|l| l.first_batch).min().unwrap_or(u64::MAX);
            if link.first_batch > self.next_batch {
                self.gap(link.first_batch);
            }
            let mut window = Window::new(disk, g, link.segment);
            let mut offset = link.offset;
            loop {
                let next = self.next_batch;
                let accept = |generation, number| generation == link.generation && (next..limit).contains(&number);
                let Some((batch, _)) = window.find(offset, accept).await else { break };
                if let Some(durable) = last.take() {
                    self.apply(disk, g, &durable).await;
                }
                self.note_bad_blocks(g, &batch, &window.unreadable);
                if batch.number > next {
                    self.gap(batch.number);
                }
                offset = batch.end();
                self.next_batch = batch.number + 1;
                self.next_record = batch.next_record();
                last = Some(batch);
            }
            self.end = Some(LogEnd { segment: link.segment, generation: link.generation, offset });
        }
        if let Some(batch) = last {
            self.apply_if_whole(disk, g, batch).await;
        }
    }

    /// A replay needs no data, but reads most of it together with the headers.
    fn note_bad_blocks(&mut self, g: &ShardGeometry, batch: &FoundBatch, unreadable: &BTreeSet<u32>) {
        if !unreadable.is_empty() {
            batch.each_block(g, |at, chunk, _, _| {
                if unreadable.contains(&at) {
                    self.index.bad_chunks.note(chunk);
                }
            });
        }
    }

    /// The last batch may be torn: it counts only if all its data is there.
    async fn apply_if_whole<D: Disk>(&mut self, disk: &D, g: &ShardGeometry, batch: FoundBatch) {
        let is_whole = Window::new(disk, g, batch.segment).verify(&batch).await;
        if (is_whole || crate::mutant!("a torn tail is taken for whole"))
            && !crate::mutant!("the last batch is dropped")
        {
            self.apply(disk, g, &batch).await;
            // The first batch of a segment was written together with the segment's header.
            let start = if batch.offset as usize == BLOCK { 0 } else { batch.offset };
            self.tail = Some(Tail { segment: batch.segment, bytes: start..batch.end() });
        } else {
            self.report.tail_cut = true;
            let end = self.end.filter(|end| end.segment == batch.segment);
            self.end = end.map(|end| LogEnd { offset: batch.offset, ..end });
            self.next_batch = batch.number;
            self.next_record = batch.first_record;
        }
    }

    async fn apply<D: Disk>(&mut self, disk: &D, g: &ShardGeometry, batch: &FoundBatch) {
        let needed = self.index.stored_for_all(batch.records.iter());
        self.read_ahead(disk, g, &needed).await;
        let mut location = g.location(batch.segment, batch.data_offset);
        for (r, number) in batch.records.iter().zip(batch.first_record..) {
            if !(crate::mutant!("adoptions forgotten at a restart") && matches!(r, Record::Adopt { .. })) {
                self.bring_back(disk, g, r).await;
                self.index.apply(r, number, location, &mut self.segments);
            }
            location += r.data_blocks();
        }
        let written = batch.records.iter().filter_map(Record::page).map(|(chunk, _)| chunk);
        for chunk in needed.iter().map(|page| page.chunk).chain(written) {
            if self.index.is_too_large() {
                self.index.evict(chunk);
            }
        }
        self.report.batches += 1;
        self.report.records += batch.records.len() as u64;
        self.log_bytes += u64::from(batch.data_len) + BLOCK as u64;
    }

    /// Reads the pages that a batch needs, many at a time. One that cannot be read is not given up yet: a record of the
    /// batch may say that it has moved.
    async fn read_ahead<D: Disk>(&mut self, disk: &D, g: &ShardGeometry, needed: &[StoredPage]) {
        for some in needed.chunks(PAGES_AT_ONCE) {
            let read = join_all(some.iter().map(|page| pages::read(disk, g, &page.image))).await;
            for (page, entries) in some.iter().zip(read).filter(|(_, entries)| entries.is_some()) {
                self.index.bring_back(page, entries, &mut self.segments);
            }
        }
    }

    /// Reads the entries that a record may change, if only the log has them.
    async fn bring_back<D: Disk>(&mut self, disk: &D, g: &ShardGeometry, record: &Record) {
        for page in self.index.stored_for(record) {
            let read = pages::read(disk, g, &page.image).await;
            self.has_lost_pages |= self.index.bring_back(&page, read, &mut self.segments);
        }
    }

    /// Batches up to `to` are missing.
    fn gap(&mut self, to: u64) {
        self.report.lost_batches.push(self.next_batch..to);
        self.next_batch = to;
        self.has_gap = true;
    }
}

fn finish(g: &ShardGeometry, a: Attempt, roots: &[Root], scan: &Scan, starts: u32) -> (State, RecoveryReport) {
    let Attempt { root, index, mut segments, report, next_batch, next_record, log_bytes, with_live_blocks, .. } = a;
    if index.uncounted() > 0 {
        segments.count_later();
    }
    let Scan { ref found, needed_from, used_below, .. } = *scan;
    for (segment, f) in (0..).zip(found) {
        let is_live = segments.live(segment) > 0 || with_live_blocks.binary_search(&segment).is_ok();
        segments.set_state(segment, usage(root, segment, *f, is_live, needed_from));
    }
    let (generation, checkpoint) = largest_numbers(roots, found);
    retain_older_root(&mut segments, root, roots, scan);
    // What was lost may have had higher numbers than what was found: each start has numbers of its own.
    let first = u64::from(starts) << 32;
    let next_generation = first.max(generation + 1);
    segments.collect_free(root.checkpoint, root.replay.generation, next_generation, used_below);
    let checkpoint = CheckpointState {
        number: first.max(checkpoint),
        root_sequence: root.sequence_to_continue(roots),
        segments: root.segments.clone(),
        len: root.checkpoint_len,
        log_bytes,
        ..CheckpointState::default()
    };
    let state = State {
        geometry: g.clone(),
        index,
        segments,
        foreground: Queue::default(),
        moves: Queue::default(),
        pacer: Pacer::default(),
        open: None,
        cold: None,
        listed: Some(Vec::new()),
        next_generation,
        next_batch,
        next_record,
        checkpoint,
        faulty_segments: Default::default(),
        defragment_at: Duration::ZERO,
        discard_at: None,
        unreadable: Unreadable::default(),
        thin: false,
        last_batch: Default::default(),
        allocate_again_at: Duration::ZERO,
        log_gap: report.log_gap,
        starts,
        failed: None,
        closing: false,
        stopping: false,
    };
    (state, report)
}

/// Keeps what a fallback to the root before `root` needs.
fn retain_older_root(segments: &mut SegmentTable, root: &Root, roots: &[Root], scan: &Scan) {
    let is_fallback = |r: &&Root| r.sequence < root.sequence && r.checkpoint != root.checkpoint && scan.covers(r);
    let Some(older) = roots.get(1).filter(is_fallback) else { return };
    for s in older.segments.iter().filter(|s| scan.found[**s as usize] == Found::Checkpoint(older.checkpoint)) {
        if segments.state(*s) == Use::Ready {
            segments.set_state(*s, Use::Checkpoint(older.checkpoint));
        }
    }
    segments.retain(older.checkpoint, older.segments.clone(), older.replay.generation);
}

/// The largest generation and the largest number of a checkpoint that anything on the disk has.
fn largest_numbers(roots: &[Root], found: &[Found]) -> (u64, u64) {
    let of_segments = found.iter().map(|f| match f {
        Found::Log { generation, .. } => (*generation, 0),
        Found::Checkpoint(number) => (0, *number),
        _ => (0, 0),
    });
    let of_roots = roots.iter().map(|r| (r.replay.generation, r.checkpoint));
    of_segments.chain(of_roots).fold((0, 0), |(g, c), (generation, number)| (g.max(generation), c.max(number)))
}

/// `needed_from`: generations below are not needed for replay.
fn usage(root: &Root, segment: u32, found: Found, is_live: bool, needed_from: u64) -> Use {
    if root.segments.contains(&segment) {
        return Use::Checkpoint(root.checkpoint);
    }
    match found {
        // It was empty when the checkpoint began: that is known, whatever else is still to be counted.
        Found::Log { generation, .. } if !is_live && generation < needed_from => Use::Ready,
        Found::Log { generation, .. } => Use::Log(generation),
        _ if root.replay.offset > 0 && root.replay.segment == segment => Use::Log(root.replay.generation),
        // It is no part of the log, or its header is gone or was not read, but blocks in it are still referred to.
        _ if is_live => Use::Log(0),
        Found::Checkpoint(_) | Found::Moves => Use::Ready,
        Found::Zeros | Found::Ones | Found::Garbage | Found::Unreadable | Found::Skipped => Use::Unused,
    }
}
