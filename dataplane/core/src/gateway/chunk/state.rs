//! A chunk's members and open writes, which change together.

use super::member::Member;
use super::slots::{Slot, Slots};
use super::write_op::WriteOp;
use super::writes::Writes;
use levee_proto::ConfigNo;
use levee_proto::api::{WriteQuorum, count_nodes};
use std::ops::{Index, IndexMut};
use std::rc::Rc;

/// How far a chunk is from being served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Nothing of it is decided in this epoch.
    InDoubt,
    /// Its state is decided, and members durably hold it; those known to have adopted it do not meet its quorum.
    Adopting,
    /// Reads and writes are served.
    Served,
    /// It is given back: the volume has another in its place, or none.
    Freed,
}

pub struct State {
    pub(super) stage: Stage,
    /// Number of the replica set.
    pub(super) config: ConfigNo,
    /// As the meta servers have recorded it with that number.
    pub(super) quorum: WriteQuorum,
    /// Counter of the next write's seq.
    pub(super) next: u64,
    /// By slot; those that are gone included.
    pub(super) members: Vec<Member>,
    /// Members of which each is to hold every acknowledged write, while the replica set is being changed.
    pub(super) attested: Slots,
    /// Writes that are not answered, or that a member owes.
    pub(super) open: Writes,
}

impl Index<Slot> for State {
    type Output = Member;

    fn index(&self, slot: Slot) -> &Member {
        &self.members[slot.index()]
    }
}

impl IndexMut<Slot> for State {
    fn index_mut(&mut self, slot: Slot) -> &mut Member {
        &mut self.members[slot.index()]
    }
}

impl State {
    pub(super) fn new(stage: Stage, config: ConfigNo, quorum: WriteQuorum, members: Vec<Member>) -> State {
        State { stage, config, quorum, next: 1, members, attested: Slots::NONE, open: Writes::default() }
    }

    /// All members, those that are gone included.
    pub(super) fn all(&self) -> impl Iterator<Item = (Slot, &Member)> {
        self.members.iter().enumerate().map(|(i, member)| (Slot::new(i), member))
    }

    pub(super) fn present(&self) -> impl Iterator<Item = (Slot, &Member)> {
        self.all().filter(|(_, m)| !m.is_gone())
    }

    /// On how many nodes these members are. While a replica is moved from one disk of a node to another, a chunk has
    /// two there: they are lost, or away, together, and count as one wherever copies are counted.
    pub(super) fn nodes_of(&self, slots: Slots) -> usize {
        count_nodes(slots.iter().map(|slot| self[slot].place))
    }

    /// Whether these members are enough to acknowledge a write.
    #[inline]
    pub(super) fn is_quorum(&self, slots: Slots) -> bool {
        slots.len() >= self.quorum.size().into() && self.quorum.is_met_by(slots.iter().map(|slot| self[slot].place))
    }

    /// For mutants: whether they would be enough with one more.
    pub(super) fn is_almost_quorum(&self, slots: Slots) -> bool {
        self.present().any(|(other, _)| self.is_quorum(slots.with(other)))
    }

    pub(super) fn members_with(&self, is_wanted: impl Fn(&Member) -> bool) -> Slots {
        self.present().filter(|(_, m)| is_wanted(m)).map(|(slot, _)| slot).collect()
    }

    /// Whether two members are on one node.
    pub(super) fn shares_a_node(&self) -> bool {
        let members: Slots = self.present().map(|(slot, _)| slot).collect();
        self.nodes_of(members) < members.len()
    }

    /// Whether the guest may be told that the write is durable.
    pub(super) fn is_durable(&self, op: &WriteOp) -> bool {
        let acked = op.acked.get();
        (self.is_quorum(acked) || (crate::mutant!("acknowledged by one copy too few") && self.is_almost_quorum(acked)))
            && (acked.covers(self.attested) || crate::mutant!("attested copies not waited for"))
    }

    /// Whether each of these members is up to date and has every acknowledged write.
    pub(super) fn hold_everything(&self, slots: Slots) -> bool {
        let owed = |op: &Rc<WriteOp>| op.answered.get() && op.owed_by.get().meets(slots);
        slots.iter().all(|slot| self[slot].is_good()) && !self.open.iter().any(owed)
    }

    /// The member is sent the write, and has not acknowledged it.
    pub(super) fn owe(&mut self, slot: Slot, op: &Rc<WriteOp>) {
        op.owed_by.set(op.owed_by.get().with(slot));
        self[slot].owes.insert(op);
    }

    /// The member does not owe the write any more.
    pub(super) fn forgive(&mut self, slot: Slot, op: &WriteOp) {
        self[slot].forgive(op);
        op.owed_by.set(op.owed_by.get().without(slot));
        self.retire(op);
    }

    /// Forgets a write that is answered and that nobody owes.
    pub(super) fn retire(&mut self, op: &WriteOp) {
        if op.answered.get() && op.owed_by.get().is_empty() {
            self.open.remove(op.seq);
        }
    }

    /// What the member acknowledged is not to be relied on: it is to be sent it again.
    pub(super) fn forget_acks(&mut self, slot: Slot) {
        self.open.iter().for_each(|op| op.acked.set(op.acked.get().without(slot)));
    }
}
