//! Moves of single copies from disk to disk, so that disks are used alike.
//!
//! Which moves, the leader plans (it knows how large copies are); here they wait, go on their way a few at a time, and
//! are counted, so that they go on under another leader. A move on its way is named in the intent of the node that
//! serves its volume; its gateway asks for one more member, which goes where the move says, and removes the old one
//! when the new one is whole. A move whose chunk, copy or target is not what it was any more is abandoned: it was only
//! an improvement.
//!
//! Invariants: a copy has one move at most, and a chunk one that is under way; not more than [`MAX_MOVES_PER_DISK`] are
//! under way from or to a disk.

use crate::error::Error;
use crate::error::ErrorKind::Misplaced;
use crate::limits::{MAX_MOVES_UNDER_WAY, MOVES_LOOKED_AT};
use crate::machine::{Change, Chunk, LOCAL_COPIES, Rebalance, State, Tally, conflict, invalid, may_begin};
use crate::placement::choose_disks::{Room, Taken};
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Begins to carry a plan out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRebalance {
    pub goal: RebalanceGoal,
    pub moves: Vec<PlannedMove>,
}

impl Change for StartRebalance {
    type Answer = RebalanceStatus;
    const LEVEL: u32 = 2;
    const OF_CLUSTER: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        let moves = &self.moves;
        let copies: BTreeSet<ReplicaId> = moves.iter().map(|m| m.replica).collect();
        if moves.is_empty() || moves.len() > MAX_MOVES || copies.len() < moves.len() {
            return Err(invalid(format!("{} moves: 1 to {MAX_MOVES} are allowed, each of another copy", moves.len())));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        self.moves.len() * 96
    }

    fn apply(&self, state: &mut State) -> Result<RebalanceStatus, Problem> {
        let StartRebalance { goal, moves } = self;
        if state.is_rebalancing() {
            return Err(conflict(
                "a rebalance is running: `levee rebalance status` shows it, `levee rebalance cancel` ends it",
            ));
        }
        state.end_local_passes(moves);
        let mut all = Tally::default();
        moves.iter().for_each(|m| all.add(m));
        state.tables.rebalance = Some(Rebalance {
            state: RebalanceState::Running,
            goal: *goal,
            started_ms: state.clock_ms(),
            ended_ms: None,
            all,
            done: Tally::default(),
            skipped: 0,
            last_skip: None,
            waiting: moves.iter().copied().collect(),
            under_way: BTreeMap::new(),
        });
        state.tell(EventKind::Rebalance, "cluster", format!("begins: {} copies, {} bytes", all.moves, all.bytes));
        state.go_on();
        Ok(state.rebalance_status())
    }
}

/// What was moved stays where it is. Copies that are half made are dropped by their gateways.
#[derive(Clone, Copy, Debug)]
pub struct CancelRebalance;

impl Change for CancelRebalance {
    type Answer = RebalanceStatus;
    const LEVEL: u32 = 2;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<RebalanceStatus, Problem> {
        let volumes = state.moving_volumes();
        let now = state.clock_ms();
        if let Some(rebalance) = state.tables.rebalance.as_mut().filter(|r| r.state == RebalanceState::Running) {
            rebalance.state = RebalanceState::Cancelled;
            rebalance.ended_ms = Some(now);
            rebalance.waiting.clear();
            rebalance.under_way.clear();
            state.tell(EventKind::Rebalance, "cluster", "was cancelled");
            state.touch_servers(volumes);
        }
        Ok(state.rebalance_status())
    }
}

/// Gives up moves of these copies that get nowhere, which makes room for others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkipMoves {
    pub replicas: BTreeSet<ReplicaId>,
}

impl Change for SkipMoves {
    type Answer = ();
    const LEVEL: u32 = 2;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.give_up_moves(|m| self.replicas.contains(&m.replica), "it made no progress");
        Ok(())
    }
}

impl State {
    /// A disk takes nothing more.
    pub(crate) fn skip_moves_to(&mut self, disk: DiskId) {
        self.give_up_moves(|m| m.to == disk, "its target has left service");
    }

    pub(crate) fn give_up_moves(&mut self, which: impl Fn(&PlannedMove) -> bool, why: &str) {
        let has_ended_local = self.abandon_local_moves(&which);
        let Some(rebalance) = &mut self.tables.rebalance else { return };
        let gone: Vec<PlannedMove> = rebalance.under_way.values().filter(|m| which(m)).copied().collect();
        for one in &gone {
            rebalance.under_way.remove(&one.replica);
            rebalance.skip(why);
        }
        if has_ended_local || !gone.is_empty() {
            self.touch_servers(gone.iter().map(|m| m.volume).collect());
            self.go_on();
        }
    }

