//! Decides whether a disk request goes to the io_uring, goes to a thread, or waits.
//!
//! The kernel starts a request of the io_uring in the submitting thread, so only requests that cannot block go there.
//! A block device honours `RWF_NOWAIT`. ext4 and XFS honour it for their locks, but wait for room in the device's
//! queue. A write on ext4 also waits for the journal if it changes the file's time, which the first one of each timer
//! tick does; that is risked only right after another write. Other file systems may wait for anything.

use super::device::{Backing, DeviceQueue};
use std::time::Duration;

/// Requests of one queue in the io_uring.
const MAX_IN_RING: usize = 256;
/// The same if each may occupy a worker of the kernel.
const MAX_IN_WORKERS: usize = 64;
/// Threads of one queue.
pub(super) const MAX_THREADS: usize = 32;
/// Threads for reads that will use the io_uring again as soon as one of them completes.
const MAX_PROBES: usize = 4;
/// After this time without a completion, the device may hang, and other programs may have filled its queue.
const RESPONSIVE: Duration = Duration::from_millis(100);
/// Within this time of a completed write, the journal can hardly be stuck yet.
const BUSY: Duration = Duration::from_millis(2);
/// Larger writes to a file may be the first to their blocks, and then need the journal too.
const MAX_FILE_WRITE: usize = 192 << 10;
/// The kernel may split a request into pieces of this size.
const PIECE: usize = 128 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Ring,
    Thread,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Read,
    Write,
    /// A sync or the like, or a request that the io_uring has refused.
    Blocking,
}

#[derive(Clone, Copy)]
pub(super) struct Time {
    pub exact: Duration,
    /// Only writes need it.
    pub tick: Duration,
}

/// Counts the outstanding requests of one queue.
pub(super) struct Routes {
    backing: Backing,
    supports_nowait: bool,
    in_ring: usize,
    in_threads: usize,
    responsive_until: Duration,
    busy_until: Duration,
    /// The timer tick in which the last completed write began.
    written_in: Option<Duration>,
}

impl Routes {
    pub fn new(backing: Backing) -> Routes {
        let (in_ring, in_threads, responsive_until, busy_until, written_in) = Default::default();
        Routes { backing, supports_nowait: true, in_ring, in_threads, responsive_until, busy_until, written_in }
    }

    /// Counts the request as outstanding. `None`: it has to wait until another one of this queue completes.
    #[inline]
    pub fn begin(&mut self, class: Class, len: usize, now: Time) -> Option<Route> {
        let route = self.choose(class, len, now)?;
        *self.count(route) += 1;
        if let Some(queue) = self.device_queue() {
            queue.add(pieces(len));
        }
        Some(route)
    }

    #[inline]
    pub fn end(&mut self, route: Route, len: usize) {
        *self.count(route) -= 1;
        if let Some(queue) = self.device_queue() {
            queue.remove(pieces(len));
        }
    }

    /// The device has completed a request.
    #[inline]
    pub fn responded(&mut self, now: Duration) {
        self.responsive_until = now + RESPONSIVE;
    }

    /// A write that began in this timer tick has completed.
    pub fn wrote(&mut self, tick: Duration, now: Duration) {
        self.busy_until = now + BUSY;
        self.written_in = self.written_in.max(Some(tick));
    }

    /// The kernel does not support `RWF_NOWAIT` here.
    pub fn give_up_nowait(&mut self) {
        self.supports_nowait = false;
    }

    pub fn supports_nowait(&self) -> bool {
        self.supports_nowait
    }

    #[inline]
    fn choose(&self, class: Class, len: usize, now: Time) -> Option<Route> {
        let thread = |max: usize| (self.in_threads < max).then_some(Route::Thread);
        let ring = |max: usize| (self.in_ring < max).then_some(Route::Ring);
        let queue = match (&self.backing, self.supports_nowait) {
            _ if class == Class::Blocking => return thread(MAX_THREADS),
            (Backing::Device, true) => return ring(MAX_IN_RING),
            // The kernel passes these to its workers, which serve a device in memory much faster than threads do.
            (Backing::Device, false) => return ring(MAX_IN_WORKERS),
            (Backing::LocalFile(queue), true) => queue,
            (Backing::LocalFile(_), false) | (Backing::OtherFile, _) => return thread(MAX_THREADS),
        };
        let has_room = self.in_ring < MAX_IN_RING && queue.has_room(pieces(len));
        let needs_journal = self.written_in != Some(now.tick) || len > MAX_FILE_WRITE;
        match class {
            Class::Write if has_room && (!needs_journal || now.exact < self.busy_until) => Some(Route::Ring),
            Class::Write | Class::Blocking => thread(MAX_THREADS),
            Class::Read if now.exact >= self.responsive_until => thread(MAX_PROBES),
            Class::Read if has_room => Some(Route::Ring),
            Class::Read if self.in_ring > 0 => None,
            Class::Read => thread(MAX_PROBES),
        }
    }

