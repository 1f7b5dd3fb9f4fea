//! How members of a chunk come up to date, fall behind, and come back.

use super::entry_set::EntrySet;
use super::member::Member;
use super::missing::{Missing, Replica, Step, Sync};
use super::slots::{Slot, Slots};
use super::{Chunk, Found, Stage};
use levee_proto::{DiskId, Seq, Version};
use std::ops::Range;

impl Chunk {
    /// Serves the chunk once enough members are current.
    pub fn serve_if_adopted(&self) {
        {
            let mut state = self.state_mut();
            let current = state.members_with(Member::is_current);
            let is_lax = crate::mutant!("served before enough have adopted") && !current.is_empty();
            if state.stage == Stage::Adopting && (state.is_quorum(current) || is_lax) {
                state.stage = Stage::Served;
            }
        }
        self.changed.notify();
    }

    /// Whether a chunk that is decided cannot do without the member: the others are too few, or may lack what this one
    /// has, or writes wait for it. Members on `slow` disks are no substitute. `is_pair`: any one is.
    pub fn needs(&self, slot: Slot, is_pair: bool, slow: &[DiskId]) -> bool {
        let state = self.state.borrow();
        let is_served = state.stage == Stage::Served;
        // One that still misses entries may have no other source than this member.
        let is_filled = |m: &Member| m.missing().is_none_or(|it| !it.is_unknown() && it.doubtful().is_empty());
        let only_adopts = |m: &Member| !is_served && (is_filled(m) || crate::mutant!("the only source is evicted"));
        let others = state.present().filter(|(s, m)| *s != slot && m.live && (m.is_current() || only_adopts(m)));
        let others: Slots = others.filter(|(_, m)| !slow.contains(&m.place.disk)).map(|(s, _)| s).collect();
        !(state.is_quorum(others) || (is_pair && !others.is_empty())) || state.attested.contains(slot)
    }

    /// The disk is lost: its member is sent no writes, and misses what it owes.
    pub fn lose_member_on(&self, disk: DiskId) {
        self.pack.iter().for_each(|pack| pack.lose_disk(disk));
        let Some(slot) = self.member_on(disk) else { return };
        {
            let mut state = self.state_mut();
            let member = &mut state[slot];
            member.live = false;
            member.fall_behind().abort_sending();
            for op in member.owes.take().iter() {
                crate::reached!("member lost while it owed writes");
                if !crate::mutant!("a lost copy misses nothing") {
                    state[slot].miss_write(op);
                }
                state.forgive(slot, op);
            }
        }
        self.changed.notify();
    }

    /// The member's daemon is back and fenced, and says this of the replica. Returns whether the member is live again.
    pub fn readmit(&self, slot: Slot, found: Option<Found>) -> bool {
        let mut state = self.state_mut();
        let member = &mut state[slot];
        if member.is_gone() {
            return false;
        }
        let is_lost = member.readmit(found, self.is_new);
        // A restart does not prove that a block is readable again, but a replica that is compared may not hold it.
        if !member.is_known() || crate::mutant!("a restart makes a block readable") {
            member.bad = EntrySet::default();
        }
        let live = member.live;
        if is_lost {
            state.forget_acks(slot);
        }
        live
    }

    /// The replica was created in the current session; on a disk that may have `forgotten` it, it says that it lost
    /// entries.
    pub fn created(&self, slot: Slot, forgotten: bool) {
        let member = &mut self.state_mut()[slot];
        if member.is_gone() {
            return;
        }
        member.made = true;
        member.live = true;
        if let Sync::Behind(missing) = &mut member.sync {
            missing.replica = if forgotten { Replica::Unreadable } else { Replica::Readable };
        }
    }

    /// The chunk's state is decided: `holders` durably hold it. Those of which `is_live` says so take part from
    /// now on, and are kept busy until [`Chunk::adopted`].
    pub fn decided(&self, holders: &[Slot], is_live: impl Fn(Slot) -> bool) {
        let mut state = self.state_mut();
        state.stage = Stage::Adopting;
        let present: Vec<Slot> = state.present().map(|(slot, _)| slot).collect();
        for slot in present {
            let (holds, member) = (holders.contains(&slot), &mut state[slot]);
            member.made |= holds;
            member.live = holds && is_live(slot);
            member.busy = member.live;
            member.sync = Sync::Behind(if holds { Missing::adoption() } else { Missing::unknown() });
        }
    }

