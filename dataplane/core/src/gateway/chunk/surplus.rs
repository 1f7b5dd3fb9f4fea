//! Which member leaves a chunk that has more members than its volume has copies.
//!
//! Invariant: while the number of copies changes, no member leaves that may hold the only readable copy of a block.

use super::Chunk;
use super::leaving::Leaving;
use super::member::Member;
use super::slots::{Slot, Slots};
use super::state::State;
use levee_proto::api::{Neighbors, NodeDomains};
use levee_proto::{DiskId, NodeId};
use std::collections::BTreeMap;

/// Where nodes are. A gateway knows this only while its volume's class or copies change.
pub struct Topology<'a> {
    domains: BTreeMap<NodeId, &'a NodeDomains>,
    gateway: NodeId,
}

impl<'a> Topology<'a> {
    pub fn new(domains: &'a [NodeDomains], gateway: NodeId) -> Topology<'a> {
        Topology { domains: domains.iter().map(|one| (one.node, one)).collect(), gateway }
    }

    /// The number of members on other nodes of this node's zone, and of its rack.
    fn neighbors(&self, state: &State, node: NodeId) -> Neighbors {
        let Some(own) = self.domains.get(&node) else { return (0, 0) };
        let members = state.present().filter_map(|(_, m)| self.domains.get(&m.place.node));
        own.location().neighbors(members.filter(|other| other.node != node).map(|other| other.location()))
    }
}

impl Chunk {
    /// The newest member, if there are more than `copies`.
    pub fn surplus(&self, copies: u8) -> Option<Slot> {
        newest(&self.state.borrow()).filter(|_| self.copies() > usize::from(copies))
    }

    /// Whether this member is the surplus, and all others can stay as they are.
    pub fn can_do_without(&self, slot: Slot, copies: u8, leaving: &Leaving, full: &[DiskId]) -> bool {
        self.surplus(copies) == Some(slot) && others_can_stay(&self.state.borrow(), slot, leaving, full)
    }
}

/// Whether a member never got any of the entries that some member cannot read, and all others can stay as they are.
pub(super) fn is_of_no_use(state: &State, slot: Slot, leaving: &Leaving, full: &[DiskId]) -> bool {
    // A member also misses what it has failed to read, but that may become readable again.
    state[slot].bad.is_empty()
        && state.unreadable().all(|(block, version)| state[slot].misses(block, version))
        && others_can_stay(state, slot, leaving, full)
}

fn others_can_stay(state: &State, slot: Slot, leaving: &Leaving, full: &[DiskId]) -> bool {
    let others: Slots = state.present().map(|(other, _)| other).filter(|other| *other != slot).collect();
    let can_stay = |m: &Member| leaving.is_in_service(&m.place) && (m.is_good() || !full.contains(&m.place.disk));
    others.iter().all(|other| can_stay(&state[other])) && state.nodes_of(others) == others.len()
}

pub(super) fn newest(state: &State) -> Option<Slot> {
    state.present().max_by_key(|(_, m)| m.place.replica).map(|(slot, _)| slot)
}

/// The member to remove: one of two on a node, else one that is behind, else the newest. With a topology, a stuck
/// member and then one that shares its zone or rack precede those that are behind, and the local copy comes last.
pub(super) fn spare(state: &State, stuck: Slots, topology: Option<&Topology<'_>>) -> Option<Slot> {
    let rank = |slot: Slot, m: &Member| {
        let node = m.place.node;
        let shares_node = state.present().filter(|(_, other)| other.place.node == node).count() > 1;
        let spread = topology.map(|topology| (stuck.contains(slot), topology.neighbors(state, node)));
        let is_remote = topology.is_some_and(|topology| topology.gateway != node);
        (shares_node, spread, !m.is_good(), is_remote, m.place.replica)
    };
    state.present().max_by_key(|(slot, m)| rank(*slot, m)).map(|(slot, _)| slot)
}

/// Whether another member has failed to read a block that this one may be able to supply.
pub(super) fn may_be_needed(state: &State, slot: Slot) -> bool {
    state.unreadable().any(|(block, version)| !state[slot].bad.contains(block, version))
        && !crate::mutant!("the last readable copy leaves as a surplus")
}

#[cfg(test)]
mod tests {
    use super::super::Stage;
    use super::super::missing::Sync;
    use super::*;
    use levee_proto::api::{ChunkInfo, ReplicaPlace};
    use levee_proto::{ChunkId, ConfigNo, ReplicaId, Version};
    use std::rc::Rc;

