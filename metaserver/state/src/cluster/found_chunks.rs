//! Chunks that were allocated in the lost part of the state: see [`crate::cluster::generations`].
//!
//! Replicas record their chunk's index in its volume. After the final reports, a chunk returns to that index with all
//! its reported replicas as members, stale ones included. These contain its last replica set, so a takeover finds every
//! acknowledged write. A chunk for which that is in doubt counts as lost, which holds its volume. If it has enough
//! replicas to be served, it is *unverified*, and returns when an operator accepts the loss.
//!
//! Invariants:
//! - A chunk returns only while its volume cannot be opened.
//! - No replica is deleted, so another recovery can do better when absent disks are back.

use crate::cluster::histories::has_user_head;
use crate::limits::{MAX_COPIES, MAX_EPOCH_LAG, MAX_FOUND_CHUNKS, MAX_NOTED_REPLICAS, MAX_UNKNOWN_VOLUMES};
use crate::machine::{Chunk, FoundReplica, State, UNKNOWN_VOLUMES, Volume, VolumeKey};
use levee_proto::api::{EventKind, HeldReplica, ReplicaPlace, Severity};
use levee_proto::units::counted;
use levee_proto::{ChunkId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Notes a replica of the lost part, while nodes report.
    pub(crate) fn note_found(&mut self, node: NodeId, held: &HeldReplica) {
        let recovery = &mut self.tables.recovery;
        let chunks = recovery.found.entry(held.volume).or_default();
        if chunks.len() >= MAX_FOUND_CHUNKS && !chunks.contains_key(&held.chunk) {
            return recovery.note_lost(held.volume, held.chunk);
        }
        let replicas = chunks.entry(held.chunk).or_default();
        replicas.retain(|other| other.place.disk != held.disk);
        // One more than any set has is enough to reject the chunk.
        if replicas.len() <= usize::from(MAX_COPIES) + 1 {
            let place = ReplicaPlace { replica: held.replica, node, disk: held.disk };
            replicas.push(FoundReplica { place, config: held.config, position: held.position });
        }
        recovery.note_adopted(held);
    }

    /// Notes a volume that was created in the lost part.
    pub(crate) fn note_unknown_volume(&mut self, id: VolumeId) {
        let volumes = &mut self.tables.recovery.unknown_volumes;
        if volumes.len() < MAX_UNKNOWN_VOLUMES {
            volumes.insert(id);
        }
    }

    /// Decides about all chunks that were found, and reports the volumes that the state lacks.
    pub(crate) fn restore_found_chunks(&mut self) {
        let all_reported = self.have_all_disks_reported();
        for (id, chunks) in std::mem::take(&mut self.tables.recovery.found) {
            self.restore_chunks(id, chunks, all_reported);
            if self.has_lost_key(id) {
                let name = self.tables.volumes[&id].name.clone();
                self.note(
                    EventKind::Volume,
                    Severity::Error,
                    name,
                    "cannot be decrypted: its key was lost with the meta servers",
                );
            }
        }
        let outcome = match self.level() >= UNKNOWN_VOLUMES {
            true => ": see `levee meta unknown-volumes`",
            false => " and cannot return: its copies are kept",
        };
        let recovery = &mut self.tables.recovery;
        recovery.found_volumes.retain(|_, found| !found.replicas.is_empty());
        recovery.found_volumes.values_mut().for_each(|found| found.all_reported = all_reported);
        recovery.expected.clear();
        recovery.expected_nodes = None;
        recovery.fenced.clear();
        for id in std::mem::take(&mut recovery.unknown_volumes) {
            let text = format!("the volume with id {id} is newer than the recovered state{outcome}");
            self.note(EventKind::Cluster, Severity::Warning, "cluster", text);
        }
    }

    /// An absent disk may have a newer member of a chunk, or a newer chunk at the same index.
    fn have_all_disks_reported(&self) -> bool {
        let recovery = &self.tables.recovery;
        if recovery.expected_nodes.as_ref().is_some_and(|expected| expected.any_given_up) {
            return false;
        }
        let in_use = self.tables.disks.iter().filter(|(_, disk)| disk.death.is_none()).map(|(id, _)| id);
        !recovery.expected.is_empty() && in_use.chain(&recovery.expected).all(|disk| recovery.covered.contains(disk))
    }

    pub(super) fn restore_chunks(
        &mut self,
        id: VolumeId,
        chunks: BTreeMap<ChunkId, Vec<FoundReplica>>,
        all_reported: bool,
    ) {
        let (mut restored, mut indexes) = (0, BTreeSet::new());
        let has_freed_chunks = self.tables.recovery.freed.contains(&id);
        // A volume with new chunks was undeleted in the lost part. Holding it keeps it from expiring.
        let is_trashed = self.tables.volumes.get(&id).is_some_and(|volume| volume.trashed.is_some());
        let last_served = self.last_served(id, &chunks);
        // Newest first. Ids only grow, and an index is allocated again only after its chunk was dropped.
        for (chunk, replicas) in chunks.into_iter().rev() {
            let (index, is_current) = (agreed_index(&replicas), self.is_current(id, &replicas));
            // An earlier recovery has gone on with an older chunk, whose writes since then must not be dropped.
            let is_given_up =
                |index: u32| !is_current && !indexes.contains(&index) && last_served[&index] > last_adopted(&replicas);
            if index.is_some_and(is_given_up) {
                self.tables.recovery.note_lost(id, chunk);
                continue;
            }
            if index.is_some_and(|index| !indexes.insert(index)) {
                self.tables.recovery.forget_lost(id, chunk);
                self.supersede(chunk, replicas.iter().map(|found| found.place));
                continue;
            }
            let mut candidate = index.zip(self.candidate(id, chunk, &replicas));
            let has_dead_members =
                candidate.as_mut().is_some_and(|(index, new)| self.add_dead_members(id, *index, new));
            match candidate.filter(|(index, new)| self.fits(id, *index, new)) {
                Some((index, new))
                    if all_reported
                        && is_current
                        && !has_dead_members
                        && !is_trashed
                        && is_complete(&self.tables.volumes[&id], &new, has_freed_chunks) =>
                {
                    if new.replicas.len() == usize::from(self.tables.volumes[&id].min_copies) {
                        self.tables.recovery.late.entry(id).or_default().entry(chunk).or_default();
                    }
                    self.put_chunk(id, index, new);
                    restored += 1;
                }
                Some((index, new)) => {
                    self.tables.recovery.unverified.entry(id).or_default().insert(index, new);
                    self.tables.recovery.note_lost(id, chunk);
                }
                None => {
                    if let Some(index) = index {
                        self.offer_newest_pack(id, index, chunk);
                    }
                    self.tables.recovery.note_lost(id, chunk);
                }
            }
        }
        if let Some(volume) = self.tables.volumes.get(&id).filter(|_| restored > 0) {
            let (name, chunks) = (volume.name.clone(), counted(restored, "chunk", "chunks"));
            self.tell(EventKind::Volume, name, format!("has regained {chunks} that the meta servers had lost"));
        }
    }

    /// An operator accepts the loss: what may lack some writes is better than zeros.
    pub(crate) fn restore_unverified_chunks(&mut self, id: VolumeId, name: &str) {
        let Some(chunks) = self.tables.recovery.unverified.remove(&id) else { return };
        let mut restored = 0;
        for (index, chunk) in chunks {
            let chunk = self.on_remaining_disks(id, chunk);
            if self.fits(id, index, &chunk) {
                self.put_chunk(id, index, chunk);
                restored += 1;
            }
        }
        self.trim_reports();
        let text = format!("has regained {} whose data may be outdated", counted(restored, "chunk", "chunks"));
        self.note(EventKind::Volume, Severity::Warning, name, text);
    }

    /// The disks of an unverified pack count as empty, so they may have been removed since it was found.
    fn on_remaining_disks(&mut self, id: VolumeId, mut chunk: Chunk) -> Chunk {
        let Some(mut pack) = chunk.pack.take() else { return chunk };
        pack.fragments.retain(|fragment| self.disk(fragment.disk).is_some());
        chunk.replicas.retain(|place| self.disk(place.disk).is_some());
        match self.volume(id).filter(|_| self.is_readable(&pack)) {
            // Its successor has not been created yet.
            Some(_) if chunk.config.is_first() => self.new_successor(id, *pack),
            Some(_) => Chunk { pack: Some(pack), ..chunk },
            None => chunk,
        }
    }

    /// A takeover adopts all of a volume's chunks. One that is far behind was given up in an earlier recovery, or the
    /// takeover after that recovery was interrupted.
    fn is_current(&self, id: VolumeId, replicas: &[FoundReplica]) -> bool {
        let fence = self.tables.recovery.fenced.get(&id).map_or(0, |epoch| epoch.0);
        fence <= last_adopted(replicas).saturating_add(MAX_EPOCH_LAG)
    }

    /// The highest epoch that any chunk at each of these chunks' indexes has adopted, the state's own included.
    fn last_served(&self, id: VolumeId, chunks: &BTreeMap<ChunkId, Vec<FoundReplica>>) -> BTreeMap<u32, u32> {
        let known = |index: u32| self.tables.recovery.adopted.get(&self.volume(id)?.chunks.get(&index)?.id);
        let mut served = BTreeMap::new();
        for (index, replicas) in chunks.values().filter_map(|replicas| Some((agreed_index(replicas)?, replicas))) {
            let highest = served.entry(index).or_insert_with(|| known(index).map_or(0, |epoch| epoch.0));
            *highest = last_adopted(replicas).max(*highest);
        }
        served
    }

    /// The chunk with these replicas, unless none was ever filled.
    fn candidate(&self, id: VolumeId, chunk: ChunkId, replicas: &[FoundReplica]) -> Option<Chunk> {
        let config = replicas.iter().map(|found| found.config).max()?.next()?;
        let pack = self.found_pack_of(id, chunk).filter(|_| config.is_of_successor());
        (last_adopted(replicas) > 0).then(|| Chunk {
            id: chunk,
            config,
            replicas: replicas.iter().map(|found| found.place).collect(),
            pack,
            quorum: self.quorum_of_found(id, replicas.len()),
        })
    }

    /// For a volume with found chunks: its key was made in the lost part, so another one would turn them into garbage.
    fn has_lost_key(&self, id: VolumeId) -> bool {
        self.level() >= UNKNOWN_VOLUMES
            && self.volume(id).is_some_and(|volume| matches!(volume.key.as_deref(), Some(VolumeKey::Pending)))
    }

    /// Whether the chunk can be served at this index, and is newer than what the state has there.
    pub(super) fn fits(&self, id: VolumeId, index: u32, chunk: &Chunk) -> bool {
        // A deleted volume gets no new chunks, but what its clones need may be packed.
        let can_have_it = |volume: &&Volume| has_user_head(volume) || chunk.pack.is_some();
        let Some(volume) = self.tables.volumes.get(&id).filter(can_have_it) else { return false };
        let is_valid = |place: &ReplicaPlace| {
            (1..=self.tables.last.replica).contains(&place.replica.0)
                && !self.tables.recovery.held.contains(&place.replica)
                && self.tables.disks.get(&place.disk).is_some_and(|disk| disk.node == place.node)
        };
        !self.has_lost_key(id)
            && index < volume.chunk_count()
            && volume.chunks.get(&index).is_none_or(|known| known.id < chunk.id)
            && chunk.places().all(|(_, place)| is_valid(&place))
            && count_nodes(chunk) >= usize::from(self.fewest_members(volume))
            && chunk.replicas.len() <= self.most_recovered_members(volume)
    }

    fn put_chunk(&mut self, id: VolumeId, index: u32, new: Chunk) {
        let (members, chunk) = (new.replicas.len(), new.id);
        let places: Vec<_> = new.places().collect();
        let mut disks: Vec<_> = places.iter().map(|(_, place)| place.disk).collect();
        if new.pack.is_some() {
            self.update_volume(id, |volume| _ = volume.cold.get_or_insert_default());
        }
        let Some(old) = self.tables.volumes.chunks_mut(id).map(|chunks| chunks.insert(index, new)) else { return };
        self.tables.recovery.forget_lost(id, chunk);
        for (chunk, place) in places {
            self.tables.recovery.held.insert(place.replica);
            self.count_copy(place.disk, chunk);
        }
        if let Some(old) = old {
            // These are replicas of the old chunk, and must not become members of the new one.
            self.tables.recovery.newer.retain(|replica| (replica.volume, replica.index) != (id, index));
            for (chunk, place) in old.places() {
                self.uncount_copy(place.disk, chunk);
                disks.push(place.disk);
            }
            self.finish_moves(&old.places().map(|(_, place)| place.replica).collect::<Vec<_>>());
            let left =
                old.places().map(|(_, place)| place).filter(|place| self.tables.recovery.held.contains(&place.replica));
            self.supersede(old.id, left.collect::<Vec<_>>());
        }
        self.refresh_evacuation(disks.iter().copied());
        self.forget_empty_disks(disks);
        self.note_recovered_members(id, members);
    }

    /// A newer chunk has taken the index, so the remaining replicas of this one are no sign of a loss.
    fn supersede(&mut self, chunk: ChunkId, left: impl IntoIterator<Item = ReplicaPlace>) {
        let recovery = &mut self.tables.recovery;
        for place in left {
            recovery.note_unknown(place.replica);
            if recovery.superseded.len() < MAX_NOTED_REPLICAS {
                recovery.superseded.insert(chunk);
            }
        }
    }
}

