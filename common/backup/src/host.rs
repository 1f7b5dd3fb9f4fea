//! What a repository needs of the machine that it runs on. The simulation has its own.

use crate::process::Process;
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::pin::Pin;
use std::time::{Duration, SystemTime};
use uuid::Uuid;

pub trait Host: Send + Sync {
    /// The wall clock, which may be wrong.
    fn now_ms(&self) -> u64;
    /// A monotonic clock that continues while the machine sleeps.
    fn uptime(&self) -> Duration;
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>>;
    fn new_id(&self) -> Uuid;
    /// Of this process, for a person.
    fn name(&self) -> String;
    fn process(&self) -> Option<Process>;
}

pub struct System;

impl Host for System {
    fn now_ms(&self) -> u64 {
        unix_ms(SystemTime::now())
    }

    fn uptime(&self) -> Duration {
        clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(Duration::ZERO, Duration::from)
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn new_id(&self) -> Uuid {
        Uuid::new_v4()
    }

    fn name(&self) -> String {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        format!("process {} on {}", std::process::id(), host.trim())
    }

    fn process(&self) -> Option<Process> {
        Process::own()
    }
}

pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
}

/// A moment by two clocks, so that one wrong clock makes nothing expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub store_ms: u64,
    /// Absent in the files of 0.2.0.
    pub host_ms: Option<u64>,
}

impl Moment {
    /// Whether both clocks put that much time between the moments. The direction does not count: a time that a wrong
    /// clock has put into the future must expire too.
    pub fn is_apart(&self, other: &Moment, interval: Duration) -> bool {
        let is_apart = |a: u64, b: u64| Duration::from_millis(a.abs_diff(b)) >= interval;
        let by_hosts = self.host_ms.zip(other.host_ms).is_none_or(|(a, b)| is_apart(a, b));
        is_apart(self.store_ms, other.store_ms) && (by_hosts || mutant!("the store's clock decides alone"))
    }
}
