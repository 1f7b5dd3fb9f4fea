//! The segments of a shard: what each is used for, how much of it is live, which may be reused.
//!
//! A log segment is reused only if (1) no entry refers to it, (2) replay starts after it, and
//! (3) nobody is reading it. A reader that found its location in the index pins the segment first,
//! so what it reads cannot be overwritten under it.

mod capacity;

use super::free::FreeSegments;
use super::segment_list::SegmentList;
use super::slot::{Ledger, Place};
use super::victims::{Class, Victims};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// Has to be given room first: never used, or unsure.
    #[default]
    Unused,
    /// Its space is being allocated or discarded.
    Preparing,
    /// May be opened at once.
    Ready,
    /// Part of the log; generation, or 0 for one of moved blocks, or an old one whose header was not read.
    Log(u64),
    /// Moved blocks are being appended to it.
    Cold,
    /// Owned by the checkpoint of this number. Only that one can release it.
    Checkpoint(u64),
}

#[derive(Clone, Copy, Debug, Default)]
struct Segment {
    state: State,
    /// Entries that refer to it.
    live: u32,
    /// It was allocated, and has not been part of the log since.
    fresh: bool,
    /// Compaction could not read all of it: leave it alone.
    unmovable: bool,
    /// The checkpoint that a restart would begin with says that it has entries of the index.
    held: Held,
    /// How many segments had been opened when it was last written.
    closed_at: u32,
    /// It is in the list of those that have to be classified again.
    is_changed: bool,
}

/// Until when a segment is held for a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Held {
    /// Until a checkpoint is durable that has begun.
    by_last: bool,
    /// Until one is that is still to begin.
    by_next: bool,
}

/// Readers per segment, shared with their guards.
type Readers = Rc<RefCell<Vec<u32>>>;

pub struct SegmentTable {
    segments: Vec<Segment>,
    /// Those of the log, by generation.
    log: BTreeSet<(u64, u32)>,
    readers: Readers,
    /// The segments that only readers keep from being free.
    pinned: BTreeSet<u32>,
    free: FreeSegments,
    /// What lies below the disk has no room for segments that are still to be written for the first time: they do not
    /// count as free.
    starved: bool,
    blocks_per_segment: u32,
    live: u64,
    /// Not all live blocks are counted yet: nobody knows which segments are empty.
    uncounted: bool,
    /// Generations below are not needed for replay.
    replay_from: u64,
    /// Number of the checkpoint that the newest root names.
    checkpoint: u64,
    /// The checkpoint before, kept with the log since it while there is plenty of space.
    retained: Option<Retained>,
    open_generation: u64,
    open_segment: Option<u32>,
    /// Segments that were opened since the start: the clock by which they age.
    opened: u32,
    victims: Victims,
    changed: Vec<u32>,
}

/// What an older root needs.
struct Retained {
    checkpoint: u64,
    /// Those that its root names. Some may have been reused before a crash.
    segments: Vec<u32>,
    replay_from: u64,
}

impl Ledger for SegmentTable {
    fn change(&mut self, old: Place, new: Place) {
        if let Some(l) = old.location() {
            let s = l / self.blocks_per_segment;
            if !crate::mutant!("overwritten blocks stay live") {
                self.change_segment(s).live -= 1;
                self.live -= 1;
            }
            if self.segments[s as usize].live == 0 {
                self.reclaim(s);
            }
        }
        if let Some(l) = new.location() {
            self.change_segment(l / self.blocks_per_segment).live += 1;
            self.live += 1;
        }
    }

    fn retire(&mut self, place: Place) {
        if let Some(l) = place.location()
            && !crate::mutant!("what a restart reads is written over")
        {
            self.segments[(l / self.blocks_per_segment) as usize].held.by_next = true;
        }
        self.change(place, Place::ABSENT);
    }
}

