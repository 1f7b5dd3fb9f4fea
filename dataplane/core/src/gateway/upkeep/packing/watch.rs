//! What is remembered about each chunk from one round to the next.

use super::skipped::Skipped;
use levee_proto::api::{ColdOrders, DEFAULT_COLD_AFTER_S};
use std::collections::BTreeMap;
use std::time::Duration;

const FIRST_RETRY: Duration = Duration::from_millis(500);
const MAX_RETRY: Duration = Duration::from_secs(30);
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(600);
/// A pass leaves a chunk alone after so many attempts.
const ATTEMPTS_IN_PASS: u32 = 4;
/// A chunk is warm once it has received so many bytes, or so many writes and discards.
const WARM_BYTES: u64 = 1 << 20;
const WARM_WRITES: u64 = 256;

#[derive(Default)]
pub struct Watches {
    by_index: BTreeMap<u32, Watch>,
}

#[derive(Default)]
pub struct Watch {
    /// When the present period without many writes began, and the bytes and writes up to then.
    calm: Option<(Duration, u64, u64)>,
    /// The writes, and the number of the versions, with which there was nothing to gain.
    pub examined: Option<(u64, u64)>,
    pub packing: Attempts,
    pub repair: Attempts,
    pub heat: Heat,
}

#[derive(Default)]
pub struct Heat {
    /// When the present window began.
    pub since: Option<Duration>,
    pub busy_windows: u32,
    /// Until when it counts as often read.
    pub until: Duration,
    /// This gateway has seen it being read often.
    pub is_measured: bool,
    /// It also has a place in the budget.
    pub is_hot: bool,
}

/// The failed attempts at a job.
#[derive(Default)]
pub struct Attempts {
    count: u32,
    pub retry_at: Duration,
    pub problem: Option<String>,
}

impl Attempts {
    pub(super) fn note(&mut self, outcome: &Result<(), Skipped>, now: Duration) {
        let Err(skipped) = outcome else { return *self = Attempts::default() };
        self.retry_at = now + (FIRST_RETRY * (1 << self.count.min(8))).min(MAX_RETRY);
        self.count = self.count.saturating_add(1);
        match skipped {
            Skipped::Busy => {}
            Skipped::Refused(why) => self.problem = Some(why.clone()),
            Skipped::Failed(why) => {
                self.problem = Some(why.clone());
                (self.count, self.retry_at) = (self.count.max(ATTEMPTS_IN_PASS), now + RETRY_AFTER_FAILURE);
            }
        }
    }

    pub fn are_used_up(&self) -> bool {
        self.count >= ATTEMPTS_IN_PASS
    }
}

impl Watch {
    /// Whether the chunk has stayed calm for `after`, given all that it has received so far.
    pub fn is_cold(&mut self, bytes: u64, writes: u64, now: Duration, after: Duration) -> bool {
        let is_calm = |(_, b, w): &(Duration, u64, u64)| bytes < b + WARM_BYTES && writes < w + WARM_WRITES;
        let calm = self.calm.filter(is_calm).unwrap_or((now, bytes, writes));
        self.calm = Some(calm);
        now >= calm.0 + after
    }

    /// The chunk was examined or replaced: it has to stay calm for another period.
    pub fn begin_period(&mut self) {
        self.calm = None;
    }
}

impl Watches {
    pub fn of(&mut self, index: u32) -> &mut Watch {
        self.by_index.entry(index).or_default()
    }

    pub fn retain(&mut self, exists: impl Fn(u32) -> bool) {
        self.by_index.retain(|index, _| exists(*index));
    }

    pub fn forget_attempts(&mut self) {
        self.by_index.values_mut().for_each(|watch| (watch.packing, watch.repair) = Default::default());
    }

    /// The first problem, those of repairs before others, and whether any job waits for a retry.
    pub fn problems(&self) -> (Option<String>, bool) {
        let first = |what: &str, of: fn(&Watch) -> &Attempts| {
            let mut all = self.by_index.iter();
            all.find_map(|(index, watch)| {
                Some(format!("chunk {index} cannot be {what}: {}", of(watch).problem.as_ref()?))
            })
        };
        let problem =
            first("repaired or moved", |watch| &watch.repair).or_else(|| first("packed", |watch| &watch.packing));
        (problem, self.by_index.values().any(|watch| watch.packing.count > 0 || watch.repair.count > 0))
    }
}

pub(super) fn cold_after(orders: &ColdOrders) -> Duration {
    Duration::from_secs(orders.policy.map_or(DEFAULT_COLD_AFTER_S, |policy| policy.after_s))
}
