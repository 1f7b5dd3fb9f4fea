//! Flow control of what nobody waits for: copying and scrubbing.
//!
//! While guests do nothing, many steps run at once, as fast as the disks go. While they work, few and small steps run
//! at a time, and after each one as long again, twice, is left to them: whatever is the bottleneck, background work
//! takes a bounded share of it. The pause is bounded, too: with steps of 1 ms it makes about 80 MB/s, with steps of 10
//! ms still 13, as a volume that is not repaired for days is worse than a slow one. On top comes the rate that the meta
//! server gives out, so that many gateways together do not become a storm.
//!
//! While a replica set is being changed, each write waits for the slowest of the members that stay, one of which may
//! just have been filled: for that moment nothing is copied, so that a disk that others are still copied to does not
//! hold guests up. The moment is bounded: repair goes on while no meta server answers.
//!
//! Flattening and lazy restores also need space that the meta servers grant, so that they leave the last of it to
//! guests. They wait for it outside of a step, and so hold up no repair.

use crate::ports::Runtime;
use crate::sync::{Event, timeout};
use std::cell::Cell;
use std::time::Duration;

/// Steps at a time while no guest works.
const MAX_STEPS: u32 = 16;
/// And while one does.
const BUSY_STEPS: u32 = 2;
/// Nothing is copied for so long at most while a replica set is being changed; and what is being copied then is waited
/// for so long.
const MAX_STILL: Duration = Duration::from_millis(250);
const MAX_WIND_DOWN: Duration = Duration::from_millis(100);
/// Blocks in one step, at most: while no guest works, and while one does. A few short of a megabyte: what one step
/// copies is one batch of the newcomer's log, and with its header's two blocks a segment of 2^n MiB then holds 2^n of
/// them. With whole megabytes the last place of each segment stays empty, a quarter of the disk where segments have 4
/// MiB.
const IDLE_BLOCKS: u32 = 252;
const BUSY_BLOCKS: u32 = 32;
const _: () = assert!(IDLE_BLOCKS <= levee_proto::wire::MAX_BLOCKS);
/// While guests work, they are left alone for so many times as long as a step took.
const REST: u32 = 2;
/// Never longer than this: work that takes for ever has no use.
const MAX_REST: Duration = Duration::from_millis(10);
/// After a guest's request it counts as working for so long: also one that asks now and then is not to find sixteen
/// megabytes before it in a disk's queue.
const BUSY_FOR: Duration = Duration::from_secs(1);

pub struct Pace<R> {
    rt: R,
    /// Guests' requests so far.
    guest_requests: Cell<u64>,
    seen: Cell<u64>,
    busy_until: Cell<Duration>,
    running: Cell<u32>,
    /// Those of them that write.
    writing: Cell<u32>,
    /// Bytes per second; none: as fast as it goes.
    rate: Cell<Option<u64>>,
    /// When the rate allows the next step.
    next: Cell<Duration>,
    /// Until then no step begins.
    still_until: Cell<Duration>,
    freed: Event,
    /// Bytes that flattening may still write; none: no limit.
    space: Cell<Option<u64>>,
}

/// No step begins while it lives, within bounds.
pub struct Still<'a, R>(&'a Pace<R>);

impl<R> Drop for Still<'_, R> {
    fn drop(&mut self) {
        self.0.still_until.set(Duration::ZERO);
        self.0.freed.notify();
    }
}

/// A step under way.
pub struct Step<'a, R> {
    pace: &'a Pace<R>,
    writes: bool,
    begun: Duration,
    /// Most blocks to move.
    pub blocks: u32,
}

impl<R> Drop for Step<'_, R> {
    fn drop(&mut self) {
        self.pace.running.set(self.pace.running.get() - 1);
        self.pace.writing.set(self.pace.writing.get() - u32::from(self.writes));
        self.pace.freed.notify();
    }
}

