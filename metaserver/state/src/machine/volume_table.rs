//! The only way to add, change or remove a volume's record. It keeps the index and the projects' tallies current.
//!
//! Neither depends on chunks, so those are changed in place.

use crate::machine::ordered_table::Table;
use crate::machine::records::chunk_map::ChunkMap;
use crate::machine::records::history::{Parent, Snapshot};
use crate::machine::records::volumes::{Chunk, MapSummary, Volume};
use crate::machine::state::State;
use crate::machine::tallies::Claim;
use levee_proto::VolumeId;
use std::sync::Arc;

impl State {
    pub(crate) fn insert_volume(&mut self, id: VolumeId, volume: Volume) {
        self.index.set_listed(id, &volume, true);
        self.tables.volumes.records_mut().insert(id, Arc::new(volume));
        self.recount(id);
    }

    /// Returns `None` if there is no such volume.
    pub(crate) fn update_volume<T>(&mut self, id: VolumeId, change: impl FnOnce(&mut Volume) -> T) -> Option<T> {
        let volume = Arc::make_mut(self.tables.volumes.records_mut().get_mut(&id)?);
        self.index.set_listed(id, volume, false);
        let result = change(volume);
        self.index.set_listed(id, volume, true);
        self.recount(id);
        Some(result)
    }

    /// Returns `None` if there is no such snapshot.
    pub(crate) fn update_snapshot<T>(&mut self, at: Parent, change: impl FnOnce(&mut Snapshot) -> T) -> Option<T> {
        self.update_volume(at.volume, |volume| volume.history.as_mut()?.snapshots.get_mut(&at.version).map(change))?
    }

    pub(crate) fn take_volume(&mut self, id: VolumeId) -> Option<Volume> {
        let volume = Arc::unwrap_or_clone(self.tables.volumes.records_mut().remove(&id)?);
        self.index.set_listed(id, &volume, false);
        self.set_claim(volume.owner(), id, Claim::default());
        Some(volume)
    }
}

impl Table<VolumeId, Volume> {
    pub(crate) fn chunks_mut(&mut self, id: VolumeId) -> Option<&mut ChunkMap<Chunk, MapSummary>> {
        self.records_mut().get_mut(&id).map(|volume| &mut Arc::make_mut(volume).chunks)
    }
}
