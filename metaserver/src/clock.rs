//! The time of this process: the wall clock, unless [`guard`] has reason to distrust it.

pub mod guard;
#[cfg(test)]
mod tests;

use crate::limits::PROBATION_STEP_MS;
use guard::{Guard, Reading, Status};
use levee_leader::Moment;
use levee_meta_state::limits::CLOCK_SLACK_MS;
use levee_meta_state::{CorrectClock, State};
use nix::time::{ClockId, clock_gettime};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

static GUARD: LazyLock<Mutex<Guard>> = LazyLock::new(|| Mutex::new(Guard::new(read(), None)));

/// Reads the host's clocks.
pub fn read() -> Reading {
    // Unlike `Instant`, this clock includes the time of a suspend.
    let boot = clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has CLOCK_BOOTTIME");
    Reading { wall_ms: epoch_ms(SystemTime::now()), boot_ms: millis(boot.into()) }
}

/// Reads the monotonic clock.
pub fn moment() -> Moment {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Moment(START.elapsed())
}

pub fn epoch_ms(time: SystemTime) -> u64 {
    millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub fn with_guard<T>(work: impl FnOnce(&mut Guard, Reading) -> T) -> T {
    let mut guard = GUARD.lock().unwrap_or_else(PoisonError::into_inner);
    let reading = read();
    guard.follow(reading);
    work(&mut guard, reading)
}

/// Compares the wall clock with the stored state, if there is one. Certificates use the guarded time from now on.
pub fn start(state: Option<&State>) {
    let recorded_ms = state.map(State::confirmed_clock_ms).filter(|ms| *ms > 0);
    with_guard(|guard, reading| {
        *guard = Guard::new(reading, recorded_ms);
        if let Some((state, left_ms)) = state.zip(state.and_then(State::probation_left_ms)) {
            guard.resume(reading, state.clock_ms(), left_ms);
        }
    });
    levee_trust::clock::install(|| with_guard(|guard, reading| guard.estimate(reading)));
}

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    with_guard(|guard, reading| guard.now_ms(reading))
}

pub fn status() -> Status {
    with_guard(|guard, reading| guard.status(reading))
}

/// The command that must precede all others, if the state disagrees with this process about the time.
pub fn correction(state: &State) -> Option<CorrectClock> {
    let recorded_ms = state.confirmed_clock_ms();
    let (now_ms, is_confirmed, probation_left_ms) = with_guard(|guard, reading| {
        guard.compare(reading, recorded_ms);
        (guard.now_ms(reading), guard.is_confirmed(reading), guard.probation_left_ms(reading))
    });
    let is_due = is_confirmed != state.is_clock_confirmed() || state.clock_ms() > now_ms.saturating_add(CLOCK_SLACK_MS);
    let has_progressed = match (probation_left_ms, state.probation_left_ms()) {
        (Some(left_ms), Some(stored_ms)) => left_ms.abs_diff(stored_ms) >= PROBATION_STEP_MS,
        (left_ms, stored_ms) => left_ms != stored_ms,
    };
    let last_confirmed_ms = (!is_confirmed).then_some(recorded_ms);
    ((is_due || has_progressed) && state.cluster().is_some()).then_some(CorrectClock {
        now_ms,
        last_confirmed_ms,
        probation_left_ms,
    })
}
