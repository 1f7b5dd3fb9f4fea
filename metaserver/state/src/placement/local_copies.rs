//! After a migration or failover, one copy of each chunk follows the volume to its new node, so that reads are local.
//!
//! The volume gets one pass over its chunks. The leader plans it in steps of a few [moves](super::moves), which are
//! kept apart from the operator's rebalance. A chunk that cannot have a local copy is skipped, so every pass ends.

use crate::limits::MAX_MOVES_UNDER_WAY;
use crate::machine::{Change, Chunk, LOCAL_COPIES, LocalPass, State, conflict, invalid, may_begin};
use crate::placement::choose_disks::{Room, Scope};
use levee_proto::api::{EventKind, PlannedMove, Problem, ReplicaPlace};
use levee_proto::units::counted;
use levee_proto::{DiskId, NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Chunks that one step examines.
const CHUNKS_PER_STEP: usize = 1024;

/// One step of a pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveToGateway {
    pub volume: VolumeId,
    /// The pass before this step.
    pub pass: LocalPass,
    /// The chunk with which it continues; `None` ends it.
    pub next: Option<u32>,
    pub moves: Vec<PlannedMove>,
}

impl Change for MoveToGateway {
    type Answer = ();
    const LEVEL: u32 = LOCAL_COPIES;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        let is_valid = self.moves.len() <= MAX_MOVES_UNDER_WAY && self.moves.iter().all(|m| m.volume == self.volume);
        if is_valid {
            Ok(())
        } else {
            Err(invalid(format!("a step moves at most {MAX_MOVES_UNDER_WAY} copies of one volume")))
        }
    }

    fn weight(&self) -> usize {
        self.moves.len() * 96
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let MoveToGateway { volume: id, pass, next, ref moves } = *self;
        let is_possible = |(earlier, one): (usize, &PlannedMove)| {
            state.check_move(one).is_ok()
                && state.disk(one.to).is_some_and(|disk| disk.node == pass.node)
                && may_begin(one, state.moves_under_way().chain(&moves[..earlier]))
        };
        let must_wait = state.is_rebalancing() || state.is_recovering();
        if state.local_pass(id) != Some(pass) || must_wait || !moves.iter().enumerate().all(is_possible) {
            return Err(conflict("the volume or its copies have changed meanwhile"));
        }
        state.tables.local_moves.extend(moves.iter().map(|one| (one.replica, *one)));
        let next = next.map(|next| LocalPass { next, has_moved: pass.has_moved || !moves.is_empty(), ..pass });
        state.update_volume(id, |volume| volume.local_pass = next);
        let name = state.tables.volumes[&id].name.clone();
        if !moves.is_empty() {
            state.touch(pass.node);
            if !pass.has_moved {
                let text = format!("gets local copies on node '{}'", state.node_name(pass.node));
                state.tell(EventKind::Volume, &name, text);
            }
        }
        if next.is_none() {
            state.report_remote_chunks(id, pass.node, &[]);
        }
        Ok(())
    }
}

impl State {
    /// The volume has migrated or failed over to `node`.
    pub(crate) fn begin_local_pass(&mut self, id: VolumeId, node: NodeId) {
        if self.level() >= LOCAL_COPIES {
            self.update_volume(id, |volume| volume.local_pass = Some(LocalPass { node, next: 0, has_moved: false }));
        }
    }

    /// Ends the passes that would refill the nodes from which a rebalance takes copies.
    pub(crate) fn end_local_passes(&mut self, rebalance: &[PlannedMove]) {
        let nodes: BTreeSet<_> = rebalance.iter().filter_map(|one| Some(self.disk(one.from)?.node)).collect();
        let is_ended = |id: &VolumeId| self.tables.volumes[id].local_pass.is_some_and(|it| nodes.contains(&it.node));
        for id in self.volume_ids().filter(is_ended).collect::<Vec<_>>() {
            if let Some(pass) = self.local_pass(id) {
                self.report_remote_chunks(id, pass.node, &[]);
            }
            self.update_volume(id, |volume| volume.local_pass = None);
        }
    }

    /// Volumes with an unfinished pass are reported at its end instead. A change of class plans its moves again.
    pub(crate) fn report_abandoned_moves(&mut self, abandoned: &[PlannedMove]) {
        for id in abandoned.iter().map(|one| one.volume).collect::<BTreeSet<_>>() {
            let volume =
                self.volume(id).filter(|volume| volume.local_pass.is_none() && volume.storage_change.is_none());
            if let Some(node) = volume.and_then(|volume| Some(volume.user()?.node)) {
                self.report_remote_chunks(id, node, abandoned);
            }
        }
    }

