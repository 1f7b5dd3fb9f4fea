//! The state of a shard, and the decisions about space. No I/O.

use super::error::StoreError;
use super::index::Index;
use super::layout::ShardGeometry;
use super::limits::*;
use super::pacing::{Pacer, Price};
use super::queue::Queue;
use super::root::LogPosition;
use super::segments::SegmentTable;
use super::unreadable::Unreadable;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

/// The segment that batches are appended to.
#[derive(Clone, Copy, Debug)]
pub struct OpenSegment {
    pub segment: u32,
    pub generation: u64,
    /// Bytes durable in it; 0: its header goes with the first batch.
    pub offset: u32,
    /// From here on the segment was allocated, but never written.
    pub fresh_from: u32,
    /// Bytes of data in the previous batch: a single small one does not end a stream.
    pub recent_data: usize,
    /// Opened from the reserve: for compaction alone, unless space is found.
    pub reserved: bool,
}

/// What is known of the durable checkpoint, and of requests for another.
#[derive(Clone, Debug, Default)]
pub struct CheckpointState {
    pub number: u64,
    pub root_sequence: u64,
    pub segments: Vec<u32>,
    pub len: u64,
    /// Segments that the checkpoint in progress has taken.
    pub taken: u32,
    /// The last batch that was given a `ClearDamaged` record.
    pub last_clear: u64,
    /// Entries were lost after this batch cleared a replica's damage. A replay of it would clear that loss, too, so a
    /// checkpoint that may lack the entries has to start behind it.
    pub outdated_clear: u64,
    /// Log written since its replay position.
    pub log_bytes: u64,
    /// Counts who asked for one.
    pub requested: u64,
    /// The last request that has been served.
    pub served: u64,
    /// There was no room for the last attempt.
    pub no_room: bool,
    /// Until then, counting what is live goes before a checkpoint that is due. So it gets at least half the time.
    pub yields_until: Duration,
}

impl OpenSegment {
    /// Bytes that a batch may take.
    pub fn room(&self, geometry: &ShardGeometry) -> usize {
        let before_first = if self.offset == 0 { BLOCK } else { 0 };
        geometry.segment_size as usize - self.offset as usize - before_first
    }
}

/// The segment that moved blocks are appended to.
#[derive(Clone, Copy)]
pub struct ColdSegment {
    pub segment: u32,
    /// Bytes written; 0: its header goes with the first batch.
    pub offset: u32,
}

pub struct State {
    pub geometry: ShardGeometry,
    pub index: Index,
    pub segments: SegmentTable,
    pub foreground: Queue,
    pub moves: Queue,
    pub pacer: Pacer,
    pub open: Option<OpenSegment>,
    pub cold: Option<ColdSegment>,
    /// Free segments that the segment list allows the log to open. `None`: the shard runs without a list.
    pub listed: Option<Vec<u32>>,
    pub next_generation: u64,
    pub next_batch: u64,
    pub next_record: u64,
    pub checkpoint: CheckpointState,
    pub unreadable: Unreadable,
    /// Segments in which a read has failed. A gap between live blocks there may be a bad sector that was repaired.
    pub faulty_segments: BTreeSet<u32>,
    /// The next extent is not defragmented before this time.
    pub defragment_at: Duration,
    /// Nothing is discarded before this time. `None`: the disk cannot discard.
    pub discard_at: Option<Duration>,
    /// What lies below the disk may run out of room.
    pub thin: bool,
    /// From when until when the disk had the last batch.
    pub last_batch: Range<Duration>,
    /// While there is no room below the disk: when to look again.
    pub allocate_again_at: Duration,
    /// Replicas may have been forgotten: part of the log was lost, now or earlier.
    pub log_gap: bool,
    /// How often the shard was opened, this time included.
    pub starts: u32,
    pub failed: Option<StoreError>,
    /// No new requests.
    pub closing: bool,
    /// Tasks end.
    pub stopping: bool,
}

/// Bytes that a checkpoint takes per entry with data, when no two entries make a run.
const BYTES_PER_ENTRY: u64 = 24;
/// The same for zeros, which come in runs.
const BYTES_PER_ZERO: u64 = 3;
/// Replicas are written twice, and what they are sealed up to; see the checkpoint.
const BYTES_PER_REPLICA: u64 = 2 * 56 + 20;
const BYTES_PER_FENCE: u64 = 12;

