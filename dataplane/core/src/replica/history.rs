//! Converting this core's disks to newer formats, and recording the histories of volumes on them: see
//! `store/history.rs`.

use super::disks::ServedDisk;
use super::service::ReplicaService;
use crate::ports::{Disk, Runtime};
use levee_proto::api::HeldHistory;
use levee_proto::{DiskId, Epoch, View, VolumeId};
use std::rc::Rc;
use std::time::Duration;

/// Retry delay for a disk whose superblock cannot be read.
const RETRY: Duration = Duration::from_secs(5);

impl<D: Disk, R: Runtime> ReplicaService<D, R> {
    /// The cluster has enabled a version of the disk format: converts the disks, also those that are added later.
    pub fn enable_format(&self, version: u32) {
        if self.0.format.get() < version {
            self.0.format.set(version);
            self.0.disks.borrow().iter().for_each(|(id, disk)| self.convert(*id, disk));
        }
    }

    pub(super) fn convert(&self, id: DiskId, disk: &Rc<ServedDisk<D, R>>) {
        if self.0.format.get() == 1 {
            return;
        }
        let (this, disk) = (self.clone(), disk.clone());
        self.0.rt.spawn(async move {
            let _turn = disk.conversions.take().await;
            for shard in disk.shards.mine.values() {
                while this.is_in(id, &disk) && shard.failed().is_none() {
                    let Err(e) = shard.convert_to(this.0.format.get()).await else { break };
                    tracing::warn!(disk = %id, "the disk keeps its older format for now: {e}");
                    this.0.rt.sleep(RETRY).await;
                }
            }
        });
    }

    /// Records the live views on every disk that serves the epoch. It does not wait, so a slow disk delays no other.
    pub(super) fn record_history(&self, volume: VolumeId, epoch: Epoch, live: &[View]) {
        let Some(mut history) = HeldHistory::of_views(volume, live).filter(HeldHistory::is_valid) else { return };
        if crate::mutant!("disks do not record rollbacks") {
            history.head = View::of(history.head.version);
        }
        let disks = self.0.disks.borrow();
        let serving = disks.values().filter(|disk| disk.served_epoch(volume) == epoch);
        serving.flat_map(|disk| disk.shards.mine.values()).for_each(|shard| shard.set_history(&history));
    }
}
