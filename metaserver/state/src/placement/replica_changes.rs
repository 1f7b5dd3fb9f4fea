//! Changes of chunks' replica sets.
//!
//! The volume's gateway asks, and vouches that every member that stays holds every acknowledged write; what
//! is decided here is whether the change is still about the present set, and where newcomers go. Epochs and
//! config numbers order it with takeovers: after the next `open` this gateway's changes are refused, so the
//! map that `open` answers is final.
//!
//! A chunk has `copies` members, fewer if it began so (`placement`), or one more while a member is moved: first the
//! newcomer joins, and when it is whole the other leaves. A newcomer goes to a live node without a member that stays.
//! Where there is none, or none as good for the spread, it may go to another disk of a node all of whose members are on
//! dead or draining disks, so that a disk can be replaced in a cluster with no more nodes than copies. After `copies`
//! was lowered, a chunk may have several members too many, and gets no newcomer until they have left.
//!
//! A change in which all members leave and none comes frees the chunk: its gateway says that it holds no data, and
//! writes nothing to it any more. A chunk that is gone is not mentioned in the answer; asking again is no error. Chunks
//! of clones stay: what a clone has discarded would show what its parent has there.

use crate::error::Error;
use crate::error::ErrorKind::Misplaced;
use crate::limits::{MAX_CHANGES, MAX_COPIES};
use crate::machine::{Change, Chunk, OVERCOMMIT, Placing, RELEASE_0_5, SPREAD, State, invalid, not_found};
use crate::placement::choose_disks::{MAKE_ROOM, Room, Scope, Taken};
use crate::placement::relocations::Left;
use levee_proto::api::{ChangeReplicas, ChangedReplicas, DiskState, Problem, ReplicaChange, ReplicaPlace, WriteQuorum};
use levee_proto::{ConfigNo, DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// What a change comes to.
struct Plan {
    index: u32,
    config: ConfigNo,
    keep: Vec<ReplicaPlace>,
    leave: Vec<ReplicaPlace>,
    join: Vec<(NodeId, DiskId)>,
    quorum: Option<WriteQuorum>,
}

/// Each change by itself: made, refused, or about a set that is no more.
impl Change for Placing<ChangeReplicas> {
    type Answer = ChangedReplicas;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        let r = &self.request;
        if r.changes.len() > MAX_CHANGES {
            return Err(invalid(format!("{} changes asked for: at most {MAX_CHANGES} are allowed", r.changes.len())));
        }
        let indexes: BTreeSet<u32> = r.changes.iter().map(|c| c.index).collect();
        if indexes.len() < r.changes.len() {
            return Err(invalid("a chunk is to be changed twice: name each one once"));
        }
        let most = usize::from(MAX_COPIES) + 1;
        match r.changes.iter().find(|c| c.remove.len() > most || usize::from(c.add) > most) {
            Some(c) => Err(invalid(format!(
                "chunk {}: {} members to remove and {} to add: at most {most} are allowed",
                c.index,
                c.remove.len(),
                c.add
            ))),
            None => Ok(()),
        }
    }

    fn weight(&self) -> usize {
        let removed: usize = self.request.changes.iter().map(|c| c.remove.len()).sum();
        self.request.changes.len() * 64 + removed * 20 + self.lists_weight()
    }

    fn level(&self) -> u32 {
        let changes_a_quorum = self.request.changes.iter().any(|change| change.quorum.is_some());
        if changes_a_quorum { RELEASE_0_5 } else { self.needed_level() }
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<ChangedReplicas, Problem> {
        let Placing { name, request, alive, full, space } = self;
        let (id, volume) = state.gateway_volume(name, request.epoch)?;
        let is_there = |c: &&ReplicaChange| volume.chunks.contains_key(&c.index);
        if let Some(none) = request.changes.iter().find(|c| !is_there(c) && c.add > 0) {
            return Err(not_found(format!("volume '{name}' has no chunk {}: it cannot be changed", none.index)));
        }
        let mut room =
            Room::of(state, Scope { alive, full, space: space.as_ref(), class: volume.class, reserve: true });
        let mut plans = Vec::with_capacity(request.changes.len());
        let (mut refusals, mut released) = (Vec::new(), Vec::new());
        let present = request.changes.iter().filter(is_there);
        // A clone's chunk without data may hide what its parent has there.
        let may_be_freed = volume.parent.is_none();
        let (freed, changes): (Vec<_>, Vec<_>) =
            present.partition(|c| may_be_freed && is_free(&volume.chunks[&c.index], c));
        let freed: Vec<u32> = freed.into_iter().map(|c| c.index).collect();
        for change in changes.into_iter().filter(|c| volume.chunks[&c.index].config == c.config) {
            let retired = state.released_by(&volume.chunks[&change.index], change);
            if !retired.is_empty() {
                released.extend(retired);
                continue;
            }
            match state.plan(id, change, &mut room) {
                Ok(plan) => plans.push(plan),
                Err(why) => refusals.push(format!("chunk {}: {why}", change.index)),
            }
        }
        let changed: Vec<u32> =
            plans.iter().filter(|plan| plan.leave.len() + plan.join.len() > 0).map(|plan| plan.index).collect();
        state.release_retired(released);
        state.carry_out(id, plans);
        state.give_up_overtaken_moves(id, &changed);
        state.free_chunks(id, &freed);
        let indexes: Vec<u32> = request.changes.iter().map(|c| c.index).collect();
        Ok(ChangedReplicas { chunks: state.chunk_infos(id, &indexes), refused: one_line(&refusals) })
    }
}

impl State {
    /// Chunks that hold no data any more, as their gateway says, cease to be.
    fn free_chunks(&mut self, id: VolumeId, indexes: &[u32]) {
        let Some(chunks) = self.tables.volumes.chunks_mut(id) else { return };
        let free = |&index: &u32| {
            let chunk = chunks.remove(&index)?;
            Some(Left { index, chunk: chunk.id, places: chunk.places().collect() })
        };
        let freed = indexes.iter().filter_map(free).collect();
        self.relocate(id, freed);
    }

    fn plan(&self, id: VolumeId, change: &ReplicaChange, room: &mut Room<'_>) -> Result<Plan, Error> {
        let volume = &self.tables.volumes[&id];
        let chunk = &volume.chunks[&change.index];
        let config = chunk
            .config
            .next()
            .ok_or_else(|| Misplaced.because("its config numbers are used up: copy the volume to a new one"))?;
        let (leave, keep) = split(chunk, change)?;
        let quorum = self.quorum_after((volume, chunk), change, &keep);
        if change.quorum.is_some() {
            return Ok(Plan { index: change.index, config, keep, leave, join: Vec::new(), quorum: quorum? });
        }
        let (members, copies) = (keep.len() + usize::from(change.add), usize::from(volume.copies));
        let is_short = members < copies && members <= chunk.replicas.len();
        if is_short || (members > copies + 1 && change.add > 0) {
            return Err(Misplaced.because(format!(
                "it would have {members} members; the volume has {copies} copies, one more at most"
            )));
        }
        if change.add == 0 && members == copies {
            self.check_spread(&keep, &leave)?;
        }
        let (quorum, mut taken) = (quorum?, self.taken(chunk, &keep));
        let due = self.due_move(chunk, copies, change);
        let is_growth =
            volume.storage_change.is_some() && leave.is_empty() && keep.len() < copies && self.is_in_service(chunk);
        let mut join = Vec::new();
        for _ in 0..change.add {
            let (node, disk) = match &due {
                Some(one) => self.move_target(one, &taken, room)?,
                None if is_growth => {
                    room.pick(&taken).filter(|(_, disk)| !room.is_filling(*disk)).ok_or_else(paused)?
                }
                None => room.pick(&taken).ok_or_else(no_place)?,
            };
            taken.nodes.insert(node);
            taken.last_resort.remove(&node);
            taken.disks.insert(disk);
            join.push((node, disk));
        }
        join.iter().for_each(|(node, disk)| room.take_place(*node, *disk, chunk.id));
        Ok(Plan { index: change.index, config, keep, leave, join, quorum })
    }

    fn disk_state(&self, disk: DiskId) -> DiskState {
        self.tables.disks.get(&disk).map(|d| d.state()).unwrap_or_default()
    }

    /// When a set shrinks for no other reason, it is one of two members on one node that has to leave.
    fn check_spread(&self, keep: &[ReplicaPlace], leave: &[ReplicaPlace]) -> Result<(), Error> {
        let nodes: BTreeSet<NodeId> = keep.iter().map(|r| r.node).collect();
        let is_moved = |r: &ReplicaPlace| self.moves_under_way().any(|one| one.replica == r.replica);
        let has_reason = leave.iter().any(|r| self.disk_state(r.disk) != DiskState::InService || is_moved(r));
        // After `copies` was raised during moves, several nodes may have two.
        let keeps_nodes = self.level() >= SPREAD && leave.iter().all(|r| nodes.contains(&r.node));
        if nodes.len() == keep.len() || has_reason || keeps_nodes {
            return Ok(());
        }
        Err(Misplaced.because("two of the members that stay are on one node: one of those is to be removed instead"))
    }

    fn taken(&self, chunk: &Chunk, keep: &[ReplicaPlace]) -> Taken {
        let nodes: BTreeSet<NodeId> = keep.iter().map(|r| r.node).collect();
        let is_leaving = |r: &ReplicaPlace| match self.disk_state(r.disk) {
            DiskState::Draining => true,
            // It stays until a newcomer is filled, if another member is behind on a full disk.
            DiskState::Dead => self.level() >= OVERCOMMIT,
            DiskState::InService => false,
        };
        let drained = |node: &NodeId| keep.iter().filter(|r| r.node == *node).all(is_leaving);
        let last_resort = nodes.iter().copied().filter(drained).collect();
        Taken { nodes, last_resort, disks: chunk.replicas.iter().map(|r| r.disk).collect(), chunk: chunk.id }
    }

    fn carry_out(&mut self, id: VolumeId, plans: Vec<Plan>) {
        for plan in &plans {
            let chunk = self.tables.volumes[&id].chunks[&plan.index].id;
            plan.leave
                .iter()
                .for_each(|place| self.retire(chunk, *place, (id, plan.index), None, !plan.join.is_empty()));
        }
        self.doubt_replacements(id, plans.iter().flat_map(|plan| plan.leave.iter().copied()));
        let (mut gone, mut joined) = (Vec::new(), Vec::new());
        let tables = &mut self.tables;
        let Some(chunks) = tables.volumes.chunks_mut(id) else { return };
        for plan in plans {
            let Some(chunk) = chunks.get_mut(&plan.index) else { continue };
            (chunk.config, chunk.quorum) = (plan.config, plan.quorum);
            chunk.replicas = plan.keep;
            if plan.leave.is_empty() && plan.join.is_empty() {
                continue;
            }
            let places = plan.leave.into_iter().map(|place| (chunk.id, place)).collect();
            gone.push(Left { index: plan.index, chunk: chunk.id, places });
            for (node, disk) in plan.join {
                joined.push((disk, chunk.id));
                chunk.replicas.push(ReplicaPlace { replica: tables.last.next_replica(), node, disk });
            }
        }
        joined.into_iter().for_each(|(disk, chunk)| self.count_copy(disk, chunk));
        self.relocate(id, gone);
    }
}

/// Whether the whole chunk, as it is, is given back. Replica ids tell it from a later one at the same place.
fn is_free(chunk: &Chunk, change: &ReplicaChange) -> bool {
    let all: BTreeSet<_> = chunk.replicas.iter().map(|r| r.replica).collect();
    // The tombstones of a successor hide its pack.
    chunk.pack.is_none()
        && change.add == 0
        && change.config == chunk.config
        && all.iter().eq(&change.remove.iter().copied().collect::<BTreeSet<_>>())
}

/// Those that leave and those that stay.
fn split(chunk: &Chunk, change: &ReplicaChange) -> Result<(Vec<ReplicaPlace>, Vec<ReplicaPlace>), Error> {
    if change.remove.is_empty() && change.add == 0 && change.quorum.is_none() {
        return Err(Misplaced.because("nothing was asked for"));
    }
    let members: BTreeMap<_, _> = chunk.replicas.iter().map(|r| (r.replica, *r)).collect();
    if let Some(stranger) = change.remove.iter().find(|r| !members.contains_key(r)) {
        return Err(Misplaced.because(format!("replica {stranger} is not a member, so it cannot be removed")));
    }
    let (leave, keep): (Vec<_>, Vec<_>) = chunk.replicas.iter().partition(|r| change.remove.contains(&r.replica));
    if keep.is_empty() {
        return Err(Misplaced.because("all members would leave, and what is written with them"));
    }
    Ok((leave, keep))
}

fn no_place() -> Error {
    Misplaced.because(format!(
        "no live node without a copy of it has a disk in service with room: add nodes or disks, {MAKE_ROOM}"
    ))
}

/// Further copies leave the remaining space to guests and repairs. The text lacks [`MAKE_ROOM`], which would make the
/// leader purge the trash.
fn paused() -> Error {
    Misplaced.because("its further copies wait for disks with room below the warning level")
}

/// The first refusal, and how many more there are.
fn one_line(refusals: &[String]) -> Option<String> {
    match refusals {
        [] => None,
        [one] => Some(one.clone()),
        [first, rest @ ..] => Some(format!("{first} (and {} more chunks)", rest.len())),
    }
}