/// Replicas that were created before the feature `disk-2` record no index; all others must agree.
fn agreed_index(replicas: &[FoundReplica]) -> Option<u32> {
    let mut indexes = replicas.iter().filter_map(|found| found.position).map(|position| position.index);
    let first = indexes.next()?;
    indexes.all(|index| index == first).then_some(first)
}

fn last_adopted(replicas: &[FoundReplica]) -> u32 {
    replicas.iter().filter_map(|found| found.position).map(|position| position.adopted.0).max().unwrap_or(0)
}

fn count_nodes(chunk: &Chunk) -> usize {
    chunk.replicas.iter().map(|place| place.node).collect::<BTreeSet<_>>().len()
}

/// Whether a takeover with these members misses no acknowledged write.
fn is_complete(volume: &Volume, chunk: &Chunk, has_freed_chunks: bool) -> bool {
    let (copies, quorum) = (usize::from(volume.copies), usize::from(volume.min_copies));
    // The others were never created, or are on disks that the state does not know. They are too few to have
    // acknowledged a write alone, and a takeover needs all of a set this small. But so few may also be what a freed
    // chunk has left behind on nodes that were down.
    let is_quorum = chunk.replicas.len() == quorum && copies < 2 * quorum && !has_freed_chunks;
    let lacks_pack = chunk.config.is_of_successor() && chunk.pack.is_none();
    (count_nodes(chunk) >= copies || is_quorum) && !lacks_pack
}
