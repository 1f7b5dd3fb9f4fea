//! Timers that are in no hurry ring together: each time that an idle executor wakes costs some 100 µs.

use crate::clock::now;
use crate::deadlines;
use crate::ring::Ring;
use std::cell::Cell;
use std::time::Duration;

/// Whatever happens all the time does so at multiples of this.
const TICK: Duration = Duration::from_millis(40);
/// Waits of at least the first time end at a multiple of the second; the first row that fits counts. Each tick is a
/// multiple of the shorter ones, so that waits of all lengths end together.
const TICKS: [(Duration, Duration); 3] = [
    (Duration::from_secs(4), Duration::from_secs(1)),
    (Duration::from_secs(2), Duration::from_millis(200)),
    (Duration::from_millis(400), TICK),
];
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

/// Whether a task waits briefly. Then an executor without work has to sleep in glommio's reactor.
pub(crate) fn is_due_soon() -> bool {
    BRIEF_WAITS.get() > 0
}

/// Waits for `time`. A wait of 400 ms or more may take a tenth longer, and one of 4 s or more a second. A brief one
/// lasts until the reactor's next turn, unless the executor has nothing else to do.
pub async fn sleep(time: Duration) {
    let tick = TICKS.into_iter().find(|(least, _)| time >= *least);
    if time > BRIEF
        && tick.is_none()
        && let Ok(ring) = Ring::of_executor()
    {
        return deadlines::wait(&ring, time).await;
    }
    let _brief = (time <= BRIEF).then(BriefWait::begin);
    let more = tick.map_or(Duration::ZERO, |(_, tick)| to_next(tick, now() + time));
    glommio::timer::sleep(time + more).await;
}

/// Waits for the next multiple of so many ticks: for what an executor does all the time.
pub async fn ticks(count: u32) {
    let at_least = TICK / 2;
    glommio::timer::sleep(at_least + to_next(TICK * count, now() + at_least)).await;
}

/// From a moment to the next tick.
fn to_next(tick: Duration, moment: Duration) -> Duration {
    let over = moment.as_nanos() % tick.as_nanos();
    Duration::from_nanos(((tick.as_nanos() - over) % tick.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_moved_to_the_next_tick() {
        let ms = Duration::from_millis;
        assert_eq!([0, 1, 39, 40, 41].map(|moment| to_next(TICK, ms(moment))), [0, 39, 1, 0, 39].map(ms));
    }

    #[test]
    fn long_waits_end_together_with_shorter_ones() {
        assert!(TICKS.windows(2).all(|w| w[0].0 > w[1].0 && to_next(w[1].1, w[0].1).is_zero()));
    }
}