impl<R: Runtime> Pace<R> {
    pub fn new(rt: R) -> Pace<R> {
        Pace {
            rt,
            guest_requests: Cell::default(),
            seen: Cell::default(),
            busy_until: Cell::default(),
            running: Cell::default(),
            writing: Cell::default(),
            rate: Cell::default(),
            next: Cell::default(),
            still_until: Cell::default(),
            freed: Event::new(),
            space: Cell::default(),
        }
    }

    /// A guest asks for something.
    pub fn guest(&self) {
        self.guest_requests.set(self.guest_requests.get() + 1);
    }

    /// Bytes per second that background work of this volume may move; none: no limit.
    pub fn set_rate(&self, rate: Option<u64>) {
        self.rate.set(rate.filter(|r| *r > 0));
    }

    /// Replaces the grant.
    pub fn set_space(&self, bytes: Option<u64>) {
        self.space.set(bytes);
    }

    pub fn has_space(&self) -> bool {
        self.space.get() != Some(0)
    }

    pub fn use_space(&self, bytes: u64) {
        self.space.set(self.space.get().map(|left| left.saturating_sub(bytes)));
    }

    fn is_busy(&self, now: Duration) -> bool {
        let requests = self.guest_requests.get();
        if self.seen.replace(requests) != requests {
            self.busy_until.set(now + BUSY_FOR);
        }
        now < self.busy_until.get()
    }

    /// Has background work make way for a moment, if a guest works.
    pub async fn hold_still(&self) -> Option<Still<'_, R>> {
        let now = self.rt.now();
        if !self.is_busy(now) {
            return None;
        }
        self.still_until.set(now + MAX_STILL);
        let still = Still(self);
        while self.running.get() > 0 && self.rt.now() < now + MAX_WIND_DOWN {
            self.rt.sleep(Duration::from_millis(1)).await;
        }
        Some(still)
    }

    fn has_room(&self, writes: bool, most: u32) -> bool {
        let (running, writing) = (self.running.get(), self.writing.get());
        // More may have begun to write while no guest worked.
        let counted = if writes { running } else { running - writing + writing.min(most / 2) };
        counted < most && (!writes || writing < most / 2)
    }

    /// Waits until a step may be made.
    pub async fn begin(&self) -> Step<'_, R> {
        self.begin_step(false).await
    }

    /// The same for a step that writes as guests do. It may have to wait for a copy that is being filled, by steps of
    /// the same volume: half of them are left to these.
    pub async fn begin_write(&self) -> Step<'_, R> {
        self.begin_step(true).await
    }

    async fn begin_step(&self, writes: bool) -> Step<'_, R> {
        loop {
            let freed = self.freed.listen();
            let now = self.rt.now();
            let still = self.still_until.get().saturating_sub(now);
            if !still.is_zero() {
                timeout(&self.rt, still, freed).await;
                continue;
            }
            let (most, blocks) = if self.is_busy(now) { (BUSY_STEPS, BUSY_BLOCKS) } else { (MAX_STEPS, IDLE_BLOCKS) };
            if self.has_room(writes, most) {
                self.running.set(self.running.get() + 1);
                self.writing.set(self.writing.get() + u32::from(writes));
                return Step { pace: self, writes, begun: now, blocks };
            }
            freed.await;
        }
    }
}

impl<R: Runtime> Step<'_, R> {
    /// The step has moved so many bytes: leaves guests, and others, their share before the next one.
    pub async fn end(self, bytes: u64) {
        let (pace, now) = (self.pace, self.pace.rt.now());
        let mut rest = Duration::ZERO;
        if pace.is_busy(now) {
            rest = ((now - self.begun) * REST).min(MAX_REST);
        }
        if let Some(rate) = pace.rate.get() {
            let takes = Duration::from_nanos((u128::from(bytes) * 1_000_000_000 / u128::from(rate)) as u64);
            pace.next.set(pace.next.get().max(now) + takes);
            rest = rest.max(pace.next.get() - now);
        }
        if !rest.is_zero() {
            pace.rt.sleep(rest).await;
        }
    }
}
