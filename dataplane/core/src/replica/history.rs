//! Recording the histories of volumes on this core's disks: see `store/history.rs`.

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
    /// The cluster has enabled disk format 2: converts the disks, also those that are added later.
    pub fn enable_histories(&self) {
        if !self.0.stores_histories.replace(true) {
            self.0.disks.borrow().iter().for_each(|(id, disk)| self.store_histories(*id, disk));
        }
    }

    pub(super) fn store_histories(&self, id: DiskId, disk: &Rc<ServedDisk<D, R>>) {
        if !self.0.stores_histories.get() {
            return;
        }
        let (this, disk) = (self.clone(), disk.clone());
        self.0.rt.spawn(async move {
            for shard in disk.shards.mine.values() {
                while this.is_in(id, &disk) && shard.failed().is_none() {
                    let Err(e) = shard.store_histories().await else { break };
                    tracing::warn!(disk = %id, "histories of volumes are not stored yet: {e}");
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
