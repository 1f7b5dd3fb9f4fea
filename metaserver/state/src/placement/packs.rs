//! Replacing a chunk by its pack, and moving single fragments.
//!
//! The volume's gateway reserves fragments, writes and seals them, and commits them. It vouches for their content.
//!
//! Invariants:
//! - A reservation is committed by its own epoch or never. A refused commit drops it, so the refusal is final.
//! - Only a gateway drops a reservation, and not before the chunk is served. *If this state is outdated, the pack may
//!   have been committed. The chunk's nodes reveal that when they register, since the successor is on their disks.*
//! - A commit needs the newest versions. So the successor has no entry below the pack's version, and no pruning that
//!   was reported has missed the pack.
//! - No fragment is committed on a dead disk, since the commit deletes what it replaces.
//! - Fragments follow [the rule for spreading](super::spread), except to restore a lost one.

use crate::error::Error;
use crate::error::ErrorKind::Misplaced;
use crate::limits::MAX_REASON;
use crate::machine::{
    Change, Chunk, PACKS, Placing, Reservation, SHARDS, State, Volume, conflict, fragment_places, invalid,
};
use crate::placement::choose_disks::{MAKE_ROOM, Room, Scope, Taken};
use crate::placement::relocations::Left;
use crate::placement::spread::PackLimit;
use levee_proto::api::{
    ChangePack, ChangedPack, DiskClass, DiskState, EventKind, FEATURE_PACK_1, FragmentInfo, PackCode, PackInfo,
    PackStep, Problem, ReplicaPlace, Severity,
};
use levee_proto::wire::mix;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, ConfigNo, DiskId, NodeId, ReplicaId, Version, VolumeId};
use std::collections::BTreeSet;

impl Change for Placing<ChangePack> {
    type Answer = ChangedPack;
    const LEVEL: u32 = PACKS;
    const BY_GATEWAY: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        match self.request.step {
            PackStep::Begin { code, .. } if !code.is_valid() => Err(invalid(format!("{code} is not a valid code"))),
            PackStep::Commit { fragment_blocks, .. } if fragment_blocks > BLOCKS_PER_CHUNK => {
                Err(invalid(format!("a fragment has at most {BLOCKS_PER_CHUNK} blocks")))
            }
            _ => Ok(()),
        }
    }

    fn weight(&self) -> usize {
        self.lists_weight()
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<ChangedPack, Problem> {
        let (id, _) = state.gateway_volume(&self.name, self.request.epoch)?;
        if !state.features().contains(FEATURE_PACK_1) {
            return Err(conflict(format!("the feature {FEATURE_PACK_1} is not enabled")));
        }
        let scope =
            |class| Scope { alive: &self.alive, full: &self.full, space: self.space.as_ref(), class, reserve: true };
        let mut answer = ChangedPack::default();
        let outcome = match self.request.step {
            PackStep::Begin { index, chunk, code, class } => {
                state.begin_pack(id, index, chunk, code, scope(class)).map(|pack| answer.reserved = Some(pack))
            }
            PackStep::BeginMove { index, pack, fragment, class } => {
                state.begin_move(id, index, (pack, fragment), scope(class)).map(|pack| answer.reserved = Some(pack))
            }
            PackStep::Commit { index, pack, config, number, data_blocks, fragment_blocks } => {
                let outcome = state.commit_pack(id, pack, (config, number), (data_blocks, fragment_blocks));
                state.drop_unread_mirrors(id);
                answer.chunk = state.chunk_infos(id, &[index]).pop();
                outcome
            }
            PackStep::CommitMove { index, replica, keeps_old } => {
                let outcome = state.commit_move(id, replica, keeps_old);
                answer.chunk = state.chunk_infos(id, &[index]).pop();
                outcome
            }
            PackStep::Abort => {
                state.drop_reservation(id);
                Ok(())
            }
            PackStep::EndPass { number } => {
                state.end_pack_pass(id, number, None);
                Ok(())
            }
            PackStep::FailPass { number, ref problem } => {
                let printable = problem.chars().filter(|c| !c.is_control());
                state.end_pack_pass(id, number, Some(printable.take(MAX_REASON).collect()));
                Ok(())
            }
        };
        Ok(ChangedPack { refused: outcome.err().map(|why| why.to_string()), ..answer })
    }
}

