//! What guests do to a chunk: plain counters per request, looked at now and then.

use crate::load::{Rates, Totals};
use levee_proto::api::Load;
use std::cell::Cell;
use std::time::Duration;

#[derive(Default)]
pub struct Traffic {
    totals: Cell<Totals>,
    rates: Cell<Rates>,
    /// There was a request since the rates were last zero.
    is_active: Cell<bool>,
}

impl Traffic {
    pub fn is_active(&self) -> bool {
        self.is_active.get()
    }

    /// Returns whether the chunk was idle.
    #[inline]
    pub fn count(&self, add: impl FnOnce(&mut Totals)) -> bool {
        let mut totals = self.totals.get();
        add(&mut totals);
        self.totals.set(totals);
        !self.is_active.replace(true)
    }

    pub fn written_bytes(&self) -> u64 {
        self.totals.get().write_bytes
    }

    /// The rates now, `passed` after the last call.
    pub fn sample(&self, passed: Duration) -> Load {
        let mut rates = self.rates.get();
        rates.sample(self.totals.get(), passed);
        self.rates.set(rates);
        self.is_active.set(rates.load().requests() > 0);
        rates.load()
    }
}