impl State {
    /// The end of what is applied: where replay of a checkpoint begun now would start.
    pub fn position(&self) -> LogPosition {
        let (segment, generation, offset) = match self.open {
            Some(o) => (o.segment, o.generation, o.offset),
            None => (0, self.next_generation, 0),
        };
        LogPosition { segment, generation, offset, next_batch: self.next_batch, next_record: self.next_record }
    }

    /// Segments that a checkpoint of the whole index needs, generously.
    pub fn checkpoint_need(&self) -> u32 {
        let (data, zero) = self.index.entry_counts();
        let len = data * BYTES_PER_ENTRY
            + zero * BYTES_PER_ZERO
            + self.index.histories.encoded_len()
            + self.index.replica_count() as u64 * BYTES_PER_REPLICA
            + self.index.fence_count() as u64 * BYTES_PER_FENCE;
        let len = (len + len / 8).max(self.checkpoint.len);
        1 + len.div_ceil(u64::from(self.geometry.segment_size) - MAX_PIECE as u64) as u32
    }

    /// Free segments that only a checkpoint may use. One in progress already has some of what it needs.
    fn checkpoint_reserve(&self) -> u32 {
        self.checkpoint_need().saturating_sub(self.checkpoint.taken)
    }

    /// Free segments that only compaction and checkpoints may use.
    pub fn reserve(&self) -> u32 {
        self.checkpoint_reserve() + self.segments.move_reserve()
    }

    /// Free segments beyond the reserve.
    pub fn spare(&self) -> u32 {
        self.segments.free().saturating_sub(self.reserve())
    }

    /// Bytes that requests can write before the log is out of segments for them.
    pub fn headroom(&self) -> u64 {
        let spare = self.spare();
        let room = self.open.filter(|o| !o.reserved || spare > 0).map_or(0, |o| o.room(&self.geometry));
        u64::from(spare) * u64::from(self.geometry.segment_size) + room as u64
    }

    /// Compaction runs while fewer segments than this are spare.
    fn margin(&self) -> u32 {
        LOW_FREE_SEGMENTS.max(self.segments.count() / LOW_FREE_FRACTION)
    }

    /// What requests currently owe the background task for each block.
    pub fn price(&self) -> Price {
        let margin = u64::from(self.margin()) * u64::from(self.geometry.segment_size);
        Price::at(self.headroom() + self.cold_room(), margin)
    }

    /// Blocks that entries refer to. Those that have entries of the index are few, and live on what compaction works
    /// with: they are no reason to refuse data.
    pub fn live_blocks(&self) -> u64 {
        self.segments.live_blocks() + self.index.uncounted() - self.index.image_blocks()
    }

    /// Whether one more segment should be made ready. Where there may be no room below the disk some day, so many are
    /// that the shard could do with those that it has: as a shard that is full, it goes on and can be emptied.
    pub fn wants_ready(&self) -> bool {
        self.segments.ready() < READY_SEGMENTS
            || (self.thin && !self.data_fits_in(self.segments.allocated()))
            || (self.thin && self.index.is_too_large() && !self.may_store())
    }

    /// Whether so many segments hold all that was promised, with one to spare.
    fn data_fits_in(&self, segments: u32) -> bool {
        let promised = self.live_blocks() + self.index.image_blocks() + self.foreground.growth();
        let needed = promised + u64::from(self.segments.blocks());
        promised == 0 || self.segments.usable_of(segments, self.checkpoint_need()) >= needed
    }

    /// Whether the shard would neither compact nor allocate if it had `count` ready segments less.
    pub fn can_spare(&self, count: u32) -> bool {
        self.spare() >= self.margin() + count
            && self.segments.ready() >= self.reserve() + READY_SEGMENTS + count
            && (!self.thin || self.data_fits_in(self.segments.allocated() - count))
    }

    /// Whether the segment list has to be extended before the log opens its next segment.
    pub fn must_list(&self) -> bool {
        let next = self.segments.free_list().next_ready();
        let is_unlisted = self.listed.as_ref().zip(next).is_some_and(|(listed, next)| !listed.contains(&next));
        is_unlisted && !crate::mutant!("the log opens an unlisted segment")
    }

    /// Whether entries of the index may be written to the log. Nobody waits for that: it takes nothing of what is kept
    /// for compaction, without which there would be no space again, nor what there may be no room for below the disk.
    pub fn may_store(&self) -> bool {
        self.foreground_may_open() && (!self.thin || self.segments.ready() > self.reserve())
    }

