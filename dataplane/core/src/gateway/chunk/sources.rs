//! From which members something can be read, compared, or copied.

use super::entry_set::EntrySet;
use super::member::Member;
use super::slots::{Slot, Slots};
use super::{Chunk, Missing};
use crate::bitmap::BlockSet;
use levee_proto::{DiskId, NodeId, Version};
use std::ops::Range;
use std::time::Duration;

/// What may be copied to a member in one step.
pub struct ToCopy {
    pub source: Slot,
    pub version: Version,
    pub runs: Vec<Range<u32>>,
}

/// Of the blocks of which this version is wanted: those of which a member holds it.
fn wanted_and_held(wanted: &BlockSet, source: &Member, version: Version) -> BlockSet {
    let mut can = wanted.clone();
    if let Some(theirs) = source.missing() {
        let doubtful = [theirs.dirty.at(version), theirs.sending.at(version)];
        doubtful.into_iter().flatten().for_each(|blocks| can.subtract(blocks));
    }
    source.bad.at(version).into_iter().for_each(|blocks| can.subtract(blocks));
    let owed = source.owes.iter().filter(|op| op.version == version);
    owed.for_each(|op| can.remove_range(op.blocks()));
    can
}

impl Chunk {
    /// The best member for a guest's read, except those in `tried`: by the end of its disk's shunning, then one on
    /// the `local` node.
    pub fn readable(
        &self,
        blocks: &Range<u32>,
        tried: Slots,
        local: NodeId,
        shunned_until: impl Fn(DiskId) -> Option<Duration>,
    ) -> Option<Slot> {
        let state = self.state.borrow();
        let fit = |(slot, m): &(Slot, &Member)| !tried.contains(*slot) && m.is_readable(blocks);
        let mut locals = state.present().filter(|(_, m)| m.place.node == local).filter(fit);
        let rank = |(_, m): &(Slot, &Member)| (shunned_until(m.place.disk), m.place.node != local);
        // Nothing ranks before such a member, so most reads examine no other.
        let best = locals.find(|(_, m)| shunned_until(m.place.disk).is_none());
        best.or_else(|| state.present().filter(fit).min_by_key(rank)).map(|(slot, _)| slot)
    }

    /// All members, if guests may read these blocks from each of them.
    pub fn all_readable(&self, blocks: &Range<u32>) -> Option<Vec<Slot>> {
        self.state.borrow().present().map(|(slot, m)| m.is_readable(blocks).then_some(slot)).collect()
    }

    /// Whether the member has adopted this epoch, as far as we know.
    pub fn has_adopted(&self, slot: Slot) -> bool {
        self.state.borrow()[slot].has_adopted()
    }

    /// A member to compare with: one that misses as little as possible.
    pub fn to_compare_with(&self, slot: Slot) -> Option<Slot> {
        let state = self.state.borrow();
        let others = || state.present().filter(|(s, m)| *s != slot && m.is_known());
        others().find(|(_, m)| m.is_current()).or_else(|| others().next()).map(|(s, _)| s)
    }

    /// A member that is up to date.
    pub fn some_current(&self) -> Option<Slot> {
        self.state.borrow().present().find(|(_, m)| m.is_good()).map(|(slot, _)| slot)
    }

    /// A member that has everything, every write that was answered included; another one each `turn`.
    pub fn some_complete(&self, turn: usize) -> Option<Slot> {
        let state = self.state.borrow();
        let has_all = |slot: &Slot| state.hold_everything([*slot].into_iter().collect());
        let all: Vec<Slot> = state.present().map(|(slot, _)| slot).filter(has_all).collect();
        all.get(turn % all.len().max(1)).copied()
    }

    /// Entries of which it is not known that the member holds them: it misses them, or owes a write of them.
    pub fn doubtful(&self, slot: Slot) -> EntrySet {
        let member = &self.state.borrow()[slot];
        let mut entries = member.missing().map(Missing::doubtful).unwrap_or_default();
        member.owes.iter().for_each(|op| entries.insert_range(op.blocks(), op.version));
        entries
    }

    /// What a member misses and another holds: at most `blocks` blocks in at most `runs` runs of one version. The
    /// others are tried from the `turn`th on.
    pub fn to_copy(&self, slot: Slot, blocks: u32, runs: usize, turn: usize) -> Option<ToCopy> {
        let state = self.state.borrow();
        let missing = state[slot].missing()?;
        let mut others: Vec<_> = state.present().filter(|(s, m)| *s != slot && m.is_source()).collect();
        let first = turn % others.len().max(1);
        others.rotate_left(first);
        let mut offers = missing.dirty.versions().flat_map(|(version, dirty)| {
            others.iter().map(move |(source, theirs)| {
                let runs = wanted_and_held(dirty, theirs, version).runs(blocks, runs);
                ToCopy { source: *source, version, runs }
            })
        });
        offers.find(|offer| !offer.runs.is_empty())
    }
}
