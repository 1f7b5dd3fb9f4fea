//! Which marks a chunk has.
//!
//! Invariant: marks depend only on the [`Context`] and on what notes a change of the chunk.

use super::leaving::Leaving;
use super::marks::{Context, DiskMark, Mark, Marks, VersionContext};
use super::{Chunk, Stage};

impl Chunk {
    pub(super) fn find_marks(&self, context: &Context, leaving: &Leaving) -> Marks {
        let mut marks = Marks { newest: Some(self.newest()), ..Marks::default() };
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
        marks.set(Mark::BehindUnrecorded, is_behind && !self.has_good_sole_member());
        let is_short = marks.set(Mark::Short, is_served && self.is_short(context.copies));
        if marks.set(Mark::Degraded, is_behind || is_short) {
            marks.set(Mark::Unwritable, !self.is_quorum(self.live_slots()));
            for (count, mark) in [Mark::NoCopy, Mark::OneCopy, Mark::TwoCopies].into_iter().enumerate() {
                marks.set(mark, is_short && self.current_members() == count);
            }
        }
    }

    fn mark_versions(&self, marks: &mut Marks, context: &Context) {
        marks.set(Mark::CommitDue, self.commit_point(context.epoch).is_some());
        let VersionContext { frozen, pending, pruning } = context.versions;
        let Some((number, is_asked)) = pruning else { return };
        if marks.set(Mark::Unsealed, self.sealed_members(frozen).len() < self.copies()) {
            marks.set(Mark::Sealable, !self.to_seal(frozen).is_empty());
        }
        marks.set(Mark::DelaysSnapshot, !self.is_quorum(self.sealed_members(pending)));
        if marks.set(Mark::PruneDue, self.is_prune_due(number, is_asked)) {
            marks.set(Mark::Prunable, self.is_served() && self.is_healthy());
        }
    }

    fn mark_placement(&self, marks: &mut Marks, context: &Context, leaving: &Leaving) {
        marks.leaving = if leaving.is_empty() { 0 } else { self.leaving(leaving) as u32 };
        let is_wrong = self.copies() != context.copies || self.state.borrow().shares_a_node();
        marks.set(Mark::Misplaced, marks.leaving > 0 || is_wrong);
        if marks.set(Mark::QuorumDue, context.durability.is_some_and(|it| self.is_quorum_due(it, leaving))) {
            marks.set(Mark::QuorumAwaited, marks.has(Mark::Active));
        }
        marks.set(Mark::Surplus, self.copies() > context.copies);
        if marks.set(Mark::Retired, self.retired.borrow().is_some()) {
            marks.set(Mark::Refilled, self.is_refilled(leaving));
            marks.set(Mark::Replaced, !self.has_damage() && !self.is_short(context.copies));
        }
    }

    fn mark_disks(&self, marks: &mut Marks, context: &Context) {
        let is_decided = !marks.has(Mark::InDoubt);
        for (slot, member) in self.state.borrow().present() {
            let is_needed = is_decided && self.needs(slot, context.durability.is_some_and(|it| it.is_pair), &[]);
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
