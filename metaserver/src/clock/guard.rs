//! Decides what time it is when clocks disagree. It reads no clock itself.
//!
//! The time is the boot clock plus an offset. It follows small changes of the wall clock, and ignores a step until a
//! majority of the cluster's clocks confirms it. The other clocks are those of *witnesses*: other daemons, which count
//! once for each host.
//!
//! Without a majority, a step cannot be told from a correction, nor a wrong clock at start-up from a long shutdown. The
//! time is then *unconfirmed*: it is used, but nothing is deleted because of it.

use crate::limits::{
    CLOCK_GAP_MS, CLOCK_HOLD_MS, CLOCK_TOLERANCE_MS, FROZEN_DATE_MS, MAX_PROBATION_MS, PROBATION_DIVISOR,
    WITNESS_LIFE_MS,
};
pub use levee_leader::health::ClockStatus as Status;
use levee_meta_state::limits::CLOCK_SLACK_MS;
use levee_trust::clock::Estimate;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The host's clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub wall_ms: u64,
    pub boot_ms: u64,
}

impl Reading {
    fn offset(self) -> i64 {
        difference(self.wall_ms, self.boot_ms)
    }

    /// Whether the wall clock was stepped between the two readings.
    pub fn is_stepped_since(self, earlier: Reading) -> bool {
        !agree(self.offset(), earlier.offset())
    }
}

/// The wall clock of another daemon, as just received.
#[derive(Clone, Debug)]
pub struct Sample {
    pub daemon: String,
    /// None: this host.
    pub host: Option<IpAddr>,
    pub date_ms: u64,
}

struct Witness {
    host: Option<IpAddr>,
    date_ms: u64,
    /// When `date_ms` was first and last received, by the boot clock.
    first_ms: u64,
    last_ms: u64,
    /// False while it may merely show this host's wall clock.
    is_independent: bool,
}

impl Witness {
    fn offset(&self) -> i64 {
        difference(self.date_ms, self.first_ms)
    }

    /// An HTTP server that caches its `Date` header repeats it after its clock was set back.
    fn is_frozen(&self) -> bool {
        self.last_ms.saturating_sub(self.first_ms) > FROZEN_DATE_MS
    }
}

/// Why the time is believed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    /// It has been in use since this reading of the boot clock, and nothing supports it. Earlier processes have served
    /// `credit_ms` of its probation.
    Unconfirmed { since_ms: u64, credit_ms: u64 },
    /// It is close to the time in the state.
    Plausible,
    /// A majority has agreed, or it has outlasted its probation.
    Confirmed,
}

impl Basis {
    fn unconfirmed(now: Reading) -> Basis {
        Basis::Unconfirmed { since_ms: now.boot_ms, credit_ms: 0 }
    }
}

pub struct Guard {
    /// The time minus the boot clock.
    offset: i64,
    basis: Basis,
    /// The last time that was not in doubt, and the boot clock when it was learnt.
    recorded: Reading,
    /// Since when no clock has shown the time in use, by the boot clock.
    unsupported_ms: Option<u64>,
    witnesses: BTreeMap<String, Witness>,
}

impl Guard {
    /// `recorded_ms`: the last confirmed time in the state.
    pub fn new(now: Reading, recorded_ms: Option<u64>) -> Guard {
        let mut guard = Guard {
            offset: now.offset(),
            basis: Basis::Plausible,
            recorded: Reading { wall_ms: recorded_ms.unwrap_or(now.wall_ms), ..now },
            unsupported_ms: None,
            witnesses: BTreeMap::new(),
        };
        if !guard.is_plausible(now) {
            guard.basis = Basis::unconfirmed(now);
        }
        guard
    }

    /// Continues the probation of an earlier process, which had `left_ms` to go at the time `last_ms`. The pause since
    /// then may be an error too, so it needs at least its own probation.
    pub fn resume(&mut self, now: Reading, last_ms: u64, left_ms: u64) {
        let pause_ms = difference(self.now_ms(now), last_ms);
        if self.probation_left_ms(now).is_none() || pause_ms < -CLOCK_SLACK_MS.cast_signed() {
            return;
        }
        let own_ms = if pause_ms > CLOCK_GAP_MS { probation_ms(pause_ms.unsigned_abs()) } else { 0 };
        let credit_ms = self.full_probation_ms().saturating_sub(left_ms.max(own_ms));
        self.basis = Basis::Unconfirmed { since_ms: now.boot_ms, credit_ms };
    }

