//! The chunk's replica set, and how it is changed: see `upkeep/replica_sets.rs`.

use super::leaving::Leaving;
use super::member::Member;
use super::missing::Missing;
use super::slots::{Slot, Slots};
use super::state::State;
use super::surplus::Topology;
use super::wish::{Wish, wish};
use super::write_op::WriteOp;
use super::{Chunk, Stage};
use levee_proto::api::{ChunkInfo, ReplicaChange, ReplicaPlace, WriteQuorum};
use levee_proto::{ConfigNo, DiskId, ReplicaId};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// After so long nothing that a former member was asked can still be answered.
const SLOT_REST: Duration = Duration::from_secs(300);

/// A change of one chunk's replica set.
pub struct Plan {
    pub chunk: Rc<Chunk>,
    pub config: ConfigNo,
    /// The members to attest: all that stay, unless none leaves.
    pub attest: Slots,
    pub remove: Vec<ReplicaId>,
    pub add: u8,
    pub quorum: Option<WriteQuorum>,
}

impl Plan {
    /// What the meta server is asked for.
    pub fn request(&self) -> ReplicaChange {
        let Plan { ref chunk, config, ref remove, add, quorum, .. } = *self;
        ReplicaChange { index: chunk.index, config, remove: remove.clone(), add, quorum }
    }
}

impl Chunk {
    /// What should be done about members that are to be put elsewhere, or about one too many or too few.
    /// `full`: disks that refuse data for lack of space.
    pub fn plan(
        self: &Rc<Chunk>,
        copies: usize,
        leaving: &Leaving,
        full: &[DiskId],
        topology: Option<&Topology<'_>>,
    ) -> Option<Plan> {
        let state = self.state.borrow();
        let is_decided = matches!(state.stage, Stage::Adopting | Stage::Served);
        if !is_decided || !state.attested.is_empty() || self.closing.get() {
            return None;
        }
        let Wish { go, add, attest } = wish(&state, copies, leaving, full, topology)?;
        if attest.is_empty() || !attest.iter().all(|slot| state[slot].is_good()) {
            return None;
        }
        // Its quorum has to change first.
        let keeps_quorum = match state.quorum {
            WriteQuorum::Any(nodes) => state.present().count() - go.len() + usize::from(add) >= nodes.into(),
            WriteQuorum::Only(_) => !state.is_quorum(go),
        };
        if !keeps_quorum {
            return None;
        }
        let remove = go.iter().map(|slot| state[slot].place.replica).collect();
        Some(Plan { chunk: self.clone(), config: state.config, attest, remove, add, quorum: None })
    }

    /// That all members leave.
    pub fn freeing(&self) -> ReplicaChange {
        let remove = self.members().into_iter().map(|(_, place)| place.replica).collect();
        ReplicaChange { index: self.index, config: self.config(), remove, add: 0, quorum: None }
    }

    /// Number of members and fragments that are to be put elsewhere.
    pub fn leaving(&self, leaving: &Leaving) -> usize {
        let fragments =
            |pack: &Rc<super::Pack>| pack.info().fragments.iter().filter(|f| leaving.contains(&f.place())).count();
        self.state.borrow().present().filter(|(_, m)| leaving.contains(&m.place)).count()
            + self.pack.as_ref().map_or(0, fragments)
    }

    /// Whether one of these replicas is a member or a fragment.
    pub fn has_any(&self, replicas: &BTreeSet<ReplicaId>) -> bool {
        self.state.borrow().present().any(|(_, m)| replicas.contains(&m.place.replica))
            || self.pack.iter().any(|pack| pack.info().fragments.iter().any(|f| replicas.contains(&f.replica)))
    }

    /// From now on a write is answered only when each of these members has it.
    pub fn attest(&self, slots: Slots) {
        self.state_mut().attested = slots;
    }

    /// Whether the replica set is being changed.
    pub fn is_changing(&self) -> bool {
        !self.state.borrow().attested.is_empty()
    }

