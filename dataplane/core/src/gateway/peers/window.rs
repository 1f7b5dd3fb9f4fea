//! Back-pressure: a limit on the writes that are in flight to one disk.
//!
//! A guest's write is acknowledged by the fastest copies, so without a limit the backlog of the slowest would grow
//! until it is evicted. While a disk works at a normal rate, its window is small, and guests are slowed to that rate.
//! When it stops responding, or is abnormally slow, the window is widened: guests continue on the other copies until
//! the disk recovers or is evicted. Afterwards the window shrinks gradually.

use crate::sync::{Sender, oneshot};
use levee_proto::wire::Spent;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// How many times its normal size a window is widened to.
const WIDENING: u64 = 8;
/// What a write counts in addition to its data, bytes. It bounds the number of writes without data, too.
const REQUEST_COST: u64 = 4096;
/// A disk works at a normal rate if one operation, and the gap between two responses, take at most this long.
const NORMAL_LATENCY: Duration = Duration::from_millis(100);
/// Or at most so many times as long as the median of the volume's other disks.
const NORMAL_SPREAD: u32 = 3;
/// Durable writes between two responses: before a batch, a store may write both copies of its segment list.
const WRITES_PER_GAP: u32 = 3;
/// For so long a disk's slowest operation stands for its latency.
const PEAK_LIFETIME: Duration = Duration::from_secs(2);
/// The longest gap between two responses that a queue at the disk can explain.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(5);
/// And one that a queue in the link can. It is short, because a faulty link looks the same.
const MAX_LINK_TIME: Duration = Duration::from_millis(400);

/// What a write of so many bytes takes of a window.
pub fn cost(bytes: usize) -> u64 {
    bytes as u64 + REQUEST_COST
}

/// Tells each of a volume's windows which latency is normal among their disks, up to `most`.
pub fn compare<'a>(windows: impl Iterator<Item = &'a Window> + Clone, now: Duration, most: Duration) {
    let mut latencies: Vec<Duration> = windows.clone().filter_map(|window| window.latency(now)).collect();
    latencies.sort_unstable();
    for window in windows.filter(|_| !crate::mutant!("slow disks are not compared")) {
        let median = median_without(&latencies, window.latency(now)).unwrap_or_default();
        window.normal_latency.set((median * NORMAL_SPREAD).min(most).max(NORMAL_LATENCY));
        // When disks slow down together, their first slow responses are judged before those of the others are known.
        if let Some(response) = window.too_slow.get() {
            window.judge(response);
        }
    }
}

/// The upper median of sorted values, leaving out one of them.
fn median_without(sorted: &[Duration], own: Option<Duration>) -> Option<Duration> {
    let middle = (sorted.len() - usize::from(own.is_some())) / 2;
    let is_own_below = own.is_some_and(|own| own <= sorted[middle]);
    sorted.get(middle + usize::from(is_own_below)).copied()
}

#[derive(Clone, Copy)]
struct Response {
    /// The time that the disk took.
    disk: Duration,
    /// When it arrived, plus the gap before the next one that queues can explain.
    next_from: Duration,
}

pub struct Window {
    normal: u64,
    limit: Cell<u64>,
    /// By writes in flight, and by permits.
    used: Cell<u64>,
    /// Until then the last response shows that the disk works at a normal rate.
    working_until: Cell<Duration>,
    normal_latency: Cell<Duration>,
    /// The last response, if it was slower than normal.
    too_slow: Cell<Option<Response>>,
    /// The slowest recent operation, and when it completed.
    peak: Cell<Option<(Duration, Duration)>>,
    /// Writes that wait for room, in order of arrival, and their costs.
    waiting: RefCell<VecDeque<(u64, Sender<Permit>)>>,
    is_waking: Cell<bool>,
}

/// Room that is reserved for a write that has waited. It is dropped once the write is sent.
pub struct Permit {
    window: Rc<Window>,
    cost: u64,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.window.release(self.cost);
    }
}

impl Window {
    /// `normal`: its size in bytes while the disk works at a normal rate.
    pub fn new(normal: u64) -> Rc<Window> {
        Rc::new(Window {
            normal,
            limit: Cell::new(normal),
            used: Cell::new(0),
            working_until: Cell::default(),
            normal_latency: Cell::new(NORMAL_LATENCY),
            too_slow: Cell::new(None),
            peak: Cell::new(None),
            waiting: RefCell::default(),
            is_waking: Cell::new(false),
        })
    }

    /// Whether a new write has to wait.
    pub fn is_full(&self) -> bool {
        self.used.get() >= self.limit.get()
    }

    /// Whether even the widened window is exceeded.
    pub fn is_overrun(&self) -> bool {
        self.used.get() > self.normal * WIDENING
    }

    /// Waits for room in a full window. `None`: waiting was ended without room.
    pub async fn wait(&self, cost: u64) -> Option<Permit> {
        let (sender, permit) = oneshot();
        self.waiting.borrow_mut().push_back((cost, sender));
        permit.await
    }

    /// A write is sent.
    pub fn send(&self, cost: u64) {
        self.used.set(self.used.get() + cost);
    }

    /// A write has completed. `spent`: as its replica reports, if it succeeded.
    pub fn complete(self: &Rc<Self>, cost: u64, spent: Option<Spent>, sent: Duration, now: Duration) {
        if let Some(spent) = spent.filter(|spent| Some(spent.disk()) >= self.latency(now)) {
            self.peak.set(Some((spent.disk(), now)));
        }
        if let Some(spent) = spent {
            // Behind the writes of other volumes, responses to this one are far apart.
            let in_link = now.saturating_sub(sent + spent.waiting() + spent.disk());
            let queues = (spent.waiting() * 2).min(MAX_QUEUE_TIME) + (in_link * 2).min(MAX_LINK_TIME);
            if self.judge(Response { disk: spent.disk(), next_from: now + queues }) {
                // Guests get half of the disk's rate while a backlog is worked off.
                let shrunk = self.limit.get().min(self.used.get()).saturating_sub(cost / 2);
                self.limit.set(shrunk.max(self.normal));
            }
        }
        self.release(cost);
    }

