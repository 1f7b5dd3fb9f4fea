//! Finding the volume's chunks by their marks, without a scan.

use super::Volume;
use crate::gateway::chunk::{Census, Chunk, Context, DiskMark, Mark, Positions, VersionContext};
use crate::ports::Runtime;
use crate::sync::yield_now;
use levee_proto::api::{DiskState, Moves};
use levee_proto::{DiskId, ReplicaId, Version};
use std::cell::Ref;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Chunks that a background task handles before guests get a turn, or before it pauses if none needs work.
pub const SLICE: usize = 1024;

impl<R: Runtime> Volume<R> {
    /// The current census, without the marks that depend on versions. No chunk may change while it is held.
    pub fn census(&self) -> Ref<'_, Census> {
        self.take_census(0)
    }

    /// Updates the marks of the chunks that have changed.
    pub fn update_census(&self) {
        drop(self.census());
    }

    fn take_census(&self, catch_up: usize) -> Ref<'_, Census> {
        let (told, head) = (self.versions.told(), self.versions.head());
        let frozen = Version(head.0.saturating_sub(1));
        let pruning = (head > Version::FIRST).then_some((told.number, told.prune));
        let versions = VersionContext { frozen, pending: told.pending.unwrap_or(frozen), pruning };
        let (copies, durability) = (self.copies().into(), self.durability());
        let context = Context { epoch: self.epoch(), copies, durability, versions };
        self.chunks.census(context, &self.leaving.borrow(), catch_up)
    }

    fn census_for(&self, mark: Mark) -> Ref<'_, Census> {
        self.take_census(if mark.is_of_versions() { usize::MAX } else { 0 })
    }

    /// Examines all chunks after a change of versions, while guests go on. Otherwise the next reader of a mark that
    /// depends on versions does it at once.
    pub async fn catch_up_census(&self) {
        drop(self.take_census(SLICE));
        while self.chunks.is_stale() {
            yield_now().await;
            drop(self.take_census(SLICE));
        }
    }

    pub fn count(&self, mark: Mark) -> u32 {
        self.census_for(mark).marked(mark).len()
    }

    /// The chunks with a mark, in order.
    pub fn marked(&self, mark: Mark) -> Vec<Rc<Chunk>> {
        self.chunks.at(self.census_for(mark).marked(mark).iter()).collect()
    }

    /// The chunks whose member or fragment on a disk has a mark, in order.
    pub fn marked_on(&self, disk: DiskId, mark: DiskMark) -> Vec<Rc<Chunk>> {
        self.chunks.at(self.census().on(disk, mark).iter()).collect()
    }

    /// The next [`SLICE`] chunks of a set, in turn. `cursor` moves past them, or back to 0 if they are all.
    pub fn next_slice(&self, set: impl FnOnce(&Census) -> &Positions, cursor: &mut u32) -> Vec<Rc<Chunk>> {
        let slice: Vec<_> = self.chunks.at(set(&self.census()).cycle_from(*cursor).take(SLICE)).collect();
        *cursor = slice.get(SLICE - 1).map_or(0, |last| last.index + 1);
        slice
    }

    /// Whether a chunk has a member or a fragment on the disk, or is about to.
    pub fn uses(&self, disk: DiskId) -> bool {
        !self.census().on(disk, DiskMark::Present).is_empty()
            || self.chunks.reserved.borrow().contains(&disk)
            || self.chunks.consulted.borrow().contains(&disk)
    }

    /// See [`crate::gateway::Gateway::evacuate`].
    pub fn evacuate(&self, disks: BTreeMap<DiskId, DiskState>) {
        let affected: Vec<_> = self.leaving.borrow().differing_disks(&disks);
        let chunks: Vec<_> = affected.into_iter().flat_map(|disk| self.marked_on(disk, DiskMark::Present)).collect();
        self.leaving.borrow_mut().set_disks(disks);
        chunks.iter().for_each(|chunk| chunk.note_change());
        self.changed.notify();
    }

    /// See [`crate::gateway::Gateway::move_replicas`].
    pub fn move_replicas(&self, moves: Moves) {
        let replicas: BTreeSet<ReplicaId> = moves.keys().copied().collect();
        let differing = &replicas ^ self.leaving.borrow().replicas();
        let new = moves.into_iter().filter(|(replica, _)| differing.contains(replica));
        let suspects = match new.map(|(_, index)| index).collect::<Option<Vec<u32>>>() {
            _ if differing.is_empty() => Vec::new(),
            Some(indexes) => self.chunks.at(indexes.into_iter()).chain(self.marked(Mark::Misplaced)).collect(),
            None => self.chunks.all(),
        };
        self.leaving.borrow_mut().set_replicas(replicas);
        suspects.iter().filter(|chunk| chunk.has_any(&differing)).for_each(|chunk| chunk.note_change());
        self.changed.notify();
    }
}
