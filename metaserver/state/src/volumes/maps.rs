//! Maps: where the chunks of a volume are, page by page.
//!
//! What describes a volume, its ancestors and their mirrors has room for [`MAP_PAGE`] chunks in all. The rest is asked
//! for volume by volume. Pages of one volume fit together: of one that is open only its gateway changes the map, which
//! asks for it before it does anything else, and names its epoch; of an ancestor, each chunk by itself says where it
//! can be read.

use crate::machine::{Parent, State, Volume, fenced, no_volume};
use levee_proto::api::{
    AttachmentId, ChunkInfo, ChunkPage, MAP_PAGE, MirrorInfo, ParentInfo, Problem, Restoring, VolumeParent,
};
use levee_proto::{Epoch, NodeId, VolumeId};
use std::ops::Bound;

/// What an answer has room for.
pub(crate) struct MapRoom(usize);

impl MapRoom {
    pub fn new() -> MapRoom {
        MapRoom(MAP_PAGE)
    }

    /// The volume's first chunks, as many as there is room for, and whether there are more.
    pub fn take(&mut self, state: &State, volume: &Volume) -> ChunkPage {
        let page = page(state, volume, None, self.0);
        self.0 -= page.chunks.len();
        page
    }
}

impl State {
    /// The chunks of a volume behind an index; `epoch`: only while it is the volume's newest.
    pub fn map_page(&self, id: VolumeId, epoch: Option<Epoch>, after: Option<u32>) -> Result<ChunkPage, Problem> {
        let volume = self.tables.volumes.get(&id).ok_or_else(|| no_volume(id))?;
        if epoch.is_some_and(|epoch| epoch != volume.epoch) {
            let detail =
                format!("volume '{}' is at epoch {}: this gateway is not its newest", volume.name, volume.epoch);
            return Err(fenced(detail));
        }
        Ok(page(self, volume, after, MAP_PAGE))
    }

    /// What a clone's gateway reads from; the maps begin there, and go on as [`State::map_page`]s.
    pub fn parent_info(&self, volume: &Volume) -> Option<ParentInfo> {
        self.parent_info_within(volume, &mut MapRoom::new())
    }

    pub(crate) fn parent_info_within(&self, volume: &Volume, room: &mut MapRoom) -> Option<ParentInfo> {
        let Parent { volume: id, version } = volume.parent?;
        let parent = self.tables.volumes.get(&id)?;
        let snapshot = parent.history().snapshots.get(&version)?;
        let page = room.take(self, parent);
        Some(ParentInfo {
            volume: id,
            view: snapshot.view(version),
            size: snapshot.size,
            geometry: parent.geometry,
            copies: parent.copies,
            chunks: page.chunks,
            more: page.more,
            parent: self.parent_info_within(parent, room).map(Box::new),
            mirrors: self.mirror_infos(&snapshot.mirrors, room),
            restoring: parent.history().is_restoring().then(|| Restoring { gateway: gateway_of(parent) }),
        })
    }

    /// The ancestors of a volume, for its gateway.
    pub fn volume_parent(&self, name: &str) -> Result<VolumeParent, Problem> {
        let id = self.volume_id(name)?;
        Ok(VolumeParent { parent: self.parent_info(&self.tables.volumes[&id]) })
    }

    /// As [`State::volume_parent`], for a gateway.
    pub fn parent_for(&self, caller: AttachmentId, name: &str) -> Result<VolumeParent, Problem> {
        self.check_caller(caller, name)?;
        self.volume_parent(name)
    }

    /// Those of a snapshot that can be read.
    pub(crate) fn mirror_infos(&self, mirrors: &[VolumeId], room: &mut MapRoom) -> Vec<MirrorInfo> {
        let info = |id: &VolumeId| {
            let (volume, view) = self.ready_mirror(*id)?;
            let ChunkPage { chunks, more } = room.take(self, volume);
            Some(MirrorInfo { volume: *id, view, chunks, more })
        };
        mirrors.iter().filter_map(info).collect()
    }
}

/// The node on which the volume is open.
fn gateway_of(volume: &Volume) -> Option<NodeId> {
    volume.attachment.as_ref().filter(|a| a.opened_by.is_some()).map(|a| a.node)
}

fn page(state: &State, volume: &Volume, after: Option<u32>, most: usize) -> ChunkPage {
    let behind = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    let mut rest = volume.chunks.range(behind);
    let chunks: Vec<ChunkInfo> =
        rest.by_ref().take(most).map(|(index, chunk)| state.chunk_info(*index, chunk)).collect();
    ChunkPage { chunks, more: rest.next().is_some() }
}