impl SegmentTable {
    /// All segments unused, nothing live.
    pub fn new(count: u32, blocks_per_segment: u32) -> SegmentTable {
        SegmentTable {
            segments: vec![Segment::default(); count as usize],
            readers: Rc::new(RefCell::new(vec![0; count as usize])),
            log: BTreeSet::new(),
            pinned: BTreeSet::new(),
            free: FreeSegments::default(),
            starved: false,
            blocks_per_segment,
            live: 0,
            uncounted: false,
            replay_from: 0,
            checkpoint: 0,
            retained: None,
            open_generation: 0,
            open_segment: None,
            opened: 0,
            victims: Victims::new(count, blocks_per_segment - 1),
            changed: Vec::new(),
        }
    }

    pub fn count(&self) -> u32 {
        self.segments.len() as u32
    }

    /// Blocks of a segment beside its header.
    pub fn blocks(&self) -> u32 {
        self.blocks_per_segment - 1
    }

    pub fn state(&self, segment: u32) -> State {
        self.segments[segment as usize].state
    }

    pub fn live(&self, segment: u32) -> u32 {
        self.segments[segment as usize].live
    }

    /// Blocks that entries refer to.
    pub fn live_blocks(&self) -> u64 {
        self.live
    }

    /// Sets what recovery found a segment to be.
    pub fn set_state(&mut self, segment: u32, state: State) {
        if let State::Log(generation) = std::mem::replace(&mut self.change_segment(segment).state, state) {
            self.log.remove(&(generation, segment));
        }
        if let State::Log(generation) = state {
            self.log.insert((generation, segment));
        }
    }

    #[inline]
    fn change_segment(&mut self, segment: u32) -> &mut Segment {
        let s = &mut self.segments[segment as usize];
        if !std::mem::replace(&mut s.is_changed, true) {
            self.changed.push(segment);
        }
        s
    }

