//! What guests do to a chunk: plain counters per request, looked at now and then.

use crate::load::{Rates, Totals};
use levee_proto::api::Load;
use std::cell::Cell;
use std::time::Duration;

#[derive(Default)]
pub struct Traffic {
    totals: Cell<Totals>,
    rates: Cell<Rates>,
}

impl Traffic {
    pub fn read(&self, bytes: u32) {
        let mut totals = self.totals.get();
        totals.read(bytes.into());
        self.totals.set(totals);
    }

    pub fn write(&self, bytes: u32) {
        let mut totals = self.totals.get();
        totals.write(bytes.into());
        self.totals.set(totals);
    }

    pub fn written_bytes(&self) -> u64 {
        self.totals.get().write_bytes
    }

    /// The rates now, `passed` after the last call.
    pub fn sample(&self, passed: Duration) -> Load {
        let mut rates = self.rates.get();
        rates.sample(self.totals.get(), passed);
        self.rates.set(rates);
        rates.load()
    }
}

/// When a volume's chunks were last looked at.
pub struct Sampled {
    at: Cell<Duration>,
    /// Guests' requests by then.
    requests: Cell<u64>,
    /// There were new ones.
    is_busy: Cell<bool>,
    /// Nothing was going on any more.
    is_quiet: Cell<bool>,
}

impl Sampled {
    pub fn new(now: Duration) -> Sampled {
        Sampled { at: Cell::new(now), requests: Cell::new(0), is_busy: Cell::new(false), is_quiet: Cell::new(true) }
    }

    /// The time that has passed since the last look; `None`: there is nothing to look at, as guests do nothing.
    pub fn begin(&self, now: Duration, requests: u64) -> Option<Duration> {
        self.is_busy.set(self.requests.replace(requests) != requests);
        let passed = now.saturating_sub(self.at.replace(now));
        (self.is_busy.get() || !self.is_quiet.get()).then_some(passed)
    }

    /// Whether any chunk had `no_load`.
    pub fn end(&self, no_load: bool) {
        self.is_quiet.set(no_load && !self.is_busy.get());
    }
}
