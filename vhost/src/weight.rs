//! Corrects a volume's window until its throughput matches its weight.
//!
//! A window in proportion to the weight is only a first guess, since guests refill their queues at different speeds.
//! The correction is bounded, so a heavier volume that cannot use its share never starves a lighter one.

use std::cell::Cell;

use levee_proto::api::DEFAULT_IO_WEIGHT;

/// Bytes by which a volume may be ahead of its share, or behind, before its window changes.
const TOLERANCE: i64 = 1 << 20;
/// A larger difference is forgotten.
const MAX_LEAD: i64 = 4 * TOLERANCE;

pub(crate) struct Weight {
    pub value: Cell<u64>,
    /// Bytes that it has begun since the last comparison.
    pub begun: Cell<u64>,
    /// Bytes beyond its share.
    lead: Cell<i64>,
}

impl Default for Weight {
    fn default() -> Weight {
        Weight { value: Cell::new(DEFAULT_IO_WEIGHT.into()), begun: Cell::new(0), lead: Cell::new(0) }
    }
}

impl Weight {
    /// Compares it with a volume of the greatest competing weight, which has begun `bytes` in the same time.
    pub fn compare(&self, greatest: u64, bytes: u64) {
        let (value, begun) = (self.value.get(), self.begun.take());
        let share = || (u128::from(bytes) * u128::from(value) / u128::from(greatest)) as i64;
        let lead = if value < greatest { self.lead.get() + begun as i64 - share() } else { 0 };
        self.lead.set(lead.clamp(-MAX_LEAD, MAX_LEAD));
    }

    /// Its part of a window, beside a volume of a greater weight.
    pub fn part_of(&self, window: u64, greatest: u64) -> u64 {
        let halves = match self.lead.get() {
            TOLERANCE.. => 1,
            lead if lead <= -TOLERANCE => 3,
            _ => 2,
        };
        window.min(window * halves * self.value.get() / (2 * greatest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ratio of throughputs at weights of 300 and 100, if a request in flight counts so much for the lighter one.
    fn ratio(advantage: f64) -> f64 {
        let (light, mut sum) = (Weight::default(), 0);
        for _ in 0..10_000 {
            light.begun.set((light.part_of(24, 300) as f64 * advantage * 4096.0) as u64);
            sum += light.begun.get();
            light.compare(300, 24 * 4096);
        }
        10_000.0 * 24.0 * 4096.0 / sum as f64
    }

    #[test]
    fn throughput_follows_the_weights_within_a_bounded_correction() {
        for advantage in [0.7, 1.0, 1.4, 1.9] {
            assert!((ratio(advantage) - 3.0).abs() < 0.02, "{advantage}: {}", ratio(advantage));
        }
        assert!((ratio(4.0) - 1.5).abs() < 0.02, "it keeps half of its window");
    }
}
