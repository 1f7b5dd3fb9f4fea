//! Moves that even out the shards of a disk. Below level 14, copies were placed without regard to shards.
//!
//! A copy leaves a shard that has more than its part of the disk's copies, and only for a shard that stays emptier than
//! that one. So every move is an improvement, and they come to an end.

use crate::machine::{Chunk, FreeSpace, State, Volume, even_count, may_begin, shard_in};
use crate::placement::choose_disks::{Room, Scope, Taken};
use crate::placement::storage_changes::{Targets, busy_disks};
use levee_proto::api::{DiskClass, PlannedMove, ReplicaPlace};
use levee_proto::{ChunkId, DiskId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// Chunks and volumes that one step examines.
const CHUNKS_PER_STEP: usize = 16_384;
/// Searches for a target disk in one step. Each may look at all disks.
const SEARCHES_PER_STEP: usize = 256;

/// A volume and the index of a chunk.
pub type Position = (VolumeId, u32);

pub struct ShardStep {
    pub moves: Vec<PlannedMove>,
    /// `None` after the last chunk.
    pub next: Option<Position>,
}

impl State {
    /// Plans moves off the overfull shards of `disks`, for the chunks from `start` on of the volumes that `may_move`.
    pub fn plan_shard_moves(
        &self,
        disks: &BTreeSet<DiskId>,
        start: Position,
        may_move: impl Fn(VolumeId) -> bool,
        targets: Targets<'_>,
    ) -> ShardStep {
        let moves: Vec<PlannedMove> = self.moves_under_way().chain(targets.planned).copied().collect();
        let counts = disks.iter().map(|disk| (*disk, self.staying_copies(*disk, &moves)));
        let is_uneven = |(_, counts): &(DiskId, Vec<u64>)| counts.iter().max() > Some(&even_count(counts));
        let sources: BTreeMap<DiskId, Vec<u64>> = counts.filter(is_uneven).collect();
        if sources.is_empty() {
            return ShardStep { moves: Vec::new(), next: None };
        }
        // A disk counts as filling because of its fullest shard, and its other shards are the very targets.
        let space = targets.space.map(|space| FreeSpace { filling: BTreeSet::new(), ..space.clone() });
        let (first, busy, rooms) = (moves.len(), busy_disks(&moves), BTreeMap::new());
        let (space, deferred) = (space.as_ref(), None);
        let mut planner = Planner { state: self, targets, space, sources, rooms, moves, busy, deferred, searches: 0 };
        let end = planner.scan(start, may_move);
        ShardStep { moves: planner.moves.split_off(first), next: planner.deferred.or(end) }
    }

    /// The copies in each shard of the disk, without those that are being moved away or deleted.
    fn staying_copies(&self, id: DiskId, moves: &[PlannedMove]) -> Vec<u64> {
        let mut counts = self.index.shards.of_disk(id).to_vec();
        let deleted = self.disk(id).into_iter().flat_map(|disk| &disk.deletes).map(|replica| replica.chunk);
        for chunk in moves.iter().filter(|one| one.from == id).filter_map(|one| self.moved_chunk(one)).chain(deleted) {
            let shard = shard_in(&counts, chunk);
            counts[shard] = counts[shard].saturating_sub(1);
        }
        counts
    }

    /// The chunk or pack whose copy moves.
    fn moved_chunk(&self, one: &PlannedMove) -> Option<ChunkId> {
        let chunk = self.volume(one.volume)?.chunks.get(&one.index)?;
        chunk.places().find(|(_, place)| place.replica == one.replica).map(|(owner, _)| owner)
    }
}

struct Planner<'a> {
    state: &'a State,
    targets: Targets<'a>,
    space: Option<&'a FreeSpace>,
    /// The copies that stay in each shard of the uneven disks.
    sources: BTreeMap<DiskId, Vec<u64>>,
    rooms: BTreeMap<DiskClass, Room<'a>>,
    /// All moves under way, followed by those of this step.
    moves: Vec<PlannedMove>,
    busy: BTreeSet<DiskId>,
    /// The first chunk that has to wait for other moves.
    deferred: Option<Position>,
    searches: usize,
}

