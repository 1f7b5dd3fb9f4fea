//! What a disk held of the volume when it was fenced.

use levee_proto::ReplicaId;
use levee_proto::wire::ReplicaSummary;

/// Sorted by replica id. A large volume has hundreds of thousands on a disk, and guests wait while the list is built.
#[derive(Default)]
pub struct ReplicaList {
    all: Vec<ReplicaSummary>,
    /// The disk has gone back in time, so a replica that is not listed may have existed.
    pub is_outdated: bool,
}

impl ReplicaList {
    /// `parts`: what each core of the daemon has listed.
    pub fn new(parts: Vec<Vec<ReplicaSummary>>) -> ReplicaList {
        let append = |mut all: Vec<_>, part| {
            all.extend(part);
            all
        };
        let mut all = parts.into_iter().reduce(append).unwrap_or_default();
        all.sort_unstable_by_key(|summary| summary.replica);
        all.shrink_to_fit();
        ReplicaList { all, is_outdated: false }
    }

    pub fn get(&self, replica: ReplicaId) -> Option<&ReplicaSummary> {
        self.all.binary_search_by_key(&replica, |summary| summary.replica).ok().map(|at| &self.all[at])
    }

    /// Returns how many were not damaged before.
    pub fn mark_damaged(&mut self, is_damaged: impl Fn(&ReplicaSummary) -> bool) -> usize {
        let found = self.all.iter_mut().filter(|summary| !summary.damaged && is_damaged(summary));
        found.map(|summary| summary.damaged = true).count()
    }
}