impl State {
    fn begin_pack(
        &mut self,
        id: VolumeId,
        index: u32,
        chunk: ChunkId,
        code: PackCode,
        scope: Scope<'_>,
    ) -> Result<PackInfo, Error> {
        self.drop_reservation(id);
        let volume = &self.tables.volumes[&id];
        let found = volume.chunks.get(&index).filter(|found| found.id == chunk).ok_or_else(no_chunk)?;
        if found.pack.is_none() && self.cold_policy(volume).is_none() {
            return Err(Misplaced.because("the volume has no cold policy"));
        }
        // A pack and its successor take two ids. Without gaps, all packs would be in every other shard.
        let gap = if self.level() >= SHARDS { mix(self.tables.last.chunk) % 2 } else { 0 };
        let pack = ChunkId(self.tables.last.chunk + 1 + gap);
        // Only a merge frees what deleted snapshots and discards have left in a pack, so it may use any disk.
        let (none, unlimited) = Default::default();
        let crowded = Scope { full: &none, space: Some(&unlimited), ..scope };
        let others = [crowded, Scope { class: None, ..crowded }].into_iter().filter(|_| found.pack.is_some());
        let limit = self.pack_limit(code, volume.copies, volume.class);
        let first = self.choose_for_pack(pack, &limit, scope);
        let disks = others.fold(first, |disks, scope| disks.or_else(|_| self.choose_for_pack(pack, &limit, scope)));
        let fragments = (0..).zip(disks?).map(|(number, disk)| self.new_fragment(number, disk)).collect();
        let pack = PackInfo { id: pack, code, version: Version(0), data_blocks: 0, fragment_blocks: 0, fragments };
        self.tables.last.chunk = pack.successor().0;
        Ok(self.reserve(id, index, Some(chunk), pack))
    }

    fn choose_for_pack(
        &self,
        pack: ChunkId,
        limit: &PackLimit<'_>,
        scope: Scope<'_>,
    ) -> Result<Vec<(NodeId, DiskId)>, Error> {
        let code = limit.code;
        let (room, mut taken, mut chosen) = (Room::of(self, scope), taken_by(pack, &[]), Vec::new());
        for _ in 0..code.width() {
            let (node, disk) =
                room.pick_fragment(&taken, limit, None).ok_or_else(|| no_room(code, chosen.len(), scope.class))?;
            limit.check(None, node, &taken.nodes)?;
            taken.nodes.insert(node);
            chosen.push((node, disk));
        }
        // Reads go to the data fragments, which would otherwise always be on the emptiest disks.
        chosen.rotate_left((pack.0 / 2 % u64::from(code.width())) as usize);
        Ok(chosen)
    }

    /// Why the cluster could not place a pack even if all its nodes were up.
    pub(crate) fn check_pack_fits(&self, limit: &PackLimit<'_>, class: Option<DiskClass>) -> Result<(), Error> {
        let (alive, full) = (self.node_ids().collect(), BTreeSet::new());
        let space = Some(&Default::default());
        self.choose_for_pack(ChunkId(0), limit, Scope { alive: &alive, full: &full, space, class, reserve: true })?;
        Ok(())
    }

