//! What the gateway knows of a pack: where its fragments are, and which of them can be read.

use super::changes::Changes;
use levee_proto::api::{FragmentInfo, PackCode, PackInfo};
use levee_proto::wire::ReplicaSummary;
use levee_proto::{ChunkId, DiskId, Version, View};
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Whether a chunk is being replaced by a pack and its successor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Swap {
    #[default]
    None,
    /// The outcome is unknown: its replicas, and its older pack, may have been deleted.
    Pending,
    /// Its data is elsewhere now. Whoever still uses the chunk must start over.
    Done,
}

pub struct Pack {
    pub id: ChunkId,
    pub code: PackCode,
    /// Views below it read the pack without its successor.
    pub version: Version,
    info: RefCell<PackInfo>,
    /// Sets of fragment numbers: those on disks that are not fenced, and those that have failed to return blocks.
    away: Cell<u16>,
    bad: Cell<u16>,
    /// Those of the bad ones that have returned wrong bytes.
    wrong: Cell<u16>,
    /// Absent for an ancestor's pack.
    changes: Option<(Rc<Changes>, u32)>,
    /// The outcome of a fragment's move is unknown.
    pub is_moving: Cell<bool>,
    /// The versions of its entries, once they were needed.
    pub versions: RefCell<Option<BTreeSet<Version>>>,
    /// Guests' reads since they were last counted.
    pub reads: Cell<u64>,
    /// Retired fragments on reachable disks.
    pub retired: RefCell<Vec<FragmentInfo>>,
    /// The last repair has found blocks that too few fragments have.
    pub has_holes: Cell<bool>,
    /// Another repair may find more fragments.
    pub is_retry_due: Cell<bool>,
    /// A fragment that exists has failed a read.
    pub has_failed: Cell<bool>,
}

impl Pack {
    pub fn of_ancestor(info: &PackInfo) -> Pack {
        Pack {
            id: info.id,
            code: info.code,
            version: info.version,
            info: RefCell::new(info.clone()),
            away: Cell::new(0),
            bad: Cell::new(0),
            wrong: Cell::new(0),
            changes: None,
            is_moving: Cell::new(false),
            versions: RefCell::default(),
            reads: Cell::new(0),
            has_failed: Cell::new(false),
            retired: RefCell::default(),
            has_holes: Cell::new(false),
            is_retry_due: Cell::new(false),
        }
    }

    /// A pack of an earlier epoch is unreachable until its disks are fenced.
    pub(super) fn own(info: &PackInfo, is_new: bool, changes: Rc<Changes>, index: u32) -> Pack {
        let away = Cell::new(if is_new { 0 } else { u16::MAX });
        Pack { away, changes: Some((changes, index)), ..Pack::of_ancestor(info) }
    }

    pub fn info(&self) -> Ref<'_, PackInfo> {
        self.info.borrow()
    }

    pub fn fragment(&self, number: u8) -> Option<FragmentInfo> {
        self.info().fragment(number).copied()
    }

    pub fn fragment_on(&self, disk: DiskId) -> Option<FragmentInfo> {
        self.info().fragments.iter().find(|fragment| fragment.disk == disk).copied()
    }

    pub fn is_away(&self, number: u8) -> bool {
        self.away.get() & (1 << number) != 0
    }

    pub fn is_bad(&self, number: u8) -> bool {
        self.bad.get() & (1 << number) != 0
    }

    pub fn has_damage(&self) -> bool {
        self.bad.get() != 0
    }

    /// Whether it has damage that cannot be repaired.
    pub fn is_lost(&self) -> bool {
        self.has_damage() && self.has_holes.get()
    }

    /// The fragments on disks that are not fenced.
    pub fn away(&self) -> Vec<FragmentInfo> {
        self.info().fragments.iter().copied().filter(|fragment| self.is_away(fragment.number)).collect()
    }

    pub fn is_wrong(&self, number: u8) -> bool {
        self.wrong.get() & (1 << number) != 0
    }

    pub fn is_sound(&self, number: u8) -> bool {
        !self.is_away(number) && !self.is_bad(number)
    }

    pub fn sound_fragments(&self) -> u8 {
        self.info().fragments.iter().filter(|fragment| self.is_sound(fragment.number)).count() as u8
    }

    pub fn is_whole(&self) -> bool {
        self.sound_fragments() == self.code.width()
    }

    /// Returns whether the set has changed.
    fn mark(&self, set: &Cell<u16>, number: u8, is_in: bool) -> bool {
        if let Some((changes, index)) = &self.changes {
            changes.insert(*index);
        }
        let new = (set.get() & !(1 << number)) | (u16::from(is_in) << number);
        set.replace(new) != new
    }

    /// Returns whether that is news. A fragment that has moved since the request is not affected.
    pub fn mark_bad(&self, fragment: &FragmentInfo) -> bool {
        self.fragment(fragment.number) == Some(*fragment) && self.mark(&self.bad, fragment.number, true)
    }

    pub fn mark_wrong(&self, fragment: &FragmentInfo) {
        if self.fragment(fragment.number) == Some(*fragment) {
            self.mark(&self.wrong, fragment.number, true);
        }
    }

    /// All of the fragment has been written again.
    pub fn mark_rewritten(&self, number: u8) {
        self.mark(&self.bad, number, false);
        self.mark(&self.wrong, number, false);
        self.has_holes.set(self.is_lost());
    }

    pub fn lose_disk(&self, disk: DiskId) {
        if let Some(fragment) = self.fragment_on(disk) {
            self.mark(&self.away, fragment.number, true);
        }
    }

    /// The fragment's disk is fenced, and has reported this about it.
    pub fn found(&self, fragment: &FragmentInfo, summary: Option<&ReplicaSummary>) {
        self.mark(&self.away, fragment.number, false);
        // A repair that is under way may yet fail for lack of this fragment.
        self.is_retry_due.set(true);
        let is_intact = summary.is_some_and(|s| s.chunk == self.id && !s.damaged && s.sealed >= Version::FIRST);
        if !is_intact && !crate::mutant!("a lost fragment goes unnoticed") {
            crate::reached!("fragment found damaged or missing");
            self.mark_bad(fragment);
        }
    }

    /// The fragment with this number has moved.
    pub fn moved(&self, info: &PackInfo, number: u8) {
        self.info.replace(info.clone());
        self.mark(&self.away, number, false);
        self.mark_rewritten(number);
    }

    /// Whether some live view sees each of its entries; `None`: its versions must be loaded first. The last view is
    /// the head's. A rollback may forget a hidden range after pruning, which would expose the other entries.
    pub fn is_pruned(&self, views: &[View]) -> Option<bool> {
        if views.last().is_none_or(|head| head.hidden.first().is_none_or(|(first, _)| *first > self.version)) {
            return Some(true);
        }
        Some(are_seen(self.versions.borrow().as_ref()?, views))
    }
}

pub fn are_seen(versions: &BTreeSet<Version>, views: &[View]) -> bool {
    versions.iter().all(|version| views.iter().rev().any(|view| view.sees(*version)))
}
