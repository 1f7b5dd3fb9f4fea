//! The conditions of a chunk that background tasks and reports look for.
//!
//! Invariant: marks depend only on the [`Context`] and on what notes a change of the chunk.

use super::leaving::Leaving;
use super::{Chunk, Stage};
use levee_buffer::List;
use levee_proto::{DiskId, Epoch, Version};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Allocated,
    InDoubt,
    Unserved,
    /// Empty, and some replica is still to be created.
    Young,
    /// Served, with a member or a fragment that is away, behind or missing.
    Degraded,
    /// Served, with a member that is away or behind.
    Behind,
    /// Served, with fewer current members or sound fragments than it should have.
    Short,
    /// Short, with so many current members.
    NoCopy,
    OneCopy,
    TwoCopies,
    /// Served, but too few members are reachable to acknowledge a write.
    Unwritable,
    /// A member or a fragment has unreadable blocks.
    Damaged,
    DegradedPack,
    UnreadablePack,
    CommitDue,
    /// Some member is not sealed at the last frozen version.
    Unsealed,
    /// Such a member can be sealed now.
    Sealable,
    /// Too few members are sealed for the newest snapshot to be complete.
    DelaysSnapshot,
    PruneDue,
    /// Pruning is due, and all members are current.
    Prunable,
    /// It has a wrong number of members, or a member or a fragment is to move.
    Misplaced,
    /// It has more members than it should.
    Surplus,
    /// It has retired replicas.
    Retired,
    /// It has retired replicas, and all members and fragments that are not dead are complete.
    Refilled,
    /// It has retired replicas, and is neither short nor damaged.
    Replaced,
    /// Blocks were zeroed, so it may be empty.
    Zeroed,
    /// Guests have used it lately.
    Active,
}

/// The condition of a chunk's member or fragment on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskMark {
    Present,
    /// A member of a chunk in doubt.
    InDoubt,
    /// A member of a decided chunk that is away or behind.
    Behind,
    /// A member that a decided chunk cannot do without, even if no other disk is slow.
    Needed,
    FragmentAway,
}

impl Mark {
    pub(super) const COUNT: usize = Mark::Active as usize + 1;
}

impl DiskMark {
    pub(super) const COUNT: usize = DiskMark::FragmentAway as usize + 1;
}

/// What the meta servers want of all chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    pub epoch: Epoch,
    pub copies: usize,
    pub min_copies: usize,
    /// The version below the head.
    pub frozen: Version,
    /// The version of the snapshot that is being completed, or else `frozen`.
    pub pending: Version,
    /// If there are older versions: the number of the views, and whether the meta server waits for pruning.
    pub pruning: Option<(u64, bool)>,
}

/// The marks of one chunk, a bit each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    pub(super) bits: u32,
    pub(super) disks: List<(DiskId, u8), 4>,
    /// Members and fragments that are to move.
    pub(super) leaving: u32,
}

impl Marks {
    pub fn has(&self, mark: Mark) -> bool {
        self.bits & (1 << mark as u32) != 0
    }

    fn set(&mut self, mark: Mark, is_set: bool) -> bool {
        self.bits |= u32::from(is_set) << mark as u32;
        is_set
    }

    pub(super) fn on(&self, disk: DiskId) -> u8 {
        self.disks.iter().find(|(other, _)| *other == disk).map_or(0, |(_, bits)| *bits)
    }

    fn add_disk(&mut self, disk: DiskId, marks: &[(DiskMark, bool)]) {
        let present = 1 << DiskMark::Present as u8;
        let bits = marks.iter().fold(present, |bits, (mark, is_set)| bits | u8::from(*is_set) << *mark as u8);
        match self.disks.iter_mut().find(|(other, _)| *other == disk) {
            Some((_, before)) => *before |= bits,
            None => self.disks.push((disk, bits)),
        }
    }
}

impl Chunk {
    pub(super) fn find_marks(&self, context: &Context, leaving: &Leaving) -> Marks {
        let mut marks = Marks::default();
        marks.set(Mark::Allocated, true);
        marks.set(Mark::Zeroed, self.zeroed.get());
        marks.set(Mark::Active, self.traffic.is_active());
        self.mark_health(&mut marks, context);
        self.mark_versions(&mut marks, context);
        self.mark_placement(&mut marks, context, leaving);
        self.mark_disks(&mut marks, context);
        marks
    }

    fn mark_health(&self, marks: &mut Marks, context: &Context) {
        marks.set(Mark::InDoubt, self.stage() == Stage::InDoubt);
        let is_served = !marks.set(Mark::Unserved, !self.is_served());
        marks.set(Mark::Young, self.is_just_allocated() || self.is_empty_and_uncreated());
        marks.set(Mark::Damaged, self.has_damage());
        if marks.set(Mark::DegradedPack, self.has_degraded_pack()) {
            marks.set(Mark::UnreadablePack, self.pack.iter().any(|pack| pack.sound_fragments() < pack.code.data));
        }
        let is_behind = marks.set(Mark::Behind, is_served && !self.is_healthy());
        let is_short = marks.set(Mark::Short, is_served && self.is_short(context.copies));
        if marks.set(Mark::Degraded, is_behind || is_short) {
            marks.set(Mark::Unwritable, self.live_members() < context.min_copies);
            for (count, mark) in [Mark::NoCopy, Mark::OneCopy, Mark::TwoCopies].into_iter().enumerate() {
                marks.set(mark, is_short && self.current_members() == count);
            }
        }
    }

    fn mark_versions(&self, marks: &mut Marks, context: &Context) {
        marks.set(Mark::CommitDue, self.commit_point(context.epoch).is_some());
        let Some((number, is_asked)) = context.pruning else { return };
        if marks.set(Mark::Unsealed, self.sealed_members(context.frozen) < self.copies()) {
            marks.set(Mark::Sealable, !self.to_seal(context.frozen).is_empty());
        }
        marks.set(Mark::DelaysSnapshot, self.sealed_members(context.pending) < context.min_copies);
        if marks.set(Mark::PruneDue, self.is_prune_due(number, is_asked)) {
            marks.set(Mark::Prunable, self.is_served() && self.is_healthy());
        }
    }

    fn mark_placement(&self, marks: &mut Marks, context: &Context, leaving: &Leaving) {
        marks.leaving = if leaving.is_empty() { 0 } else { self.leaving(leaving) as u32 };
        marks.set(Mark::Misplaced, marks.leaving > 0 || self.copies() != context.copies);
        marks.set(Mark::Surplus, self.copies() > context.copies);
        if marks.set(Mark::Retired, self.retired.borrow().is_some()) {
            marks.set(Mark::Refilled, self.is_refilled(leaving));
            marks.set(Mark::Replaced, !self.has_damage() && !self.is_short(context.copies));
        }
    }

    fn mark_disks(&self, marks: &mut Marks, context: &Context) {
        let is_decided = !marks.has(Mark::InDoubt);
        for (slot, member) in self.state.borrow().present() {
            let is_needed = is_decided && self.needs(slot, context.min_copies, &[]);
            let is_behind = is_decided && !member.is_good();
            let all = [(DiskMark::InDoubt, !is_decided), (DiskMark::Behind, is_behind), (DiskMark::Needed, is_needed)];
            marks.add_disk(member.place.disk, &all);
        }
        let Some(pack) = &self.pack else { return };
        for fragment in &pack.info().fragments {
            marks.add_disk(fragment.disk, &[(DiskMark::FragmentAway, pack.is_away(fragment.number))]);
        }
    }
}
