//! Going on with damaged copies, with an operator's consent (`levee volume salvage`).
//!
//! The members of a chunk that has no quorum although all have responded adopt this epoch as they are. That clears
//! their damage and makes none of their entries void, so the ordinary takeover then merges what they hold.
//!
//! Invariants:
//! - No member is left out that could still respond.
//! - The consent does not cover a chunk that has been taken over since it was given: that damage is new.
//! - Members adopt in turns, the most complete first: if the salvage is interrupted, what only the others hold may
//!   become void.

use super::Takeover;
use super::quorum::Taken;
use crate::gateway::chunk::{Chunk, Slot};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::Epoch;
use levee_proto::api::ReplicaPlace;
use std::collections::BTreeMap;
use std::rc::Rc;
use tracing::error;

/// The order in which members adopt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Undamaged,
    Damaged,
    Newcomer,
}

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    /// Gives a quorum to those of the chunks in doubt that the consent covers, if there is one.
    pub(super) async fn salvage(&self, chunks: &[Rc<Chunk>]) {
        let Some(consent) = self.volume.opened.salvage else { return };
        let mut found = vec![];
        for chunk in chunks.iter().filter(|chunk| self.is_salvageable(chunk, consent)) {
            let members = self.answered(chunk);
            if self.create_missing(chunk, &members).await {
                found.push((chunk, members.into_iter().map(|m| (self.turn(chunk, m.0), m)).collect::<Vec<_>>()));
            }
        }
        let mut going_on: Vec<_> = found.iter().collect();
        for turn in [Turn::Undamaged, Turn::Damaged, Turn::Newcomer] {
            let due = |all: &[(Turn, Taken)]| all.iter().filter(|m| m.0 == turn).map(|m| m.1).collect::<Vec<_>>();
            let adopters: Vec<_> = going_on.iter().map(|(chunk, all)| (Rc::clone(chunk), due(all))).collect();
            let adopted = self.adopt_all(&adopters).await;
            going_on.retain(|(chunk, all)| due(all).iter().all(|(slot, _)| adopted.contains(&(chunk.id, *slot))));
        }
        let mut sessions = BTreeMap::new();
        for (chunk, _) in &found {
            let volume = self.volume.name();
            error!(%volume, chunk = %chunk.id, index = chunk.index, "salvaging: what no copy holds is lost");
            sessions.extend(self.peers.sessions_of(chunk).into_iter().map(|session| (session.disk, session)));
        }
        // Their responses to the fence are outdated, all at once.
        sessions.values().for_each(|session| self.peers.lose(session, "its copies are being salvaged"));
    }

    fn turn(&self, chunk: &Chunk, slot: Slot) -> Turn {
        match self.peers.summary(chunk, slot).filter(|s| s.adopted > Epoch(0)) {
            Some(s) if !s.damaged || crate::mutant!("salvaged copies adopt all at once") => Turn::Undamaged,
            Some(_) => Turn::Damaged,
            None => Turn::Newcomer,
        }
    }

    fn is_salvageable(&self, chunk: &Chunk, consent: Epoch) -> bool {
        let answered = self.answered(chunk);
        let leaving = self.volume.leaving.borrow();
        let is_awaited = |(slot, place): &(Slot, ReplicaPlace)| {
            !leaving.is_dead(place) && answered.iter().all(|(other, _)| other != slot)
        };
        let is_reconciled_since = |(slot, _): &Taken| {
            self.peers.summary(chunk, *slot).is_some_and(|s| s.adopted > consent && s.adopted != self.volume.epoch())
        };
        !self.has_quorum(chunk)
            && self.can_decide(chunk, answered.iter().map(|(slot, _)| *slot).collect())
            && (!chunk.members().iter().any(is_awaited) || crate::mutant!("salvaged without a copy that is away"))
            && (!answered.iter().any(is_reconciled_since) || crate::mutant!("salvage covers later damage"))
    }

    /// Whether all of the members have a replica now.
    async fn create_missing(&self, chunk: &Chunk, members: &[Taken]) -> bool {
        for (slot, _) in members {
            if self.peers.summary(chunk, *slot).is_none() && self.peers.create(chunk, *slot, false).await.is_err() {
                return false;
            }
        }
        true
    }
}
