//! How often a disk was evicted for being slow, and what follows from that.

use std::cell::Cell;
use std::time::Duration;

/// The longest quarantine after a first eviction. It doubles with each further one, at most so many times.
const QUARANTINE: Duration = Duration::from_secs(1);
const MAX_DOUBLINGS: u32 = 4;
/// After so long without an eviction, earlier ones are forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(300);
/// An eviction this soon after a quarantine shows that the disk is fast only without the writes of guests.
const RELAPSE: Duration = Duration::from_secs(2);
/// From so many evictions on, operators are told of the disk.
const REPEATED: u32 = 3;

#[derive(Default)]
pub struct Evictions {
    count: Cell<u32>,
    last: Cell<Duration>,
    is_quarantined: Cell<bool>,
    released: Cell<Option<Duration>>,
}

impl Evictions {
    /// The disk is evicted, and its quarantine begins.
    pub fn add(&self, now: Duration) {
        self.count.set(self.recent(now).saturating_add(1));
        self.last.set(now);
        self.is_quarantined.set(true);
    }

    fn recent(&self, now: Duration) -> u32 {
        if now < self.last.get() + FORGET_AFTER { self.count.get() } else { 0 }
    }

    pub fn are_repeated(&self, now: Duration) -> bool {
        self.recent(now) >= REPEATED
    }

    /// Whether guests' requests avoid the disk.
    pub fn is_quarantined(&self) -> bool {
        self.is_quarantined.get()
    }

    /// How long the present quarantine lasts if the disk stays slow.
    pub fn longest_quarantine(&self) -> Duration {
        QUARANTINE * (1 << self.count.get().saturating_sub(1).min(MAX_DOUBLINGS))
    }

    pub fn quarantine_deadline(&self) -> Duration {
        self.last.get() + self.longest_quarantine()
    }

    /// Whether the last eviction followed a quarantine at once: then fast probes prove nothing.
    pub fn is_relapse(&self) -> bool {
        self.released.get().is_some_and(|released| self.last.get() < released + RELAPSE)
    }

    pub fn end_quarantine(&self, now: Duration) {
        self.released.set(Some(now));
        self.is_quarantined.set(false);
    }
}
