//! Brings the chunks of a volume to its new class and number of copies.
//!
//! The gateway adds and removes copies, because it follows `copies`. The leader plans [moves](super::moves) for the
//! misplaced ones, in repeated passes over the chunks. Only the moves under way are stored, so a skipped move is
//! planned again, and a new leader simply starts a pass.
//!
//! Invariant: a change ends only when every chunk has `copies` members, of the right class and on distinct nodes, and
//! the gateway has moved the fragments that follow the volume's class.

use crate::limits::{MAX_MOVES_PER_DISK, MAX_MOVES_UNDER_WAY};
use crate::machine::{Chunk, FreeSpace, State, Volume, may_begin};
use crate::placement::choose_disks::{Room, Scope, Taken};
use crate::placement::packs::taken_beside;
use levee_proto::api::{DiskState, PackInfo, PlannedMove, ReplicaPlace, WriteQuorum};
use levee_proto::{DiskId, NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Chunks that one step examines.
const CHUNKS_PER_STEP: usize = 16_384;
/// Searches for a target disk in one step. Each looks at all nodes.
const SEARCHES_PER_STEP: usize = 256;

/// Why a change cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    NoRoom,
    Spread,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StorageStatus {
    Running,
    Paused(Obstacle),
    Done,
}

/// The position and findings of a pass over a volume's chunks.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoragePass {
    next: u32,
    can_progress: bool,
    obstacle: Option<Obstacle>,
}

/// What the leader knows about possible targets.
#[derive(Clone, Copy)]
pub struct Targets<'a> {
    pub alive: &'a BTreeSet<NodeId>,
    /// Disks that take no copies for a change of class or copies.
    pub full: &'a BTreeSet<DiskId>,
    pub space: Option<&'a FreeSpace>,
    /// Moves of other steps that have not been applied yet.
    pub planned: &'a [PlannedMove],
    /// False while more urgent work runs. Two copies on one node are separated regardless.
    pub may_move: bool,
}

