//! The backup that a volume is restored from, and the order in which its pieces are copied into the volume
//! (`gateway/upkeep/restore.rs`). Until then it is read like an ancestor.
//!
//! A guest reads only what it needs from the repository. Every piece is copied once: first the hot ones, in which
//! guests have read more than once, then those ahead of a sequential reader, and the rest in the background. The daemon
//! keeps what it has fetched, so a copy downloads only the rest. Nothing but speed depends on this order.
//!
//! Copies share the repository's bandwidth and the cores with guests, so most pause while a guest boots. The number of
//! background downloads begins at one, grows while the repository is the bottleneck, and returns to one whenever a
//! guest needs more.

use crate::ports::Runtime;
use crate::sync::{Event, timeout};
use levee_proto::api::RestoreSource;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Volumes are copied in pieces of this size, bytes: it is what an object of a repository holds, and divides chunks.
pub const PIECE: u64 = 4 << 20;
/// Most pieces that are copied at a time for guests, and in the background.
pub const FOR_GUESTS: usize = 16;
pub const IN_BACKGROUND: usize = 64;
/// No background download begins while so many fetched pieces are not written yet: the disks are the bottleneck.
const BACKLOG: usize = 8;
/// Most pieces that are copied ahead of a sequential reader. They are never more than half of what it has read.
const READ_AHEAD: u64 = 8;
/// A reader counts as having passed through a piece once it has read so many bytes of it.
const PASSED: u64 = PIECE / 4;
/// So many hot pieces may wait for the end of a pause. The daemon's cache must have room for them, and for the pieces
/// that were read once.
const DEFERRED: usize = 40;
/// With more of them, reads wait for the copies, or the cache would drop what they fetch before it is copied. They wait
/// for at most `MAX_DELAY`, and not at all once no copy has begun for `STALLED`.
const MAX_DELAY: Duration = Duration::from_secs(5);
const STALLED: Duration = Duration::from_secs(2);
/// Most pieces that are queued for guests, and for which their reads are counted.
const MAX_WANTED: usize = 1024;
const MAX_COUNTED: usize = 1 << 16;
/// The background pauses for this long after each read of a guest, but only during the first `BOOT` of each `CYCLE`: a
/// guest that never rests must not keep the restore from ending. A starting kernel reads nothing for some seconds.
const QUIET: Duration = Duration::from_secs(5);
const BOOT: Duration = Duration::from_secs(30);
const CYCLE: Duration = Duration::from_secs(600);

/// For whom a piece is copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Guest,
    Background,
}

pub struct Backup {
    pub source: RestoreSource,
    order: RefCell<Order>,
    changed: Event,
}

impl Backup {
    pub fn new(source: &RestoreSource) -> Rc<Backup> {
        let order = RefCell::new(Order::new(source.size.div_ceil(PIECE)));
        Rc::new(Backup { source: source.clone(), order, changed: Event::new() })
    }

    /// A guest is about to read these bytes from the repository. Returns when it may.
    pub async fn admit_read(&self, rt: &impl Runtime, at: u64, len: u64) {
        let (piece, begun) = (at / PIECE, rt.now());
        if self.order.borrow_mut().note_read(piece, len, begun) {
            self.changed.notify();
        }
        loop {
            let delay = self.order.borrow().reads_resume(piece).min(begun + MAX_DELAY).saturating_sub(rt.now());
            if delay.is_zero() {
                return;
            }
            timeout(rt, delay, self.changed.listen()).await;
        }
    }

    /// Waits for a piece to copy, and returns the byte at which it begins. `None`: all are taken.
    pub async fn take(&self, rt: &impl Runtime, priority: Priority) -> Option<u64> {
        loop {
            let taken = self.order.borrow_mut().take(priority, rt.now());
            if let Some(piece) = taken {
                self.changed.notify();
                return Some(piece * PIECE);
            }
            if self.order.borrow().rest.is_empty() {
                return None;
            }
            let pause = self.order.borrow().paused_until.saturating_sub(rt.now());
            if pause.is_zero() {
                self.changed.listen().await;
            } else {
                timeout(rt, pause, self.changed.listen()).await;
            }
        }
    }

    /// A piece that was taken has arrived. If it has data, it is written next.
    pub fn fetched(&self, priority: Priority, has_data: bool) {
        self.update(|order| order.fetched(priority, has_data));
    }

    pub fn written(&self, priority: Priority) {
        self.update(|order| order.written(priority));
    }

    /// A piece cannot be copied: no more are taken.
    pub fn abandon(&self) {
        self.update(Order::abandon);
    }

    /// All pieces are to be taken again. None may be under way.
    pub fn start_over(&self) {
        self.update(|order| *order = Order::new(order.rest.end));
    }

    fn update(&self, change: impl FnOnce(&mut Order)) {
        change(&mut self.order.borrow_mut());
        self.changed.notify();
    }
}

