//! Recognizing replicas that have gone back in time.
//!
//! Such a replica does not know it, and would testify that what it lacks was never written. The gateway that received
//! its acknowledgements notices (`chunk/late.rs`). Later ones have the volume's *baseline*: what all members held when
//! the meta servers last recorded them as complete. A replica that holds less is treated as damaged. A member that its
//! chunk's write quorum records as behind is left out, so a volume that goes on with one copy still gets new baselines.

use super::replica_list::ReplicaList;
use super::{PeerError, Peers, Session, Waits};
use crate::gateway::chunk::{Chunk, Mark, Slot, has_kept};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::Seq;
use levee_proto::api::{Baseline, HeldWrite, MAX_BASELINE_WRITES, ReplicaPlace};
use levee_proto::wire::{BlockEntry, ReplicaSummary};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tracing::error;

/// Members whose late entries are looked for at a time.
const AT_A_TIME: usize = 16;

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// What all members hold now. None unless all are complete, and the meta servers have no member that we lack.
    pub fn baseline(&self) -> Option<Baseline> {
        let (volume, epoch) = (&self.volume, self.volume.epoch());
        let behind = if crate::mutant!("a sole copy gets no baseline") { Mark::Behind } else { Mark::BehindUnrecorded };
        let is_complete = [Mark::Unserved, behind].into_iter().all(|mark| volume.count(mark) == 0);
        if !is_complete || self.pending_requests.get() > 0 || volume.durability().is_none() {
            return None;
        }
        let mut latest: Vec<_> = self.sessions().iter().filter_map(|session| session.last_write.get()).collect();
        latest.sort_unstable_by_key(|write| Reverse(*write));
        let held = |(_, index)| Some((index, volume.chunks.get(index)?.held_by_all(epoch)?.counter()));
        let mut writes = BTreeMap::new();
        for (index, counter) in latest.into_iter().filter_map(held) {
            writes.extend((writes.len() < MAX_BASELINE_WRITES).then_some((index, counter)));
        }
        let writes = writes.into_iter().map(|(index, counter)| HeldWrite { index, counter }).collect();
        Some(Baseline { epoch, last_replica: volume.chunks.last_replica.get(), writes })
    }

    fn recorded_baseline(&self) -> Option<&Baseline> {
        self.volume
            .opened
            .baseline
            .as_deref()
            .filter(|_| !crate::mutant!("a copy from before the baseline is a witness"))
    }

    /// Whether a replica that its fenced disk does not list may have existed.
    pub fn may_have_lost(&self, place: ReplicaPlace) -> bool {
        let session = self.session(place);
        session.forgetful.get()
            || session.replicas.borrow().is_outdated
            || self.recorded_baseline().is_some_and(|baseline| place.replica <= baseline.last_replica)
    }

    /// Marks the replicas that hold less than the baseline as damaged. If the disk lacks one of its writes, that
    /// concerns all replicas that have adopted nothing since: the baseline does not name their writes.
    pub(super) fn distrust_outdated(&self, session: &Session, chunks: &[Rc<Chunk>], held: &mut ReplicaList) {
        let Some(baseline) = self.recorded_baseline() else { return };
        // Fragments adopt nothing, and the baseline does not cover members that are recorded as behind.
        let fragments = chunks.iter().filter_map(|chunk| chunk.pack.as_ref()?.fragment_on(session.disk));
        let behind = chunks.iter().filter(|chunk| chunk.is_recorded_behind(session.disk));
        let behind = behind.filter_map(|chunk| Some(chunk.place(chunk.member_on(session.disk)?).replica));
        let exempt: BTreeSet<_> = fragments.map(|fragment| fragment.replica).chain(behind).collect();
        let lacks = |write: &HeldWrite| {
            let chunk = self.volume.chunks.get(write.index).filter(|it| !it.is_recorded_behind(session.disk))?;
            let replica = chunk.place(chunk.member_on(session.disk)?).replica;
            let has_it = |it: &ReplicaSummary| {
                (it.adopted, it.max_seq.epoch(), it.max_seq.counter())
                    >= (baseline.epoch, baseline.epoch, write.counter)
            };
            // A replica that knows of its damage says nothing about the others.
            Some(replica <= baseline.last_replica && !held.get(replica).is_some_and(|it| it.damaged || has_it(it)))
        };
        let is_outdated = !session.forgetful.get()
            && baseline.writes.iter().any(|write| lacks(write) == Some(true))
            && !crate::mutant!("a baseline has only an epoch");
        held.is_outdated = is_outdated;
        let is_older = |it: &ReplicaSummary| match is_outdated {
            true => it.adopted <= baseline.epoch,
            false => it.adopted < baseline.epoch && it.replica <= baseline.last_replica,
        };
        let count = held.mark_damaged(|it| is_older(it) && !exempt.contains(&it.replica));
        if count > 0 {
            crate::reached!("copies older than the baseline");
            let (volume, node, disk) = (self.volume.name(), session.node, session.disk);
            error!(%volume, %node, %disk, "{count} copies went back in time, and do not count");
        }
    }

    /// Looks for the late entries of the disk's members among these chunks.
    pub(super) async fn check_late_entries(
        self: &Rc<Self>,
        session: &Session,
        chunks: &[Rc<Chunk>],
        held: &ReplicaList,
    ) -> Result<(), PeerError> {
        let mut due = chunks.iter().filter_map(|chunk| {
            let slot = chunk.member_on(session.disk)?;
            let late = Some(chunk.late_entries(slot)).filter(|late| !late.is_empty())?;
            let summary = held.get(chunk.place(slot).replica).filter(|summary| !summary.damaged)?;
            Some(self.look_for(chunk, slot, late, summary))
        });
        loop {
            let some: Vec<_> = due.by_ref().take(AT_A_TIME).collect();
            if some.is_empty() {
                return Ok(());
            }
            join_all(some).await.into_iter().collect::<Result<(), _>>()?;
        }
    }

    async fn look_for(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        late: Vec<BlockEntry>,
        summary: &ReplicaSummary,
    ) -> Result<(), PeerError> {
        let blocks = || late.iter().map(|e| e.block);
        let range = blocks().min().unwrap_or(0)..blocks().max().map_or(0, |last| last + 1);
        let listed = self.list_range(chunk, slot, range, Seq::ZERO, || Waits::Nobody).await?;
        let listed: BTreeMap<_, _> = listed.iter().map(|e| ((e.block, e.version), e)).collect();
        let (epoch, keep) = (self.volume.epoch(), self.volume.versions.keep());
        let is_kept = |e: &BlockEntry| has_kept(e, listed.get(&(e.block, e.version)).copied(), summary, epoch, &keep);
        let are_lost = !late.iter().all(is_kept);
        if are_lost {
            crate::reached!("member came back without a late entry");
        }
        chunk.set_late_entries_lost(slot, are_lost);
        Ok(())
    }
}
