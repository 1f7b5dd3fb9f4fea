//! Packs that were committed, and fragments that were moved, in the lost part of the state.
//!
//! A fragment's config number names its role, and a successor's says that it has a pack, whose id precedes its own.
//! Daemons report only sealed, undamaged fragments. Any of them is valid for ever, since packs do not change.
//!
//! Invariants:
//! - A successor never returns without its pack, unless an operator accepts the loss.
//! - No fragment is deleted, not even a reserved one: its commit may have been lost.

use crate::limits::MAX_FOUND_CHUNKS;
use crate::machine::{Chunk, FoundPack, NEWEST_PACKS, State, Volume, fragment_places};
use crate::placement::packs::put_fragment;
use levee_probe::mutant;
use levee_proto::api::{FragmentInfo, FragmentRole, HeldReplica, PackInfo, ReplicaPlace};
use levee_proto::{ChunkId, NodeId, ReplicaId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// At the start of a generation. The ids of reserved packs count as part of the lost part.
    pub(crate) fn forget_reservation(&mut self, id: VolumeId) {
        let Some(reserved) = self.take_reservation(id, |_| true) else { return };
        if reserved.replaces.is_some() {
            self.tables.recovery.gaps.push((reserved.pack.id.0, reserved.pack.successor().0));
        }
        self.forget_placed(fragment_places(&reserved.pack));
    }

    /// Notes the fragments of one volume on one node.
    pub(crate) fn note_fragments(&mut self, node: NodeId, id: VolumeId, held: &[HeldReplica]) {
        if held.is_empty() {
            return;
        }
        let places = self.volume(id).into_iter().flat_map(|volume| volume.places());
        let known: BTreeSet<ReplicaId> = places.map(|(_, place)| place.replica).collect();
        for one in held {
            let Some((role, disk)) = FragmentRole::of(one.config).zip(self.tables.disks.get(&one.disk)) else {
                continue;
            };
            let is_deleted = disk.deletes.iter().any(|deleted| deleted.replica == one.replica);
            let fragment =
                FragmentInfo { number: role.number, replica: one.replica, node, disk: one.disk, class: disk.class };
            let (has_volume, recovery) = (self.volume(id).is_some(), &mut self.tables.recovery);
            if known.contains(&one.replica) {
                let is_needed = recovery.waiting || recovery.vanished.contains_key(&id);
                recovery.held.extend(is_needed.then_some(one.replica));
            } else if recovery.waiting && has_volume && !is_deleted {
                self.note_found_fragment(one, role, fragment);
            } else if !is_deleted {
                recovery.note_unknown(one.replica);
            }
        }
    }

    pub(super) fn note_found_fragment(&mut self, held: &HeldReplica, role: FragmentRole, fragment: FragmentInfo) {
        let recovery = &mut self.tables.recovery;
        let packs = recovery.packs.entry(held.volume).or_default();
        if packs.len() >= MAX_FOUND_CHUNKS && !packs.contains_key(&held.chunk) {
            return recovery.note_lost(held.volume, held.chunk);
        }
        let (id, code, version) = (held.chunk, role.code, held.version);
        let empty = || PackInfo { id, code, version, data_blocks: 0, fragment_blocks: 0, fragments: vec![] };
        let found = packs.entry(id).or_insert_with(|| FoundPack { index: None, pack: empty() });
        found.index = found.index.or(held.position.map(|position| position.index));
        let is_other = |other: &FragmentInfo| other.disk == fragment.disk && other.replica != fragment.replica;
        let fits = found.pack.code == code && !found.pack.fragments.iter().any(is_other);
        let spare = if fits { put_fragment(&mut found.pack, fragment) } else { Some(fragment) };
        if let Some(spare) = spare.filter(|spare| !fits || spare.replica != fragment.replica) {
            recovery.note_unknown(spare.replica);
        }
        recovery.note_adopted(held);
    }

    /// The pack of a successor that was found, if enough of its fragments were reported to read it.
    pub(crate) fn found_pack_of(&self, id: VolumeId, successor: ChunkId) -> Option<Box<PackInfo>> {
        let found = self.tables.recovery.packs.get(&id)?.get(&ChunkId(successor.0.checked_sub(1)?))?;
        Some(Box::new(found.pack.clone())).filter(|pack| self.is_readable(pack))
    }

    pub(crate) fn is_readable(&self, pack: &PackInfo) -> bool {
        pack.fragments.len() >= usize::from(pack.code.data) && pack.successor().0 <= self.tables.last.chunk
    }

    /// A successor was created on the disks of the chunk that it replaced. If too few of its replicas are left to serve
    /// it, it gets members on the dead ones among these disks, so that a salvage can keep the others and the pack.
    pub(crate) fn add_dead_members(&mut self, id: VolumeId, index: u32, successor: &mut Chunk) -> bool {
        let nodes: BTreeSet<NodeId> = successor.replicas.iter().map(|place| place.node).collect();
        let is_short = |volume: &&Volume| successor.pack.is_some() && nodes.len() < usize::from(volume.min_copies);
        let replaced = self.volume(id).filter(is_short).and_then(|volume| volume.chunks.get(&index));
        let places = replaced.into_iter().flat_map(|chunk| &chunk.replicas).copied();
        let dead: Vec<_> = places.filter(|place| self.is_on_dead_disk(place) && !nodes.contains(&place.node)).collect();
        let members = dead.iter().map(|place| ReplicaPlace { replica: self.tables.last.next_replica(), ..*place });
        successor.replicas.extend(members);
        !dead.is_empty()
    }

    /// `newest` was found at this index, and cannot be served. It shows that the state's chunk was replaced, even if
    /// the disks have not deleted that yet. So its own pack, or one that was made of it, has the most recent data.
    pub(crate) fn offer_newest_pack(&mut self, id: VolumeId, index: u32, newest: ChunkId) {
        if self.level() < NEWEST_PACKS || mutant!("a replaced chunk is preferred to a pack") {
            return;
        }
        let found = self.tables.recovery.packs.get(&id).into_iter().flat_map(BTreeMap::values);
        let mut packs = found.filter(|found| found.index == Some(index)).map(|found| &found.pack);
        let pack = packs.rfind(|pack| pack.successor() >= newest && self.is_readable(pack));
        let Some(pack) = pack.filter(|_| self.volume(id).is_some()).cloned() else { return };
        let successor = self.new_successor(id, pack);
        if self.fits(id, index, &successor) {
            self.tables.recovery.unverified.entry(id).or_default().insert(index, successor);
        }
    }

    /// Decides about the fragments that have not returned with a successor.
    pub(crate) fn restore_found_fragments(&mut self) {
        for (id, packs) in std::mem::take(&mut self.tables.recovery.packs) {
            let chunks = self.volume(id).into_iter().flat_map(|volume| &volume.chunks);
            let known: BTreeMap<ChunkId, u32> =
                chunks.filter_map(|(index, chunk)| Some((chunk.pack.as_ref()?.id, *index))).collect();
            for FoundPack { index, mut pack } in packs.into_values() {
                pack.fragments.retain(|fragment| self.disk(fragment.disk).is_some());
                match known.get(&pack.id) {
                    Some(index) => pack.fragments.iter().for_each(|one| self.adopt_fragment(id, *index, *one)),
                    None => self.keep_orphan(id, index, pack),
                }
            }
        }
        self.tables.recovery.adopted.clear();
        self.tables.recovery.unknown_epochs.clear();
    }

    /// The fragment replaces those of its number, and on its disk, unless they were reported too.
    fn adopt_fragment(&mut self, id: VolumeId, index: u32, new: FragmentInfo) {
        let (recovery, chunks) = (&mut self.tables.recovery, self.tables.volumes.chunks_mut(id));
        let Some(pack) = chunks.and_then(|chunks| chunks.get_mut(&index)?.pack.as_deref_mut()) else { return };
        let conflicts = |other: &FragmentInfo| other.number == new.number || other.disk == new.disk;
        if pack.fragments.contains(&new) {
            return;
        }
        if pack.fragments.iter().any(|other| conflicts(other) && recovery.held.contains(&other.replica)) {
            return recovery.note_unknown(new.replica);
        }
        let chunk = pack.id;
        let old: Vec<_> = pack.fragments.extract_if(.., |other| conflicts(other)).map(|f| (chunk, f.place())).collect();
        put_fragment(pack, new);
        recovery.held.insert(new.replica);
        self.forget_earlier_deletes(new.disk, chunk);
        self.count_placed([(chunk, new.place())].into_iter());
        self.forget_placed(old.into_iter());
    }

    /// A pack without a successor was not committed, unless the chunk that it was to replace is gone. Then its gateway
    /// died before it created the successor, or the chunk was freed later; an operator decides. With too few
    /// fragments it cannot return, and blocks the volume all the same.
    fn keep_orphan(&mut self, id: VolumeId, index: Option<u32>, pack: PackInfo) {
        let Some(volume) = self.volume(id) else { return };
        let unverified = self.tables.recovery.unverified.get(&id);
        // A gateway packs only a chunk that has adopted its epoch. So one with an older epoch was replaced by an
        // earlier recovery, which kept its replicas.
        let adopted = |id: ChunkId| self.tables.recovery.known_epoch(id);
        let is_outdated = |chunk: &Chunk| adopted(chunk.id).is_some_and(|epoch| Some(epoch) < adopted(pack.id));
        let is_needed = |index: &u32| {
            let is_in_place = |chunk: &Chunk| {
                !self.seems_deleted(volume, chunk)
                    && !chunk.replicas.iter().all(|place| self.is_on_dead_disk(place))
                    && !is_outdated(chunk)
            };
            // It has all that the pack has, and perhaps later writes. The successors that are made here are first.
            let is_whole = |chunk: &Chunk| {
                !chunk.config.is_first()
                    && chunk.config.is_of_successor() == chunk.pack.is_some()
                    && !is_outdated(chunk)
            };
            !volume.chunks.get(index).is_some_and(|chunk| chunk.id > pack.id || is_in_place(chunk))
                && !unverified
                    .and_then(|chunks| chunks.get(index))
                    .is_some_and(|chunk| chunk.id > pack.id || is_whole(chunk))
                && pack.id.0 > self.tables.recovery.settled(id).last_chunk
        };
        let index = index.filter(is_needed);
        if index.is_some() {
            self.tables.recovery.note_lost(id, pack.successor());
        }
        let Some(index) = index.filter(|_| self.is_readable(&pack)) else {
            return pack.fragments.iter().for_each(|fragment| self.tables.recovery.note_unknown(fragment.replica));
        };

        let successor = self.new_successor(id, pack);
        self.tables.recovery.unverified.entry(id).or_default().insert(index, successor);
    }
}
