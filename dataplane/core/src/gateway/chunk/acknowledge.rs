//! Writes of a chunk: who has them, who owes them, and when the guest may be answered.

use super::slots::{Slot, Slots};
use super::write_op::WriteOp;
use super::{Chunk, Stage, Swap};
use levee_proto::{ConfigNo, Epoch, Seq};
use std::rc::Rc;

impl Chunk {
    /// The next seq of this chunk in `epoch`.
    pub fn next_seq(&self, epoch: Epoch) -> Seq {
        let mut state = self.state_mut();
        let seq = Seq::new(epoch, state.next);
        state.next += 1;
        seq
    }

    /// How many seqs it has given out in this epoch.
    pub fn seqs_used(&self) -> u64 {
        self.state.borrow().next - 1
    }

    /// Begins a write: every live member owes it, the others miss it. Returns the former. The `bypassed` miss
    /// it, too, unless it cannot be acknowledged without them.
    pub fn begin(&self, op: &Rc<WriteOp>, bypassed: Slots) -> Slots {
        let mut live = self.live_slots();
        let mut state = self.state_mut();
        debug_assert_eq!(state.stage, Stage::Served);
        state.open.insert(op);
        if !crate::mutant!("a chunk forgets its newest version") {
            self.newest.set(self.newest.get().max(op.version));
        }
        if !bypassed.is_empty() {
            let others: Slots = live.iter().filter(|slot| !bypassed.contains(*slot)).collect();
            if state.is_quorum(others) && others.covers(state.attested) {
                crate::reached!("write bypassed a disk in quarantine");
                live = others;
            }
        }
        let away: Slots = state.present().map(|(slot, _)| slot).filter(|slot| !live.contains(*slot)).collect();
        op.is_traceless.set(away.is_empty());
        live.iter().for_each(|slot| state.owe(slot, op));
        away.iter().for_each(|slot| state[slot].miss(op.blocks(), op.version));
        live
    }

    /// What a member that is live again is to be sent again; it owes that from now on. One that has left meanwhile owes
    /// nothing: nobody would ever forgive it.
    pub fn owe_open(&self, slot: Slot) -> Vec<Rc<WriteOp>> {
        let mut state = self.state_mut();
        if state[slot].is_gone() {
            return vec![];
        }
        let lacks = |op: &&Rc<WriteOp>| !op.acked.get().contains(slot) && !op.is_owed_by(slot);
        let lacking: Vec<_> = state.open.iter().filter(lacks).cloned().collect();
        for op in &lacking {
            op.is_traceless.set(false);
            state.owe(slot, op);
        }
        lacking
    }

    /// A member has a write durably. Returns whether with this one enough have.
    pub fn acknowledge(&self, op: &WriteOp, slot: Slot) -> bool {
        let mut state = self.state_mut();
        op.is_traceless.set(false);
        if !op.is_owed_by(slot) {
            return false;
        }
        op.acked.set(op.acked.get().with(slot));
        let next = state.next;
        let member = &mut state[slot];
        member.bad.remove_range(op.blocks(), op.version);
        member.note_write(op, next);
        if !op.answered.get() {
            // An unanswered write holds its blocks exclusively, so nothing newer exists: the member misses none of
            // them any more. (When all copies were away at once, this is what the others can copy from.)
            member.renew(op.blocks(), op.version);
        }
        member.overtake(op);
        let now = !op.answered.get() && state.is_durable(op);
        if now {
            op.answered.set(true);
        }
        state.forgive(slot, op);
        now
    }

    /// Whether every takeover of the chunk fences one of these members, whatever becomes of a pending change.
    pub fn confirms_read(&self, accepted: Slots) -> bool {
        let state = self.state.borrow();
        // A successor does not fence the members of a chunk that was freed or packed.
        let may_be_gone = self.closing.get() || self.swap.get() != Swap::None || state.stage == Stage::Freed;
        let is_lax = crate::mutant!("a read is confirmed by one copy too few") && state.is_almost_quorum(accepted);
        (state.is_quorum(accepted) || is_lax)
            && (accepted.covers(state.attested) || crate::mutant!("attested copies need not confirm a read"))
            && (!may_be_gone || crate::mutant!("a closed chunk confirms reads"))
    }

    /// Stops waiting for a member to take a write that the guest has its answer to: the member misses it.
    pub fn give_up(&self, op: &WriteOp, slot: Slot) {
        {
            let mut state = self.state_mut();
            state[slot].miss_write(op);
            state.forgive(slot, op);
        }
        self.changed.notify();
    }

    /// Forgets a write if every member has refused every request for it. Returns whether it did.
    pub fn withdraw(&self, op: &WriteOp) -> bool {
        {
            let mut state = self.state_mut();
            let members: Slots = state.present().map(|(slot, _)| slot).collect();
            let is_refused = op.is_traceless.get() && op.in_flight.get() == 0 && op.owed_by.get() == members;
            if !(is_refused || crate::mutant!("a write that a copy holds is withdrawn")) || op.count > u64::BITS {
                return false;
            }
            op.answered.set(true);
            op.owed_by.get().iter().for_each(|slot| state.forgive(slot, op));
        }
        if !crate::mutant!("a withdrawn write hides the parent") {
            self.presence.undo_write(op.block, op.newly_present.get());
        }
        self.changed.notify();
        true
    }

    /// The seqs of the writes that are not acknowledged, in order, and the seq of the next one.
    pub fn unacknowledged(&self, epoch: Epoch) -> (Vec<Seq>, Seq) {
        let state = self.state.borrow();
        (state.open.iter().filter(|op| !op.is_answered()).map(|op| op.seq).collect(), Seq::new(epoch, state.next))
    }

    /// Whether every write is answered, and no member owes one.
    pub fn is_settled(&self) -> bool {
        self.state.borrow().open.is_empty()
    }

    /// If all members hold the same and nothing is being written: the next write's number, and the replica set's.
    pub fn quiet(&self) -> Option<(u64, ConfigNo)> {
        let state = self.state.borrow();
        let is_quiet = self.is_served() && self.is_healthy() && state.open.is_empty();
        is_quiet.then_some((state.next, state.config))
    }

    /// The gateway stopped: nobody will be answered any more.
    pub fn abandon(&self) {
        let open = {
            let mut state = self.state_mut();
            state.members.iter_mut().for_each(|m| drop(m.owes.take()));
            state.open.take()
        };
        open.iter().for_each(|op| drop(op.waiter.take()));
        self.changed.notify();
    }
}
