//! How far upkeep has come with a chunk: up to where it is committed, and pruned.

use levee_proto::DiskId;
use levee_proto::Seq;
use levee_proto::api::RetiredReplica;
use std::cell::Cell;

/// The last commit point that members were told.
#[derive(Default)]
pub struct CommitPoint {
    told: Cell<Seq>,
    /// A member has come back since, and may not have heard it.
    is_outdated: Cell<bool>,
}

impl CommitPoint {
    pub fn told(&self) -> Seq {
        self.told.get()
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated.get()
    }

    /// Members are being told of this commit point.
    pub fn tell(&self, point: Seq) {
        self.told.set(point);
        self.is_outdated.set(false);
    }

    /// Members are to be told it once more.
    pub fn repeat(&self) {
        self.is_outdated.set(true);
    }
}

/// One pass over a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    /// Number of the versions whose views are applied.
    pub number: u64,
    /// Counter of the next write when it was begun.
    pub next: u64,
    /// In how many different ways those views read the chunk.
    pub readings: usize,
}

#[derive(Default)]
pub struct PruneState {
    /// Waits until everything before it is committed.
    pub wanted: Cell<Option<Pass>>,
    pub done: Cell<Option<Pass>>,
}

/// The retired replicas of one chunk and its pack; at least one.
#[derive(Clone)]
pub struct Retired {
    pub replicas: Vec<RetiredReplica>,
    /// This gateway has made the replacements, so it would know of holes in them.
    pub is_checked: bool,
    /// The sessions, and the number of unreadable entries, with which they had nothing more to give.
    pub exhausted: Option<(Vec<(DiskId, u64)>, usize)>,
}