    /// Whether each attested member holds every acknowledged write.
    pub fn is_attested(&self) -> bool {
        let state = self.state.borrow();
        let hold_everything = || state.hold_everything(state.attested) || crate::mutant!("copies attested unseen");
        !state.attested.is_empty() && hold_everything()
    }

    /// The set is not being changed any more. Notes and returns the writes that the guest may be told of now.
    pub fn end_attest(&self) -> Vec<Rc<WriteOp>> {
        let mut state = self.state_mut();
        state.attested = Slots::NONE;
        let is_ready = |op: &&Rc<WriteOp>| !op.is_answered() && state.is_durable(op);
        let durable: Vec<_> = state.open.iter().filter(is_ready).cloned().collect();
        for op in &durable {
            op.answered.set(true);
            state.retire(op);
        }
        durable
    }

    /// Takes the replica set over as the meta server gives it.
    pub fn change(&self, info: &ChunkInfo, now: Duration) {
        let mut state = self.state_mut();
        assert!(state.stage != Stage::InDoubt && info.config > state.config);
        let stays = |m: &Member| info.replicas.contains(&m.place);
        let leaving: Vec<Slot> = state.present().filter(|(_, m)| !stays(m)).map(|(slot, _)| slot).collect();
        for slot in leaving {
            crate::reached!("member left a chunk");
            if !crate::mutant!("a removed copy is still read") {
                state.remove_member(slot, now);
            }
        }
        for place in &info.replicas {
            if !state.present().any(|(_, m)| m.place == *place) {
                state.add_member(*place, now);
            }
        }
        state.config = info.config;
        // A newcomer misses the writes of this epoch without their being noted.
        self.agreed.set(None);
    }

    /// Whether so many newcomers would find a slot.
    pub fn has_slots(&self, count: usize, now: Duration) -> bool {
        self.state.borrow().free_slots(now).take(count).count() == count
    }

    /// The chunk was freed.
    pub fn end(&self, now: Duration) {
        {
            let mut state = self.state_mut();
            debug_assert!(state.open.iter().all(|op| op.is_answered()), "freed with a write under way");
            state.stage = Stage::Freed;
            let present: Vec<Slot> = state.present().map(|(slot, _)| slot).collect();
            present.into_iter().for_each(|slot| state.remove_member(slot, now));
            state.open.take();
        }
        self.changed.notify();
    }
}

impl State {
    fn remove_member(&mut self, slot: Slot, now: Duration) {
        let member = &mut self[slot];
        member.gone = Some(now);
        member.live = false;
        let owes = member.owes.take();
        self.forget_acks(slot);
        owes.iter().for_each(|op| self.forgive(slot, op));
    }

    fn add_member(&mut self, place: ReplicaPlace, now: Duration) {
        let slot = self.free_slots(now).next().expect("looked at before the change was asked for");
        crate::reached!("newcomer joined a chunk");
        let is_filled = crate::mutant!("a newcomer counts as filled");
        let mut newcomer = Member::new(place, if is_filled { Missing::creation() } else { Missing::newcomer() });
        // It is sent these writes, but not newer ones to their blocks that nobody owes any more.
        let outdated =
            self.open.iter().filter(|op| op.is_answered() && !crate::mutant!("a newcomer trusts old writes"));
        outdated.for_each(|op| newcomer.miss(op.blocks(), op.version));
        match self.members.get_mut(slot.index()) {
            Some(former) => *former = newcomer,
            None => self.members.push(newcomer),
        }
    }

