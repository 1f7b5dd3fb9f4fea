//! Whether enough members of a chunk have answered to decide its state, and enough are there to serve it.

use super::Takeover;
use crate::gateway::chunk::{Chunk, Slot, Stage};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::{ConfigNo, Epoch};

/// A member that takes part in a takeover, and the session in which it does.
pub type Taken = (Slot, u64);

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    /// Whether enough members answered to decide a chunk's state, and enough are there to serve it.
    pub fn has_quorum(&self, chunk: &Chunk) -> bool {
        self.has_quorum_without(chunk, None)
    }

    /// Whether the chunk waits for an absent member: for a quorum, or for an entry that the others cannot read.
    pub fn is_blocked(&self, chunk: &Chunk) -> bool {
        let lacks_an_entry = chunk.stage() == Stage::InDoubt && !chunk.unreadable.borrow().is_empty();
        let answered = || self.answered(chunk).into_iter().map(|(slot, _)| slot).collect();
        !self.has_quorum(chunk) || (lacks_an_entry && !self.are_all_but_given_up(chunk, answered()))
    }

    /// As [`Takeover::has_quorum`], if one member were away.
    pub fn has_quorum_without(&self, chunk: &Chunk, away: Option<Slot>) -> bool {
        let mut answered = self.answered(chunk);
        answered.retain(|(slot, _)| Some(*slot) != away);
        let witnesses = || answered.iter().map(|(slot, _)| *slot).filter(|slot| self.is_witness(chunk, *slot));
        let adopted = witnesses().filter_map(|slot| Some(self.peers.summary(chunk, slot)?.adopted));
        self.are_enough_holders(chunk, &answered)
            && chunk.can_decide(witnesses().collect())
            && has_elder(chunk.config(), adopted)
    }

    /// Whether a state that these members hold may be adopted: they meet the quorum, or are on all nodes with a member
    /// that is not dead, or one is enough because the volume has two copies. It is served only when a quorum has
    /// adopted it: after the dead were replaced, or the other copy was recorded as behind.
    ///
    /// Dead members alone never make up for absent ones. If they vanished, the others would have no source.
    pub(super) fn are_enough_holders(&self, chunk: &Chunk, holders: &[Taken]) -> bool {
        let leaving = self.volume.leaving.borrow();
        let is_alive = |slot: &Slot| !leaving.is_dead(&chunk.place(*slot));
        let alive = chunk.nodes_of(chunk.members().into_iter().map(|(slot, _)| slot).filter(is_alive));
        let alive_holders = chunk.nodes_of(holders.iter().map(|(slot, _)| *slot).filter(is_alive));
        self.are_redundant(chunk, holders) || alive_holders >= if self.volume.is_pair() { 1 } else { alive.max(1) }
    }

    /// Whether these members meet the chunk's quorum.
    pub(super) fn are_redundant(&self, chunk: &Chunk, members: &[Taken]) -> bool {
        chunk.is_quorum(members.iter().map(|(slot, _)| *slot).collect())
            || (crate::mutant!("one holder is enough to adopt") && !members.is_empty())
    }

    /// Members whose disk is fenced.
    pub(super) fn answered(&self, chunk: &Chunk) -> Vec<Taken> {
        let usable = chunk.members().into_iter().filter_map(|(slot, place)| {
            let session = self.peers.session(place);
            session.is_up().then(|| (slot, session.generation.get()))
        });
        usable.collect()
    }

    /// Whether the member knows all that it ever held.
    pub(super) fn is_witness(&self, chunk: &Chunk, slot: Slot) -> bool {
        match self.peers.summary(chunk, slot) {
            Some(s) => !s.damaged || crate::mutant!("a damaged copy is a witness"),
            None => !self.peers.may_have_lost(chunk.place(slot)),
        }
    }
}

/// Whether enough is known of a chunk's members to tell what was acknowledged before its present replica set came into
/// being. `adopted`: of those that have a replica; in the first set it takes none, for there was nothing before.
pub(super) fn has_elder(config: ConfigNo, mut adopted: impl Iterator<Item = Epoch>) -> bool {
    config.is_first() || adopted.any(|epoch| is_elder(config, epoch)) || crate::mutant!("newcomers alone decide")
}

/// Whether a member that has adopted this epoch would have what it acknowledged before the present replica set came
/// into being: a newcomer holds only what it was given since. The first set has no newcomers.
pub(super) fn is_elder(config: ConfigNo, adopted: Epoch) -> bool {
    config.is_first() || adopted > Epoch(0)
}
