//! Reading what ancestors have: each block from the nearest that has an entry of it.

use super::found::Found;
use super::layers::{Layer, within};
use super::{Ancestors, Backup};
use crate::bitmap::BlockSet;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Stopped, Unread};
use crate::ports::Runtime;
use crate::shared::Route;
use crate::sync::collect_all;
use levee_buffer::{Bytes, List};
use levee_proto::api::ByteRange;
use levee_proto::units::BLOCK_SIZE;
use levee_proto::{BLOCKS_PER_CHUNK, Geometry};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The missing blocks that an ancestor has.
pub(super) struct Wanted {
    pub runs: List<Range<u32>>,
    /// One request for the whole range is cheaper than several, since the ancestor has few other blocks in it.
    pub is_dense: bool,
}

impl Wanted {
    /// Without a `presence`, the ancestor may have any block.
    pub fn of(found: &Found, range: &Range<u32>, presence: Option<&BlockSet>) -> Wanted {
        let offered = || range.clone().filter(|block| presence.is_none_or(|it| it.contains(*block)));
        let runs = found.runs(offered());
        let is_dense = runs.len() > 1 && 2 * runs.iter().map(Range::len).sum::<usize>() >= offered().count();
        Wanted { runs, is_dense }
    }
}

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// Reads what is missing of blocks that lie in one stripe unit.
    pub async fn read(self: &Rc<Self>, index: u32, found: &mut Found) -> Result<(), Unread> {
        let layers = self.layers();
        let at = self.volume.opened.geometry.address(index, found.blocks.start * BLOCK_SIZE as u32);
        let mut part = found.blocks.clone();
        for (i, layer) in layers.iter().enumerate() {
            part = within(layer.size, at, &part);
            if part.is_empty() || found.is_complete() {
                break;
            }
            if layer.chunk(index).is_some() {
                self.read_layer(layer, i + 1 == layers.len(), index, &part, found).await?;
            }
        }
        self.read_backup(at, found).await?;
        Ok(())
    }

    /// Reads what is missing of blocks that lie in one stripe unit, which begins at the byte `at` of the volume, from
    /// the backup that the volume is restored from. Waits for the repository as long as it takes.
    async fn read_backup(&self, at: u64, found: &mut Found) -> Result<(), Stopped> {
        let Some(backup) = self.backup() else { return Ok(()) };
        let first = found.blocks.start;
        for run in found.runs(within(backup.source.size, at, &found.blocks)) {
            let offset = at + u64::from(run.start - first) * BLOCK_SIZE as u64;
            let len = run.len() as u64 * BLOCK_SIZE as u64;
            backup.admit_read(&self.volume.rt, offset, len).await;
            let data = self.fetch(&backup, offset, len).await?;
            found.take_run(run, data);
        }
        Ok(())
    }

    /// Reads a piece of the backup, bytes; no bytes: it has only zeros there. Waits for the repository as long as it
    /// takes.
    pub async fn fetch(&self, backup: &Backup, at: u64, len: u64) -> Result<Bytes, Stopped> {
        loop {
            let data = self.peers.read_backup(&backup.source, ByteRange { offset: at, length: len }).await;
            self.volume.check_stopped()?;
            if let Some(data) = data {
                return Ok(data);
            }
        }
    }

    /// Reads what is missing from one ancestor. The last one is simply asked; of the others it is found out first what
    /// they have.
    async fn read_layer(
        self: &Rc<Self>,
        layer: &Layer,
        is_last: bool,
        index: u32,
        part: &Range<u32>,
        found: &mut Found,
    ) -> Result<(), Unread> {
        let presence = if is_last { None } else { Some(self.presence(layer, index).await?) };
        let Wanted { runs, is_dense } = Wanted::of(found, part, presence.as_deref());
        let cipher = self.volume.ciphers.of(layer.volume, index);
        if let Some(shared) = self.cache() {
            match shared.route(layer.source(index), &runs, self.volume.id()) {
                Route::Cached(contents) => {
                    found.take_cached(&runs, contents, cipher);
                    return Ok(());
                }
                Route::Fill => return Box::pin(self.read_remembered(shared, layer, index, runs, found)).await,
                Route::Bypass => {}
            }
        }
        if is_dense && let Some(blocks) = self.try_to_read(layer, index, part).await? {
            found.take(blocks, cipher);
            return Ok(());
        }
        let reads: List<_> = collect_all(runs.iter().map(|run| self.read_blocks(layer, index, run))).await;
        for read in reads {
            if let Some(blocks) = read? {
                found.take(blocks, cipher);
            }
        }
        Ok(())
    }

    /// The blocks that an ancestor has of a chunk.
    async fn presence(self: &Rc<Self>, layer: &Layer, index: u32) -> Result<Arc<BlockSet>, Stopped> {
        let Some(chunk) = layer.chunk(index) else { return Ok(Arc::default()) };
        if let Some(known) = &*chunk.presence.borrow() {
            return Ok(known.clone());
        }
        let found = match self.cache() {
            Some(shared) => self.remembered_presence(shared, layer, index).await?,
            None => self.ask_presence(layer, index).await?.unwrap_or_default(),
        };
        chunk.presence.replace(Some(found.clone()));
        Ok(found)
    }

    /// In which of some blocks, which the volume has no entry of, ancestors have data.
    pub async fn data_among(self: &Rc<Self>, index: u32, mut missing: BlockSet) -> Result<BlockSet, Stopped> {
        let layers = self.layers();
        let mut found = BlockSet::default();
        for (i, layer) in layers.iter().enumerate() {
            missing.subtract(&beyond(self.volume.opened.geometry, index, layer.size));
            if missing.is_empty() {
                break;
            }
            // What was not restored yet is in no copy, and takes up nothing.
            if layer.chunk(index).is_none() || layer.is_restoring() {
                continue;
            }
            let mut data = self.ask_data(layer, index).await?;
            data.keep_only(&missing);
            found.extend(&data);
            if i + 1 < layers.len() {
                missing.subtract(&*self.presence(layer, index).await?);
            }
        }
        Ok(found)
    }
}