    /// Records and returns whether the last response shows a normal rate.
    fn judge(&self, response: Response) -> bool {
        let normal_latency = self.normal_latency.get();
        let is_normal = response.disk <= normal_latency;
        self.too_slow.set((!is_normal).then_some(response));
        if is_normal {
            self.working_until.set(response.next_from + normal_latency.max(response.disk * WRITES_PER_GAP));
        }
        is_normal
    }

    /// `None`: the disk has completed no write recently.
    fn latency(&self, now: Duration) -> Option<Duration> {
        self.peak.get().filter(|(_, at)| now < *at + PEAK_LIFETIME).map(|(latency, _)| latency)
    }

    /// Whether the disk has certainly completed no write for this long.
    pub fn is_idle_for(&self, time: Duration, now: Duration) -> bool {
        self.peak.get().is_none_or(|(_, at)| at + PEAK_LIFETIME + time <= now)
    }

    /// For how long the disk has not shown that it works at a normal rate.
    pub fn silent_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.working_until.get())
    }

    /// The disk has had no chance to show that until then.
    pub fn excuse_silence(&self, until: Duration) {
        self.working_until.set(self.working_until.get().max(until));
    }

    /// Widens the window unless the disk works at a normal rate.
    pub fn widen_if_silent(self: &Rc<Self>, now: Duration) {
        if !self.silent_for(now).is_zero() {
            self.limit.set(self.normal * WIDENING);
            self.wake();
        }
    }

    /// Ends the waiting of all writes.
    pub fn end_waiting(&self) {
        drop(self.waiting.take());
    }

    fn release(self: &Rc<Self>, cost: u64) {
        self.used.set(self.used.get() - cost);
        self.wake();
    }

    /// Invariant afterwards: writes wait only while the window is full.
    fn wake(self: &Rc<Self>) {
        // The permit of a cancelled write is dropped inside the loop, which must not recurse.
        if self.is_waking.replace(true) {
            return;
        }
        while !self.is_full() {
            let Some((cost, sender)) = self.waiting.borrow_mut().pop_front() else { break };
            self.send(cost);
            sender.send(Permit { window: self.clone(), cost });
        }
        self.is_waking.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll, Waker};

    fn fast() -> Option<Spent> {
        Some(Spent::default())
    }

    fn poll<T>(future: &mut (impl Future<Output = T> + Unpin)) -> Poll<T> {
        std::pin::Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_disk_is_compared_with_the_others_only() {
        let median = |sorted: &[u64], own: Option<u64>| {
            let sorted: Vec<_> = sorted.iter().copied().map(Duration::from_secs).collect();
            median_without(&sorted, own.map(Duration::from_secs)).map(|median| median.as_secs())
        };
        assert_eq!([median(&[], None), median(&[5], Some(5)), median(&[1, 5], None)], [None, None, Some(5)]);
        assert_eq!([1, 2, 9].map(|own| median(&[1, 2, 9], Some(own))), [Some(9), Some(9), Some(2)]);
        assert_eq!(median(&[1, 1, 1, 9, 9], Some(9)), Some(1));
    }

    #[test]
    fn disks_that_slow_down_together_work_at_a_normal_rate_from_their_first_response() {
        let ms = Duration::from_millis;
        let working = |latencies: [u64; 3]| {
            let windows = latencies.map(|latency| {
                let window = Window::new(100);
                window.send(10);
                window.complete(10, Some(Spent::new(Duration::ZERO, ms(latency))), ms(1000 - latency), ms(1000));
                window
            });
            compare(windows.iter().map(|window| &**window), ms(1025), ms(1000));
            windows.map(|window| window.silent_for(ms(1050)).is_zero())
        };
        assert_eq!(working([540, 540, 270]), [true; 3]);
        assert_eq!(working([540, 5, 5]), [false, true, true]);
    }

    #[test]
    fn room_is_given_in_order_and_cancelled_writes_take_none() {
        let window = Window::new(100);
        window.send(100);
        let mut waiting: Vec<_> = (0..100_000).map(|_| Box::pin(window.wait(100))).collect();
        assert!(waiting.iter_mut().all(|write| poll(write).is_pending()));
        waiting.drain(..99_998);
        window.complete(100, fast(), Duration::ZERO, Duration::ZERO);
        let first = poll(&mut waiting[0]);
        assert!(first.is_ready() && poll(&mut waiting[1]).is_pending());
        drop(first);
        assert!(poll(&mut waiting[1]).is_ready() && !window.is_full());
    }

    #[test]
    fn a_widened_window_shrinks_at_half_the_rate_of_its_disk() {
        let (window, now) = (Window::new(100), Duration::from_secs(1));
        window.widen_if_silent(now);
        let fill = || std::iter::from_fn(|| (!window.is_full()).then(|| window.send(10))).count();
        assert_eq!(fill(), 80);
        let mut respond = || {
            window.complete(10, fast(), now, now);
            window.widen_if_silent(now);
            fill()
        };
        assert_eq!(std::iter::repeat_with(&mut respond).take(140).sum::<usize>(), 70);
        assert_eq!(std::iter::repeat_with(&mut respond).take(10).sum::<usize>(), 10);
    }
}
