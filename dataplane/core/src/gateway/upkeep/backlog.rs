//! The changes of replica sets that are possible now, the most urgent first.
//!
//! After the loss of a disk there may be a hundred thousand. A chunk is planned again only when it has changed, or
//! when something has that all plans depend on.

use crate::gateway::chunk::{Chunk, Mark, Plan, Positions, Topology};
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use levee_proto::DiskId;
use levee_proto::api::VolumeVersions;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Chunks changed with one request.
const BATCH: usize = 64;
/// Chunks that have a member too many at a time, because one is being moved.
const MAX_MOVES: usize = 16;
/// Free slots of a chunk that moves leave to repairs. A move that is undone again and again would use up all.
const REPAIR_SLOTS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// It adds a member beside complete ones. A newcomer beside a stuck or dead member is a repair.
    Move,
    /// It may remove a member whose data was not just copied to another one.
    Drop,
    Other,
}

/// Changes that were refused come last, in turns; of the others, chunks with the fewest copies come first.
type Rank = (Option<Duration>, usize, u32);

#[derive(Default)]
pub struct Backlog {
    /// The full disks and the orders with which the plans were made.
    inputs: Option<(Vec<DiskId>, Rc<VolumeVersions>)>,
    by_index: BTreeMap<u32, (Kind, Rank)>,
    by_kind: [BTreeSet<Rank>; 3],
}

impl Backlog {
    /// The next batch of changes that drop a copy. `full`: disks that refuse data for lack of space.
    pub fn drops<R: Runtime>(&mut self, volume: &Volume<R>, full: &[DiskId]) -> Vec<Plan> {
        self.update(volume, full);
        self.first(Kind::Drop, BATCH, volume, full)
    }

    /// The next batch of changes. Only the `scrubbed` chunks may drop a copy.
    pub fn next<R: Runtime>(&mut self, volume: &Volume<R>, full: &[DiskId], scrubbed: &[Rc<Chunk>]) -> Vec<Plan> {
        self.update(volume, full);
        let moves = MAX_MOVES.saturating_sub(volume.count(Mark::Surplus) as usize);
        let mut plans = self.first(Kind::Other, BATCH, volume, full);
        plans.extend(self.first(Kind::Move, moves, volume, full));
        let drops = scrubbed.iter().filter_map(|chunk| plan(volume, full, chunk));
        plans.extend(drops.filter(|(kind, _)| *kind == Kind::Drop).map(|(_, plan)| plan));
        plans.sort_by_key(rank);
        plans.truncate(BATCH);
        plans
    }

    fn first<R: Runtime>(&self, kind: Kind, most: usize, volume: &Volume<R>, full: &[DiskId]) -> Vec<Plan> {
        let (now, spare) = (volume.rt.now(), if kind == Kind::Move { REPAIR_SLOTS } else { 0 });
        let chunks = volume.chunks.at(self.by_kind[kind as usize].iter().map(|(.., index)| *index));
        let plans = chunks.filter_map(|chunk| Some(plan(volume, full, &chunk)?.1));
        plans.filter(|plan| plan.chunk.has_slots(usize::from(plan.add) + spare, now)).take(most).collect()
    }

    fn update<R: Runtime>(&mut self, volume: &Volume<R>, full: &[DiskId]) {
        let (told, mut changed) = (volume.versions.told(), Positions::default());
        let before = self.inputs.replace((full.to_vec(), told.clone()));
        let census = volume.census();
        if before.is_none_or(|(was_full, was_told)| was_full != full || !Rc::ptr_eq(&was_told, &told)) {
            changed.add_all(census.marked(Mark::Misplaced));
        }
        drop(census);
        changed.add_all(&volume.chunks.take_unplanned());
        let entry = |chunk: Rc<Chunk>| plan(volume, full, &chunk).map(|(kind, plan)| (kind, rank(&plan)));
        for index in changed.iter() {
            if let Some((kind, rank)) = self.by_index.remove(&index) {
                self.by_kind[kind as usize].remove(&rank);
            }
            if let Some((kind, rank)) = volume.chunks.get(index).and_then(entry) {
                self.by_index.insert(index, (kind, rank));
                self.by_kind[kind as usize].insert(rank);
            }
        }
        if volume.chunks.is_audited() {
            let is_listed = |chunk: Rc<Chunk>| self.by_index.get(&chunk.index).copied() == entry(chunk);
            assert!(volume.chunks.all().into_iter().all(is_listed), "a plan has changed, and it was not noted");
        }
    }
}

fn rank(plan: &Plan) -> Rank {
    (plan.chunk.refused_at.get(), plan.attest.len(), plan.chunk.index)
}

fn plan<R: Runtime>(volume: &Volume<R>, full: &[DiskId], chunk: &Rc<Chunk>) -> Option<(Kind, Plan)> {
    let told = volume.versions.told();
    let topology = told.domains.as_deref().map(|domains| Topology::new(domains, volume.node));
    let plan = chunk.plan(volume.copies().into(), &volume.leaving.borrow(), full, topology.as_ref())?;
    let kind = match () {
        () if drops_a_copy(&plan, &told) => Kind::Drop,
        () if plan.remove.is_empty() && plan.attest.len() == chunk.copies() => Kind::Move,
        () => Kind::Other,
    };
    Some((kind, plan))
}

fn drops_a_copy(plan: &Plan, told: &VolumeVersions) -> bool {
    // After another change of the volume, the newcomer may have become one of its copies.
    let is_recent = |number| number == told.number || crate::mutant!("a move of the past spares a scrub");
    let ends_a_move = plan.chunk.move_began_at.get().is_some_and(is_recent) && plan.remove.len() == 1;
    plan.add == 0
        && !ends_a_move
        && told.domains.is_some()
        && plan.chunk.is_served()
        && !crate::mutant!("a copy is dropped without reading the others")
}