    fn begin_move(
        &mut self,
        id: VolumeId,
        index: u32,
        (pack, number): (ChunkId, u8),
        scope: Scope<'_>,
    ) -> Result<PackInfo, Error> {
        let volume = &self.tables.volumes[&id];
        if volume.cold.as_ref().and_then(|cold| cold.reserved.as_ref()).is_some_and(|one| one.epoch != volume.epoch) {
            // Its chunk is not served, so it may have been committed.
            let abandoned = self.take_reservation(id, |one| one.replaces.is_some());
            self.forget_placed(abandoned.iter().flat_map(|one| fragment_places(&one.pack)));
        }
        self.drop_reservation(id);
        let found = pack_at(&self.tables.volumes[&id], index).filter(|found| found.id == pack);
        let pack = found.filter(|found| number < found.code.width()).ok_or_else(no_chunk)?.clone();
        let old = pack.fragment(number);
        let taken = taken_beside(&pack, number);
        let is_lost = old.is_none_or(|old| self.disk(old.disk).is_none_or(|disk| disk.state() == DiskState::Dead));
        let planned = old.and_then(|old| self.moves_under_way().find(|one| one.replica == old.replica));
        let planned = planned.and_then(|one| Some((self.disk(one.to)?.node, one.to)));
        // A change of class pauses at the warning level, and leaves the reserve to repairs.
        let is_optional = planned.is_none()
            && old.and_then(|old| self.disk(old.disk)).is_some_and(|disk| disk.state() == DiskState::InService);
        let filling = scope.space.iter().flat_map(|space| &space.filling).filter(|_| is_optional);
        let full = scope.full.iter().chain(filling).copied().collect();
        let room = Room::of(self, Scope { full: &full, reserve: !is_optional, ..scope });
        let Volume { copies, class, .. } = self.tables.volumes[&id];
        let (limit, from) = (self.pack_limit(pack.code, copies, class), old.filter(|_| !is_lost).map(|old| old.node));
        let pick = |room: &Room<'_>| room.pick_fragment(&taken, &limit, from);
        let mut place = planned.filter(|(node, disk)| room.takes(*node, *disk, &taken)).or_else(|| pick(&room));
        if is_lost {
            place = place.or_else(|| pick(&Room::of(self, Scope { class: None, ..scope })));
        }
        let (node, disk) = place.ok_or_else(|| no_room(pack.code, taken.nodes.len(), scope.class))?;
        if !is_lost {
            limit.check(from, node, &taken.nodes)?;
        }
        let fragments = vec![self.new_fragment(number, (node, disk))];
        Ok(self.reserve(id, index, None, PackInfo { fragments, ..pack }))
    }

    fn new_fragment(&mut self, number: u8, (node, disk): (NodeId, DiskId)) -> FragmentInfo {
        let class = self.disk(disk).map(|disk| disk.class).unwrap_or_default();
        FragmentInfo { number, replica: self.tables.last.next_replica(), node, disk, class }
    }

    fn reserve(&mut self, id: VolumeId, index: u32, replaces: Option<ChunkId>, pack: PackInfo) -> PackInfo {
        self.count_placed(fragment_places(&pack));
        self.update_volume(id, |volume| {
            let reserved = Reservation { epoch: volume.epoch, index, replaces, pack: pack.clone() };
            volume.cold.get_or_insert_default().reserved = Some(reserved);
        });
        pack
    }

    /// Removes the reservation from the volume, if it is the wanted one. Its fragments still count as placed.
    pub(crate) fn take_reservation(
        &mut self,
        id: VolumeId,
        is_wanted: impl FnOnce(&Reservation) -> bool,
    ) -> Option<Reservation> {
        self.tables.volumes.get(&id)?.cold.as_ref()?.reserved.as_ref().filter(|one| is_wanted(one))?;
        self.update_volume(id, |volume| volume.cold.as_mut()?.reserved.take())?
    }

    fn drop_reservation(&mut self, id: VolumeId) {
        if let Some(reserved) = self.take_reservation(id, |_| true) {
            self.delete_replicas(fragment_places(&reserved.pack).collect());
        }
    }

    fn commit_pack(
        &mut self,
        id: VolumeId,
        pack: ChunkId,
        (config, number): (ConfigNo, u64),
        (data_blocks, fragment_blocks): (u32, u32),
    ) -> Result<(), Error> {
        let reserved = self.take_reservation(id, |one| one.replaces.is_some() && one.pack.id == pack);
        let reserved = reserved.ok_or_else(no_reservation)?;
        let volume = &self.tables.volumes[&id];
        let places = match self.check_alive(&reserved).and_then(|()| replaceable(volume, &reserved, config, number)) {
            Ok(chunk) => chunk.replicas.clone(),
            Err(why) => {
                self.delete_replicas(fragment_places(&reserved.pack).collect());
                return Err(why);
            }
        };
        let pack = PackInfo { version: volume.version, data_blocks, fragment_blocks, ..reserved.pack };
        let class = self.cold_class(volume);
        let successor = self.empty_successor(id, pack, places.into_iter());
        self.count_placed(successor.replicas.iter().map(|place| (successor.id, *place)));
        let old = self.update_volume(id, |volume| {
            let cold = volume.cold.get_or_insert_default();
            (cold.class, cold.problem) = (class, None);
            volume.chunks.insert(reserved.index, successor)
        });
        let left = |old: Chunk| Left { index: reserved.index, chunk: old.id, places: old.places().collect() };
        self.relocate(id, old.flatten().into_iter().map(left).collect());
        Ok(())
    }

