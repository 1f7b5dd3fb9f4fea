//! The token buckets that enforce a volume's I/O limits.
//!
//! A piece may begin if no bucket that it draws from is in debt, and is then charged in full. So pieces of any size
//! pass, and the average is exact. Buckets start empty and keep their content when limits change: credit can be earned
//! only by waiting.

use std::time::Duration;

use levee_proto::api::{Burst, IoRates, MEASURES};

use crate::limits::THROTTLE_SLACK;

/// What a device's guest may use. By default there is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IoLimits {
    pub rates: IoRates,
    /// How far `rates` may be exceeded.
    pub burst: Option<Burst>,
    /// Its part of limits that it has in common with other devices. A burst does not exceed it.
    pub share: IoRates,
    pub weight: Option<u32>,
}

/// What a device has counted while it had limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IoUsage {
    /// What was begun, in each measure.
    pub used: [u64; MEASURES],
    pub delayed_requests: u64,
    /// The time during which at least one request waited for a limit.
    pub delayed_for: Duration,
}

struct Bucket {
    measure: usize,
    /// It enforces the peak rate, not the average.
    is_peak: bool,
    /// Tokens per second.
    rate: f64,
    capacity: f64,
    tokens: f64,
}

#[derive(Default)]
pub(crate) struct Throttle {
    buckets: Vec<Bucket>,
    filled_at: Option<Duration>,
    pub usage: IoUsage,
}

impl Throttle {
    pub fn is_limited(&self) -> bool {
        !self.buckets.is_empty()
    }

    pub fn set(&mut self, limits: &IoLimits, now: Duration) {
        self.fill(now);
        let before = std::mem::take(&mut self.buckets);
        let peaks = IoRates::from_fn(|at| Some((limits.rates.each()[at]? as f64 * limits.burst?.factor()) as u64));
        let credit = limits.burst.map_or(0.0, Burst::credit);
        for (is_peak, rates, credit) in [(false, limits.rates, credit), (true, peaks.lower(&limits.share), 0.0)] {
            for (measure, rate) in rates.each().into_iter().enumerate() {
                let Some(rate) = rate.map(|rate| rate.max(1) as f64) else { continue };
                let capacity = rate * (credit + THROTTLE_SLACK.as_secs_f64());
                let old = before.iter().find(|old| (old.measure, old.is_peak) == (measure, is_peak));
                let tokens = old.map_or(0.0, |old| old.tokens.min(capacity));
                self.buckets.push(Bucket { measure, is_peak, rate, capacity, tokens });
            }
        }
    }

    /// Charges a piece and returns true, if the limits allow it.
    pub fn admit(&mut self, amounts: [u64; MEASURES], overdraft: Duration, now: Duration) -> bool {
        self.allows(amounts, overdraft, now).then(|| self.charge(amounts)).is_some()
    }

    /// True unless one of the piece's buckets needs more than `overdraft` to get out of debt.
    pub fn allows(&mut self, amounts: [u64; MEASURES], overdraft: Duration, now: Duration) -> bool {
        if self.filled_at < Some(now) {
            self.fill(now);
        }
        let is_spent = |bucket: &Bucket| bucket.tokens + bucket.rate * overdraft.as_secs_f64() < 0.0;
        !self.buckets.iter().any(|bucket| amounts[bucket.measure] > 0 && is_spent(bucket))
    }

    pub fn charge(&mut self, amounts: [u64; MEASURES]) {
        self.buckets.iter_mut().for_each(|bucket| bucket.tokens -= amounts[bucket.measure] as f64);
        self.usage.used.iter_mut().zip(amounts).for_each(|(used, amount)| *used += amount);
    }

    fn fill(&mut self, now: Duration) {
        let seconds = self.filled_at.replace(now).map_or(0.0, |at| now.saturating_sub(at).as_secs_f64());
        for bucket in &mut self.buckets {
            bucket.tokens = (bucket.tokens + bucket.rate * seconds).min(bucket.capacity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::api::io_amounts;

    fn iops(rate: u64) -> IoRates {
        IoRates { iops: Some(rate), ..IoRates::default() }
    }

    fn throttle(limits: &IoLimits) -> (Throttle, Duration) {
        let (mut throttle, now) = (Throttle::default(), Duration::ZERO);
        throttle.set(limits, now);
        (throttle, now)
    }

    /// Reads as fast as it may, with a timer that is often late, and asserts how many requests pass.
    #[track_caller]
    fn expect((throttle, now): &mut (Throttle, Duration), bytes: u64, seconds: usize, requests: u64) {
        let mut passed = 0_u64;
        for ms in [4, 9, 4, 83].repeat(10 * seconds) {
            *now += Duration::from_millis(ms);
            while throttle.admit(io_amounts(false, 1, bytes), Duration::ZERO, *now) {
                passed += 1;
            }
        }
        assert!(passed.abs_diff(requests) <= requests / 50, "{passed} requests instead of {requests}");
    }

    #[test]
    fn the_lowest_limit_holds_at_any_size() {
        let rates = IoRates { read_bandwidth: Some(1 << 20), write_iops: Some(10), ..iops(1000) };
        for (bytes, requests) in [(512, 10_000), (4096, 2560), (128 << 10, 80)] {
            expect(&mut throttle(&IoLimits { rates, ..IoLimits::default() }), bytes, 10, requests);
        }
    }

    #[test]
    fn a_burst_has_to_be_earned() {
        let burst = Some(Burst { percent: 300, seconds: 10 });
        let limits = IoLimits { rates: iops(100), burst, ..IoLimits::default() };
        let mut volume = throttle(&limits);
        expect(&mut volume, 512, 10, 1000);
        volume.1 += Duration::from_secs(3600);
        expect(&mut volume, 512, 10, 3000);
        volume.0.set(&limits, volume.1);
        expect(&mut volume, 512, 10, 1000);
        volume.1 += Duration::from_secs(3600);
        volume.0.set(&IoLimits { share: iops(150), ..limits }, volume.1);
        expect(&mut volume, 512, 10, 1500);
    }

    #[test]
    fn an_overdraft_is_bounded_and_repaid() {
        let mut volume = throttle(&IoLimits { rates: iops(100), ..IoLimits::default() });
        let passed = (0..9999).filter(|_| volume.0.admit(io_amounts(true, 1, 0), Duration::from_secs(4), volume.1));
        assert_eq!(passed.count(), 401);
        expect(&mut volume, 512, 10, 600);
    }
}