impl State {
    /// The volumes whose class or copies are changing.
    pub fn storage_changes(&self) -> impl Iterator<Item = VolumeId> + Clone + '_ {
        self.index.changing.iter().copied()
    }

    /// Chunks with a copy that is still to be moved, added or removed. It examines all of the volume's chunks.
    pub fn unsettled_chunks(&self, id: VolumeId) -> u32 {
        let count = |volume: &Volume| volume.chunks.values().filter(|chunk| !self.is_settled(volume, chunk)).count();
        u32::try_from(self.volume(id).map_or(0, count)).unwrap_or(u32::MAX)
    }

    fn is_settled(&self, volume: &Volume, chunk: &Chunk) -> bool {
        self.are_copies_placed(volume, chunk)
            && self.misplaced_fragment(volume, chunk).is_none()
            && volume.quorum_of(chunk) == WriteQuorum::Any(volume.min_copies)
    }

    fn are_copies_placed(&self, volume: &Volume, chunk: &Chunk) -> bool {
        chunk.replicas.len() == usize::from(volume.copies) && self.misplaced(volume, chunk).next().is_none()
    }

    /// Whether a running change is left to the gateway: to move fragments, and to report that all copies are filled.
    pub fn awaits_gateway(&self, volume: &Volume) -> bool {
        volume.storage_change.as_ref().is_some_and(|change| change.paused.is_none())
            && volume.chunks.values().all(|chunk| self.are_copies_placed(volume, chunk))
    }

    /// The chunk's pack and a fragment in the wrong class. Packs follow the volume unless they have a cold class.
    fn misplaced_fragment<'a>(&self, volume: &Volume, chunk: &'a Chunk) -> Option<(&'a PackInfo, u8)> {
        let (pack, class) = chunk.pack.as_deref().zip(volume.class)?;
        let number = pack.fragments.iter().find(|fragment| fragment.class != class)?.number;
        self.cold_class(volume).is_none().then_some((pack, number))
    }

    /// Members of the wrong class, and those that share a node with an older one. The latter remain if copies are
    /// raised during a move between two disks of a node.
    pub(crate) fn misplaced<'a>(
        &'a self,
        volume: &'a Volume,
        chunk: &'a Chunk,
    ) -> impl Iterator<Item = &'a ReplicaPlace> {
        chunk.replicas.iter().filter(|place| !self.has_class_of(volume, place.disk) || is_doubled(chunk, place))
    }

    pub(crate) fn has_class_of(&self, volume: &Volume, disk: DiskId) -> bool {
        volume.class.is_none_or(|class| self.disk(disk).is_some_and(|disk| disk.class == class))
    }

    pub(crate) fn is_in_service(&self, chunk: &Chunk) -> bool {
        chunk.replicas.iter().all(|place| self.disk(place.disk).is_some_and(|d| d.state() == DiskState::InService))
    }

    /// Continues a pass. Returns the moves to begin, and the status of the change if this step has determined it.
    pub fn plan_storage_step(
        &self,
        id: VolumeId,
        pass: &mut StoragePass,
        targets: Targets<'_>,
    ) -> (Vec<PlannedMove>, Option<StorageStatus>) {
        let Some(volume) = self.volume(id) else { return (Vec::new(), None) };
        let Targets { alive, full, space, planned, may_move } = targets;
        let room = Room::of(self, Scope { alive, full, space, class: volume.class, reserve: false });
        let others: Vec<PlannedMove> = self.moves_under_way().chain(planned).copied().collect();
        let (first, busy) = (others.len(), busy_disks(&others));
        let mut planner = Planner { state: self, id, volume, room, moves: others, busy, searches: 0, may_move, pass };
        let rest = planner.run();
        let moves = planner.moves.split_off(first);
        if let Some(one) = moves.first() {
            // More moves are likely here, once these have finished.
            pass.next = one.index;
            return (moves, Some(StorageStatus::Running));
        }
        if let Some(next) = rest {
            pass.next = next;
            return (moves, None);
        }
        let status = match std::mem::take(pass) {
            StoragePass { can_progress: true, .. } => StorageStatus::Running,
            StoragePass { obstacle: Some(obstacle), .. } => StorageStatus::Paused(obstacle),
            StoragePass { .. } => StorageStatus::Done,
        };
        (moves, Some(status))
    }
}

fn is_doubled(chunk: &Chunk, place: &ReplicaPlace) -> bool {
    chunk.replicas.iter().any(|other| other.node == place.node && other.replica < place.replica)
}

pub(super) fn busy_disks(moves: &[PlannedMove]) -> BTreeSet<DiskId> {
    let mut counts = BTreeMap::<DiskId, usize>::new();
    moves.iter().flat_map(|one| [one.from, one.to]).for_each(|disk| *counts.entry(disk).or_default() += 1);
    counts.into_iter().filter(|(_, count)| *count >= MAX_MOVES_PER_DISK).map(|(disk, _)| disk).collect()
}

struct Planner<'a> {
    state: &'a State,
    id: VolumeId,
    volume: &'a Volume,
    room: Room<'a>,
    /// All moves under way, followed by those of this step.
    moves: Vec<PlannedMove>,
    /// Disks that can take part in no further move.
    busy: BTreeSet<DiskId>,
    searches: usize,
    may_move: bool,
    pass: &'a mut StoragePass,
}