    fn device_queue(&self) -> Option<&DeviceQueue> {
        match &self.backing {
            Backing::LocalFile(queue) => Some(queue),
            Backing::Device | Backing::OtherFile => None,
        }
    }

    fn count(&mut self, route: Route) -> &mut usize {
        match route {
            Route::Ring => &mut self.in_ring,
            Route::Thread => &mut self.in_threads,
        }
    }
}

fn pieces(len: usize) -> usize {
    1 + len / PIECE
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const NOW: Time = Time { exact: Duration::from_secs(1000), tick: Duration::from_secs(1000) };

    fn file_on(queue: &Arc<DeviceQueue>) -> Routes {
        let mut routes = Routes::new(Backing::LocalFile(queue.clone()));
        routes.responded(NOW.exact);
        routes
    }

    /// How many requests go to the io_uring and to threads before one has to wait.
    fn fill(routes: &mut Routes, class: Class, now: Time) -> [usize; 2] {
        let all: Vec<_> = std::iter::from_fn(|| routes.begin(class, 4096, now)).take(10_000).collect();
        [Route::Ring, Route::Thread].map(|route| all.iter().filter(|r| **r == route).count())
    }

    #[test]
    fn a_hung_device_holds_a_bounded_number_of_requests() {
        let mut routes = Routes::new(Backing::Device);
        assert_eq!(fill(&mut routes, Class::Write, NOW), [MAX_IN_RING, 0]);
        assert_eq!(fill(&mut routes, Class::Blocking, NOW), [0, MAX_THREADS]);
        routes.end(Route::Ring, 4096);
        assert_eq!(fill(&mut routes, Class::Read, NOW), [1, 0]);
        let mut routes = Routes::new(Backing::Device);
        routes.give_up_nowait();
        assert_eq!(fill(&mut routes, Class::Read, NOW), [MAX_IN_WORKERS, 0]);
    }

    #[test]
    fn files_on_one_device_share_half_of_its_queue() {
        let queue = Arc::new(DeviceQueue::new(64));
        let (mut first, mut second) = (file_on(&queue), file_on(&queue));
        assert_eq!(first.begin(Class::Write, 1 << 20, NOW), Some(Route::Thread));
        assert_eq!(fill(&mut first, Class::Read, NOW), [32 - 9, 0]);
        assert_eq!(fill(&mut second, Class::Read, NOW), [0, MAX_PROBES]);
        first.end(Route::Thread, 1 << 20);
        assert_eq!(fill(&mut second, Class::Read, NOW), [9 - MAX_PROBES, 0]);
    }

    #[test]
    fn a_file_that_has_been_silent_is_read_by_threads() {
        let (mut routes, later) =
            (file_on(&Arc::new(DeviceQueue::new(64))), Time { exact: NOW.exact + RESPONSIVE, ..NOW });
        assert_eq!(fill(&mut routes, Class::Read, later), [0, MAX_PROBES]);
        routes.responded(later.exact);
        assert_eq!(routes.begin(Class::Read, 4096, later), Some(Route::Ring));
    }

    #[test]
    fn a_write_that_needs_the_journal_goes_to_a_thread_unless_another_has_just_completed() {
        let mut routes = file_on(&Arc::new(DeviceQueue::new(64)));
        assert_eq!(routes.begin(Class::Write, 4096, NOW), Some(Route::Thread));
        routes.wrote(NOW.tick, NOW.exact - BUSY);
        assert_eq!(routes.begin(Class::Write, 4096, NOW), Some(Route::Ring));
        assert_eq!(routes.begin(Class::Write, 1 << 20, NOW), Some(Route::Thread));
        let next = Time { tick: NOW.tick + Duration::from_millis(4), ..NOW };
        assert_eq!(routes.begin(Class::Write, 4096, next), Some(Route::Thread));
        routes.wrote(NOW.tick, next.exact);
        assert_eq!(routes.begin(Class::Write, 1 << 20, next), Some(Route::Ring));
    }

    #[test]
    fn a_file_without_nowait_is_read_by_threads() {
        let mut routes = file_on(&Arc::new(DeviceQueue::new(64)));
        routes.give_up_nowait();
        assert_eq!(fill(&mut routes, Class::Read, NOW), [0, MAX_THREADS]);
    }
}