/// The blocks of a chunk that lie beyond a size.
fn beyond(geometry: Geometry, index: u32, size: u64) -> BlockSet {
    let unit = geometry.stripe_unit / BLOCK_SIZE as u32;
    let mut beyond = BlockSet::default();
    for first in (0..BLOCKS_PER_CHUNK).step_by(unit as usize) {
        let blocks = first..first + unit;
        let inside = within(size, geometry.address(index, first * BLOCK_SIZE as u32), &blocks);
        beyond.insert_range(inside.end..blocks.end);
    }
    beyond
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_beyond_a_size_is_told_stripe_by_stripe() {
        let geometry = Geometry::default();
        let stripe = u64::from(geometry.stripe_unit) * u64::from(geometry.group_chunks);
        let unit = geometry.stripe_unit / BLOCK_SIZE as u32;
        let runs = |index, size| beyond(geometry, index, size).runs(BLOCKS_PER_CHUNK, 9);
        assert_eq!(runs(0, 0), vec![0..BLOCKS_PER_CHUNK; 1]);
        assert_eq!(runs(3, geometry.group_size()), []);
        assert_eq!(runs(4, geometry.group_size()), vec![0..BLOCKS_PER_CHUNK; 1]);
        // Two stripes, and three blocks of the third one's part of the first chunk.
        let size = 2 * stripe + 3 * BLOCK_SIZE as u64;
        assert_eq!(runs(0, size), vec![2 * unit + 3..BLOCKS_PER_CHUNK; 1]);
        assert_eq!(runs(1, size), vec![2 * unit..BLOCKS_PER_CHUNK; 1]);
    }
}
