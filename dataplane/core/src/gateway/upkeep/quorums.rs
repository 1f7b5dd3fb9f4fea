//! Changing the write quorums of chunks, as `replica_sets.rs` changes their members.
//!
//! A volume with two copies goes on with one once the meta servers have recorded that the other is behind, and returns
//! to both when that has caught up. After a change of `min_copies`, each chunk gets the new quorum as soon as enough
//! members are up to date.
//!
//! Invariant (hazard H20 in `docs/internals/protocol.md`): members that meet the new quorum are attested before it is
//! requested. Until the outcome is known, writes need them and the old quorum.

use super::replica_sets::ReplicaSets;
use crate::gateway::chunk::{Chunk, Mark, Plan};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_proto::api::WriteQuorum;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Chunks changed with one request.
const BATCH: usize = 256;
/// A broken link is usually back within this time, and a new replica created.
const GRACE: Duration = Duration::from_millis(100);

impl<R: Runtime, C: Cluster> ReplicaSets<R, C> {
    /// Runs for as long as the gateway does. It is a job of its own, because guests wait for it.
    pub async fn keep_quorums(&self) {
        let (volume, mut cursor) = (&self.volume, 0);
        while !volume.is_stopped() {
            let changed = volume.changed.listen();
            if volume.count(Mark::QuorumDue) == 0 {
                changed.await;
                continue;
            }
            volume.pause(GRACE).await;
            while let plans = self.plan_quorums(&mut cursor)
                && !plans.is_empty()
                && self.carry_out(plans).await
            {}
        }
    }

    /// The next batch: first chunks that guests use, then the others in turn.
    fn plan_quorums(&self, cursor: &mut u32) -> Vec<Plan> {
        let Some(durability) = self.volume.durability().filter(|_| !self.volume.is_stopped()) else { return vec![] };
        let awaited = self.volume.next_slice(|census| census.marked(Mark::QuorumAwaited), &mut 0);
        let others = self.volume.next_slice(|census| census.marked(Mark::QuorumDue), cursor);
        let plan = |chunk: &Rc<Chunk>| chunk.plan_quorum(durability, &self.volume.leaving.borrow());
        let mut plans = BTreeMap::new();
        for plan in awaited.iter().chain(&others).filter_map(plan).filter(|plan| !self.is_premature(plan)) {
            plans.insert(plan.chunk.index, plan);
            if plans.len() == BATCH {
                break;
            }
        }
        plans.into_values().collect()
    }

    /// Whether the change would probably be undone at once.
    fn is_premature(&self, Plan { chunk, attest, quorum, .. }: &Plan) -> bool {
        let session = |slot| self.peers.session_of(chunk, slot);
        if let Some(WriteQuorum::Any(_)) = quorum {
            return attest.iter().any(|slot| session(slot).evictions.is_quarantined());
        }
        let end = chunk.creation_began.get().map(|began| began + self.volume.options.answer_timeout);
        let is_young = end.is_none_or(|end| self.volume.rt.now() < end);
        is_young && chunk.uncreated().iter().any(|slot| session(slot).is_up_or_starting())
    }
}
