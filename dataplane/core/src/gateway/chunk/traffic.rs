//! What guests do to a chunk: plain counters per request, looked at now and then.

use super::Chunk;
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
    pub(super) fn is_active(&self) -> bool {
        self.is_active.get()
    }
}

impl Chunk {
    pub fn count_read(&self, bytes: u32) {
        self.count_request(|totals| totals.read(bytes.into()));
    }

    pub fn count_write(&self, bytes: u32) {
        self.count_request(|totals| totals.write(bytes.into()));
    }

    #[inline]
    fn count_request(&self, add: impl FnOnce(&mut Totals)) {
        let mut totals = self.traffic.totals.get();
        add(&mut totals);
        self.traffic.totals.set(totals);
        if !self.traffic.is_active.replace(true) {
            self.note_change();
        }
    }

    pub fn written_bytes(&self) -> u64 {
        self.traffic.totals.get().write_bytes
    }

    /// The rates now, `passed` after the last call.
    pub fn sample_load(&self, passed: Duration) -> Load {
        let mut rates = self.traffic.rates.get();
        rates.sample(self.traffic.totals.get(), passed);
        self.traffic.rates.set(rates);
        if rates.load().requests() == 0 {
            self.traffic.is_active.set(false);
            self.note_change();
        }
        rates.load()
    }
}
