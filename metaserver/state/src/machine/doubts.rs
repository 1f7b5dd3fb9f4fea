//! Queries about doubts, scrubs and retired replicas, and the events that put all volumes in doubt.

use crate::limits::SCRUB_PERIOD_MS;
use crate::machine::level::{FINDINGS, RELEASE_0_5};
use crate::machine::records::doubts::{Doubt, ScrubPosition};
use crate::machine::records::nodes::Retired;
use crate::machine::records::volumes::{Chunk, Volume};
use crate::machine::state::State;
use levee_probe::mutant;
use levee_proto::api::{
    ChunkInfo, FEATURE_FINDINGS, FEATURE_WRITE_QUORUMS, ReplicaPlace, RetiredReplica, ScrubOrders, is_pair,
};
use levee_proto::wire::mix;
use levee_proto::{ChunkId, DiskId, NodeId, VolumeId};

impl State {
    /// False until all meta servers and nodes are upgraded: an older gateway could not end a doubt.
    pub fn records_findings(&self) -> bool {
        self.level() >= FINDINGS && self.tables.features.contains(FEATURE_FINDINGS)
    }

    /// Whether chunks can have write quorums of their own, and volumes baselines. Older gateways would ignore both.
    pub fn records_quorums(&self) -> bool {
        self.tables.features.contains(FEATURE_WRITE_QUORUMS)
    }

    /// The fewest members with which a chunk of the volume can be served.
    pub fn fewest_members(&self, volume: &Volume) -> u8 {
        if self.records_quorums() && is_pair(volume.copies) { 1 } else { volume.min_copies }
    }

    pub fn doubt_of(&self, id: VolumeId) -> Option<&Doubt> {
        self.tables.doubts.get(&id)
    }