    /// Segments that may have live blocks.
    pub fn with_live_blocks(&self) -> impl Iterator<Item = u32> + '_ {
        let may_be = |s: &u32| self.uncounted && matches!(self.state(*s), State::Log(_));
        (0..self.count()).filter(move |s| self.live(*s) > 0 || may_be(s))
    }

    /// Forgets what is live: it is recounted.
    pub fn count_anew(&mut self) {
        (0..self.count()).for_each(|s| self.change_segment(s).live = 0);
        (self.live, self.uncounted) = (0, true);
    }

    /// There are entries whose data is in no count yet.
    pub fn count_later(&mut self) {
        self.uncounted = true;
    }

    pub fn are_uncounted(&self) -> bool {
        self.uncounted
    }

    /// From now on empty segments are known.
    pub fn all_are_counted(&mut self) {
        self.uncounted = false;
        self.reclaim_all();
    }

    /// What entries of the index are in stays until the checkpoint that begins now is durable, if they were abandoned
    /// before, or else until the next one is.
    pub fn begin_checkpoint(&mut self) {
        for s in &mut self.segments {
            s.held = Held { by_last: s.held.by_last || s.held.by_next, by_next: false };
        }
    }

    /// Builds the free lists, after recovery set every state.
    pub fn collect_free(&mut self, checkpoint: u64, replay_from: u64, open_generation: u64, used_below: u32) {
        self.checkpoint = checkpoint;
        self.replay_from = replay_from;
        self.open_generation = open_generation;
        let last_used = self.segments.iter().rposition(|s| s.state != State::Unused);
        self.free.mark_used_below(used_below.max(last_used.map_or(0, |last| last as u32 + 1)));
        for s in 0..self.count() {
            match self.state(s) {
                State::Unused => self.free.push_unused(s),
                State::Ready => self.free.push_ready(s),
                _ => self.reclaim(s),
            }
        }
    }

    /// The unused segments that match need no allocation.
    pub fn use_as_they_are(&mut self, matches: impl Fn(u32) -> bool) {
        self.free.extract_unused(matches).into_iter().for_each(|segment| self.make_ready(segment));
    }

    /// The same for segments that were allocated and never written.
    pub fn mark_allocated(&mut self, matches: impl Fn(u32) -> bool) {
        self.free.extract_unused(matches).into_iter().for_each(|segment| self.has_room(segment));
    }

    pub fn free_list(&self) -> &FreeSegments {
        &self.free
    }

    /// Segments that can be opened, now or once they are allocated.
    pub fn free(&self) -> u32 {
        self.free.ready() + if self.starved { 0 } else { self.free.unused() }
    }

    pub fn ready(&self) -> u32 {
        self.free.ready()
    }

    /// The list of the segments that a replay from a usable root needs, and of `next`.
    pub fn list(&self, next: &[u32]) -> SegmentList {
        let from = self.needed_from();
        SegmentList::new(from, self.log.range((from, 0)..).copied().collect(), next, self.free.used_below())
    }

    /// Withdraws a run of at most `max` free segments until [`Self::end_discard`].
    pub fn begin_discard(&mut self, max: u32) -> Range<u32> {
        let run = self.free.pop_undiscarded(max);
        run.clone().for_each(|segment| self.set_state(segment, State::Preparing));
        run
    }

    pub fn end_discard(&mut self, run: Range<u32>, needs_allocation: bool) {
        run.clone().for_each(|s| self.set_state(s, if needs_allocation { State::Unused } else { State::Ready }));
        match needs_allocation {
            true => run.rev().for_each(|segment| self.free.return_unused(segment)),
            false => run.for_each(|segment| self.free.push_discarded(segment)),
        }
    }

    pub fn is_starved(&self) -> bool {
        self.starved
    }

    /// There was no room to write the segment for the first time.
    pub fn starve(&mut self, segment: u32) {
        self.starved = true;
        self.set_state(segment, State::Unused);
        self.free.return_unused(segment);
    }

    /// A free segment, and whether it has to be given room first.
    pub fn take_free(&mut self) -> Option<(u32, bool)> {
        match self.free.pop_ready() {
            None if !self.starved => self.take_unused().map(|s| (s, true)),
            ready => ready.map(|s| (s, false)),
        }
    }

    /// A segment to be allocated ahead of need.
    pub fn take_unused(&mut self) -> Option<u32> {
        let s = self.free.pop_unused()?;
        self.set_state(s, State::Preparing);
        Some(s)
    }

    pub fn has_room(&mut self, segment: u32) {
        self.starved = false;
        self.segments[segment as usize].fresh = true;
        self.make_ready(segment);
    }

    /// Makes a segment the end of the log, and returns whether that is its first use.
    pub fn open(&mut self, segment: u32, generation: u64) -> bool {
        self.set_state(segment, State::Log(generation));
        self.segments[segment as usize].unmovable = false;
        self.opened = self.opened.wrapping_add(1);
        if let Some(before) = self.open_segment.replace(segment) {
            self.change_segment(before).closed_at = self.opened;
        }
        // A checkpoint that began while no segment was open has passed the last one.
        if std::mem::replace(&mut self.open_generation, generation) < self.needed_from() {
            self.reclaim_all();
        }
        std::mem::take(&mut self.segments[segment as usize].fresh)
    }

    /// Opens a segment for moved blocks, if one is ready.
    pub fn open_cold(&mut self) -> Option<u32> {
        let segment = self.free.pop_ready()?;
        let s = self.change_segment(segment);
        (s.state, s.unmovable, s.fresh) = (State::Cold, false, false);
        self.opened = self.opened.wrapping_add(1);
        Some(segment)
    }

    pub fn close_cold(&mut self, segment: u32) {
        self.segments[segment as usize].closed_at = self.opened;
        self.set_state(segment, State::Log(0));
        self.reclaim(segment);
    }

    /// Blocks in the segment are about to become live. It counts as being read until [`Self::end_relocation`].
    pub fn begin_relocation(&mut self, segment: u32) {
        self.readers.borrow_mut()[segment as usize] += 1;
    }

    pub fn end_relocation(&mut self, segment: u32) {
        self.readers.borrow_mut()[segment as usize] -= 1;
    }

    /// Frees those of the segments that this checkpoint owns.
    pub fn release_checkpoint(&mut self, checkpoint: u64, segments: &[u32]) {
        let ignores_owner = crate::mutant!("a checkpoint releases another one's segment");
        for s in segments {
            if matches!(self.state(*s), State::Checkpoint(owner) if owner == checkpoint || ignores_owner) {
                self.make_ready(*s);
            }
        }
    }

    /// A checkpoint is durable from which replay starts at this generation. What its predecessor
    /// consisted of is kept in its place as the one to fall back to.
    pub fn set_checkpoint(&mut self, checkpoint: u64, generation: u64, predecessor: Vec<u32>) {
        let checkpoint = std::mem::replace(&mut self.checkpoint, checkpoint);
        let replay_from = std::mem::replace(&mut self.replay_from, generation);
        self.segments.iter_mut().for_each(|s| s.held.by_last = false);
        if let Some(older) = self.retained.replace(Retained { checkpoint, segments: predecessor, replay_from }) {
            self.release_checkpoint(older.checkpoint, &older.segments);
        }
        self.reclaim_all();
    }

    /// Recovery found an older root.
    pub fn retain(&mut self, checkpoint: u64, segments: Vec<u32>, replay_from: u64) {
        self.retained = Some(Retained { checkpoint, segments, replay_from });
    }

    /// Space is short: gives up the older checkpoint. Whether there was one.
    pub fn drop_retained(&mut self) -> bool {
        let Some(older) = self.retained.take() else { return false };
        self.release_checkpoint(older.checkpoint, &older.segments);
        self.reclaim_all();
        true
    }

    /// Frees the segments whose last readers have gone.
    pub fn reclaim_released(&mut self) {
        std::mem::take(&mut self.pinned).into_iter().for_each(|segment| self.reclaim(segment));
    }

    fn reclaim_all(&mut self) {
        (0..self.count()).for_each(|s| self.reclaim(s));
    }

    /// The first generation that a usable root replays.
    fn needed_from(&self) -> u64 {
        self.retained.as_ref().map_or(self.replay_from, |r| r.replay_from.min(self.replay_from))
    }

    fn reclaim(&mut self, segment: u32) {
        crate::probe::add_steps(1);
        let s = *self.change_segment(segment);
        let needed_for_replay = |g: u64| g >= self.needed_from() || g >= self.open_generation;
        if s.live == 0
            && !self.uncounted
            && s.held == Held::default()
            && matches!(s.state, State::Log(g) if !needed_for_replay(g))
        {
            if self.readers.borrow()[segment as usize] == 0 {
                self.make_ready(segment);
            } else {
                self.pinned.insert(segment);
            }
        }
    }

    fn make_ready(&mut self, segment: u32) {
        let mut usable_roots = self.retained.iter().map(|older| older.checkpoint).chain([self.checkpoint]);
        let is_named = usable_roots.any(|root| self.state(segment) == State::Checkpoint(root));
        assert!(!is_named, "a usable root names segment {segment}");
        self.set_state(segment, State::Ready);
        self.free.push_ready(segment);
    }

    pub fn opened(&self) -> u32 {
        self.opened
    }

    /// What compaction can do now.
    pub fn victims(&mut self) -> &Victims {
        while let Some(segment) = self.changed.pop() {
            self.segments[segment as usize].is_changed = false;
            self.victims.set(segment, self.classify(segment));
        }
        &self.victims
    }

    fn classify(&self, segment: u32) -> Class {
        crate::probe::add_steps(1);
        let Segment { state, live, unmovable, held, closed_at, .. } = self.segments[segment as usize];
        match state {
            State::Preparing => Class::Empty { needs_checkpoint: false },
            State::Log(generation) if generation < self.open_generation => match live {
                0 => {
                    let is_needed = generation >= self.replay_from || held != Held::default();
                    Class::Empty { needs_checkpoint: is_needed && !self.uncounted }
                }
                _ if unmovable => Class::Unmovable { live },
                _ if self.uncounted => Class::Other,
                _ => Class::Movable { live, closed_at },
            },
            _ => Class::Other,
        }
    }

    /// Compaction cannot empty it.
    pub fn set_unmovable(&mut self, segment: u32) {
        self.change_segment(segment).unmovable = true;
    }

    /// Keeps a segment from being reused until the guard is dropped.
    pub fn pin(&self, segment: u32) -> Pin {
        self.readers.borrow_mut()[segment as usize] += 1;
        Pin { segment, readers: self.readers.clone() }
    }
}

/// A read in progress.
pub struct Pin {
    segment: u32,
    readers: Readers,
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.readers.borrow_mut()[self.segment as usize] -= 1;
    }
}

#[cfg(test)]
#[path = "segments_tests.rs"]
mod tests;
