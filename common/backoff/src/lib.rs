//! Retry delays that double up to a bound. It has no clock, so pure crates can use it.
#![forbid(unsafe_code)]

use std::time::Duration;

pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
    /// The state of the jitter, if it has any.
    random: Option<u64>,
}

impl Backoff {
    pub fn new(first: Duration, longest: Duration) -> Backoff {
        Backoff { first, longest, next: first, random: None }
    }

    /// Varies each delay by up to a quarter, so that callers with different seeds do not retry together.
    pub fn with_jitter(self, seed: u64) -> Backoff {
        Backoff { random: Some(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1), ..self }
    }

    pub fn reset(&mut self) {
        self.next = self.first;
    }

    pub fn next_delay(&mut self) -> Duration {
        let pause = self.next;
        self.next = (pause * 2).min(self.longest);
        let Some(random) = &mut self.random else { return pause };
        // Xorshift (Marsaglia, 2003) is random enough to spread attempts.
        *random ^= *random << 13;
        *random ^= *random >> 7;
        *random ^= *random << 17;
        pause * 3 / 4 + pause / 2 * (*random % 1024) as u32 / 1024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_bound_and_vary_by_a_quarter() {
        let new = || Backoff::new(Duration::from_millis(100), Duration::from_millis(300));
        let (mut plain, mut varied) = (new(), new().with_jitter(7));
        assert_eq!([(); 4].map(|()| plain.next_delay().as_millis()), [100, 200, 300, 300]);
        plain.reset();
        for _ in 0..100 {
            let (plain, varied) = (plain.next_delay(), varied.next_delay());
            assert!(plain.abs_diff(varied) <= plain / 4, "{varied:?} for {plain:?}");
        }
        assert_ne!(varied.next_delay(), varied.next_delay());
    }
}
