//! Timeouts for disks. They count only the time in which the daemon runs: a frozen process or a paused machine says
//! nothing about its disks, and a disk that times out stays dead until an operator intervenes.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// The longest time between two checks of a timeout.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The part of the time between two checks in which the daemon did not run.
pub fn frozen_time(between_checks: Duration) -> Duration {
    between_checks.saturating_sub(2 * CHECK_INTERVAL)
}

fn next_interval(remaining: &mut Duration) -> Option<Duration> {
    let interval = CHECK_INTERVAL.min(*remaining);
    *remaining -= interval;
    (!interval.is_zero()).then_some(interval)
}

pub async fn expire(mut timeout: Duration) {
    while let Some(interval) = next_interval(&mut timeout) {
        levee_reactor::sleep(interval).await;
    }
}

/// Waits for a message. Each whole interval that passes is taken from `remaining`.
pub fn receive<T>(receiver: &Receiver<T>, remaining: &mut Duration) -> Option<T> {
    loop {
        match receiver.recv_timeout(CHECK_INTERVAL.min(*remaining)) {
            Err(RecvTimeoutError::Timeout) => next_interval(remaining)?,
            result => return result.ok(),
        };
    }
}
