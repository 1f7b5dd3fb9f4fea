//! What an ancestor has of a chunk: the entries of its replicas, and below them those of its pack.
//!
//! A clone's map can be old. Whenever the chunk turns out to be replaced, the request starts over with the new one.

use super::Ancestors;
use super::ask::RETRY;
use super::layers::{Layer, SharedChunk};
use super::replicas::Own;
use crate::bitmap::BlockSet;
use crate::gateway::chunk::Pack;
use crate::gateway::cluster::Cluster;
use crate::gateway::packs::{PackOf, Unreadable};
use crate::gateway::peers::{Blocks, with_data};
use crate::gateway::volume::{Stopped, Unread};
use crate::ports::Runtime;
use levee_buffer::{Buffer, Bytes};
use levee_proto::api::PackInfo;
use levee_proto::wire::{BlockEntry, BlockKind};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// `None`: the ancestor has no such chunk, or the volume was flattened.
    fn current(&self, layer: &Layer, index: u32) -> Option<Rc<SharedChunk>> {
        self.shared_chunk(layer, index).filter(|_| !self.is_empty())
    }

    /// Reads consecutive blocks of one chunk of an ancestor, for as long as it takes; `None`: it has nothing of the
    /// chunk any more.
    pub(super) async fn read_blocks(
        self: &Rc<Self>,
        layer: &Layer,
        index: u32,
        blocks: &Range<u32>,
    ) -> Result<Option<Blocks>, Unread> {
        let mut suspect = None;
        while let Some(chunk) = self.current(layer, index) {
            let own = match chunk.is_only_packed(&layer.view) {
                true => Own::Found((blocks.clone().map(BlockEntry::absent).collect(), Bytes::new())),
                false => self.read_replicas(layer, (index, chunk.id), blocks).await?,
            };
            let Own::Found(own) = own else { continue };
            let absent = || own.0.iter().filter(|entry| entry.kind == BlockKind::Absent).map(|entry| entry.block);
            let (Some(pack), Some((first, last))) = (&chunk.pack, absent().next().zip(absent().next_back())) else {
                return Ok(Some(own));
            };
            let of = PackOf { volume: layer.volume, pack };
            let is_absent = |block: u32| own.0[(block - blocks.start) as usize].kind == BlockKind::Absent;
            let read = Box::pin(self.packs.read(of, &layer.view, first..last + 1, is_absent)).await;
            if pack.has_failed.take() {
                self.volume.suspects.note_ancestor(layer.volume, index, self.volume.rt.now());
            }
            match read {
                Ok(packed) => {
                    crate::reached!("ancestor read from a pack");
                    if !pack.is_whole() {
                        self.look_for_more();
                    }
                    return Ok(Some(overlay(own, &packed)));
                }
                Err(why) => self.after_failure(pack, why, &mut suspect).await?,
            }
        }
        Ok(None)
    }

    /// Fetches the maps again. Data is lost if it fails twice in the same fragments, and the meta server has responded
    /// in between. `suspect` has these fragments.
    async fn after_failure(&self, pack: &Pack, why: Unreadable, suspect: &mut Option<PackInfo>) -> Result<(), Unread> {
        self.volume.check_stopped()?;
        let failed = (why == Unreadable::Lost).then(|| pack.info().clone());
        if failed.is_some() && (failed == *suspect || crate::mutant!("a clone gives a pack up unconfirmed")) {
            return Err(Unread::Lost);
        }
        let is_current = self.look_for_replicas().await;
        *suspect = failed.filter(|_| is_current);
        if suspect.is_none() {
            self.volume.pause(RETRY).await;
        }
        Ok(())
    }

    /// The blocks that an ancestor has of a chunk; `None`: it has nothing of the chunk any more.
    pub(super) async fn ask_presence(
        self: &Rc<Self>,
        layer: &Layer,
        index: u32,
    ) -> Result<Option<Arc<BlockSet>>, Stopped> {
        Ok(self.blocks_of(layer, index, false).await?.map(Arc::new))
    }

    /// The blocks in which an ancestor shows data. Not remembered: reads do not need it.
    pub(super) async fn ask_data(self: &Rc<Self>, layer: &Layer, index: u32) -> Result<BlockSet, Stopped> {
        Ok(self.blocks_of(layer, index, true).await?.unwrap_or_default())
    }

    async fn blocks_of(
        self: &Rc<Self>,
        layer: &Layer,
        index: u32,
        only_data: bool,
    ) -> Result<Option<BlockSet>, Stopped> {
        while let Some(chunk) = self.current(layer, index) {
            let own = async |only_data| match chunk.is_only_packed(&layer.view) {
                true => Ok(Own::Found(BlockSet::default())),
                false => self.ask_which(layer, (index, chunk.id), only_data).await,
            };
            let mut found = match own(only_data).await? {
                Own::Found(blocks) => blocks,
                Own::Gone => break,
                Own::Replaced => continue,
            };
            let Some(pack) = chunk.pack.as_ref().filter(|_| !crate::mutant!("an ancestor's presence omits its pack"))
            else {
                return Ok(Some(found));
            };
            let Ok(packed) = self.packs.index(PackOf { volume: layer.volume, pack }).await else {
                self.volume.check_stopped()?;
                self.look_for_replicas().await;
                self.volume.pause(RETRY).await;
                continue;
            };
            let (entries, mut data) = packed.presence(&layer.view);
            if only_data {
                let Own::Found(hiding) = own(false).await? else { continue };
                data.subtract(&hiding);
            }
            found.extend(if only_data { &data } else { &entries });
            return Ok(Some(found));
        }
        Ok(None)
    }
}

/// Fills what is absent in `upper` from `lower`, which covers at least these blocks.
fn overlay(upper: Blocks, lower: &Blocks) -> Blocks {
    if upper.0.len() == lower.0.len() && upper.0.iter().all(|entry| entry.kind == BlockKind::Absent) {
        return lower.clone();
    }
    let mut below = with_data(lower);
    let chosen: Vec<_> = with_data(&upper)
        .map(|(entry, data)| match entry.kind {
            BlockKind::Absent => below.find(|(other, _)| other.block == entry.block).unwrap_or((entry, data)),
            _ => (entry, data),
        })
        .collect();
    let data: Vec<&[u8]> = chosen.iter().map(|(_, data)| *data).collect();
    (chosen.iter().map(|(entry, _)| *entry).collect(), Buffer::concat(&data).into())
}
