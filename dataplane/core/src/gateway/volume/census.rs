//! Finding the volume's chunks by their marks, without a scan.

use super::Volume;
use crate::gateway::chunk::{Census, Chunk, Context, DiskMark, Mark, Positions};
use crate::ports::Runtime;
use levee_proto::api::DiskState;
use levee_proto::{DiskId, ReplicaId, Version};
use std::cell::Ref;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Chunks that a background task handles before guests get a turn, or before it pauses if none needs work.
pub const SLICE: usize = 1024;

impl<R: Runtime> Volume<R> {
    /// The current census. No chunk may change while it is held.
    pub fn census(&self) -> Ref<'_, Census> {
        let (told, head) = (self.versions.told(), self.versions.head());
        let frozen = Version(head.0.saturating_sub(1));
        let context = Context {
            epoch: self.epoch(),
            copies: self.copies().into(),
            min_copies: self.min_copies(),
            frozen,
            pending: told.pending.unwrap_or(frozen),
            pruning: (head > Version::FIRST).then_some((told.number, told.prune)),
        };
        self.chunks.census(context, &self.leaving.borrow())
    }

    pub fn count(&self, mark: Mark) -> u32 {
        self.census().marked(mark).len()
    }

    /// The chunks with a mark, in order.
    pub fn marked(&self, mark: Mark) -> Vec<Rc<Chunk>> {
        self.chunks.at(self.census().marked(mark).iter()).collect()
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
    pub fn move_replicas(&self, replicas: BTreeSet<ReplicaId>) {
        let named = self.leaving.borrow().replicas().clone();
        // Only a search finds the chunk of a replica that was not named before.
        let suspects = match (replicas.is_subset(&named), replicas == named) {
            (_, true) => Vec::new(),
            (true, _) => self.marked(Mark::Misplaced),
            (false, _) => self.chunks.all(),
        };
        let differing: BTreeSet<ReplicaId> = replicas.symmetric_difference(&named).copied().collect();
        self.leaving.borrow_mut().set_replicas(replicas);
        suspects.iter().filter(|chunk| chunk.has_any(&differing)).for_each(|chunk| chunk.note_change());
        self.changed.notify();
    }
}