    fn check_alive(&self, reserved: &Reservation) -> Result<(), Error> {
        match reserved.pack.fragments.iter().find(|fragment| self.is_on_dead_disk(&fragment.place())) {
            Some(fragment) => Err(Misplaced.because(format!("disk {} has been declared dead", fragment.disk))),
            None => Ok(()),
        }
    }

    /// Places for a successor whose replicas are all lost: live disks of distinct nodes. Those of the volume's class
    /// come first, then those of its fragments.
    fn places_beside(&self, pack: &PackInfo, volume: &Volume) -> Vec<ReplicaPlace> {
        let disks = pack.fragments.iter().map(|fragment| fragment.disk).chain(self.disks().map(|(id, _)| id));
        let mut disks: Vec<DiskId> = disks.collect();
        disks.sort_by_key(|disk| !self.has_class_of(volume, *disk));
        let live =
            disks.into_iter().filter_map(|id| Some((id, self.disk(id).filter(|disk| disk.death.is_none())?.node)));
        let mut nodes = BTreeSet::new();
        let distinct = live.filter(|(_, node)| nodes.insert(*node)).take(volume.copies.into());
        distinct.map(|(disk, node)| ReplicaPlace { replica: ReplicaId(0), node, disk }).collect()
    }

    /// For a pack of this volume that has lost its successor.
    pub(crate) fn new_successor(&mut self, id: VolumeId, pack: PackInfo) -> Chunk {
        let places = self.places_beside(&pack, &self.tables.volumes[&id]);
        self.empty_successor(id, pack, places.into_iter())
    }

    /// A successor with new replicas on the disks of `places`. They are not counted as placed yet.
    fn empty_successor(&mut self, id: VolumeId, pack: PackInfo, places: impl Iterator<Item = ReplicaPlace>) -> Chunk {
        let replicas: Vec<_> =
            places.map(|place| ReplicaPlace { replica: self.tables.last.next_replica(), ..place }).collect();
        // The packed chunk may have had fewer members than a `min_copies` that was raised since.
        let volume = self.volume(id).filter(|_| self.records_quorums());
        let quorum = volume.and_then(|volume| volume.first_quorum(replicas.iter().copied()));
        Chunk {
            id: pack.successor(),
            config: ConfigNo::FIRST_OF_SUCCESSOR,
            replicas,
            pack: Some(Box::new(pack)),
            quorum,
        }
    }

    fn commit_move(&mut self, id: VolumeId, replica: ReplicaId, keeps_old: bool) -> Result<(), Error> {
        let is_move = |one: &Reservation| one.replaces.is_none() && one.pack.fragments[0].replica == replica;
        let reserved = self.take_reservation(id, is_move).ok_or_else(no_reservation)?;
        let (pack, new) = (reserved.pack.id, reserved.pack.fragments[0]);
        self.check_alive(&reserved).inspect_err(|_| self.delete_replicas(vec![(pack, new.place())]))?;
        let is_current = self.volume(id).is_some_and(|volume| volume.epoch == reserved.epoch);
        let chunks = self.tables.volumes.chunks_mut(id).filter(|_| is_current);
        let found = chunks.and_then(|chunks| chunks.get_mut(&reserved.index)?.pack.as_deref_mut());
        let Some(found) = found.filter(|found| found.id == pack) else {
            self.delete_replicas(vec![(pack, new.place())]);
            return Err(no_chunk());
        };
        let old = put_fragment(found, new);
        self.update_volume(id, |volume| volume.cold.as_mut().map(|cold| cold.problem = None));
        if let Some(old) = old {
            self.retire(pack, old.place(), (id, reserved.index), Some(old.number), keeps_old);
            self.doubt_replacements(id, std::iter::once(old.place()));
        }
        let places = old.map(|old| (pack, old.place())).into_iter().collect();
        self.relocate(id, vec![Left { index: reserved.index, chunk: reserved.pack.successor(), places }]);
        Ok(())
    }

