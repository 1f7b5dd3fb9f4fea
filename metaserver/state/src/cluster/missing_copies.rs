//! Copies that the state has and the disks lack: see [`crate::cluster::generations`].
//!
//! They show that a volume was deleted in the lost part, or that a chunk was freed. A copy is missing only if a report
//! covers its disk. A volume that absent disks leave in doubt is held until they are reported.

use crate::machine::{Chunk, HISTORIES, State, Volume};
use levee_proto::api::{EventKind, FEATURE_DISK_2, FragmentInfo, HoldReason, ReplicaPlace};
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

/// The copies of a chunk. Those on dead disks count only if they were reported.
#[derive(Clone, Copy, Default)]
pub(crate) struct Copies {
    pub reported: u8,
    pub missing: u8,
    /// On disks that no report covers.
    pub absent: u8,
    /// A successor is never freed.
    has_pack: bool,
}

impl State {
    /// A node's report is complete. One of release 0.2.0 names no disks, and covers those that it has registered.
    pub(crate) fn cover_disks(&mut self, node: NodeId, named: Option<&[DiskId]>) {
        let unchecked = self.unchecked_volumes();
        let is_decided = unchecked.is_empty() && self.tables.recovery.vanished.is_empty();
        if self.level() < HISTORIES || (!self.tables.recovery.waiting && is_decided) {
            return;
        }
        let registered = self.tables.nodes.get(&node).into_iter().flat_map(|node| &node.disks);
        self.tables.recovery.covered.extend(registered.filter(|disk| named.is_none_or(|named| named.contains(disk))));
        if self.tables.recovery.waiting {
            return;
        }
        for id in unchecked {
            match self.doubt(id, &BTreeSet::new()) {
                Some(HoldReason::DisksAbsent) => {}
                Some(reason) => self.hold(id, reason),
                None => {
                    self.tables.recovery.blocked.remove(&id);
                    let name = self.tables.volumes[&id].name.clone();
                    self.tell(EventKind::Volume, name, "is no longer blocked: its disks have been reported");
                }
            }
        }
        self.resolve_vanished_chunks();
        self.trim_reports();
    }

    /// Holds the volumes that may read wrong data for lack of copies. `changed` has the chunks with a newer replica
    /// set.
    pub(crate) fn hold_for_missing_copies(&mut self, changed: &BTreeSet<(VolumeId, u32)>) {
        let doubtful =
            self.tables.volumes.iter().filter_map(|(id, volume)| {
                self.doubt(*id, changed).map(|reason| (*id, volume.history().mirror, reason))
            });
        for (id, mirrored, reason) in doubtful.collect::<Vec<_>>() {
            match mirrored {
                Some(snapshot) => self.drop_mirrors(snapshot),
                None => self.hold(id, reason),
            }
        }
    }

    /// Keeps only what later reports are compared with.
    pub(crate) fn trim_reports(&mut self) {
        self.forget_returned_replicas();
        self.forget_adopted_replicas();
        let unchecked = self.unchecked_volumes();
        let chunks = unchecked.iter().flat_map(|id| self.tables.volumes[id].chunks.values());
        let mut needed: BTreeSet<_> = chunks.flat_map(|chunk| &chunk.replicas).map(|place| place.replica).collect();
        // This includes chunks whose filled member was reported late: without that report, they would be dropped.
        for (id, noted) in &self.tables.recovery.vanished {
            let chunks = noted.keys().filter_map(|index| self.volume(*id)?.chunks.get(index));
            needed.extend(chunks.flat_map(Chunk::places).map(|(_, place)| place.replica));
        }
        let recovery = &mut self.tables.recovery;
        recovery.unfilled.retain(|replica| needed.contains(replica));
        recovery.held.retain(|replica| needed.contains(replica));
        recovery.freed.retain(|id| unchecked.contains(id) || recovery.vanished.contains_key(id));
        if unchecked.is_empty() && recovery.vanished.is_empty() {
            recovery.covered.clear();
        }
    }

