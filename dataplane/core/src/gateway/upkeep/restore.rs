//! Restoring: a volume is flattened whose only ancestor is a backup. Many pieces are copied at a time, since a
//! repository may be far away, in the order of `gateway/clones/backup.rs`.

use super::flatten::Flattening;
use crate::gateway::clones::{Backup, FOR_GUESTS, IN_BACKGROUND, PIECE, Priority};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::Failure;
use crate::ports::Runtime;
use crate::sync::collect_all;
use levee_buffer::Bytes;
use levee_proto::units::BLOCK_SIZE;
use std::iter::repeat_n;

impl<R: Runtime, C: Cluster> Flattening<R, C> {
    /// Copies all that the backup has and the volume lacks.
    pub(super) async fn restore(&self, backup: &Backup) -> Result<(), Failure> {
        let copiers = repeat_n(Priority::Guest, FOR_GUESTS).chain(repeat_n(Priority::Background, IN_BACKGROUND));
        let copy = |priority| async move { self.copy_pieces(backup, priority).await.inspect_err(|_| backup.abandon()) };
        let copied: Result<(), Failure> = collect_all(copiers.map(copy)).await;
        copied.inspect_err(|_| backup.start_over())
    }

    async fn copy_pieces(&self, backup: &Backup, priority: Priority) -> Result<(), Failure> {
        while let Some(at) = backup.take(&self.volume.rt, priority).await {
            let data = self.ancestors.fetch(backup, at, (backup.source.size - at).min(PIECE)).await?;
            backup.fetched(priority, !data.is_empty());
            if !data.is_empty() {
                self.write_piece(at, data, priority).await?;
                backup.written(priority);
            }
        }
        Ok(())
    }

    async fn write_piece(&self, at: u64, mut data: Bytes, priority: Priority) -> Result<(), Failure> {
        for unit in self.volume.opened.geometry.extents(at, data.len() as u64) {
            let blocks = unit.offset / BLOCK_SIZE as u32..(unit.offset + unit.len) / BLOCK_SIZE as u32;
            self.copy_unit(unit.chunk_index, blocks, Some(&data.split_to(unit.len as usize)), priority).await?;
        }
        Ok(())
    }
}
