//! Timers that the ring's driver fires, so that they are on time while the executor is busy.

use crate::clock;
use crate::ring::Ring;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

thread_local! {
    /// By deadline and serial number.
    static TIMERS: RefCell<BTreeMap<(Duration, u64), Waker>> = const { RefCell::new(BTreeMap::new()) };
    static SERIAL: Cell<u64> = const { Cell::new(0) };
    /// No timer is due earlier. A cancelled one does not move it.
    static NEXT: Cell<Duration> = const { Cell::new(Duration::MAX) };
}

struct Timer((Duration, u64));

impl Drop for Timer {
    fn drop(&mut self) {
        _ = TIMERS.try_with(|timers| timers.borrow_mut().remove(&self.0));
    }
}

/// Never completes at its first poll.
pub(crate) async fn wait(ring: &Ring, time: Duration) {
    let deadline = clock::now() + time;
    let (timer, mut is_set) = (Timer((deadline, SERIAL.replace(SERIAL.get() + 1))), false);
    if deadline < NEXT.get() {
        NEXT.set(deadline);
        ring.work.set();
    }
    poll_fn(|cx| {
        TIMERS.with_borrow_mut(|timers| {
            match timers.get_mut(&timer.0) {
                Some(waker) => waker.clone_from(cx.waker()),
                None if is_set => return Poll::Ready(()),
                None => is_set = timers.insert(timer.0, cx.waker().clone()).is_none(),
            }
            Poll::Pending
        })
    })
    .await;
}

/// Wakes the tasks whose timers are due, and returns whether there were any.
pub(crate) fn fire(now: Duration) -> bool {
    let mut has_fired = false;
    while NEXT.get() <= now {
        let due = TIMERS.with_borrow_mut(|timers| {
            NEXT.set(timers.first_key_value().map_or(Duration::MAX, |((deadline, _), _)| *deadline));
            if NEXT.get() <= now { timers.pop_first() } else { None }
        });
        has_fired |= due.map(|(_, waker)| waker.wake()).is_some();
    }
    has_fired
}

/// How long the driver may sleep. `None`: no timer is set.
pub(crate) fn time_to_next(now: Duration) -> Option<Duration> {
    TIMERS.with_borrow(|timers| {
        let next = timers.first_key_value().map(|((deadline, _), _)| *deadline);
        NEXT.set(next.unwrap_or(Duration::MAX));
        Some(next?.saturating_sub(now))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{sleep, spawn_local};
    use futures_lite::future::poll_once;

    #[test]
    fn only_due_timers_fire_and_cancelled_ones_are_forgotten() {
        crate::run(|| async {
            let (ring, hour) = (Ring::of_executor().unwrap(), Duration::from_secs(3600));
            let [mut first, mut second] = [hour, 2 * hour].map(|time| Box::pin(wait(&ring, time)));
            assert_eq!([poll_once(&mut second).await, poll_once(&mut first).await], [None, None]);
            assert!(!fire(clock::now()) && fire(clock::now() + hour));
            assert_eq!([poll_once(&mut first).await, poll_once(&mut second).await], [Some(()), None]);
            drop(second);
            assert_eq!(time_to_next(clock::now()), None);
        });
    }

    #[test]
    fn an_earlier_timer_wakes_a_sleeping_driver() {
        crate::run(|| async {
            let _late = spawn_local(async { wait(&Ring::of_executor().unwrap(), Duration::from_secs(3600)).await });
            for time in [1, 30].map(Duration::from_millis) {
                glommio::timer::sleep(Duration::from_millis(20)).await;
                let begin = clock::now();
                sleep(time).await;
                assert!(clock::now() >= begin + time);
            }
        });
    }
}
