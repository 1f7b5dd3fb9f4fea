//! Deciding a chunk that has no quorum, with an operator's consent (`levee volume salvage`).
//!
//! The entries of all remaining members are merged, including those of damaged ones. Each member is repaired to the
//! result, and only then do they adopt, which clears their damage.
//!
//! Invariants:
//! - Only members on disks that the consent names, and that are still dead, may be left out.
//! - No member adopts before all hold the result durably. Until then no entry that counts is replaced by an older one
//!   or removed, so a salvage can be interrupted at any step.

use super::Takeover;
use super::decide::{Evidence, Void, decide, newest_adopted};
use super::quorum::Taken;
use crate::gateway::chunk::{Chunk, Slots};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::Seq;
use levee_proto::api::ReplicaPlace;
use std::rc::Rc;
use tracing::error;

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    pub(super) fn is_salvaging(&self) -> bool {
        self.volume.opened.salvage.is_some()
    }

    /// Whether the chunk can be salvaged now, if it has no quorum.
    pub(super) fn is_salvageable(&self, chunk: &Chunk) -> bool {
        if !self.is_salvaging() {
            return false;
        }
        let answered: Slots = self.answered(chunk).into_iter().map(|(slot, _)| slot).collect();
        !answered.is_empty() && self.are_all_but_given_up(chunk, answered)
    }

    /// Whether there is no member to wait for besides these.
    pub(super) fn are_all_but_given_up(&self, chunk: &Chunk, members: Slots) -> bool {
        let mut absent = chunk.members().into_iter().filter(|(slot, _)| !members.contains(*slot));
        absent.all(|(_, place)| self.is_given_up(&place))
    }

    fn is_given_up(&self, place: &ReplicaPlace) -> bool {
        let Some(disks) = &self.volume.opened.salvage else { return false };
        let is_named = disks.contains(&place.disk) || crate::mutant!("salvage gives up any dead disk");
        (is_named && self.volume.leaving.borrow().is_dead(place))
            || crate::mutant!("salvaged without a copy that is away")
    }

    /// Brings all remaining members to the union of their entries. Returns them once all hold it durably.
    pub(super) async fn salvage(&self, chunk: &Rc<Chunk>) -> Option<Vec<Taken>> {
        if !self.is_salvageable(chunk) {
            return None;
        }
        let members = self.answered(chunk);
        let unreadable = chunk.unreadable.borrow().clone();
        let mut evidence = self.evidence(chunk, &members, Seq::ZERO).await;
        // A new session may have reported damage that a listing does not reflect.
        let is_complete = evidence.len() == members.len() && self.answered(chunk) == members;
        if !is_complete && !crate::mutant!("salvaged without a listing") {
            return None;
        }
        count_damaged_members(&mut evidence);
        for (member, changes) in decide(&evidence, &Void::new(), &self.volume.versions.keep()) {
            let is_merged = self.apply(chunk, member, &changes, &unreadable).await;
            if !is_merged && !crate::mutant!("salvaged copies adopt before all are merged") {
                self.make_room(chunk, &members).await;
                return None;
            }
        }
        let volume = self.volume.name();
        error!(%volume, chunk = %chunk.id, index = chunk.index, "salvaged: what no remaining copy held is lost");
        Some(members)
    }
}

/// Makes every member a witness. A damaged one voids nothing: it may lack an entry because it has lost it.
fn count_damaged_members(evidence: &mut [Evidence]) {
    let newest_undamaged = newest_adopted(evidence);
    for member in evidence {
        member.witness = true;
        if !crate::mutant!("salvage lets a damaged copy void entries") {
            member.adopted = member.adopted.min(newest_undamaged);
        }
    }
}
