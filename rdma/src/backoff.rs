//! When a link tries to connect again.

use crate::limits::{BACKOFF_MAX, BACKOFF_MIN};
use levee_proto::NodeId;
use std::time::Duration;

/// Growing pauses between attempts, a little different for each link so that they do not march in step.
pub(crate) struct Backoff {
    next: Duration,
    random: u64,
}

impl Backoff {
    pub fn new(from: NodeId, to: NodeId, core: u16) -> Backoff {
        let who = (u64::from(from.0) << 32) ^ (u64::from(to.0) << 16) ^ u64::from(core);
        Backoff { next: BACKOFF_MIN, random: who.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1 }
    }

    pub fn reset(&mut self) {
        self.next = BACKOFF_MIN;
    }

    pub fn next(&mut self) -> Duration {
        // Xorshift (Marsaglia, 2003) is random enough to spread attempts.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let pause = self.next;
        self.next = (pause * 2).min(BACKOFF_MAX);
        pause * 3 / 4 + pause / 2 * (self.random % 1024) as u32 / 1024
    }
}