    /// How much longer the time must stay undisputed to count as confirmed, if it is on probation.
    pub fn probation_left_ms(&self, now: Reading) -> Option<u64> {
        let Basis::Unconfirmed { since_ms, credit_ms } = self.basis else { return None };
        Some(self.full_probation_ms().saturating_sub(credit_ms).saturating_sub(now.boot_ms.saturating_sub(since_ms)))
    }

    fn full_probation_ms(&self) -> u64 {
        probation_ms(self.offset.abs_diff(self.recorded.offset()))
    }

    pub fn now_ms(&self, now: Reading) -> u64 {
        now.boot_ms.saturating_add_signed(self.offset)
    }

    /// Follows the wall clock within the tolerance.
    pub fn follow(&mut self, now: Reading) {
        if agree(self.offset, now.offset()) {
            self.offset = now.offset();
        }
    }

    /// A state from the future means that either an earlier leader's clock was wrong, or this one is.
    pub fn compare(&mut self, now: Reading, recorded_ms: u64) {
        if self.basis == Basis::Plausible && recorded_ms > self.now_ms(now).saturating_add(CLOCK_SLACK_MS) {
            self.doubt(now, recorded_ms);
        }
    }

    /// Takes a round of samples into account, which may be empty. Only this makes the time jump.
    pub fn review(&mut self, now: Reading, samples: Vec<Sample>) {
        self.record(now, samples);
        let clocks = self.clocks(now);
        let votes = |offset: i64| clocks.iter().filter(|other| agree(offset, **other)).count();
        if let Some(offset) = clocks.iter().find(|offset| votes(**offset) > (clocks.len() / 2).max(1)) {
            return self.follow_majority(now, *offset);
        }
        self.unsupported_ms = (votes(self.offset) == 0).then(|| self.unsupported_ms.unwrap_or(now.boot_ms));
        if self.unsupported_ms.is_some_and(|since_ms| now.boot_ms.saturating_sub(since_ms) >= CLOCK_HOLD_MS) {
            self.doubt(now, self.now_ms(now));
        }
        if matches!(self.basis, Basis::Unconfirmed { .. }) {
            self.guess(now, &clocks);
        }
    }

    pub fn is_confirmed(&self, now: Reading) -> bool {
        match self.basis {
            Basis::Unconfirmed { .. } => false,
            Basis::Plausible => {
                // A wall clock that has stepped is known to be wrong, and so is each daemon that shares it.
                let disputes = |w: &Witness| w.is_independent && !agree(w.offset(), self.offset);
                !self.usable().any(|(_, w)| disputes(w) && !agree(w.offset(), now.offset()))
            }
            Basis::Confirmed => true,
        }
    }

    /// While the time is unconfirmed, the recorded one may be right instead.
    pub fn estimate(&self, now: Reading) -> Estimate {
        let now_ms = self.now_ms(now);
        let other_ms = if matches!(self.basis, Basis::Unconfirmed { .. }) { self.recorded.wall_ms } else { now_ms };
        Estimate { now_ms, earliest_ms: now_ms.min(other_ms), latest_ms: now_ms.max(other_ms) }
    }

    pub fn status(&self, now: Reading) -> Status {
        let error = |offset: i64| (!agree(offset, self.offset)).then(|| offset.saturating_sub(self.offset));
        Status {
            is_unconfirmed: !self.is_confirmed(now),
            own_error_ms: error(now.offset()).unwrap_or(0),
            errors_ms: self.usable().filter_map(|(name, w)| Some((name.clone(), error(w.offset())?))).collect(),
        }
    }

