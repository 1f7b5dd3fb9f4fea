//! Replicas that were replaced while their disks were dead, or before their replacements were complete.
//!
//! Such a disk may return, even before the replacement is committed, and then has blocks that the repair could not read
//! elsewhere. So its replicas are *retired*: they are on its delete list, but its node is not told. They count for no
//! quorum.
//!
//! Invariant: a retired replica is deleted only when the gateway releases it, its chunk or pack is gone, or an operator
//! removes its disk by force.

use crate::limits::MAX_COPIES;
use crate::machine::{Chunk, Retired, State};
use crate::placement::quorums::ALL_MUST_RESPOND;
use levee_probe::mutant;
use levee_proto::api::{ReplicaChange, ReplicaPlace};
use levee_proto::{ChunkId, DiskId, VolumeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl State {
    /// To be called just before a replaced replica is put on its delete list. `at`: its volume and index.
    /// `is_early`: its replacement is not complete.
    pub(crate) fn retire(
        &mut self,
        chunk: ChunkId,
        place: ReplicaPlace,
        at: (VolumeId, u32),
        fragment: Option<u8>,
        is_early: bool,
    ) {
        let is_off = match fragment {
            Some(_) => mutant!("a replaced fragment is deleted at once"),
            None => mutant!("a replaced copy is deleted at once"),
        };
        if self.records_findings()
            && !is_off
            && let Some(disk) = self.tables.disks.get_mut(&place.disk).filter(|it| !it.removed)
            && (is_early || disk.death.is_some())
        {
            disk.retired.insert(chunk, Retired { replica: place.replica, volume: at.0, index: at.1, fragment });
        }
    }

    /// A removed disk retires nothing, so only a later report of the gateway shows whether these replicas'
    /// replacements are complete.
    pub(crate) fn doubt_replacements(&mut self, id: VolumeId, mut replaced: impl Iterator<Item = ReplicaPlace>) {
        if replaced.any(|place| self.disk(place.disk).is_some_and(|disk| disk.removed))
            && let Some(doubt) = self.tables.doubts.get_mut(&id)
        {
            doubt.serial += 1;
            doubt.replaced = doubt.serial;
            self.versions_moved(id);
        }
    }

    /// What a change releases. The repetition of the change that has retired a replica has an older config number.
    pub(crate) fn released_by(&self, chunk: &Chunk, change: &ReplicaChange) -> Vec<(DiskId, ChunkId)> {
        let named = self.retired_of(chunk).filter(|(_, retired)| change.remove.contains(&retired.place.replica));
        named.filter(|_| change.config == chunk.config).map(|(id, retired)| (retired.place.disk, id)).collect()
    }

    /// The retired copies that a salvage merges with the members, the newest first.
    pub(crate) fn salvageable(&self, chunk: &Chunk) -> Vec<ReplicaPlace> {
        let mut copies: Vec<_> = self.returned_copies(chunk).filter(|_| self.records_quorums()).collect();
        copies.sort_by_key(|place| Reverse(place.replica));
        copies.truncate((usize::from(MAX_COPIES) + 1).saturating_sub(chunk.replicas.len()));
        copies
    }

    fn returned_copies<'a>(&'a self, chunk: &'a Chunk) -> impl Iterator<Item = ReplicaPlace> + 'a {
        let copies = self.retired_of(chunk).filter(|(id, _)| *id == chunk.id).map(|(_, retired)| retired.place);
        copies.filter(|place| !self.is_on_dead_disk(place))
    }

    /// For a salvage: makes the retired copies whose disks have returned members again. The source of their
    /// replacements may have died before those were filled. Any one of them may be the only copy with a write, and none
    /// can speak for the others.
    pub(crate) fn reinstate_retired(&mut self, chunk: &mut Chunk, has_room_for_one: bool) {
        let mut places = self.salvageable(chunk);
        if !self.records_quorums() {
            places.extend(self.returned_copies(chunk).min_by_key(|place| place.replica).filter(|_| has_room_for_one));
        }
        let Some(config) = chunk.config.next().filter(|_| !places.is_empty()) else { return };
        for place in places {
            self.forget_earlier_deletes(place.disk, chunk.id);
            self.count_placed(std::iter::once((chunk.id, place)));
            chunk.replicas.push(place);
        }
        (chunk.config, chunk.quorum) = (config, self.records_quorums().then_some(ALL_MUST_RESPOND));
    }

    /// Lets the nodes delete these replicas, if they are retired.
    pub(crate) fn release_retired(&mut self, replicas: impl IntoIterator<Item = (DiskId, ChunkId)>) {
        let mut disks = BTreeSet::new();
        for (id, chunk) in replicas {
            if self.tables.disks.get_mut(&id).is_some_and(|disk| disk.retired.remove(&chunk).is_some()) {
                disks.insert(id);
            }
        }
        disks.iter().for_each(|id| self.touch(self.tables.disks[id].node));
        self.refresh_evacuation(disks);
    }

    /// Releases the retired replicas of those chunks and packs that no longer exist.
    pub(crate) fn release_orphans(&mut self, chunks: impl Iterator<Item = ChunkId>) {
        let pairs = chunks.flat_map(|chunk| self.index.retiring.iter().map(move |disk| (*disk, chunk)));
        let is_orphan = |(disk, chunk): &(DiskId, ChunkId)| {
            self.tables.disks[disk].retired.get(chunk).is_some_and(|retired| !self.is_in_use(*chunk, retired))
        };
        self.release_retired(pairs.filter(is_orphan).collect::<Vec<_>>());
    }
}