    /// A served chunk with replica n on node n, all up to date.
    fn chunk(members: u32) -> Rc<Chunk> {
        let place = |n: u32| ReplicaPlace { replica: ReplicaId(n.into()), node: NodeId(n), disk: DiskId(n) };
        let replicas = (0..members).map(place).collect();
        let info = ChunkInfo {
            index: 0,
            chunk: ChunkId(1),
            config: ConfigNo::FIRST,
            replicas,
            pack: None,
            retired: Vec::new(),
            quorum: None,
        };
        let chunk = Chunk::new(&info, levee_proto::api::WriteQuorum::Any(1), true, Rc::default(), Rc::default());
        chunk.state_mut().stage = Stage::Served;
        chunk.state_mut().members.iter_mut().for_each(|m| (m.live, m.sync) = (true, Sync::Current));
        chunk
    }

    /// The replica that leaves next. `places` has the zone and rack of each node, such as "a1".
    fn leaves(chunk: &Rc<Chunk>, copies: usize, places: &[&str], gateway: u32) -> Option<u64> {
        let domains = (0..).zip(places).map(|(n, place)| NodeDomains {
            node: NodeId(n),
            zone: place.get(..1).map(Into::into),
            rack: place.get(1..2).map(Into::into),
        });
        let domains: Vec<_> = domains.collect();
        let plan = chunk.plan(copies, &Leaving::default(), &[], Some(&Topology::new(&domains, NodeId(gateway))))?;
        assert_eq!((plan.remove.len(), plan.add, plan.attest.len()), (1, 0, chunk.copies() - 1));
        Some(plan.remove[0].0)
    }

    #[test]
    fn copies_leave_one_at_a_time_and_keep_their_spread_and_the_local_copy() {
        assert_eq!(leaves(&chunk(5), 2, &[], 9), Some(4));
        assert_eq!(leaves(&chunk(3), 2, &[], 2), Some(1));
        assert_eq!(leaves(&chunk(3), 2, &["a", "a", "b"], 9), Some(1));
        assert_eq!(leaves(&chunk(3), 2, &["a", "a", "b"], 1), Some(0));
        assert_eq!(leaves(&chunk(3), 2, &["a1", "a1", "a2"], 9), Some(1));
        assert_eq!(leaves(&chunk(3), 2, &["a1", "b1", "c1"], 9), Some(2));

        let chunk = chunk(3);
        chunk.state_mut()[Slot::new(2)].live = false;
        assert_eq!(leaves(&chunk, 2, &["a", "a", "b"], 9), None, "the only copy in zone b is waited for");
    }

    #[test]
    fn an_absent_copy_stays_while_the_other_cannot_read_a_block() {
        let chunk = chunk(2);
        chunk.state_mut()[Slot::new(1)].live = false;
        assert_eq!(leaves(&chunk, 1, &[], 0), Some(1));
        chunk.state_mut()[Slot::new(0)].bad.insert(7, Version::FIRST);
        assert_eq!(leaves(&chunk, 1, &[], 0), None);
        chunk.state_mut()[Slot::new(1)].bad.insert(7, Version::FIRST);
        assert_eq!(leaves(&chunk, 1, &[], 0), Some(1), "a block that is lost everywhere holds nothing up");
    }
}