/// Pieces, by their numbers.
#[derive(Default)]
struct Order {
    /// From the first one that is not taken to the end, and those among them that are.
    rest: Range<u64>,
    taken: BTreeSet<u64>,
    /// Bytes that guests have read of each piece.
    read: BTreeMap<u64, u64>,
    /// The hot ones.
    wanted: VecDeque<u64>,
    /// When the last copy for guests began.
    last_copy: Duration,
    /// When the first read of this cycle came, and until when the background pauses.
    cycle: Option<Duration>,
    paused_until: Duration,
    /// What the latest sequential reader has read, and what is still to be copied ahead of it.
    stream: Range<u64>,
    ahead: Range<u64>,
    /// How many may be under way in the background, and how many are.
    window: usize,
    in_background: usize,
    /// How many are fetched, but not written.
    backlog: usize,
}

impl Order {
    fn new(pieces: u64) -> Order {
        Order { rest: 0..pieces, window: 1, ..Order::default() }
    }

    fn is_left(&self, piece: u64) -> bool {
        self.rest.contains(&piece) && !self.taken.contains(&piece)
    }

    /// Returns whether there may be more to copy.
    fn note_read(&mut self, piece: u64, len: u64, now: Duration) -> bool {
        let cycle = *self.cycle.insert(self.cycle.filter(|begun| now < *begun + CYCLE).unwrap_or(now));
        (self.paused_until, self.window) = ((now + QUIET).min(cycle + BOOT), 1);
        if self.read.len() == MAX_COUNTED {
            self.read.clear();
        }
        let read = self.read.entry(piece).or_default();
        let before = std::mem::replace(read, read.saturating_add(len));
        let has_passed = before < PASSED && *read >= PASSED;
        if has_passed {
            self.follow(piece);
        }
        let is_queued = (before > 0 || has_passed) && self.want(piece);
        is_queued || has_passed
    }

    /// Until when reads of this piece wait, unless something changes.
    fn reads_resume(&self, piece: u64) -> Duration {
        if self.wanted.len() > DEFERRED && self.is_left(piece) { self.last_copy + STALLED } else { Duration::ZERO }
    }

    /// A reader has passed through this piece.
    fn follow(&mut self, piece: u64) {
        if !self.stream.contains(&piece) {
            // Reads of what was copied in time are not seen here.
            let goes_on = (self.stream.end..=self.ahead.end).contains(&piece);
            let (start, end) = (if goes_on { self.stream.start } else { piece }, piece + 1);
            (self.stream, self.ahead) = (start..end, end..end + ((end - start) / 2).min(READ_AHEAD));
        }
    }

    /// Returns whether it was added.
    fn want(&mut self, piece: u64) -> bool {
        let is_new = self.is_left(piece) && self.wanted.len() < MAX_WANTED && !self.wanted.contains(&piece);
        self.wanted.extend(is_new.then_some(piece));
        is_new
    }

    fn take(&mut self, priority: Priority, now: Duration) -> Option<u64> {
        let piece = match priority {
            Priority::Guest => {
                let is_due = now >= self.paused_until || self.wanted.len() > DEFERRED;
                let hot = self.wanted.front().copied().filter(|_| is_due);
                let piece = hot.or_else(|| self.ahead.clone().find(|p| self.is_left(*p)))?;
                self.wanted.retain(|wanted| *wanted != piece);
                (self.window, self.last_copy) = (1, now);
                piece
            }
            Priority::Background => {
                let has_room = self.wanted.is_empty() && self.in_background < self.window && self.backlog < BACKLOG;
                let piece = self.rest.clone().next().filter(|_| has_room && now >= self.paused_until)?;
                self.in_background += 1;
                piece
            }
        };
        self.taken.insert(piece);
        while self.taken.remove(&self.rest.start) {
            self.rest.start += 1;
        }
        Some(piece)
    }

    fn fetched(&mut self, priority: Priority, has_data: bool) {
        if has_data {
            self.backlog += 1;
        } else {
            // Zeros take no download, and so say nothing about the repository.
            self.leave(priority, BACKLOG);
        }
    }

    fn written(&mut self, priority: Priority) {
        self.backlog -= 1;
        self.leave(priority, IN_BACKGROUND);
    }

    /// A piece is done. A window that was in full use grows, up to `most`.
    fn leave(&mut self, priority: Priority, most: usize) {
        if priority == Priority::Background {
            self.window += usize::from(self.in_background == self.window && self.window < most);
            self.in_background -= 1;
        }
    }

    fn abandon(&mut self) {
        self.rest.start = self.rest.end;
        self.wanted.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Background, Guest};
    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn take_all(order: &mut Order, priority: Priority) -> Vec<u64> {
        std::iter::from_fn(|| order.take(priority, NOW)).collect()
    }

    fn read(order: &mut Order, piece: u64) -> Vec<u64> {
        order.follow(piece);
        order.want(piece);
        take_all(order, Guest)
    }