    /// A detached volume still awaits a pass after one that has failed.
    fn end_pack_pass(&mut self, id: VolumeId, number: u64, problem: Option<String>) {
        let Some(volume) = self.volume(id).filter(|it| it.history().pack.is_some_and(|due| due <= number)) else {
            return;
        };
        let name = volume.name.clone();
        let is_news = volume.cold.as_ref().and_then(|cold| cold.problem.as_ref()) != problem.as_ref();
        self.update_volume(id, |volume| {
            volume.history_mut().pack = None;
            volume.cold.iter_mut().for_each(|cold| cold.frees_all = false);
            if volume.user().is_none() && problem.is_none() {
                volume.cold.get_or_insert_default().passed = volume.epoch;
            }
            if is_news {
                volume.cold.get_or_insert_default().problem.clone_from(&problem);
            }
        });
        if let Some(why) = problem.filter(|_| is_news) {
            self.note(EventKind::Volume, Severity::Warning, name, format!("is not fully packed: {why}"));
        }
        self.versions_moved(id);
    }
}

/// The chunk that the reserved pack replaces, unless something has changed since the gateway checked.
fn replaceable<'a>(
    volume: &'a Volume,
    reserved: &Reservation,
    config: ConfigNo,
    number: u64,
) -> Result<&'a Chunk, Error> {
    let chunk = volume.chunks.get(&reserved.index).filter(|chunk| Some(chunk.id) == reserved.replaces);
    let chunk = chunk.ok_or_else(no_chunk)?;
    if reserved.epoch != volume.epoch {
        return Err(Misplaced.because("the pack belongs to an earlier epoch"));
    }
    if number != volume.history().number {
        return Err(Misplaced.because("the volume's snapshots or settings have just changed"));
    }
    let nodes: BTreeSet<NodeId> = chunk.replicas.iter().map(|place| place.node).collect();
    if config != chunk.config || nodes.len() < chunk.replicas.len() || nodes.len() > usize::from(volume.copies) {
        return Err(Misplaced.because("the chunk's copies are being moved"));
    }
    Ok(chunk)
}

/// Returns the fragment that had this number.
pub(crate) fn put_fragment(pack: &mut PackInfo, new: FragmentInfo) -> Option<FragmentInfo> {
    match pack.fragments.binary_search_by_key(&new.number, |fragment| fragment.number) {
        Ok(at) => Some(std::mem::replace(&mut pack.fragments[at], new)),
        Err(at) => {
            pack.fragments.insert(at, new);
            None
        }
    }
}

fn pack_at(volume: &Volume, index: u32) -> Option<&PackInfo> {
    volume.chunks.get(&index)?.pack.as_deref()
}

pub(crate) fn taken_by(pack: ChunkId, fragments: &[FragmentInfo]) -> Taken {
    let (nodes, disks) = fragments.iter().map(|fragment| (fragment.node, fragment.disk)).unzip();
    Taken { nodes, last_resort: BTreeSet::new(), disks, chunk: pack }
}

/// Where a new fragment with this number may not go. It may share a node with the one that it replaces.
pub(crate) fn taken_beside(pack: &PackInfo, number: u8) -> Taken {
    let mut taken = taken_by(pack.id, &pack.fragments);
    taken.nodes.retain(|node| pack.fragments.iter().any(|other| other.node == *node && other.number != number));
    taken
}

fn no_chunk() -> Error {
    Misplaced.because("the chunk has been replaced or freed")
}

fn no_reservation() -> Error {
    Misplaced.because("these fragments are not reserved")
}

fn no_room(code: PackCode, found: usize, class: Option<DiskClass>) -> Error {
    let disk = class.map_or("a disk".into(), |class| format!("a disk of class {}", class.name()));
    Misplaced.because(format!(
        "{code} needs {} live nodes that have {disk} in service with room, and {found} were found: add nodes or \
         disks, {MAKE_ROOM}",
        code.width()
    ))
}