impl Planner<'_> {
    /// Returns the first chunk that it has not examined.
    fn run(&mut self) -> Option<u32> {
        let (state, volume) = (self.state, self.volume);
        for (count, (&index, chunk)) in volume.chunks.range(self.pass.next..).enumerate() {
            if count >= CHUNKS_PER_STEP || self.searches >= SEARCHES_PER_STEP {
                return Some(index);
            }
            if !state.is_settled(volume, chunk) {
                self.examine(index, chunk);
            }
        }
        None
    }

    fn examine(&mut self, index: u32, chunk: &Chunk) {
        let (state, volume) = (self.state, self.volume);
        let (members, copies) = (chunk.replicas.len(), usize::from(volume.copies));
        let is_moving = self.moves.iter().any(|one| (one.volume, one.index) == (self.id, index));
        if members > copies || is_moving || !state.is_in_service(chunk) {
            self.pass.can_progress = true;
        } else if members < copies {
            self.probe(index, chunk, None);
        } else {
            // The gateway changes the quorum.
            self.pass.can_progress |=
                state.are_copies_placed(volume, chunk) && state.misplaced_fragment(volume, chunk).is_none();
            for place in state.misplaced(volume, chunk) {
                if self.begin_move(index, chunk, place) {
                    return;
                }
                self.probe(index, chunk, Some(place));
            }
            if let Some((pack, number)) = state.misplaced_fragment(volume, chunk) {
                self.probe_fragment(pack, number);
            }
        }
    }

    fn begin_move(&mut self, index: u32, chunk: &Chunk, place: &ReplicaPlace) -> bool {
        let is_free = self.moves.len() < MAX_MOVES_UNDER_WAY && !self.busy.contains(&place.disk);
        if !is_free || !(self.may_move || is_doubled(chunk, place)) {
            return false;
        }
        let Some((node, to)) = self.target(chunk, Some(place), self.busy.clone()) else { return false };
        let one = self.planned(index, place, to);
        if self.state.check_move(&one).is_err() || !may_begin(&one, self.moves.iter()) {
            return false;
        }
        self.room.take_place(node, to, chunk.id);
        self.moves.push(one);
        self.busy = busy_disks(&self.moves);
        self.pass.can_progress = true;
        true
    }

    /// Records whether a replacement for `place`, or an additional member, is possible once other work has finished.
    fn probe(&mut self, index: u32, chunk: &Chunk, place: Option<&ReplicaPlace>) {
        if self.pass.can_progress {
            return;
        }
        let Some((_, to)) = self.target(chunk, place, BTreeSet::new()) else {
            self.pass.obstacle = Some(Obstacle::NoRoom);
            return;
        };
        if place.is_none_or(|place| self.state.check_move(&self.planned(index, place, to)).is_ok()) {
            self.pass.can_progress = true;
        } else {
            self.pass.obstacle.get_or_insert(Obstacle::Spread);
        }
    }

    /// Records whether the gateway can find a disk for the fragment.
    fn probe_fragment(&mut self, pack: &PackInfo, number: u8) {
        if self.pass.can_progress {
            return;
        }
        self.searches += 1;
        let taken = taken_beside(pack, number);
        let from = pack.fragment(number).map(|old| old.node);
        let limit = self.state.pack_limit(pack.code, self.volume.copies, self.volume.class);
        match self.room.pick_fragment(&taken, &limit, from).map(|(node, _)| limit.check(from, node, &taken.nodes)) {
            Some(Ok(())) => self.pass.can_progress = true,
            Some(Err(_)) => _ = self.pass.obstacle.get_or_insert(Obstacle::Spread),
            None => self.pass.obstacle = Some(Obstacle::NoRoom),
        }
    }

    /// The best disk for a member in place of `old`. A local copy stays on its node, even if that disk is excluded.
    fn target(
        &mut self,
        chunk: &Chunk,
        old: Option<&ReplicaPlace>,
        mut excluded: BTreeSet<DiskId>,
    ) -> Option<(NodeId, DiskId)> {
        self.searches += 1;
        let staying = chunk.replicas.iter().filter(|place| Some(*place) != old);
        let nodes: BTreeSet<NodeId> = staying.map(|place| place.node).collect();
        let gateway = self.volume.user().map(|user| user.node).filter(|_| self.state.placement().local_copy);
        if let Some(node) = gateway.filter(|node| old.is_some_and(|old| old.node == *node) && !nodes.contains(node))
            && let Some(disk) = self.room.pick_local(node, chunk.id)
        {
            return Some((node, disk));
        }
        excluded.extend(chunk.replicas.iter().map(|place| place.disk));
        self.room.pick(&Taken { nodes, last_resort: BTreeSet::new(), disks: excluded, chunk: chunk.id })
    }

    fn planned(&self, index: u32, place: &ReplicaPlace, to: DiskId) -> PlannedMove {
        PlannedMove { volume: self.id, index, replica: place.replica, from: place.disk, to, bytes: 0 }
    }
}