    /// Abandons the moves that a change of a volume's replica sets has made impossible, as when a repair has taken
    /// their target. A chunk with one more member is still being moved.
    pub(crate) fn give_up_overtaken_moves(&mut self, id: VolumeId, changed: &[u32]) {
        let Some(volume) = self.volume(id).filter(|_| self.level() >= LOCAL_COPIES) else { return };
        let copies = usize::from(volume.copies);
        let is_settled = |index: u32| volume.chunks.get(&index).is_some_and(|c| c.replicas.len() == copies);
        let moves = self.moves_under_way().filter(|one| one.volume == id && changed.contains(&one.index));
        let overtaken = moves.filter(|one| is_settled(one.index) && self.check_move(one).is_err());
        let replicas: BTreeSet<_> = overtaken.map(|one| one.replica).collect();
        if !replicas.is_empty() {
            self.give_up_moves(|one| replicas.contains(&one.replica), "a repair has changed its chunk");
        }
    }

    /// These copies have left their chunks.
    pub(crate) fn finish_moves(&mut self, gone: &[ReplicaId]) {
        let has_ended_local = !self.end_local_moves(|one| gone.contains(&one.replica)).is_empty();
        let Some(rebalance) = &mut self.tables.rebalance else { return };
        let mut volumes = BTreeSet::new();
        for replica in gone {
            let Some(one) = rebalance.under_way.remove(replica) else { continue };
            let chunk = self.tables.volumes.get(&one.volume).and_then(|volume| volume.chunks.get(&one.index));
            if chunk.is_some_and(|chunk| chunk.places().any(|(_, r)| r.disk == one.to)) {
                rebalance.done.add(&one);
            } else {
                rebalance.skip("the copy is gone");
            }
            volumes.insert(one.volume);
        }
        if has_ended_local || !volumes.is_empty() {
            self.touch_servers(volumes);
            self.go_on();
        }
    }

    pub(crate) fn cancel_local_moves(&mut self) {
        if self.abandon_local_moves(|_| true) {
            self.go_on();
        }
    }

    /// Returns whether there were any. A rebalance may have been waiting for them.
    fn abandon_local_moves(&mut self, which: impl Fn(&PlannedMove) -> bool) -> bool {
        let abandoned = self.end_local_moves(which);
        self.report_abandoned_moves(&abandoned);
        !abandoned.is_empty()
    }

    fn end_local_moves(&mut self, which: impl Fn(&PlannedMove) -> bool) -> Vec<PlannedMove> {
        let ended: Vec<_> = self.tables.local_moves.extract_if(.., |_, one| which(one)).map(|(_, one)| one).collect();
        self.touch_servers(ended.iter().map(|one| one.volume).collect());
        ended
    }

    /// Sends waiting moves on their way, as far as their disks are free.
    fn go_on(&mut self) {
        let Some(mut rebalance) = self.tables.rebalance.take_if(|r| r.state == RebalanceState::Running) else { return };
        let mut begun = BTreeSet::new();
        let mut kept: VecDeque<PlannedMove> = VecDeque::new();
        for _ in 0..MOVES_LOOKED_AT {
            if rebalance.under_way.len() >= MAX_MOVES_UNDER_WAY {
                break;
            }
            let Some(next) = rebalance.waiting.pop_front() else { break };
            // A later move of a chunk may be fine only after the ones before it.
            let same_chunk = |m: &PlannedMove| (m.volume, m.index) == (next.volume, next.index);
            let under_way = rebalance.under_way.values().chain(self.tables.local_moves.values());
            if kept.iter().chain(under_way.clone()).any(same_chunk) {
                kept.push_back(next);
                continue;
            }
            match self.check_move(&next) {
                Err(why) => rebalance.skip(&why.context),
                Ok(()) if may_begin(&next, under_way) => {
                    begun.insert(next.volume);
                    rebalance.under_way.insert(next.replica, next);
                }
                Ok(()) => kept.push_back(next),
            }
        }
        while let Some(next) = kept.pop_back() {
            rebalance.waiting.push_front(next);
        }
        let ends = rebalance.waiting.is_empty() && rebalance.under_way.is_empty();
        let Rebalance { done, skipped, .. } = rebalance;
        if ends {
            (rebalance.state, rebalance.ended_ms) = (RebalanceState::Done, Some(self.clock_ms()));
        }
        self.tables.rebalance = Some(rebalance);
        if ends {
            let text = format!("is done: {} copies, {} bytes moved, {skipped} skipped", done.moves, done.bytes);
            self.tell(EventKind::Rebalance, "cluster", text);
        }
        self.touch_servers(begun);
    }