    fn unchecked_volumes(&self) -> BTreeSet<VolumeId> {
        let recovery = &self.tables.recovery;
        recovery.blocked.keys().copied().filter(|id| recovery.is_unchecked(*id)).collect()
    }

    /// Why the volume must be held, if it must.
    fn doubt(&self, id: VolumeId, changed: &BTreeSet<(VolumeId, u32)>) -> Option<HoldReason> {
        let volume = self.tables.volumes.get(&id)?;
        // A chunk that an unverified successor has replaced blocks the volume already, and was not deleted.
        let unverified = self.tables.recovery.unverified.get(&id);
        let is_packed =
            |index| unverified.and_then(|all| all.get(index)).is_some_and(|new| new.config.is_of_successor());
        let unchanged =
            volume.chunks.iter().filter(|(index, _)| !changed.contains(&(id, **index)) && !is_packed(*index));
        let count = |chunk: &Chunk| Copies {
            has_pack: chunk.pack.is_some(),
            ..self.count_copies(chunk.replicas.iter().copied())
        };
        let chunks: Vec<Copies> = unchanged.map(|(_, chunk)| count(chunk)).collect();
        // An acknowledged write may have been on this many copies only.
        let quorum = volume.min_copies;
        let is_whole = |c: &Copies| c.reported > 0 && c.missing == 0 && c.absent < quorum;
        let is_in_use = chunks.len() < volume.chunks.len() || chunks.iter().any(is_whole);
        let mut gone = chunks.iter().filter(|c| c.missing >= quorum).peekable();
        if gone.peek().is_some() {
            // A copy that missed the deletion may have missed writes, too.
            if !is_in_use || gone.any(|c| c.has_pack || c.reported + c.absent > 0) {
                return Some(HoldReason::CopiesDeleted);
            }
            return self.doubt_freeing(id, volume);
        }
        let is_open = chunks.iter().any(|c| c.missing + c.absent >= quorum);
        (is_open && !is_in_use).then_some(HoldReason::DisksAbsent)
    }

    /// The volume has whole chunks, and others without any copy. That is harmless if these were freed, and it has no
    /// parent. Otherwise the whole ones may be on a node that missed its deletion.
    pub(super) fn doubt_freeing(&self, id: VolumeId, volume: &Volume) -> Option<HoldReason> {
        let is_recorded = self.features().contains(FEATURE_DISK_2);
        if is_recorded && !self.tables.recovery.freed.contains(&id) {
            return Some(HoldReason::CopiesDeleted);
        }
        volume.parent.map(|_| HoldReason::Flattened)
    }

    /// Whether so many of the chunk's copies or fragments are missing that it must have been deleted.
    pub(crate) fn seems_deleted(&self, volume: &Volume, chunk: &Chunk) -> bool {
        let has_newer_set = self.tables.recovery.newer.iter().any(|newer| {
            let changed = self.volume(newer.volume).and_then(|volume| volume.chunks.get(&newer.index));
            changed.is_some_and(|changed| changed.id == chunk.id)
        });
        let Copies { reported, missing, .. } = self.count_copies(chunk.replicas.iter().copied());
        let is_pack_gone = chunk.pack.as_ref().is_some_and(|pack| {
            self.count_copies(pack.fragments.iter().map(FragmentInfo::place)).missing > pack.code.parity
        });
        is_pack_gone || (!has_newer_set && missing >= volume.min_copies && missing > reported)
    }

    pub(crate) fn count_copies(&self, places: impl Iterator<Item = ReplicaPlace>) -> Copies {
        let (recovery, mut copies) = (&self.tables.recovery, Copies::default());
        for place in places {
            if recovery.held.contains(&place.replica) {
                copies.reported += 1;
            } else if self.tables.disks.get(&place.disk).is_some_and(|disk| disk.death.is_none()) {
                *(if recovery.covered.contains(&place.disk) { &mut copies.missing } else { &mut copies.absent }) += 1;
            }
        }
        copies
    }
}
