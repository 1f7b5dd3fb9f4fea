//! Entries that members hold and cannot read. An entry is *lost* when all members are there and none can give it.
//!
//! Invariant: such an entry counts as unreadable until it has been read or written, or the replica has lost entries.

use super::leaving::Leaving;
use super::member::Member;
use super::slots::{Slot, Slots};
use super::state::State;
use super::{Chunk, Stage};
use levee_proto::{BLOCKS_PER_CHUNK, Version};
use std::collections::BTreeSet;
use std::ops::Range;

impl State {
    /// The entries that members have failed to read, once for each such member.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = (u32, Version)> {
        self.present().flat_map(|(_, m)| m.bad.within(&(0..BLOCKS_PER_CHUNK)))
    }

    /// Whether a member has failed to read an entry that none of those that stay can give now.
    pub(super) fn lacks_an_entry(&self, leaving: &Leaving) -> bool {
        let staying = || self.present().filter(|(_, m)| !leaving.contains(&m.place));
        self.unreadable().any(|(block, version)| !staying().any(|(_, m)| m.gives(block, version)))
    }
}

impl Chunk {
    /// Whether a member is to move, and an unreadable entry holds that up.
    pub fn is_move_put_off(&self, leaving: &Leaving) -> bool {
        let state = self.state.borrow();
        state.present().any(|(_, m)| leaving.contains(&m.place)) && state.lacks_an_entry(leaving)
    }

    /// A member cannot read one version of a block: it is to be sent it again from another, if one can give it. Returns
    /// whether one can. What the member is to be sent anyway is left alone.
    pub fn mark_corrupt(&self, slot: Slot, block: u32, version: Version) -> bool {
        let mut state = self.state_mut();
        if !state[slot].holds_entry(block, version) {
            return false;
        }
        let others = state.present().any(|(s, m)| s != slot && m.gives(block, version));
        match others {
            true => state[slot].miss_bad(block, version),
            false => state[slot].bad.insert(block, version),
        }
        others
    }

    /// These blocks were sent to a member again.
    pub fn healed(&self, slot: Slot, blocks: &[u32], version: Version) {
        let bad = &mut self.state_mut()[slot].bad;
        if !bad.is_empty() {
            blocks.iter().for_each(|b| bad.remove(*b, version));
        }
    }

    /// Versions of these blocks that are lost.
    pub fn lost(&self, blocks: &Range<u32>) -> Vec<(u32, Version)> {
        self.lost_without(blocks, Slots::NONE)
    }

    /// The same, but the `dead` members do not count while they are unreachable.
    pub fn lost_without(&self, blocks: &Range<u32>, dead: Slots) -> Vec<(u32, Version)> {
        let state = self.state.borrow();
        let counted = || state.present().filter(|(slot, m)| m.is_live() || !dead.contains(*slot));
        let is_there = |m: &Member| m.is_known() || crate::mutant!("a copy that is away counts as bad");
        // A chunk may need a newcomer in order to be served, and that is not filled until it has accepted the loss.
        if !matches!(state.stage, Stage::Adopting | Stage::Served) || !counted().all(|(_, m)| is_there(m)) {
            return vec![];
        }
        let mut bad: Vec<(u32, Version)> = counted().flat_map(|(_, m)| m.bad.within(blocks)).collect();
        bad.sort_unstable();
        bad.dedup();
        let everywhere = |(block, version): &(u32, Version)| {
            let mut there = state.present().filter(|(_, m)| m.is_known());
            there.all(|(_, m)| m.lacks(*block, *version))
        };
        bad.retain(everywhere);
        bad
    }

    /// What a member misses and is lost without the `dead` ones; at most `most` entries.
    pub fn lost_to(&self, slot: Slot, dead: Slots, most: usize) -> Vec<(u32, Version)> {
        let mut lost = self.lost_without(&(0..BLOCKS_PER_CHUNK), dead);
        let state = self.state.borrow();
        lost.retain(|(block, version)| state[slot].misses(*block, *version));
        lost.truncate(most);
        lost
    }

    /// Blocks of which something is lost, as far as anybody has tried to read it.
    pub fn lost_blocks(&self) -> Vec<u32> {
        let mut blocks: Vec<u32> = self.lost(&(0..BLOCKS_PER_CHUNK)).into_iter().map(|(block, _)| block).collect();
        blocks.dedup();
        blocks
    }

    /// Members that hold this version of a block and could not read it.
    pub fn bad_holders(&self, block: u32, version: Version) -> Vec<Slot> {
        let state = self.state.borrow();
        state.present().filter(|(_, m)| m.bad.contains(block, version)).map(|(slot, _)| slot).collect()
    }

    pub fn has_unreadable_entries(&self) -> bool {
        self.state.borrow().present().any(|(_, m)| !m.bad.is_empty())
    }

    /// The same for its pack too.
    pub fn has_damage(&self) -> bool {
        self.has_unreadable_entries() || self.pack.as_ref().is_some_and(|pack| pack.has_damage())
    }

    /// Whether a scrub would read all copies and fragments.
    pub fn is_fully_reachable(&self) -> bool {
        self.is_served() && self.is_healthy() && self.pack.as_ref().is_none_or(|pack| pack.away().is_empty())
    }

    /// The entries that some member has failed to read.
    pub fn unreadable_entries(&self) -> BTreeSet<(u32, Version)> {
        self.state.borrow().unreadable().collect()
    }

    /// A member can read it after all.
    pub fn is_good_again(&self, slot: Slot, block: u32, version: Version) {
        let member = &mut self.state_mut()[slot];
        if member.bad.contains(block, version) {
            member.renew(block..block + 1, version);
        }
    }

    /// What the member missed of an entry is lost: it holds the entry like those who cannot read it.
    pub fn accept_loss(&self, slot: Slot, block: u32, version: Version) {
        let member = &mut self.state_mut()[slot];
        if member.misses(block, version) {
            member.renew(block..block + 1, version);
            member.bad.insert(block, version);
        }
    }

    /// What members could not read and others have come to give is to be sent to them. Returns the members concerned.
    pub fn miss_what_is_bad(&self) -> Vec<Slot> {
        let mut state = self.state_mut();
        let gives = |(block, version): &(u32, Version), but: Slot| {
            state.present().any(|(slot, m)| slot != but && m.gives(*block, *version))
        };
        let to_heal = |(slot, m): (Slot, &Member)| {
            let bad = m.bad.within(&(0..BLOCKS_PER_CHUNK));
            let healable: Vec<_> = bad.filter(|e| m.holds_entry(e.0, e.1) && gives(e, slot)).collect();
            (slot, healable)
        };
        let all: Vec<_> = state.present().map(to_heal).filter(|(_, entries)| !entries.is_empty()).collect();
        for (slot, entries) in &all {
            entries.iter().for_each(|(block, version)| state[*slot].miss_bad(*block, *version));
        }
        all.into_iter().map(|(slot, _)| slot).collect()
    }
}