    /// Slots that were never used, in order, then those that were abandoned long ago.
    fn free_slots(&self, now: Duration) -> impl Iterator<Item = Slot> + '_ {
        let is_rested = move |m: &Member| m.gone.is_some_and(|since| since + SLOT_REST < now);
        let rested = self.all().filter(move |(_, m)| is_rested(m)).map(|(slot, _)| slot);
        (self.members.len()..Slot::COUNT).map(Slot::new).chain(rested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gateway::chunk::Payload;
    use levee_proto::{ChunkId, Epoch, NodeId, Version};

    fn place(n: u64) -> ReplicaPlace {
        ReplicaPlace { replica: ReplicaId(n), node: NodeId(n as u32), disk: DiskId(n as u32) }
    }

    fn chunk() -> Rc<Chunk> {
        let replicas = (0..3).map(place).collect();
        let info = ChunkInfo {
            index: 0,
            chunk: ChunkId(1),
            config: ConfigNo::FIRST,
            replicas,
            pack: None,
            retired: Vec::new(),
            quorum: None,
        };
        Chunk::new(&info, WriteQuorum::Any(2), true, Rc::default(), Rc::default())
    }

    /// Its replica may be made while it is removed.
    #[test]
    fn who_has_left_is_not_sent_what_was_written_meanwhile() {
        let chunk = chunk();
        chunk.state_mut().stage = Stage::Served;
        let seq = chunk.next_seq(Epoch(1));
        let op = Rc::new(WriteOp::new(seq, Version::FIRST, 0..1, Payload::zeros(), None));
        chunk.begin(&op, Slots::NONE);
        chunk.state_mut().remove_member(Slot::new(2), Duration::ZERO);
        assert!(chunk.owe_open(Slot::new(2)).is_empty() && !op.is_owed_by(Slot::new(2)));
        assert!(!chunk.owe_open(Slot::new(1)).is_empty(), "the others are");
    }

    /// The write may have been overwritten since, and the member that the newcomer is compared with may owe it, too.
    #[test]
    fn a_newcomer_still_misses_the_block_of_an_old_write_that_it_is_sent() {
        let (chunk, newcomer) = (chunk(), Slot::new(3));
        let op = Rc::new(WriteOp::new(chunk.next_seq(Epoch(1)), Version::FIRST, 0..1, Payload::zeros(), None));
        chunk.state_mut().open.insert(&op);
        (0..3).for_each(|n| chunk.state_mut().owe(Slot::new(n), &op));
        assert_eq!([0, 1].map(|n| chunk.acknowledge(&op, Slot::new(n))), [false, true]);
        chunk.state_mut().add_member(place(3), Duration::ZERO);
        chunk.created(newcomer, false);
        assert_eq!(chunk.owe_open(newcomer).len(), 1);
        chunk.acknowledge(&op, newcomer);
        let doubtful = chunk.look(newcomer, |m| m.missing().unwrap().doubtful());
        assert!(doubtful.contains(0, Version::FIRST));
    }

    #[test]
    fn two_members_on_one_node_count_as_one() {
        let chunk = chunk();
        chunk.state_mut().stage = Stage::Served;
        chunk.state_mut().add_member(ReplicaPlace { node: NodeId(2), ..place(7) }, Duration::ZERO);
        let seq = chunk.next_seq(Epoch(1));
        let op = Rc::new(WriteOp::new(seq, Version::FIRST, 0..1, Payload::zeros(), None));
        (0..4).for_each(|n| chunk.state_mut().owe(Slot::new(n), &op));
        let enough = [2, 3, 0].map(|n| chunk.acknowledge(&op, Slot::new(n)));
        assert_eq!(enough, [false, false, true]);
    }

    #[test]
    fn slots_are_used_again_after_a_rest_and_never_promised_twice() {
        let chunk = chunk();
        let now = SLOT_REST * 2;
        for n in 3..Slot::COUNT - 1 {
            assert!(chunk.has_slots(1, now));
            chunk.state_mut().add_member(place(n as u64), now);
            chunk.state_mut().remove_member(Slot::new(n), now);
        }
        assert!(chunk.has_slots(1, now) && !chunk.has_slots(2, now));
        assert!(chunk.has_slots(0, now));
        let later = now + SLOT_REST + Duration::from_secs(1);
        assert!(chunk.has_slots(Slot::COUNT - 3, later) && !chunk.has_slots(Slot::COUNT - 2, later));
    }
}
