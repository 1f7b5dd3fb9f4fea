//! Chunks of a recovered state that have no filled replica, usually because the lost part has freed them.
//!
//! A takeover of any replica set but the first waits for a filled member, so such a chunk would never be served. It is
//! dropped, or *restarted*: its members become a first set again, which is served with whatever they hold.
//!
//! Invariants:
//! - A chunk is dropped only if reports cover all its disks, and none has a replica or fragment of it.
//! - A restart needs an operator's consent, since a member that was not reported may hold data.
//! - The chunks of a held volume do not change, and no replica is deleted.

use crate::limits::MAX_NOTED_REPLICAS;
use crate::machine::{Chunk, State, Volume};
use levee_proto::api::{EventKind, HoldReason, ReplicaPlace};
use levee_proto::units::counted;
use levee_proto::{ConfigNo, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Drop,
    Restart,
}

impl State {
    /// Runs once all nodes have reported.
    pub(super) fn find_vanished_chunks(&mut self) {
        let of_volume = |volume: &Volume| -> BTreeMap<_, _> {
            let chunks = volume.chunks.iter().filter(|(_, chunk)| !self.has_filled_member(chunk));
            chunks.map(|(index, chunk)| (*index, (chunk.id, chunk.config))).collect()
        };
        let all = self.tables.volumes.iter().map(|(id, volume)| (*id, of_volume(volume)));
        self.tables.recovery.vanished = all.filter(|(_, chunks)| !chunks.is_empty()).collect();
        self.resolve_vanished_chunks();
    }

    /// Those of the noted chunks that still have the same set, and no filled member.
    fn vanished_chunks(&self, id: VolumeId) -> impl Iterator<Item = (u32, &Chunk)> {
        self.tables.recovery.vanished.get(&id).into_iter().flatten().filter_map(move |(index, set)| {
            let chunk = self.volume(id)?.chunks.get(index)?;
            ((chunk.id, chunk.config) == *set && !self.has_filled_member(chunk)).then_some((*index, chunk))
        })
    }

    fn has_filled_member(&self, chunk: &Chunk) -> bool {
        let recovery = &self.tables.recovery;
        let mut members = chunk.replicas.iter().map(|place| &place.replica);
        members.any(|replica| recovery.held.contains(replica) && !recovery.unfilled.contains(replica))
    }

    /// Makes the chunks servable or holds their volumes, as far as the reports allow.
    pub(crate) fn resolve_vanished_chunks(&mut self) {
        for id in self.tables.recovery.vanished.keys().copied().collect::<Vec<_>>() {
            let Some(volume) = self.volume(id) else { continue };
            let with_remedy = |(index, chunk)| Some((index, self.remedy(volume, chunk)?));
            let remedies: Vec<_> = self.vanished_chunks(id).filter_map(with_remedy).collect();
            match (self.doubt_remedies(id, volume, &remedies), volume.history().mirror) {
                (Some(_), Some(snapshot)) => self.drop_mirrors(snapshot),
                (Some(reason), None) => self.hold(id, reason),
                (None, _) => {}
            }
            if self.volume(id).is_none() || self.held_volume(id).is_some() {
                continue;
            }
            self.apply_remedies(id, &remedies);
            // A gateway creates the replicas of a first set, so the reports of those are outdated from now on.
            let left = self.vanished_chunks(id).filter(|(_, chunk)| !chunk.config.is_first());
            let left: BTreeMap<_, _> = left.map(|(index, chunk)| (index, (chunk.id, chunk.config))).collect();
            if left.is_empty() {
                self.tables.recovery.vanished.remove(&id);
            } else {
                self.tables.recovery.vanished.insert(id, left);
            }
        }
    }

    /// `None` if the chunk is servable, or waits for disks or a salvage as it would without a recovery.
    fn remedy(&self, volume: &Volume, chunk: &Chunk) -> Option<Remedy> {
        if usize::from(self.count_copies(chunk.places().map(|(_, place)| place)).missing) == chunk.places().count() {
            return Some(Remedy::Drop);
        }
        let copies = self.count_copies(chunk.replicas.iter().copied());
        let unreported = chunk.replicas.len() - usize::from(copies.reported + copies.missing);
        let is_decided =
            unreported < usize::from(volume.min_copies) && (copies.absent == 0 || copies.missing >= volume.min_copies);
        (is_decided && !chunk.config.is_first()).then_some(Remedy::Restart)
    }

    /// Why the remedies need an operator's consent, if they do.
    fn doubt_remedies(&self, id: VolumeId, volume: &Volume, remedies: &[(u32, Remedy)]) -> Option<HoldReason> {
        if remedies.iter().any(|(_, remedy)| *remedy == Remedy::Restart) {
            return Some(HoldReason::CopiesDeleted);
        }
        if remedies.is_empty() || self.held_volume(id).is_some() {
            return None;
        }
        if remedies.iter().any(|(index, _)| volume.chunks[index].pack.is_some()) {
            return Some(HoldReason::CopiesDeleted);
        }
        self.doubt_freeing(id, volume)
    }

    fn apply_remedies(&mut self, id: VolumeId, remedies: &[(u32, Remedy)]) {
        let Some(volume) = self.volume(id).filter(|_| !remedies.is_empty()) else { return };
        let (name, is_open) = (volume.name.clone(), volume.attachment.as_ref().is_some_and(|a| a.opened_by.is_some()));
        let (copies, mut gone) = (self.fewest_members(volume)..=volume.copies, vec![]);
        let (recovery, Some(chunks)) = (&mut self.tables.recovery, self.tables.volumes.chunks_mut(id)) else { return };
        for (index, remedy) in remedies {
            let Some(mut chunk) = chunks.remove(index) else { continue };
            if *remedy == Remedy::Restart {
                // Members that are known to be missing are the first to leave.
                let is_missing = |place: &ReplicaPlace| {
                    recovery.covered.contains(&place.disk) && !recovery.held.contains(&place.replica)
                };
                let surplus = restart(&mut chunk, &copies, is_missing);
                gone.extend(surplus.into_iter().map(|place| (chunk.id, place)));
                chunks.insert(*index, chunk);
                continue;
            }
            gone.extend(chunk.places());
            if recovery.dropped.len() < MAX_NOTED_REPLICAS {
                recovery.dropped.insert(chunk.id, chunk.config);
            }
        }
        self.forget_placed(gone.into_iter());
        // Clones cannot read a restarted chunk before its own volume has had a takeover.
        self.prune_due(id);
        if is_open {
            self.reattach(id);
        }
        let chunks = counted(remedies.len() as u64, "chunk", "chunks");
        self.tell(EventKind::Volume, name, format!("no longer waits for the missing copies of {chunks}"));
    }
}

/// Makes the members a first set, which has at most `copies` of them on distinct nodes. Returns the others.
fn restart(
    chunk: &mut Chunk,
    copies: &RangeInclusive<u8>,
    is_missing: impl Fn(&ReplicaPlace) -> bool,
) -> Vec<ReplicaPlace> {
    let (mut surplus, mut nodes) = (chunk.replicas.clone(), BTreeSet::new());
    surplus.sort_by_key(is_missing);
    surplus.retain(|place| nodes.len() == usize::from(*copies.end()) || !nodes.insert(place.node));
    if nodes.len() < usize::from(*copies.start()) {
        return vec![];
    }
    chunk.replicas.retain(|place| !surplus.contains(place));
    chunk.config = if chunk.pack.is_some() { ConfigNo::FIRST_OF_SUCCESSOR } else { ConfigNo::FIRST };
    surplus
}
