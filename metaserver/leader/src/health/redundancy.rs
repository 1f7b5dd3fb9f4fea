//! How many good copies a volume has. Conditions, metrics, lists and the scheduler all ask here.
//!
//! A running gateway knows best. Without one, the answer combines the census with the recorded findings.

use super::view::View;
use levee_meta_state::Disk;
use levee_probe::mutant;
use levee_proto::api::{Flaws, ServeState, VolumeRedundancy, VolumeReport};
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

/// Whether some of its chunks lack a quorum, or any current copy.
pub fn is_blocked(report: &VolumeReport) -> bool {
    report.waiting_chunks > 0 || report.degraded.iter().any(|chunk| chunk.current == 0)
}

/// The figures that change while the gateway repairs, even before it has taken the volume over.
pub fn repair_progress(report: &VolumeReport) -> [u64; 4] {
    [report.degraded_chunks.into(), report.waiting_chunks.into(), report.leaving_replicas.into(), report.copied_bytes]
}

impl<'a> View<'a> {
    /// The report of the volume's gateway, unless its node is down.
    pub fn report(&self, id: VolumeId) -> Option<&'a VolumeReport> {
        let node = self.state.volume(id)?.attachment.as_ref()?.node;
        self.observed.report(self.state, id).filter(|_| !self.is_down(node))
    }

    /// All such reports.
    pub fn reports(&self) -> impl Iterator<Item = (VolumeId, &'a VolumeReport)> + '_ {
        self.observed.reports(self.state).filter(|(id, _)| self.report(*id).is_some())
    }

    /// The same once the gateway has taken the volume over. Until then, it counts every chunk as degraded.
    pub fn serving(&self, id: VolumeId) -> Option<&'a VolumeReport> {
        self.report(id).filter(|report| report.state == ServeState::Serving)
    }

    /// What gateways have found, whether it is recorded yet or not.
    pub fn flaws(&self, id: VolumeId) -> Flaws {
        match (self.state.doubt_of(id), self.serving(id).and_then(|report| report.findings.as_deref())) {
            (Some(doubt), Some(findings)) => doubt.with(findings),
            (Some(doubt), None) => doubt.flaws.clone(),
            (None, findings) => findings.map(|findings| findings.flaws.clone()).unwrap_or_default(),
        }
    }

    /// Whether a gateway may have left more flaws than are known.
    pub fn lacks_proof(&self, id: VolumeId) -> bool {
        self.state.doubt_of(id).is_some_and(|doubt| !doubt.is_final || doubt.flaws.is_unfinished)
            && self.state.volume(id).is_some_and(|volume| !volume.chunks.is_empty())
            && (self.serving(id).is_none() || self.has_outdated_report(id))
            && !mutant!("a crash leaves no doubt")
    }

    /// The same, but not while a complete volume is just being attached or detached.
    pub fn is_unconfirmed(&self, id: VolumeId) -> bool {
        let census = &self.observed.census;
        let is_due = census.doubtful.get(&id).map_or(census.changes == 0, |from| *from <= self.now);
        (is_due || self.has_outdated_report(id)) && self.lacks_proof(id)
    }

    /// Whether the gateway's report says that all is complete, but predates a replacement.
    fn has_outdated_report(&self, id: VolumeId) -> bool {
        let findings = self.serving(id).filter(|it| it.degraded_chunks == 0).and_then(|it| it.findings.as_deref());
        self.state.doubt_of(id).zip(findings).is_some_and(|(doubt, findings)| doubt.is_newer_than(findings))
    }

    pub fn redundancy(&self, id: VolumeId) -> VolumeRedundancy {
        let Some(volume) = self.state.volume(id) else { return VolumeRedundancy::default() };
        let (counted, flaws, report) = (self.observed.census.of(id), self.flaws(id), self.serving(id));
        let (chunks, unserved) = (volume.chunks.len() as u32, counted.degraded.max(flaws.degraded_chunks));
        let damaged = flaws.damaged.iter().filter(|range| range.first <= range.last);
        VolumeRedundancy {
            chunks,
            degraded_chunks: report.map_or(unserved.min(chunks), |report| report.degraded_chunks),
            waiting_chunks: report.map_or(counted.waiting, |report| report.waiting_chunks),
            damaged_chunks: damaged.flat_map(|range| volume.chunks.range(range.first..=range.last)).count() as u32,
            crowded_chunks: counted.crowded,
            lost: flaws.lost_version.is_some() || report.is_some_and(|report| !report.lost.is_empty()),
            unconfirmed: self.is_unconfirmed(id),
            ancestor_incomplete: false,
        }
    }

    /// Whether its gateway has taken it over, and no chunk waits for a quorum.
    pub fn is_fully_served(&self, id: VolumeId) -> bool {
        self.serving(id).is_some() && self.redundancy(id).waiting_chunks == 0
    }

    /// Whether its gateway vouches for all copies. A volume may be detached while some are being filled.
    pub fn is_vouched_for(&self, id: VolumeId) -> bool {
        self.serving(id).is_some() && self.redundancy(id).degraded_chunks == 0
    }

    /// The same, and none of them is to move.
    pub fn is_at_rest(&self, id: VolumeId) -> bool {
        self.serving(id).is_some_and(|report| !report.is_repairing())
    }

    /// The volumes with unreadable blocks that a disk's members or retired replicas may have.
    pub fn lost_without(&self, disk_id: DiskId, disk: &Disk) -> impl Iterator<Item = VolumeId> {
        let retired: BTreeSet<VolumeId> = disk.retired.values().map(|retired| retired.volume).collect();
        let waits = move |id: &VolumeId| {
            self.state
                .doubt_of(*id)
                .is_some_and(|it| !it.flaws.damaged.is_empty() && it.flaws.behind.contains(&disk_id))
        };
        let waiting = self.observed.census.doubtful.keys().copied().filter(waits);
        retired.into_iter().filter(|id| self.redundancy(*id).lost).chain(waiting)
    }

    /// During maintenance of the whole cluster, no volume is opened for that.
    pub fn may_replace_copies(&self, id: VolumeId) -> bool {
        !self.state.is_maintained(self.now_ms) || self.state.is_attached(id)
    }

    /// The volumes that are not complete, or are crowded. Hidden ones are included: clones read them.
    pub fn at_risk(&self) -> Vec<(VolumeId, VolumeRedundancy)> {
        let is_notable = |report: &VolumeReport| report.degraded_chunks > 0 || !report.lost.is_empty();
        let (census, reported) = (&self.observed.census, self.observed.notable(self.state, is_notable));
        let known = census.volumes.keys().chain(census.doubtful.keys()).copied();
        let ids: BTreeSet<VolumeId> = known.chain(reported.map(|(id, _)| id)).collect();
        let all = ids.into_iter().map(|id| (id, self.redundancy(id)));
        all.filter(|(_, it)| !it.is_complete() || it.crowded_chunks > 0).collect()
    }

    /// The nodes with copies that have yet to say whether their disks work, to a new leader or after a restart.
    pub fn unreported_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        let awaited = self.state.node_ids().filter(|node| !self.observed.has_reported(*node) && !self.is_down(*node));
        awaited.filter(|node| self.state.records_findings() && self.held_by(*node) > 0)
    }
}
