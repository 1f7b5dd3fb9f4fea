//! A chunk's members and open writes, which change together.

use super::member::Member;
use super::slots::{Slot, Slots};
use super::write_op::WriteOp;
use super::writes::Writes;
use levee_proto::ConfigNo;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

/// How far a chunk is from being served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Nothing of it is decided in this epoch.
    InDoubt,
    /// Its state is decided, and at least `min_copies` members durably hold it; fewer are known to have adopted it.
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
    pub(super) fn new(stage: Stage, config: ConfigNo, members: Vec<Member>) -> State {
        State { stage, config, next: 1, members, attested: Slots::NONE, open: Writes::default() }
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
        let node = |slot: Slot| self[slot].place.node;
        slots.iter().filter(|slot| !slots.iter().any(|other| other < *slot && node(other) == node(*slot))).count()
    }

    /// Whether two members are on one node.
    pub(super) fn shares_a_node(&self) -> bool {
        let members: Slots = self.present().map(|(slot, _)| slot).collect();
        self.nodes_of(members) < members.len()
    }

    /// Whether the guest may be told that the write is durable.
    pub(super) fn is_durable(&self, op: &WriteOp, min_copies: usize) -> bool {
        let acked = op.acked.get();
        self.nodes_of(acked) + usize::from(crate::mutant!("acknowledged by one copy too few")) >= min_copies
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