    /// They include all open volumes.
    pub fn doubted_volumes(&self) -> impl Iterator<Item = VolumeId> + '_ {
        self.tables.doubts.iter().map(|(id, _)| *id)
    }

    /// Whether the head of the volume may have a block that no copy can read.
    pub fn has_lost_blocks(&self, id: VolumeId) -> bool {
        self.doubt_of(id)
            .is_some_and(|doubt| doubt.flaws.lost_version.is_some_and(|lost| Some(lost) >= doubt.rewritten))
    }

    /// Gateways may have run without leaving a record: before an upgrade, or in a lost part of the state.
    pub(crate) fn doubt_all_volumes(&mut self) {
        if !self.records_findings() {
            return;
        }
        let used = self.tables.volumes.iter().filter(|(_, volume)| volume.epoch.0 > 0 && !volume.read_only);
        for id in used.map(|(id, _)| *id).collect::<Vec<_>>() {
            // Otherwise the scrubs of all old volumes would be due at once.
            self.begin_doubt(id, mix(id.0) % SCRUB_PERIOD_MS);
            // A running gateway gets its first scrub orders with the versions.
            if self.doubt_of(id).is_some_and(|doubt| doubt.gateway.is_some()) {
                self.versions_moved(id);
            }
        }
    }

    /// A disk may return without its last writes, or in an older state. Only a gateway can tell.
    pub(crate) fn doubt_volumes_on(&mut self, node: NodeId, disks: &[DiskId]) {
        let is_empty = |id: &DiskId| self.disk(*id).is_none_or(|disk| disk.live() == 0);
        if !self.records_findings() || disks.iter().all(is_empty) || mutant!("a restarted disk is taken for complete") {
            return;
        }
        let is_planned = self.node_is_maintained(node, self.clock_ms());
        let is_due = |id| {
            self.doubt_of(id).is_some_and(|it| (!it.is_final && it.gateway.is_none()) || (is_planned && it.recheck))
        };
        // An attachment to a dead node stays unopened after a repair.
        let is_closed = |it: &Volume| it.attachment.is_none() || (self.level() >= RELEASE_0_5 && !it.is_open());
        let closed = self.tables.volumes.iter().filter(|(id, volume)| is_closed(volume) && !is_due(**id));
        let affected = closed.filter(|(_, volume)| volume.places().any(|(_, place)| disks.contains(&place.disk)));
        for id in affected.map(|(id, _)| *id).collect::<Vec<_>>() {
            match self.doubt_of(id).cloned().unwrap_or(Doubt { is_final: true, ..Doubt::default() }) {
                known if is_planned && known.is_final => {
                    self.tables.doubts.insert(id, Doubt { recheck: true, ..known })
                }
                _ => self.begin_doubt(id, 0),
            }
        }
    }

    /// A volume without a scrub position gets one whose pass began `age_ms` ago.
    pub(crate) fn begin_doubt(&mut self, id: VolumeId, age_ms: u64) {
        let (now_ms, is_recorded) = (self.clock_ms(), self.records_findings());
        let Some(volume) = self.volume(id).filter(|it| is_recorded && !it.read_only) else { return };
        let gateway = volume.attachment.as_ref().filter(|it| it.opened_by.is_some()).map(|it| it.node);
        let start =
            ScrubPosition { advanced_ms: now_ms, passed_ms: now_ms.saturating_sub(age_ms), ..Default::default() };
        self.update_volume(id, |volume| _ = volume.scrub.get_or_insert(Box::new(start)));
        let known = self.tables.doubts.remove(&id).unwrap_or_default();
        self.tables.doubts.insert(id, Doubt { gateway, is_final: false, recheck: false, ..known });
    }

    pub(crate) fn scrub_orders(&self, id: VolumeId, volume: &Volume) -> Option<Box<ScrubOrders>> {
        let (position, doubt) = (volume.scrub.as_deref()?, self.doubt_of(id));
        Some(Box::new(ScrubOrders {
            serial: doubt.map_or(0, |doubt| doubt.serial),
            damaged: doubt.map(|doubt| doubt.flaws.damaged.clone()).unwrap_or_default(),
            next: position.next,
            idle_ms: self.clock_ms().saturating_sub(position.advanced_ms),
            at_once: (volume.user().is_none() || volume.suspended.is_some()) && volume.is_scrub_due(self.clock_ms()),
        }))
    }

    /// A chunk as its gateway needs it.
    pub(crate) fn chunk_info(&self, index: u32, chunk: &Chunk) -> ChunkInfo {
        ChunkInfo { retired: self.retired_of(chunk).map(|(_, retired)| retired).collect(), ..chunk.info(index) }
    }

    /// The retired replicas of the chunk and of its pack, each with the id that it is stored under.
    pub fn retired_of<'a>(&'a self, chunk: &'a Chunk) -> impl Iterator<Item = (ChunkId, RetiredReplica)> + 'a {
        let ids = std::iter::once(chunk.id).chain(chunk.pack.as_ref().map(|pack| pack.id));
        let pairs = ids.flat_map(|id| self.index.retiring.iter().map(move |disk| (id, *disk)));
        pairs.filter_map(|(id, disk)| {
            let record = self.tables.disks.get(&disk)?;
            let Retired { replica, fragment, .. } = *record.retired.get(&id)?;
            Some((id, RetiredReplica { place: ReplicaPlace { replica, node: record.node, disk }, fragment }))
        })
    }

    /// Whether the chunk or pack of a retired replica still exists.
    pub(crate) fn is_in_use(&self, id: ChunkId, retired: &Retired) -> bool {
        let chunk = self.tables.volumes.get(&retired.volume).and_then(|volume| volume.chunks.get(&retired.index));
        chunk.is_some_and(|chunk| chunk.id == id || chunk.pack.as_ref().is_some_and(|pack| pack.id == id))
    }
}

impl Volume {
    /// A pass that seems to end in the future was dated by a wrong clock.
    pub fn is_scrub_due(&self, now_ms: u64) -> bool {
        !self.chunks.is_empty()
            && self.scrub.as_ref().is_some_and(|it| now_ms.abs_diff(it.passed_ms) >= SCRUB_PERIOD_MS)
    }
}