    /// Whether the copy is where the move says, and may go where it says.
    pub(crate) fn check_move(&self, one: &PlannedMove) -> Result<(), Error> {
        let volume = self.tables.volumes.get(&one.volume).ok_or_else(|| Misplaced.because("its volume is gone"))?;
        let chunk = volume.chunks.get(&one.index).ok_or_else(|| Misplaced.because("its chunk is gone"))?;
        // A fragment keeps its distance from the other fragments, and stays in its class.
        let pack = chunk.pack.as_ref().filter(|pack| pack.fragments.iter().any(|f| f.replica == one.replica));
        let siblings =
            pack.map_or_else(|| chunk.replicas.clone(), |pack| pack.fragments.iter().map(|f| f.place()).collect());
        let class = pack.map_or(volume.class, |_| self.disk(one.from).map(|disk| disk.class));
        let place = siblings.iter().find(|r| r.replica == one.replica);
        let place = place.ok_or_else(|| Misplaced.because("the copy is not there any more"))?;
        let to = self.tables.disks.get(&one.to).ok_or_else(|| Misplaced.because("its target is gone"))?;
        if place.disk != one.from {
            return Err(Misplaced.because("the copy is elsewhere"));
        }
        if siblings.iter().any(|r| r.disk == one.to) {
            return Err(Misplaced.because(format!("disk {} has a copy of the chunk already", one.to)));
        }
        if to.state() != DiskState::InService || to.placed >= self.max_slots(to) {
            return Err(Misplaced.because(format!("disk {} accepts no new copies", one.to)));
        }
        if class.is_some_and(|class| class != to.class) {
            return Err(Misplaced.because(format!("disk {} is of another class", one.to)));
        }
        if self.is_worse(&siblings, place, to.node) {
            return Err(
                Misplaced.because(format!("the copies would be closer to each other with one on disk {}", one.to))
            );
        }
        Ok(())
    }

    /// Where the one more member of this chunk goes that its gateway asks for because of a move; `None`: it does so for
    /// another reason.
    pub(crate) fn due_move(&self, chunk: &Chunk, copies: usize, change: &ReplicaChange) -> Option<PlannedMove> {
        if !change.remove.is_empty() || change.add != 1 || chunk.replicas.len() != copies {
            return None;
        }
        let evacuated = |r: &ReplicaPlace| self.index.evacuate.contains_key(&r.disk);
        if chunk.replicas.iter().any(evacuated) {
            return None;
        }
        chunk.replicas.iter().find_map(|r| self.moves_under_way().find(|one| one.replica == r.replica)).copied()
    }

    /// The target, if it can take the copy now. The node that the old copy is on does not count as taken.
    pub(crate) fn move_target(
        &self,
        one: &PlannedMove,
        taken: &Taken,
        room: &Room<'_>,
    ) -> Result<(NodeId, DiskId), Error> {
        self.check_move(one)?;
        let node =
            self.tables.disks.get(&one.to).map(|d| d.node).ok_or_else(|| Misplaced.because("its target is gone"))?;
        let from = self.tables.disks.get(&one.from).map(|d| d.node);
        let mut nodes = taken.nodes.clone();
        if let Some(from) = from {
            nodes.remove(&from);
        }
        let taken = Taken { nodes, last_resort: BTreeSet::new(), disks: taken.disks.clone(), chunk: taken.chunk };
        if room.takes(node, one.to, &taken) {
            Ok((node, one.to))
        } else {
            Err(Misplaced.because(format!("disk {} cannot take a copy now", one.to)))
        }
    }

    /// Copies to be moved of the volumes that a node serves.
    pub(crate) fn move_intents(&self, node: NodeId) -> Vec<MoveReplica> {
        let served = |volume: &VolumeId| self.index.attached.get(&node).is_some_and(|volumes| volumes.contains(volume));
        let moves = self.moves_under_way().filter(|m| served(&m.volume));
        moves.map(|m| MoveReplica { volume: m.volume, replica: m.replica, index: Some(m.index) }).collect()
    }

    /// Volumes with moves under way.
    pub fn moving_volumes(&self) -> BTreeSet<VolumeId> {
        self.moves_under_way().map(|m| m.volume).collect()
    }

    /// Moves under way: those of the rebalance, those to gateways, and those for changes of class.
    pub fn moves_under_way(&self) -> impl Iterator<Item = &PlannedMove> + Clone {
        self.tables.rebalance.iter().flat_map(|r| r.under_way.values()).chain(self.tables.local_moves.values())
    }

    pub(super) fn touch_servers(&mut self, volumes: BTreeSet<VolumeId>) {
        let nodes: BTreeSet<NodeId> =
            volumes.iter().filter_map(|id| Some(self.tables.volumes.get(id)?.attachment.as_ref()?.node)).collect();
        nodes.into_iter().for_each(|node| self.touch(node));
    }

    pub fn is_rebalancing(&self) -> bool {
        self.tables.rebalance.as_ref().is_some_and(|rebalance| rebalance.state == RebalanceState::Running)
    }

    pub fn rebalance_status(&self) -> RebalanceStatus {
        let Some(rebalance) = &self.tables.rebalance else { return RebalanceStatus::default() };
        RebalanceStatus {
            state: rebalance.state,
            goal: rebalance.goal,
            moves: rebalance.all.moves,
            done: rebalance.done.moves,
            under_way: rebalance.under_way.len() as u64,
            skipped: rebalance.skipped,
            bytes: rebalance.all.bytes,
            done_bytes: rebalance.done.bytes,
            started_ms: Some(rebalance.started_ms),
            ended_ms: rebalance.ended_ms,
            last_skip: rebalance.last_skip.clone(),
        }
    }
}