    fn report_remote_chunks(&mut self, id: VolumeId, node: NodeId, abandoned: &[PlannedMove]) {
        let volume = &self.tables.volumes[&id];
        let is_local =
            |place: &ReplicaPlace| place.node == node || self.tables.local_moves.contains_key(&place.replica);
        let is_remote = |(index, chunk): &(&u32, &Chunk)| {
            // The incomplete copy of an abandoned move is still a member, and is about to be dropped.
            let is_surplus = chunk.replicas.len() > usize::from(volume.copies);
            !chunk.replicas.iter().any(is_local)
                || is_surplus && abandoned.iter().any(|one| (one.volume, one.index) == (id, **index))
        };
        let remote = volume.chunks.iter().filter(is_remote).count();
        if remote > 0 && self.node(node).is_some_and(|node| !node.disks.is_empty()) {
            let (name, chunks) = (volume.name.clone(), counted(remote as u64, "chunk", "chunks"));
            let text = format!("keeps {chunks} without a local copy on node '{}'", self.node_name(node));
            self.tell(EventKind::Volume, &name, text);
        }
    }

    /// The moves under way that belong to no rebalance: to gateways, and for changes of class.
    pub fn local_moves(&self) -> impl Iterator<Item = &PlannedMove> {
        self.tables.local_moves.values()
    }

    /// The volume's unfinished pass, while local copies are wanted and the volume is expected to stay on that node.
    pub fn local_pass(&self, id: VolumeId) -> Option<LocalPass> {
        let volume = self.volume(id).filter(|_| self.tables.placement.local_copy)?;
        let (pass, user) = (volume.local_pass?, volume.user()?);
        let stays = user.home.is_none() && volume.migration.is_none() && volume.temporary_use().is_none();
        (user.node == pass.node && stays && volume.suspended.is_none()).then_some(pass)
    }

    /// The next step of the volume's pass; `None` if there is no pass, or it has to wait for other moves. `planned`
    /// are those of other steps that have not been applied yet.
    pub fn plan_local_step(
        &self,
        id: VolumeId,
        full: &BTreeSet<DiskId>,
        planned: &[PlannedMove],
    ) -> Option<MoveToGateway> {
        let (pass, volume) = (self.local_pass(id)?, self.volume(id)?);
        let alive = &BTreeSet::from([pass.node]);
        let mut room = Room::of(self, Scope { alive, full, space: None, class: volume.class, reserve: false });
        let (mut chunks, mut moves) = (volume.chunks.range(pass.next..).peekable(), Vec::new());
        let first = chunks.peek().map(|(index, _)| **index);
        for _ in 0..CHUNKS_PER_STEP {
            let Some(&(&index, chunk)) = chunks.peek() else { break };
            if chunk.replicas.len() != usize::from(volume.copies) {
                break;
            }
            let mut possible = self.local_moves_of((id, index), chunk, pass.node, &room).peekable();
            if possible.peek().is_some() {
                let Some(one) =
                    possible.find(|one| may_begin(one, self.moves_under_way().chain(planned).chain(&moves)))
                else {
                    break;
                };
                room.take_place(pass.node, one.to, chunk.id);
                moves.push(one);
            }
            chunks.next();
        }
        let next = chunks.next().map(|(index, _)| *index);
        (next != first || next.is_none()).then_some(MoveToGateway { volume: id, pass, next, moves })
    }

    /// The moves that would give a chunk its first copy on `node`. The copy on the fullest disk comes first.
    fn local_moves_of(
        &self,
        (volume, index): (VolumeId, u32),
        chunk: &Chunk,
        node: NodeId,
        room: &Room<'_>,
    ) -> impl Iterator<Item = PlannedMove> + use<'_> {
        let to = room.pick_local(node, chunk.id).filter(|_| chunk.replicas.iter().all(|place| place.node != node));
        let mut sources = chunk.replicas.clone();
        sources.sort_by_key(|place| std::cmp::Reverse(room.usage(place.disk)));
        let moves = sources.into_iter().filter_map(move |place| {
            Some(PlannedMove { volume, index, replica: place.replica, from: place.disk, to: to?, bytes: 0 })
        });
        moves.filter(|one| self.check_move(one).is_ok())
    }
}
