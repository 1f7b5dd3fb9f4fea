//! Decides when a server waits for its disk alone, and lets the clients' requests queue up in their sockets.
//!
//! A client with a deep queue sends its requests one by one, and waking the server for each costs more than serving
//! it. While many reads are in flight, the server therefore blocks until the next result, and then receives all new
//! requests at once. Writes do not count: they take longer, and a delayed one may miss the log's next batch.
//!
//! Blocking delays the whole thread, so it ends as soon as another disk of the thread is in use.

use crate::limits::{BATCH_READS, BATCH_SOLITUDE, MAX_BATCH_WAIT};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::cell::Cell;
use std::os::fd::BorrowedFd;
use std::time::Instant;

thread_local! {
    /// Counts the steps in which any disk of this thread had requests.
    static ACTIVE_STEPS: Cell<u64> = const { Cell::new(0) };
}

/// What one step of a pump has found.
#[derive(Clone, Copy)]
pub struct Step {
    pub ended: usize,
    pub in_flight: usize,
    /// The reads among both.
    pub reads: usize,
}

pub struct Batching {
    /// [`ACTIVE_STEPS`] after this disk's last such step.
    last_step: u64,
    alone_since: Instant,
    last_result: Instant,
}

impl Batching {
    pub fn new(now: Instant) -> Batching {
        Batching { last_step: ACTIVE_STEPS.get(), alone_since: now, last_result: now }
    }

    /// Notes a step. Returns whether the thread may block until the next result.
    pub fn update(&mut self, step: Step, now: Instant) -> bool {
        if step.ended + step.in_flight == 0 {
            return false;
        }
        if ACTIVE_STEPS.get() != self.last_step {
            self.alone_since = now;
        }
        self.last_step = ACTIVE_STEPS.get() + 1;
        ACTIVE_STEPS.set(self.last_step);
        let is_fast = now - self.last_result < MAX_BATCH_WAIT;
        if step.ended > 0 {
            self.last_result = now;
        }
        is_fast && step.reads >= BATCH_READS && now - self.alone_since >= BATCH_SOLITUDE
    }
}

/// Blocks until the daemon signals a completion, or for [`MAX_BATCH_WAIT`]. `call` is a non-blocking eventfd.
pub fn block_until_called(call: BorrowedFd<'_>) {
    let timeout = PollTimeout::try_from(MAX_BATCH_WAIT).expect("the limit is short");
    // An error only ends the wait early.
    if poll(&mut [PollFd::new(call, PollFlags::POLLIN)], timeout) == Ok(1) {
        let _ = nix::unistd::read(call, &mut [0; size_of::<u64>()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::eventfd::{EfdFlags, EventFd};
    use std::os::fd::AsFd;

    const READS: Step = Step { ended: 1, in_flight: BATCH_READS, reads: BATCH_READS };
    const WAITING: Step = Step { ended: 0, ..READS };

    /// Repeats a step quickly until the disk counts as the only one, and returns the last decision.
    fn repeat(batching: &mut Batching, step: Step, now: &mut Instant) -> bool {
        let end = *now + BATCH_SOLITUDE;
        while *now < end {
            *now += MAX_BATCH_WAIT / 4;
            batching.update(step, *now);
        }
        batching.update(step, *now)
    }

    #[test]
    fn only_many_fast_reads_are_batched() {
        let mut now = Instant::now();
        let mut batching = Batching::new(now);
        assert!(!repeat(&mut batching, Step { reads: BATCH_READS - 1, ..READS }, &mut now));
        assert!(repeat(&mut batching, READS, &mut now));
        assert!(batching.update(WAITING, now));
        assert!(!batching.update(WAITING, now + MAX_BATCH_WAIT), "a disk that has stalled blocks the thread once");
        assert!(!batching.update(READS, now + 2 * MAX_BATCH_WAIT), "its results are far apart");
    }

    #[test]
    fn another_disk_ends_batching_until_it_is_idle() {
        let mut now = Instant::now();
        let (mut busy, mut other) = (Batching::new(now), Batching::new(now));
        assert!(repeat(&mut busy, READS, &mut now));
        assert!(!other.update(Step { ended: 0, in_flight: 0, reads: 0 }, now));
        assert!(busy.update(READS, now));
        assert!(!other.update(Step { ended: 0, in_flight: 1, reads: 0 }, now));
        assert!(!busy.update(READS, now));
        assert!(repeat(&mut busy, READS, &mut now));
    }

    #[test]
    fn a_wait_takes_the_signal_and_ends_without_one() {
        let call = EventFd::from_value_and_flags(3, EfdFlags::EFD_NONBLOCK).unwrap();
        for _ in 0..2 {
            block_until_called(call.as_fd());
            assert_eq!(call.read(), Err(nix::errno::Errno::EAGAIN));
        }
    }
}
