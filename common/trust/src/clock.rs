//! The time by which this process issues and checks certificates: the wall clock, unless it installs another source.

use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use std::sync::OnceLock;
use std::time::{Duration, UNIX_EPOCH};

static SOURCE: OnceLock<fn() -> Estimate> = OnceLock::new();

/// Milliseconds since 1970. A new certificate is valid wherever the true time lies between the two bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    pub now_ms: u64,
    pub earliest_ms: u64,
    pub latest_ms: u64,
}

/// Only the first call has an effect.
pub fn install(source: fn() -> Estimate) {
    SOURCE.get_or_init(|| source);
}

pub(crate) fn estimate() -> Estimate {
    SOURCE.get().map_or_else(wall_clock, |source| source())
}

fn wall_clock() -> Estimate {
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
    Estimate { now_ms, earliest_ms: now_ms, latest_ms: now_ms }
}

pub(crate) fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(estimate().now_ms))
}

/// The same time for rustls.
#[derive(Debug)]
pub(crate) struct Provider;

impl TimeProvider for Provider {
    fn current_time(&self) -> Option<UnixTime> {
        Some(now())
    }
}