    /// Whether to write segments for the first time, as far as is known of the room for them.
    pub fn may_allocate(&self, now: Duration) -> bool {
        !self.segments.is_starved() || now >= self.allocate_again_at
    }

    /// Whether foreground requests may open a segment.
    pub fn foreground_may_open(&self) -> bool {
        self.segments.free() > self.reserve()
    }

    /// Whether compaction may open a segment.
    pub fn moves_may_open(&self) -> bool {
        self.segments.free() > self.checkpoint_reserve()
    }

    /// Whether compaction's own open segment has room for the live blocks of another, and for their headers.
    pub fn fits_in_open(&self, segment: u32) -> bool {
        let live = self.segments.live(segment) as usize;
        let len = (live + live.div_ceil(MAX_MOVE_BLOCKS)) * BLOCK;
        self.open.is_some_and(|o| o.reserved && o.room(&self.geometry) >= len)
    }

    /// Compaction waits for room that only a checkpoint can make.
    pub fn moves_are_stuck(&self) -> bool {
        !self.moves_may_open() && !self.moves.next_fits(self.open.map_or(0, |o| o.room(&self.geometry)))
    }

    /// Whether somebody who waits may have a segment opened.
    pub fn may_open(&self) -> bool {
        let is_admitted = !self.foreground.is_empty() && !self.pacer.is_blocking();
        (is_admitted && self.foreground_may_open()) || (!self.moves.is_empty() && self.moves_may_open())
    }

    /// Blocks that may be live.
    pub fn usable_blocks(&self) -> u64 {
        self.segments.usable_blocks(self.checkpoint_need())
    }

    /// Whether `growth` more blocks of data can be promised. A request that adds none always fits:
    /// what it replaces can be compacted away.
    ///
    /// A fragment may also take half of compaction's working space: a merge frees the old pack only after it has
    /// written the new one.
    pub fn has_room_for(&self, growth: u32, is_fragment: bool) -> bool {
        let (promised, usable) = (self.live_blocks() + self.foreground.growth(), self.usable_blocks());
        let extra = if is_fragment { usable * (FILL_DENOMINATOR - FILL_NUMERATOR) / FILL_NUMERATOR / 2 } else { 0 };
        growth == 0 || promised + u64::from(growth) <= usable + extra
    }

    /// Free segments are few enough to compact.
    pub fn is_low(&self) -> bool {
        self.spare() < self.margin()
    }

    /// Whether there is room for writes that nobody needs.
    pub fn may_defragment(&self) -> bool {
        let has_room = !self.is_low() && self.live_blocks() * 100 <= self.usable_blocks() * DEFRAGMENT_MAX_PERCENT;
        has_room && !self.segments.is_starved() && self.moves.is_empty() && !self.closing
    }

    /// The entries of a page were given up, and nobody knows what they referred to.
    pub fn recover_from_lost_page(&mut self) {
        self.segments.count_anew();
        self.index.declare_anew(&mut self.segments);
        // That entries are missing must not depend on finding it again.
        self.checkpoint.requested += 1;
        if !crate::mutant!("a repair clears later damage") {
            self.checkpoint.outdated_clear = self.checkpoint.last_clear;
            self.foreground.cancel_clears(|chunk| self.index.get(chunk).is_some_and(|r| r.has_unreported_loss.get()));
        }
    }

    /// Somebody waits for space.
    pub fn is_stalled(&self) -> bool {
        !self.foreground.is_empty() && !self.foreground_may_open()
    }

    /// Requests wait for the background task.
    pub fn is_urgent(&self) -> bool {
        self.is_stalled() || (!self.foreground.is_empty() && self.pacer.is_blocking())
    }

    /// Somebody waits for a segment, and none will be free unless something is abandoned.
    pub fn is_stuck(&mut self) -> bool {
        let open = self.open.filter(|o| !o.reserved);
        self.is_stalled()
            && !self.foreground.next_fits(open.map_or(0, |o| o.room(&self.geometry)))
            && !self.segments.victims().some_come_free()
    }

    /// Bytes of log between two checkpoints.
    pub fn checkpoint_interval(&self) -> u64 {
        let capacity = u64::from(self.geometry.segments) * u64::from(self.geometry.segment_size);
        CHECKPOINT_LOG_BYTES.max(self.checkpoint.len * CHECKPOINT_LOG_RATIO).min(capacity / 4)
    }

    /// The log since the last checkpoint is as long as replay may get.
    pub fn checkpoint_due(&self) -> bool {
        self.checkpoint.log_bytes >= self.checkpoint_interval()
    }
}
