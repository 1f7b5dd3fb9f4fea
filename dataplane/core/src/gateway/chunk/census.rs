//! Which chunks have each [mark](super::marks).
//!
//! A volume of many terabytes has hundreds of thousands of chunks. Only those that have changed are examined again, so
//! counting them, or finding those that need work, does not depend on its size.

use super::changes::bits;
use super::marks::{DiskMark, Mark, Marks};
use super::positions::Positions;
use levee_proto::{DiskId, Version};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

static NONE: Positions = Positions::EMPTY;

#[derive(Default)]
pub struct Census {
    marked: [Positions; Mark::COUNT],
    /// Only disks that have a member or a fragment.
    disks: BTreeMap<DiskId, [Positions; DiskMark::COUNT]>,
    leaving: u32,
    /// Chunks that are or were misplaced, and have changed since the last [`super::ChunkTable::take_unplanned`].
    pub(super) unplanned: Positions,
    /// Chunks that have changed, come or gone since the last [`super::ChunkTable::take_touched`].
    pub(super) touched: Positions,
    /// Chunks that were not examined since the versions have changed.
    pub(super) stale: Positions,
    /// By [`super::Chunk::newest`].
    by_newest: BTreeMap<Version, Positions>,
}

impl Census {
    pub fn marked(&self, mark: Mark) -> &Positions {
        assert!(self.stale.is_empty() || !mark.is_of_versions(), "the census is behind the versions");
        &self.marked[mark as usize]
    }

    /// The chunks for whose newest version this holds.
    pub fn with_newest(&self, holds: impl Fn(Version) -> bool) -> Positions {
        let mut all = Positions::default();
        self.by_newest.iter().filter(|(version, _)| holds(**version)).for_each(|(_, some)| all.add_all(some));
        all
    }

    pub fn on(&self, disk: DiskId, mark: DiskMark) -> &Positions {
        self.disks.get(&disk).map_or(&NONE, |marked| &marked[mark as usize])
    }

    pub fn disks(&self) -> impl Iterator<Item = DiskId> {
        self.disks.keys().copied()
    }

    /// Members and fragments that are to move.
    pub fn leaving(&self) -> u32 {
        self.leaving
    }

    pub(super) fn update(&mut self, index: u32, old: &Marks, new: &Marks) {
        for mark in bits(0, (old.bits ^ new.bits).into()) {
            self.marked[mark as usize].set(index, new.bits & (1 << mark) != 0);
        }
        self.leaving = self.leaving - old.leaving + new.leaving;
        if old.has(Mark::Misplaced) || new.has(Mark::Misplaced) {
            self.unplanned.insert(index);
        }
        self.touched.insert(index);
        self.stale.remove(index);
        if old.newest != new.newest {
            self.move_to_newest(index, old.newest, new.newest);
        }
        if old.disks == new.disks {
            return;
        }
        let left = old.disks.iter().filter(|(disk, _)| new.on(*disk) == 0).map(|(disk, _)| (*disk, 0));
        for (disk, now) in new.disks.iter().copied().chain(left) {
            let marked = self.disks.entry(disk).or_default();
            for mark in bits(0, (old.on(disk) ^ now).into()) {
                marked[mark as usize].set(index, now & (1 << mark) != 0);
            }
            if marked[DiskMark::Present as usize].is_empty() {
                self.disks.remove(&disk);
            }
        }
    }

    fn move_to_newest(&mut self, index: u32, old: Option<Version>, new: Option<Version>) {
        if let Some(Entry::Occupied(mut chunks)) = old.map(|version| self.by_newest.entry(version)) {
            chunks.get_mut().remove(index);
            if chunks.get().is_empty() {
                chunks.remove();
            }
        }
        new.into_iter().for_each(|version| self.by_newest.entry(version).or_default().insert(index));
    }
}