    /// Completes one background piece, and takes what may follow it.
    fn advance(order: &mut Order) -> Vec<u64> {
        order.fetched(Background, true);
        order.written(Background);
        take_all(order, Background)
    }

    #[test]
    fn read_ahead_grows_with_what_was_read_in_sequence() {
        let mut order = Order::new(13);
        let expected: [(u64, &[u64]); 6] =
            [(5, &[5]), (5, &[]), (6, &[6, 7]), (8, &[8, 9, 10]), (10, &[11, 12]), (2, &[2])];
        for (piece, taken) in expected {
            assert_eq!(read(&mut order, piece), taken, "{piece}");
        }
    }

    #[test]
    fn each_piece_is_taken_once_and_wanted_ones_first() {
        let mut order = Order::new(6);
        [4, 1, 4, 9].into_iter().for_each(|piece| _ = order.want(piece));
        assert_eq!(order.take(Background, NOW), None);
        assert_eq!(take_all(&mut order, Guest), [4, 1]);
        assert_eq!([take_all(&mut order, Background), advance(&mut order), advance(&mut order)].concat(), [0, 2, 3, 5]);
        assert!(order.rest.is_empty() && read(&mut order, 3).is_empty());
    }

    #[test]
    fn background_downloads_grow_to_their_limit_and_yield_to_disks_and_guests() {
        let mut order = Order::new(1000);
        take_all(&mut order, Background);
        (0..100).for_each(|_| _ = advance(&mut order));
        assert_eq!(order.in_background, IN_BACKGROUND);
        (0..BACKLOG).for_each(|_| order.fetched(Background, true));
        assert!(advance(&mut order).is_empty());
        (0..BACKLOG).for_each(|_| order.written(Background));
        assert_eq!(read(&mut order, 900), [900]);
        while order.in_background > 1 {
            assert!(advance(&mut order).is_empty());
        }
        assert_eq!(advance(&mut order).len(), 2);
    }

    #[test]
    fn a_piece_is_copied_for_guests_only_once_they_have_read_in_it_twice() {
        let mut order = Order::new(9);
        assert!(!order.note_read(3, 4096, NOW) && !order.note_read(7, 4096, NOW));
        assert_eq!(order.take(Guest, NOW + QUIET), None);
        assert!(order.note_read(3, 4096, NOW));
        assert_eq!([order.take(Guest, NOW + QUIET), order.take(Guest, NOW + QUIET)], [Some(3), None]);
    }

    #[test]
    fn during_a_pause_only_read_ahead_and_an_excess_of_hot_pieces_are_copied() {
        let mut order = Order::new(1000);
        let scattered = (1..=DEFERRED as u64).map(|number| 10 * number);
        scattered.for_each(|piece| assert!(order.note_read(piece, PASSED, NOW)));
        assert!(take_all(&mut order, Guest).is_empty());
        [18, 19].into_iter().for_each(|piece| assert!(order.note_read(piece, PASSED, NOW)));
        assert_eq!(take_all(&mut order, Guest), [10, 20]);

        [38, 39].into_iter().for_each(|piece| assert!(order.note_read(piece, PASSED, NOW)));
        [98, 99].into_iter().for_each(|piece| assert!(order.note_read(piece, PASSED, NOW)));
        assert_eq!(take_all(&mut order, Guest), [30, 40, 50, 60, 100]);
        let rest: Vec<u64> = std::iter::from_fn(|| order.take(Guest, NOW + QUIET)).collect();
        assert!(rest.len() == DEFERRED - 1 && !rest.contains(&100), "{rest:?}");
    }

    #[test]
    fn reads_wait_for_an_excess_of_hot_pieces_while_copies_advance() {
        let mut order = Order::new(1000);
        (0..DEFERRED as u64 + 2).for_each(|piece| _ = order.want(piece));
        assert!(order.reads_resume(500) < NOW, "nothing is being copied");
        assert_eq!(order.take(Guest, NOW), Some(0));
        assert_eq!([0, 1, 500].map(|piece| order.reads_resume(piece)), [Duration::ZERO, NOW + STALLED, NOW + STALLED]);
        assert_eq!(order.take(Guest, NOW), Some(1));
        assert_eq!(order.reads_resume(500), Duration::ZERO);
    }

    #[test]
    fn the_background_pauses_for_guests_but_not_for_ever() {
        let mut order = Order::new(1000);
        let mut read_then_take = |at: Duration, later: Duration| {
            order.note_read(100 + at.as_secs(), 4096, NOW + at);
            order.take(Background, NOW + at + later).inspect(|_| order.fetched(Background, false))
        };
        assert_eq!(read_then_take(Duration::ZERO, QUIET / 2), None);
        assert_eq!(read_then_take(QUIET, QUIET), Some(0));
        assert_eq!(read_then_take(BOOT, Duration::ZERO), Some(1));
        assert_eq!(read_then_take(CYCLE, Duration::ZERO), None);
    }
}
