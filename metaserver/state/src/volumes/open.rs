//! Epochs: opening an attached volume gives the node's process one.
//!
//! The epoch is what fences: a detached gateway may still be running, but the next one that opens the volume has a
//! higher epoch, and replicas refuse the lower.

use crate::limits::REFUSED_EPOCHS;
use crate::machine::{CALLERS, Change, OnVolume, State, Volume, conflict, fenced, not_found, over};
use crate::volumes::maps::MapRoom;
use levee_proto::api::{ChunkPage, EventKind, OpenVolume, OpenedVolume, Problem, Severity, VolumeVersions};
use levee_proto::{Epoch, Era, NodeId, VolumeId};
use uuid::Uuid;

/// Gives the process its epoch: a new one, unless it asks again.
impl Change for OnVolume<OpenVolume> {
    type Answer = OpenedVolume;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn level(&self) -> u32 {
        if self.request.fenced.is_some() { CALLERS } else { 1 }
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<OpenedVolume, Problem> {
        let OnVolume { name, request } = self;
        let id = state.volume_id(name)?;
        state.check_opener(request.node, request.incarnation)?;
        state.check_recovered(id)?;
        let volume = state.volume(id).ok_or_else(|| over(name))?;
        let attachment = volume
            .attachment
            .as_ref()
            .filter(|a| a.id == request.attachment && a.node == request.node)
            .ok_or_else(|| over(name))?;
        // What copies refuse although it is the newest: they have seen an epoch that this state has not given.
        let refused = request.fenced.filter(|epoch| *epoch == volume.epoch);
        if attachment.opened_by != Some(request.incarnation) || refused.is_some() {
            let from = refused.map_or(volume.epoch, |epoch| Epoch(epoch.0.saturating_add(REFUSED_EPOCHS)));
            let epoch = from
                .next()
                .ok_or_else(|| conflict(format!("volume '{name}' has used up its epochs: copy it to a new volume")))?;
            state.update_volume(id, |volume| volume.epoch = epoch);
            state.update_attachment(id, |attachment| attachment.opened_by = Some(request.incarnation));
            state.group_reopened(id);
            state.begin_doubt(id, 0);
        }
        if let Some(epoch) = refused {
            let text =
                format!("copies have seen a larger epoch than {epoch}, the newest: the meta servers' state is too old");
            state.note(EventKind::Volume, Severity::Error, name, text);
        }
        let writer = state.writer_at_open(id, request.node);
        let volume = &state.tables.volumes[&id];
        let mut room = MapRoom::new();
        let opened = opened(id, volume, state.versions(id), room.take(state, volume));
        let (parent, era) = (state.parent_info_within(volume, &mut room), state.era(id));
        let (encryption, serial) = (state.opened_encryption(id), Some(state.identity(id).serial));
        Ok(OpenedVolume { parent, era, writer, encryption, serial, ..opened })
    }
}

impl State {
    /// Only the node's newest process may open: a late request of its predecessor would fence it.
    pub(crate) fn check_opener(&self, node: NodeId, incarnation: Uuid) -> Result<(), Problem> {
        let node = self
            .tables
            .nodes
            .get(&node)
            .ok_or_else(|| not_found(format!("there is no node {node}: register it first")))?;
        if node.incarnation == incarnation {
            return Ok(());
        }
        Err(fenced(format!(
            "this process is not the one that node '{}' last registered: it must stop, or register again",
            node.name
        )))
    }
}

fn opened(id: VolumeId, volume: &Volume, versions: VolumeVersions, page: ChunkPage) -> OpenedVolume {
    OpenedVolume {
        id,
        name: volume.name.clone(),
        epoch: volume.epoch,
        era: Era::default(),
        version: volume.version,
        size: volume.size,
        copies: volume.copies,
        min_copies: volume.min_copies,
        geometry: volume.geometry,
        chunks: page.chunks,
        more: page.more,
        view: versions.view.clone(),
        snapshots: versions.snapshots.clone(),
        sealed: versions.sealed,
        parent: None,
        encryption: None,
        restore: volume.history().restore.clone().filter(|_| volume.history().flatten),
        versions,
        read_only: volume.read_only,
        salvage: volume.salvage_consent().map(<[_]>::to_vec),
        seizures: volume.seizures_for(volume.is_borrowed()),
        writer: None,
        confirm_reads: volume.target_attachment().is_some(),
        serial: None,
        baseline: volume.baseline.as_ref().map(|recorded| Box::new(recorded.baseline.clone())),
    }
}
