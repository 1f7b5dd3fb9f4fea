//! The monotonic clock. Reading it takes about 30 ns, and a request asks for the time a dozen times, so a task can have
//! its last reading again.

use nix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::time::Duration;

thread_local! {
    /// Whether a task runs of which it is known when it waits.
    static IN_TASK: Cell<bool> = const { Cell::new(false) };
    /// That task's last reading.
    static LAST: Cell<Option<Duration>> = const { Cell::new(None) };
    /// The reading after the last look for completions.
    static POLLED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Time since some fixed moment, the same for all threads.
pub fn now() -> Duration {
    // It always works: the clock exists, and so does the memory for the answer.
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default();
    LAST.set(IN_TASK.get().then_some(now));
    now
}

/// The kernel's last timer tick. File times advance with it.
pub(crate) fn tick() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC_COARSE).map(Duration::from).unwrap_or_default()
}

/// The last answer of [`now`] since the calling task last waited, or a new one.
#[inline]
pub fn recently() -> Duration {
    LAST.get().unwrap_or_else(now)
}

/// When this thread last looked for completed I/O, which costs no reading. For a task that has waited for I/O, it is
/// between the end of that and [`now`].
#[inline]
pub fn last_polled() -> Duration {
    POLLED.get()
}

/// Like [`now`], for whoever has just looked for completions.
pub(crate) fn polled_now() -> Duration {
    POLLED.set(now());
    POLLED.get()
}

/// Polls a task.
pub(crate) fn in_task<T>(poll: impl FnOnce() -> T) -> T {
    let outer = IN_TASK.replace(true);
    let polled = poll();
    IN_TASK.set(outer);
    LAST.set(None);
    polled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_is_repeated_only_within_one_poll() {
        let later = || {
            std::thread::sleep(Duration::from_millis(1));
            recently()
        };
        let (first, again) = in_task(|| (now(), later()));
        assert_eq!(first, again);
        assert!([first, in_task(later), later(), later()].is_sorted_by(|a, b| a < b));
    }
}