impl<'a> Planner<'a> {
    /// Returns where it has stopped.
    fn scan(&mut self, start: Position, may_move: impl Fn(VolumeId) -> bool) -> Option<Position> {
        let mut examined = 0;
        for (&id, volume) in self.state.tables.volumes.range(start.0..) {
            let first = if id == start.0 { start.1 } else { 0 };
            examined += 1;
            if examined > CHUNKS_PER_STEP {
                return Some((id, first));
            }
            for (&index, chunk) in may_move(id).then(|| volume.chunks.range(first..)).into_iter().flatten() {
                examined += 1;
                if examined > CHUNKS_PER_STEP || self.searches >= SEARCHES_PER_STEP {
                    return Some((id, index));
                }
                self.examine((id, index), volume, chunk);
            }
        }
        None
    }

    fn examine(&mut self, position: Position, volume: &Volume, chunk: &Chunk) {
        let is_moving = |moves: &[PlannedMove]| moves.iter().any(|one| (one.volume, one.index) == position);
        for (owner, place) in chunk.places().filter(|_| chunk.replicas.len() == usize::from(volume.copies)) {
            let Some(counts) = self.sources.get(&place.disk) else { continue };
            let shard = shard_in(counts, owner);
            if counts[shard] <= even_count(counts) || is_moving(&self.moves) {
                continue;
            }
            if self.busy.contains(&place.disk) {
                self.deferred.get_or_insert(position);
                continue;
            }
            let Some(one) = self.plan(position, volume, chunk, (owner, place)) else { continue };
            if !may_begin(&one, self.moves.iter()) {
                self.deferred.get_or_insert(position);
                continue;
            }
            self.sources.entry(place.disk).and_modify(|counts| counts[shard] -= 1);
            self.rooms.values_mut().for_each(|room| reserve(self.state, room, one.to, owner));
            self.moves.push(one);
            self.busy = busy_disks(&self.moves);
        }
    }

    /// Another disk of the same node comes first. A local copy stays on its node.
    fn plan(
        &mut self,
        (id, index): Position,
        volume: &Volume,
        chunk: &Chunk,
        (owner, place): (ChunkId, ReplicaPlace),
    ) -> Option<PlannedMove> {
        self.searches += 1;
        let (state, counts) = (self.state, &self.sources[&place.disk]);
        let left = (counts[shard_in(counts, owner)] - 1) * counts.len() as u64;
        let is_filling = |disk| self.targets.space.is_some_and(|space| space.filling.contains(&disk));
        let siblings = || chunk.places().filter(|(of, _)| *of == owner).map(|(_, sibling)| sibling);
        let taken = Taken {
            nodes: siblings().filter(|it| *it != place).map(|it| it.node).collect(),
            last_resort: BTreeSet::new(),
            disks: siblings().map(|it| it.disk).collect(),
            chunk: owner,
        };
        let class = state.disk(place.disk)?.class;
        let (Targets { alive, full, .. }, space) = (self.targets, self.space);
        let room = self.rooms.entry(class).or_insert_with(|| {
            let mut room = Room::of(state, Scope { alive, full, space, class: Some(class), reserve: false });
            let arriving = self.moves.iter().filter_map(|one| Some((one.to, state.moved_chunk(one)?)));
            arriving.for_each(|(disk, chunk)| reserve(state, &mut room, disk, chunk));
            room
        });
        let try_disk = |to: DiskId| {
            let one = PlannedMove { volume: id, index, replica: place.replica, from: place.disk, to, bytes: 0 };
            let is_safe = !(is_filling(to) && state.index.shards.is_above_average(to, owner));
            (is_safe && room.stays_emptier(to, owner, place.disk, left) && state.check_move(&one).is_ok())
                .then_some(one)
        };
        let is_local = state.placement().local_copy && volume.user().is_some_and(|user| user.node == place.node);
        let elsewhere = || (!is_local || owner != chunk.id).then(|| try_disk(room.pick(&taken)?.1))?;
        room.pick_on(place.node, &taken).and_then(try_disk).or_else(elsewhere)
    }
}

fn reserve(state: &State, room: &mut Room<'_>, disk: DiskId, chunk: ChunkId) {
    state.disk(disk).into_iter().for_each(|record| room.take_place(record.node, disk, chunk));
}
