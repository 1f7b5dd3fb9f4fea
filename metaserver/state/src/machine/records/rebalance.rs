//! The last rebalance: see [`crate::placement::moves`].

use crate::limits::{MAX_MOVES_PER_DISK, MAX_MOVES_UNDER_WAY};
use levee_proto::api::{PlannedMove, RebalanceGoal, RebalanceState};
use levee_proto::{DiskId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The last rebalance, under way or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rebalance {
    pub state: RebalanceState,
    pub goal: RebalanceGoal,
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    pub all: Tally,
    pub done: Tally,
    pub skipped: u64,
    pub last_skip: Option<String>,
    pub waiting: VecDeque<PlannedMove>,
    pub under_way: BTreeMap<ReplicaId, PlannedMove>,
}

/// Moves and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub moves: u64,
    pub bytes: u64,
}

impl Tally {
    pub fn add(&mut self, one: &PlannedMove) {
        self.moves += 1;
        self.bytes = self.bytes.saturating_add(one.bytes);
    }
}

impl Rebalance {
    pub fn skip(&mut self, why: &str) {
        self.skipped += 1;
        self.last_skip = Some(why.into());
    }
}

/// Whether a move may begin beside those that are under way.
pub(crate) fn may_begin<'a>(next: &PlannedMove, under_way: impl Iterator<Item = &'a PlannedMove> + Clone) -> bool {
    let is_free =
        |disk: DiskId| under_way.clone().filter(|m| m.from == disk || m.to == disk).count() < MAX_MOVES_PER_DISK;
    is_free(next.from)
        && is_free(next.to)
        && under_way.clone().count() < MAX_MOVES_UNDER_WAY
        && under_way.clone().all(|m| (m.volume, m.index) != (next.volume, next.index))
}
