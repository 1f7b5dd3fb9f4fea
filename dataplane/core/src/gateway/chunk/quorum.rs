//! The chunk's write quorum, and the one that it should have: see `upkeep/quorums.rs`.

use super::leaving::Leaving;
use super::marks::Durability;
use super::member::Member;
use super::replica_set::Plan;
use super::slots::{Slot, Slots};
use super::state::State;
use super::{Chunk, Stage};
use levee_proto::DiskId;
use levee_proto::api::WriteQuorum;
use std::rc::Rc;

impl State {
    pub(super) fn is_recorded_behind(&self, disk: DiskId) -> bool {
        matches!(self.quorum, WriteQuorum::Only(sole) if sole != disk)
    }

    /// Another quorum that it should have, and the members that are up to date and meet that.
    fn wanted_quorum(&self, durability: Durability, leaving: &Leaving) -> Option<(WriteQuorum, Slots)> {
        if !matches!(self.stage, Stage::Adopting | Stage::Served) {
            return None;
        }
        let (usual, good) = (WriteQuorum::Any(durability.min_copies), self.members_with(Member::is_good));
        let needed = if durability.is_pair { 2 } else { durability.min_copies.into() };
        if self.nodes_of(good) >= needed {
            return (self.quorum != usual).then_some((usual, good));
        }
        let only = |slot: Slot| WriteQuorum::Only(self[slot].place.disk);
        let best = good.iter().min_by_key(|slot| (leaving.contains(&self[*slot].place), only(*slot) != self.quorum))?;
        // A member that is known to miss only some blocks gets new writes, and has soon caught up.
        let has_partner = self.present().any(|(_, m)| m.place.node != self[best].place.node && m.is_known());
        let is_due = match self.quorum {
            WriteQuorum::Only(_) => self.quorum != only(best),
            WriteQuorum::Any(_) => durability.is_pair && !(has_partner && self.stage == Stage::Served),
        };
        is_due.then_some((only(best), Slots::NONE.with(best)))
    }
}

impl Chunk {
    /// Whether these members are enough to acknowledge a write.
    pub fn is_quorum(&self, slots: Slots) -> bool {
        self.state.borrow().is_quorum(slots)
    }

    /// Whether these members know of everything that was acknowledged: the others cannot have done so alone.
    pub fn can_decide(&self, witnesses: Slots) -> bool {
        let state = self.state.borrow();
        let others: Slots = state.present().map(|(slot, _)| slot).filter(|slot| !witnesses.contains(*slot)).collect();
        let is_lax = || others.iter().any(|slot| !state.is_quorum(others.without(slot)));
        let trusts_any = || matches!(state.quorum, WriteQuorum::Only(_)) && !witnesses.is_empty();
        !state.is_quorum(others)
            || (crate::mutant!("takeover with one answer too few") && is_lax())
            || (crate::mutant!("a copy that is recorded as behind decides") && trusts_any())
    }

    /// Whether the chunk goes on without its member on this disk.
    pub fn is_recorded_behind(&self, disk: DiskId) -> bool {
        self.state.borrow().is_recorded_behind(disk)
    }

    /// Whether it goes on with one member, which is up to date.
    pub(super) fn has_good_sole_member(&self) -> bool {
        let state = self.state.borrow();
        state.present().any(|(_, member)| state.quorum == WriteQuorum::Only(member.place.disk) && member.is_good())
    }

    pub(super) fn is_quorum_due(&self, durability: Durability, leaving: &Leaving) -> bool {
        self.state.borrow().wanted_quorum(durability, leaving).is_some()
    }

    /// The change of its quorum that is possible now.
    pub fn plan_quorum(self: &Rc<Self>, durability: Durability, leaving: &Leaving) -> Option<Plan> {
        let state = self.state.borrow();
        let is_free = state.attested.is_empty() && !self.closing.get();
        let (quorum, attest) = state.wanted_quorum(durability, leaving).filter(|_| is_free)?;
        Some(Plan { chunk: self.clone(), config: state.config, attest, remove: vec![], add: 0, quorum: Some(quorum) })
    }

    /// Takes the quorum over as the meta server has recorded it.
    pub fn change_quorum(&self, quorum: WriteQuorum, config: levee_proto::ConfigNo) {
        let mut state = self.state_mut();
        (state.quorum, state.config) = (quorum, config);
    }
}
