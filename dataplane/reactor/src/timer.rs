//! Timers that are in no hurry ring together: each time that an idle executor wakes costs some 100 µs.

use std::cell::Cell;
use std::time::Duration;

/// Longer waits end at multiples of this, and so does whatever happens all the time.
const TICK: Duration = Duration::from_millis(40);
/// And much longer ones at multiples of this.
const LONG_TICK: Duration = Duration::from_millis(200);
/// Waits end at ticks that are at least ten times as long as these; others when they should.
const TIMES: u32 = 10;
/// Background work waits at most so long between two steps, only to let guests' requests go first.
const BRIEF: Duration = Duration::from_micros(250);

thread_local! {
    static BRIEF_WAITS: Cell<usize> = const { Cell::new(0) };
}

/// Counts a brief wait until it ends or is cancelled.
struct BriefWait;

impl BriefWait {
    fn begin() -> BriefWait {
        BRIEF_WAITS.set(BRIEF_WAITS.get() + 1);
        BriefWait
    }
}

impl Drop for BriefWait {
    fn drop(&mut self) {
        BRIEF_WAITS.set(BRIEF_WAITS.get() - 1);
    }
}

/// Whether a task waits briefly. Then an executor without work has to sleep where its timers ring.
pub(crate) fn is_due_soon() -> bool {
    BRIEF_WAITS.get() > 0
}

/// Waits for `time`, or up to a tenth longer. It may also last until the reactor's next turn, unless it is brief
/// and the executor has nothing else to do.
pub async fn sleep(time: Duration) {
    let _brief = (time <= BRIEF).then(BriefWait::begin);
    let tick = [LONG_TICK, TICK].into_iter().find(|tick| time >= *tick * TIMES);
    let more = tick.map_or(Duration::ZERO, |tick| to_next(tick, now() + time));
    glommio::timer::sleep(time + more).await;
}

/// Waits for so many ticks: for what an executor does all the time.
pub async fn ticks(count: u32) {
    let at_least = TICK * count - TICK / 2;
    glommio::timer::sleep(at_least + to_next(TICK, now() + at_least)).await;
}

/// From a moment to the next tick.
fn to_next(tick: Duration, moment: Duration) -> Duration {
    let over = moment.as_nanos() % tick.as_nanos();
    Duration::from_nanos(((tick.as_nanos() - over) % tick.as_nanos()) as u64)
}

/// Of a clock that all executors share.
fn now() -> Duration {
    use nix::time::{ClockId, clock_gettime};
    // It always works: the clock exists, and so does the memory for the answer.
    clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_moved_to_the_next_tick() {
        let ms = Duration::from_millis;
        assert_eq!([0, 1, 39, 40, 41].map(|moment| to_next(TICK, ms(moment))), [0, 39, 1, 0, 39].map(ms));
    }
}
