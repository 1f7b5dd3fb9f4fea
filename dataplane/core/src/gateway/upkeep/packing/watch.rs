//! What is remembered about each chunk from one round to the next, and which chunks a round has to look at.

use super::skipped::Skipped;
use crate::gateway::chunk::Positions;
use levee_proto::api::{ColdOrders, DEFAULT_COLD_AFTER_S, PackCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FIRST_RETRY: Duration = Duration::from_millis(500);
const MAX_RETRY: Duration = Duration::from_secs(30);
/// It doubles up to seven times, to about a day: an attempt may write most of a pack before it fails.
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(600);
/// A pass leaves a chunk alone after so many attempts.
const ATTEMPTS_IN_PASS: u32 = 4;
/// A chunk is warm once it has received so many bytes, or so many writes and discards.
const WARM_BYTES: u64 = 1 << 20;
const WARM_WRITES: u64 = 256;

#[derive(Default)]
pub struct Watches {
    by_index: BTreeMap<u32, Watch>,
    /// When chunks turn cold, or may be tried again.
    deadlines: BTreeSet<(Duration, u32)>,
    /// Chunks that are to be looked at in the next round.
    pub to_tend: Positions,
    /// Chunks whose fragments may need something new.
    pub to_check: Positions,
    /// Packs with a fragment to rewrite or to replace, and others with one to move.
    pub urgent: Positions,
    pub movable: Positions,
    /// Packs that may have been read lately, or count as often read.
    pub warm: Positions,
    /// Includes all chunks with a failed attempt.
    pub failing: Positions,
}

#[derive(Default)]
pub struct Watch {
    /// When the present period without many writes began, and the bytes and writes up to then.
    calm: Option<(Duration, u64, u64)>,
    deadline: Option<Duration>,
    /// The writes, and the number of the versions, with which there was nothing to gain.
    pub examined: Option<(u64, u64)>,
    /// With this code, it does not fit into a pack while it has at least so many blocks of live data.
    pub too_large: Option<(PackCode, usize)>,
    pub packing: Attempts,
    pub repair: Attempts,
    pub heat: Heat,
}

#[derive(Default)]
pub struct Heat {
    pub is_known: bool,
    /// When the present window began; `None` while the pack is not read.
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
                self.count = self.count.max(ATTEMPTS_IN_PASS);
                self.retry_at = now + RETRY_AFTER_FAILURE * (1 << (self.count - ATTEMPTS_IN_PASS).min(7));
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

    /// Has these chunks looked at again.
    pub fn touch(&mut self, chunks: &Positions) {
        [&mut self.to_tend, &mut self.to_check, &mut self.warm].into_iter().for_each(|set| set.add_all(chunks));
    }

    /// The chunk is gone.
    pub fn forget(&mut self, index: u32) {
        if let Some(deadline) = self.by_index.remove(&index).and_then(|watch| watch.deadline) {
            self.deadlines.remove(&(deadline, index));
        }
    }

    /// Notes when a chunk that was just looked at is due again, unless it changes before.
    pub fn schedule(&mut self, index: u32, now: Duration, cold_after: Duration) {
        let watch = self.by_index.entry(index).or_default();
        let cold_at = watch.calm.map_or(Some(now), |(since, ..)| Some(since + cold_after).filter(|at| *at > now));
        let next = cold_at.into_iter().chain((watch.packing.count > 0).then_some(watch.packing.retry_at)).min();
        if let Some(old) = std::mem::replace(&mut watch.deadline, next) {
            self.deadlines.remove(&(old, index));
        }
        self.deadlines.extend(next.map(|at| (at, index)));
    }

    pub fn collect_due(&mut self, now: Duration) {
        while let Some((_, index)) = self.deadlines.first().copied().filter(|(at, _)| *at <= now) {
            self.deadlines.pop_first();
            self.to_tend.insert(index);
        }
    }

    pub fn forget_attempts(&mut self) {
        for index in std::mem::take(&mut self.failing).iter() {
            self.by_index.entry(index).and_modify(|watch| (watch.packing, watch.repair) = Default::default());
        }
    }

    /// The first problem, those of repairs before others, and whether any job waits for a retry.
    pub fn problems(&mut self) -> (Option<String>, bool) {
        let has_failed = |watch: &&Watch| watch.packing.count > 0 || watch.repair.count > 0;
        let of = |index| Some((index, self.by_index.get(&index).filter(has_failed)?));
        let failing: Vec<(u32, &Watch)> = std::mem::take(&mut self.failing).iter().filter_map(of).collect();
        failing.iter().for_each(|(index, _)| self.failing.insert(*index));
        let first = |what: &str, of: fn(&Watch) -> &Attempts| {
            failing.iter().find_map(|(index, watch)| {
                Some(format!("chunk {index} cannot be {what}: {}", of(watch).problem.as_ref()?))
            })
        };
        let problem =
            first("repaired or moved", |watch| &watch.repair).or_else(|| first("packed", |watch| &watch.packing));
        (problem, !failing.is_empty())
    }
}

pub(super) fn cold_after(orders: &ColdOrders) -> Duration {
    Duration::from_secs(orders.policy.map_or(DEFAULT_COLD_AFTER_S, |policy| policy.after_s))
}
