//! The write quorums of chunks.
//!
//! A takeover relies on every acknowledged write being on members that meet the chunk's quorum. So the quorum is
//! recorded per chunk, and changes like the replica set: at the request of the current gateway, which vouches that
//! members meeting the new one hold every acknowledged write. That serves two purposes:
//!
//! - A volume with two copies goes on with one. `Only` records that the other is behind.
//! - `min_copies` changes in place. Each chunk keeps its quorum until the gateway has brought it to the new one.
//!
//! Invariant: without a gateway's request, a chunk's quorum only becomes one that asks a takeover for more responses.

use crate::error::Error;
use crate::error::ErrorKind::Misplaced;
use crate::machine::{Chunk, State, Volume};
use levee_probe::mutant;
use levee_proto::VolumeId;
use levee_proto::api::{EventKind, ReplicaChange, ReplicaPlace, WriteQuorum, default_min_copies};

/// A write may be on any single member, so a takeover needs responses from all.
pub(crate) const ALL_MUST_RESPOND: WriteQuorum = WriteQuorum::Any(1);

impl Volume {
    /// The form in which a chunk stores this quorum.
    pub(crate) fn stored_quorum(&self, quorum: WriteQuorum) -> Option<WriteQuorum> {
        (quorum != WriteQuorum::Any(self.min_copies)).then_some(quorum)
    }

    /// The quorum of an empty chunk with these members. Only a volume with two copies can have too few that are live.
    pub(crate) fn first_quorum(&self, mut live: impl Iterator<Item = ReplicaPlace> + Clone) -> Option<WriteQuorum> {
        let is_enough = WriteQuorum::Any(self.min_copies).is_met_by(live.clone());
        live.next().filter(|_| !is_enough).map(|place| WriteQuorum::Only(place.disk))
    }
}

impl State {
    /// The quorum that a chunk has after a change, with the members in `keep` and the newcomers.
    pub(super) fn quorum_after(
        &self,
        (volume, chunk): (&Volume, &Chunk),
        change: &ReplicaChange,
        keep: &[ReplicaPlace],
    ) -> Result<Option<WriteQuorum>, Error> {
        if change.quorum.is_some() && (!self.records_quorums() || change.add > 0 || !change.remove.is_empty()) {
            return Err(Misplaced.because("its write quorum cannot change now, or together with its members"));
        }
        let is_possible = match change.quorum.unwrap_or(volume.quorum_of(chunk)) {
            WriteQuorum::Any(nodes) => (1..=keep.len() + usize::from(change.add)).contains(&nodes.into()),
            only @ WriteQuorum::Only(_) => only.is_met_by(keep.iter().copied()),
        };
        if !is_possible {
            return Err(Misplaced.because("its members would not meet its write quorum"));
        }
        Ok(change.quorum.map_or(chunk.quorum, |quorum| volume.stored_quorum(quorum)))
    }

    /// Changes the record. The chunks keep their quorums, even one that equals the new number: a gateway that is
    /// fetching its map takes an absent quorum for the old one.
    pub(crate) fn store_min_copies(&mut self, id: VolumeId, min_copies: u8) {
        self.update_volume(id, |volume| {
            let before = WriteQuorum::Any(std::mem::replace(&mut volume.min_copies, min_copies));
            if before != WriteQuorum::Any(min_copies) && !mutant!("old writes count as being on the new min_copies") {
                volume.chunks.values_mut().for_each(|chunk| _ = chunk.quorum.get_or_insert(before));
            }
        });
    }

    /// All gateways follow quorums from now on. Volumes that were created with one copy and given three or more have
    /// kept a `min_copies` of 1, with which they open only while every copy is reachable.
    pub(crate) fn begin_quorums(&mut self) {
        let ids: Vec<VolumeId> = self.tables.volumes.iter().map(|(id, _)| *id).collect();
        for id in ids {
            let volume = &self.tables.volumes[&id];
            if volume.min_copies == 1 && volume.copies > 2 {
                let name = (!volume.is_hidden() && !volume.read_only).then(|| volume.name.clone());
                self.store_min_copies(id, default_min_copies(volume.copies));
                self.begin_storage_change(id);
                let text = "has min-copies 2 now, so that it opens while one of its copies is unreachable";
                name.into_iter().for_each(|name| self.tell(EventKind::Volume, name, text));
            } else if volume.attachment.is_some() {
                self.versions_moved(id);
            }
        }
    }

    /// Once all nodes have reported after a recovery: the lost part may have let a chunk go on with any single one of
    /// two members, also after it has removed a third.
    pub(crate) fn distrust_quorums(&mut self) {
        if !self.records_quorums() || mutant!("a recovered state trusts its write quorums") {
            return;
        }
        let of_volume = |(id, volume): (&VolumeId, &Volume)| {
            let is_pair = |chunk: &Chunk| volume.copies <= 2 || self.may_have_been_pair(chunk);
            let chunks = volume.chunks.iter().filter(|(_, chunk)| chunk.quorum.is_some() || is_pair(chunk));
            (*id, chunks.map(|(index, _)| *index).collect::<Vec<_>>())
        };
        let all: Vec<_> = self.tables.volumes.iter().map(of_volume).filter(|(_, it)| !it.is_empty()).collect();
        for (id, indexes) in all {
            self.update_volume(id, |volume| {
                let quorum = volume.stored_quorum(ALL_MUST_RESPOND);
                for index in indexes {
                    volume.chunks.get_mut(&index).into_iter().for_each(|chunk| chunk.quorum = quorum);
                }
            });
        }
    }

    /// The quorum of a chunk that a recovery has found on the disks.
    pub(crate) fn quorum_of_found(&self, id: VolumeId, members: usize) -> Option<WriteQuorum> {
        let volume = self.volume(id).filter(|volume| self.records_quorums() && (volume.copies <= 2 || members <= 2))?;
        volume.stored_quorum(ALL_MUST_RESPOND)
    }

    fn may_have_been_pair(&self, chunk: &Chunk) -> bool {
        let copies = self.count_copies(chunk.replicas.iter().copied());
        copies.reported > 0 && chunk.replicas.len() - usize::from(copies.missing) <= 2
    }
}