    /// A member has adopted this epoch, or (`false`) is to try it by itself.
    pub fn adopted(&self, slot: Slot, done: bool) {
        let member = &mut self.state_mut()[slot];
        member.busy = false;
        if let Sync::Behind(missing) = &mut member.sync
            && done
        {
            missing.adopted();
            member.late = None;
            member.become_current();
        }
    }

    /// A member that takes its steps alone has adopted this epoch. False if it misses nothing.
    pub fn adopted_alone(&self, slot: Slot) -> bool {
        self.state_mut()[slot].late = None;
        self.update_missing(slot, Missing::adopted)
    }

    /// The next step of bringing the member up to date, if the chunk is decided and the member is behind.
    pub fn next_step(&self, slot: Slot) -> Option<Step> {
        let state = self.state.borrow();
        let missing = state[slot].missing().filter(|_| state.stage != Stage::InDoubt);
        missing.map(Missing::next_step)
    }

    /// Whether nothing is known of the entries that the member holds: they have to be compared.
    pub fn is_unknown(&self, slot: Slot) -> bool {
        self.state.borrow()[slot].missing().is_some_and(Missing::is_unknown)
    }

    /// Whether it has to be because the member lost some.
    pub fn is_damaged(&self, slot: Slot) -> bool {
        self.state.borrow()[slot].missing().is_some_and(Missing::is_damaged)
    }

    /// Whether nobody else takes a step for the member; it counts as busy from now on.
    pub fn begin_step(&self, slot: Slot) -> bool {
        !std::mem::replace(&mut self.state_mut()[slot].busy, true)
    }

    pub fn end_step(&self, slot: Slot) {
        self.state_mut()[slot].busy = false;
    }

    /// A member's entries were compared with another's: see [`Missing::compared`]. False if it misses nothing.
    pub fn compared(
        &self,
        slot: Slot,
        doubtful: EntrySet,
        different: &[(u32, Version)],
        newest: &[(u32, Version)],
    ) -> bool {
        self.update_missing(slot, |missing| missing.compared(doubtful, different, newest))
    }

    /// One version of these runs of blocks is about to be sent to the member.
    pub fn begin_sending(&self, slot: Slot, runs: &[Range<u32>], version: Version) {
        self.update_missing(slot, |missing| missing.begin_sending(runs, version));
    }

    /// It has received these blocks; what else was being sent is to be sent again. False if it misses nothing.
    pub fn end_sending(&self, slot: Slot, received: &[u32], version: Version) -> bool {
        self.update_missing(slot, |missing| missing.end_sending(received, version))
    }

    /// Nothing is missing any more. Whether that is so.
    pub fn finish(&self, slot: Slot) -> bool {
        self.commit.repeat();
        let member = &mut self.state_mut()[slot];
        member.become_current();
        member.is_current()
    }

    /// The member's entries were compared only above this commit point. Zero: the rest was checked, too.
    pub fn set_unchecked(&self, slot: Slot, up_to: Seq) -> bool {
        self.update_missing(slot, |missing| missing.unchecked = up_to)
    }

    pub fn unchecked(&self, slot: Slot) -> Seq {
        self.state.borrow()[slot].missing().map_or(Seq::ZERO, |missing| missing.unchecked)
    }

    /// The member lacks an entry that `holder` has listed. Returns whether it is to be sent it.
    pub fn mark_lacking(&self, slot: Slot, holder: Slot, (block, version): (u32, Version)) -> bool {
        let mut state = self.state_mut();
        let is_news = state[slot].holds_entry(block, version) && state[holder].holds_entry(block, version);
        if is_news {
            state[slot].miss(block..block + 1, version);
        }
        is_news
    }

    /// Changes what a member is known to miss. False if it misses nothing.
    fn update_missing(&self, slot: Slot, change: impl FnOnce(&mut Missing)) -> bool {
        match &mut self.state_mut()[slot].sync {
            Sync::Behind(missing) => change(missing),
            Sync::Current => return false,
        }
        true
    }
}
