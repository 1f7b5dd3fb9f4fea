//! Reads of guests: from one copy that holds every acknowledged write of the range.

use super::{BLOCK, Reader, blocks_of, trim_to};
use crate::gateway::chunk::{Chunk, Mode};
use crate::gateway::clones::{Found, zeros};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Failure, Trace, Unread};
use crate::ports::Runtime;
use crate::sync::collect_all;
use levee_buffer::List;
use levee_proto::units::Extent;
use levee_xts::ReadData;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// See [`crate::gateway::Gateway::read`].
    pub async fn read(&self, offset: u64, len: usize, trace: &Trace) -> Result<ReadData, Failure> {
        self.volume.check_keys()?;
        if len == 0 {
            self.volume.check_stopped()?;
            return Ok(ReadData::default());
        }
        self.volume.pace.guest();
        let first = self.volume.opened.geometry.locate(offset, len as u64);
        if first.len as usize == len && offset + len as u64 <= self.volume.size() {
            return self.read_extent(first, trace).await;
        }
        let reads = self.volume.extents(offset, len as u64).map(|e| self.read_extent(e, trace));
        let extents: Result<List<_>, _> = collect_all(reads).await;
        Ok(ReadData(extents?.into_iter().flat_map(|data| data.0).collect()))
    }

    async fn read_extent(&self, e: Extent, trace: &Trace) -> Result<ReadData, Failure> {
        let blocks = blocks_of(&e);
        let confirmation = self.confirmer.as_ref().map(|confirmer| (confirmer, confirmer.begin(e.chunk_index)));
        let whole = self.patiently(async |tries| self.try_to_read(&e, blocks.clone(), tries, trace).await).await?;
        if let Some((confirmer, ticket)) = confirmation {
            // The box keeps the futures of other volumes' reads small.
            Box::pin(confirmer.finish(e.chunk_index, ticket)).await?;
        }
        Ok(trim_to(&e, whole))
    }

    /// Reads the whole blocks of an extent.
    async fn try_to_read(&self, e: &Extent, blocks: Range<u32>, tries: u32, trace: &Trace) -> Result<ReadData, Unread> {
        let (chunk, held) = self.volume.hold(e.chunk_index, &blocks, Mode::Shared).await;
        trace.ordered.set(Some(self.volume.rt.recently()));
        let Some(chunk) = chunk else {
            self.volume.let_go(e.chunk_index, held);
            self.volume.check_stopped()?;
            return self.read_unallocated(e.chunk_index, blocks, trace).await;
        };
        let whole = self.giving_way(&held, tries, pin!(self.read_held(&chunk, blocks, trace))).await?;
        chunk.count_read(e.len);
        Ok(whole)
    }

    /// Reads whole blocks, of one stripe unit, that the caller holds.
    pub(super) async fn read_held(
        &self,
        chunk: &Rc<Chunk>,
        blocks: Range<u32>,
        trace: &Trace,
    ) -> Result<ReadData, Unread> {
        if !self.is_layered(chunk) {
            let response = self.read_entries(chunk, blocks.clone(), trace).await?;
            return Ok(Found::only(blocks, response, self.volume.ciphers.own(chunk.index)));
        }
        self.read_layered(Some(chunk), chunk.index, blocks, trace).await
    }

    /// Nothing of the chunk was ever written to this volume.
    async fn read_unallocated(&self, index: u32, blocks: Range<u32>, trace: &Trace) -> Result<ReadData, Unread> {
        if !self.ancestors.have(index) {
            return Ok(ReadData(zeros(blocks.len() * BLOCK as usize).collect()));
        }
        self.read_layered(None, index, blocks, trace).await
    }
}
