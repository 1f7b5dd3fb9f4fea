//! Freeing space for a takeover. A chunk is pruned only once it is served, but it cannot be served while the members
//! that have to be reconciled are full.

use super::Takeover;
use super::decide::{Evidence, is_evidence, newest_adopted};
use super::garbage::FinalEntries;
use super::quorum::Taken;
use crate::gateway::chunk::{Chunk, Slots};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::Seq;
use std::collections::BTreeMap;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    /// Has the members on full disks drop what nobody can read any more.
    pub(super) async fn make_room(&self, chunk: &Rc<Chunk>, answered: &[Taken]) {
        let now = self.volume.rt.now();
        let members = answered.iter().map(|(slot, _)| *slot);
        let full: Slots = members.filter(|slot| self.peers.session_of(chunk, *slot).is_full(now)).collect();
        if full.is_empty() || crate::mutant!("only healthy chunks are pruned") {
            return;
        }
        let evidence = self.evidence(chunk, answered, Seq::ZERO).await;
        let (known, keep) = (self.final_entries(chunk, &evidence), self.volume.versions.keep());
        for answer in evidence.iter().filter(|answer| full.contains(answer.member)) {
            let garbage = known.garbage(&answer.entries, &keep, self.volume.epoch());
            if !garbage.is_empty() {
                crate::reached!("space freed for a takeover");
                chunk.touched.set(true);
                self.peers.drop_data(chunk, answer.member, &garbage).await;
            }
        }
    }

    /// What is committed is final. So is what a quorum holds, unless a member that is away, or damaged, may
    /// have adopted a later state without it.
    fn final_entries(&self, chunk: &Chunk, evidence: &[Evidence]) -> FinalEntries {
        let witnesses = || evidence.iter().filter(|answer| answer.witness);
        let newest = newest_adopted(evidence);
        let is_newest_known = witnesses().count() == chunk.copies()
            || self.volume.epoch().0.saturating_sub(newest.0) == 1
            || crate::mutant!("space is freed without an absent adopter");
        let mut holders: BTreeMap<_, Slots> = BTreeMap::new();
        let mut known = vec![];
        for answer in witnesses() {
            let commit = self.peers.commit_of(chunk, answer.member);
            for entry in answer.entries.iter().filter(|entry| is_evidence(answer, entry, newest)) {
                let holders = holders.entry((entry.block, entry.version, entry.seq)).or_default();
                holders.insert(answer.member);
                let is_durable = chunk.is_quorum(*holders);
                if entry.seq <= commit || (is_durable && is_newest_known) {
                    known.push(*entry);
                }
            }
        }
        known.into_iter().collect()
    }
}