    fn record(&mut self, now: Reading, samples: Vec<Sample>) {
        self.witnesses.retain(|_, witness| now.boot_ms.saturating_sub(witness.last_ms) < WITNESS_LIFE_MS);
        for Sample { daemon, host, date_ms } in samples {
            let before = self.witnesses.remove(&daemon);
            let first_ms = before.as_ref().filter(|w| w.date_ms == date_ms).map_or(now.boot_ms, |w| w.first_ms);
            let offset = difference(date_ms, first_ms);
            // A local daemon has its own clock if it differs from the wall clock, or did and has not stepped since.
            let is_independent = host.is_some()
                || !agree(offset, now.offset())
                || before.is_some_and(|w| w.is_independent && agree(offset, w.offset()));
            self.witnesses.insert(daemon, Witness { host, date_ms, first_ms, last_ms: now.boot_ms, is_independent });
        }
    }

    fn usable(&self) -> impl Iterator<Item = (&String, &Witness)> {
        self.witnesses.iter().filter(|(_, witness)| !witness.is_frozen())
    }

    /// The offsets of all distinct clocks, beginning with the wall clock.
    fn clocks(&self, now: Reading) -> Vec<i64> {
        let mut others: Vec<(Option<IpAddr>, i64)> = Vec::new();
        for (_, witness) in self.usable().filter(|(_, witness)| witness.is_independent) {
            if !others.iter().any(|(host, offset)| *host == witness.host && agree(*offset, witness.offset())) {
                others.push((witness.host, witness.offset()));
            }
        }
        [now.offset()].into_iter().chain(others.into_iter().map(|(_, offset)| offset)).collect()
    }

    /// One host with several addresses can be a majority, so a jump is confirmed only if the wall clock makes it too.
    fn follow_majority(&mut self, now: Reading, offset: i64) {
        let is_foreign = !agree(offset, now.offset());
        if is_foreign && !agree(offset, self.offset) && !matches!(self.basis, Basis::Unconfirmed { .. }) {
            self.doubt(now, self.now_ms(now));
        }
        self.adopt(now, offset);
        self.unsupported_ms = None;
        self.basis = match self.basis {
            Basis::Unconfirmed { .. } if is_foreign && !self.is_plausible(now) => Basis::unconfirmed(now),
            _ => Basis::Confirmed,
        };
    }

    /// Prefers the wall clock, and then the time in use, because samples are only precise to a second.
    fn adopt(&mut self, now: Reading, offset: i64) {
        self.offset = [now.offset(), self.offset].into_iter().find(|own| agree(*own, offset)).unwrap_or(offset);
    }

    fn doubt(&mut self, now: Reading, recorded_ms: u64) {
        self.recorded = Reading { wall_ms: recorded_ms, ..now };
        (self.basis, self.unsupported_ms) = (Basis::unconfirmed(now), None);
    }

    /// Without a majority, takes the earliest clock that is not before the recorded time.
    fn guess(&mut self, now: Reading, clocks: &[i64]) {
        let (before, earliest_ms) = (self.offset, self.recorded.wall_ms.saturating_sub(CLOCK_SLACK_MS));
        let possible = clocks.iter().filter(|offset| now.boot_ms.saturating_add_signed(**offset) >= earliest_ms);
        self.adopt(now, possible.min().copied().unwrap_or(now.offset()));
        self.basis = if self.is_plausible(now) {
            Basis::Plausible
        } else if !agree(before, self.offset) || clocks.iter().any(|offset| !agree(*offset, self.offset)) {
            Basis::unconfirmed(now)
        } else if self.probation_left_ms(now) == Some(0) {
            Basis::Confirmed
        } else {
            self.basis
        };
    }

    fn is_plausible(&self, now: Reading) -> bool {
        // The offsets leave out the time for which this process has run since.
        let gap_ms = self.offset.saturating_sub(self.recorded.offset());
        let is_early = self.now_ms(now).saturating_add(CLOCK_SLACK_MS) < self.recorded.wall_ms;
        !is_early && gap_ms <= CLOCK_GAP_MS
    }
}

/// The larger the gap, the more harm it would do if it were an error.
fn probation_ms(gap_ms: u64) -> u64 {
    (gap_ms / PROBATION_DIVISOR).min(MAX_PROBATION_MS)
}

fn difference(a: u64, b: u64) -> i64 {
    a.checked_signed_diff(b).unwrap_or(if a > b { i64::MAX } else { i64::MIN })
}

fn agree(a: i64, b: i64) -> bool {
    a.abs_diff(b) <= CLOCK_TOLERANCE_MS
}
