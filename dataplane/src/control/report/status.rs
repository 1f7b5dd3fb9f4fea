//! How the daemon does, as whoever asks is told.

use super::Reporter;
use crate::control::node::{Joined, JoinedDisk};
use crate::core::CoreReport;
use crate::volume::VolumeStatus;
use levee_core::control::NotServed;
use levee_core::store::Usage;
use levee_proto::api::*;
use levee_proto::{Epoch, VolumeId};

/// Most chunks that are named, over all volumes: a node that was lost degrades thousands.
const MAX_CHUNKS: usize = 1024;

/// `None` while no shard is open.
fn fill<'a>(shards: impl Iterator<Item = &'a Usage>) -> Option<DiskFill> {
    let of_shard = |usage: &Usage| DiskFill {
        complete_copies: usage.complete_replicas,
        fullest_shard_percent: (usage.used * 100).checked_div(usage.capacity).map_or(100, |p| p.min(100) as u8),
    };
    shards.map(of_shard).reduce(|a, b| DiskFill {
        complete_copies: a.complete_copies + b.complete_copies,
        fullest_shard_percent: a.fullest_shard_percent.max(b.fullest_shard_percent),
    })
}

impl Reporter {
    /// How the daemon does.
    pub async fn status(&self) -> DaemonStatus {
        self.status_of(self.node.cores.report().await)
    }

    pub(super) fn status_of(&self, cores: Vec<CoreReport>) -> DaemonStatus {
        let disks = self.disk_usage(&cores);
        let mut volumes = self.volumes(cores);
        bound_chunks(&mut volumes, MAX_CHUNKS);
        let Software { version, commit, .. } = Software::current();
        DaemonStatus {
            name: self.node.args.name.clone(),
            node: self.node.joined().map(|j| j.node),
            incarnation: self.node.incarnation,
            pid: std::process::id(),
            version: Some(version),
            commit,
            uptime_ms: self.started.elapsed().as_millis() as u64,
            disks,
            opening: self.node.joined().iter().flat_map(Joined::opening).collect(),
            volumes,
        }
    }

    /// The node's disks, once it has joined and they are open.
    pub fn disk_usage(&self, cores: &[CoreReport]) -> Vec<DiskUsage> {
        let joined = self.node.joined();
        let disks = joined.iter().flat_map(|j| &j.disks).filter(|(_, disk)| !disk.is_opening);
        let usage = |(i, disk): (&usize, &JoinedDisk)| {
            let shares = || cores.iter().filter_map(move |c| c.disks.get(i));
            let failed = disk.missing.clone().or_else(|| shares().find_map(|s| s.failed.clone()));
            let load = shares().fold(DiskLoad::default(), |sum, s| DiskLoad {
                load: sum.load.plus(&s.load.load),
                oldest_io_us: sum.oldest_io_us.max(s.load.oldest_io_us),
            });
            let fill = fill(shares().flat_map(|s| &s.shards).filter_map(|shard| shard.usage.as_ref()));
            DiskUsage { disk: disk.id, used: shares().map(|s| s.used).sum(), failed, load, fill }
        };
        disks.map(usage).collect()
    }

    /// The damaged copies that a heartbeat names.
    pub(super) fn damaged_copies(&self, cores: &[CoreReport]) -> Vec<DamagedCopy> {
        let mut copies = Vec::new();
        for (i, disk) in self.node.joined().iter().flat_map(|joined| &joined.disks) {
            let shards = cores.iter().filter_map(|core| core.disks.get(i)).flat_map(|share| &share.shards);
            let damaged = shards.flat_map(|shard| &shard.damaged);
            copies.extend(damaged.map(|&(volume, chunk)| DamagedCopy { volume, chunk, disk: disk.id }));
        }
        copies.truncate(MAX_DAMAGED_COPIES);
        copies
    }

    /// What the cores report, and what they would not take.
    fn volumes(&self, cores: Vec<CoreReport>) -> Vec<VolumeReport> {
        let controller = self.node.controller.borrow();
        let refused = |(volume, not_served): (&VolumeId, &NotServed)| {
            Some(not_opened(*volume, not_served.epoch?, not_served.why.clone()))
        };
        let served = cores.into_iter().flat_map(|c| c.volumes).map(|v| self.complete(v));
        served.chain(controller.not_served().iter().filter_map(refused)).collect()
    }

    /// A core's report of a volume, with what the core does not know.
    fn complete(&self, volume: VolumeStatus) -> VolumeReport {
        let VolumeStatus { mut report, .. } = volume;
        let why = self.gateways.waits_for_chunks(report.volume, report.epoch);
        if let (Some(why), ServeState::Serving) = (why, report.state) {
            let waiting = format!("writes to parts that were never written wait for new chunks: {why}");
            if let Some(stall) = &mut report.stall {
                stall.why = waiting.clone();
            }
            report.detail = Some(match report.detail.take() {
                Some(detail) => format!("{detail}; {waiting}"),
                None => waiting,
            });
        }
        report
    }
}

/// What is reported of a volume that no core serves.
fn not_opened(volume: VolumeId, epoch: Epoch, why: String) -> VolumeReport {
    VolumeReport { detail: Some(why), ..VolumeReport::new(volume, epoch, ServeState::Failed) }
}

/// Leaves chunks, and ranges that are lost, out so that at most `most` are named, and each volume names some.
fn bound_chunks(volumes: &mut [VolumeReport], most: usize) {
    let naming = volumes.iter().filter(|v| !v.degraded.is_empty() || !v.lost.is_empty()).count();
    let each = (most / naming.max(1)).max(1);
    let mut left = most;
    for volume in volumes {
        volume.degraded.truncate(each.min(left));
        left -= volume.degraded.len();
        volume.lost.truncate(each.min(left));
        left -= volume.lost.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(degraded: usize) -> VolumeReport {
        let chunk = |index| ChunkReport { index, current: 2, wanted: 3, served: true, behind: vec![] };
        let degraded = (0..degraded as u32).map(chunk).collect();
        VolumeReport { degraded, ..not_opened(VolumeId(1), Epoch(1), String::new()) }
    }

    #[test]
    fn a_bounded_number_of_chunks_is_named() {
        for (given, left) in [
            (vec![3, 0, 4], vec![3, 0, 4]),
            (vec![8, 8, 8], vec![3, 3, 3]),
            (vec![10, 0, 0], vec![9, 0, 0]),
            (vec![1; 12], vec![1, 1, 1, 1, 1, 1, 1, 1, 1, 0, 0, 0]),
        ] {
            let mut volumes: Vec<_> = given.iter().map(|n| volume(*n)).collect();
            bound_chunks(&mut volumes, 9);
            assert_eq!(volumes.iter().map(|v| v.degraded.len()).collect::<Vec<_>>(), left);
        }
    }
}
