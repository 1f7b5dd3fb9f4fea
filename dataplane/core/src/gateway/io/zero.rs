//! Writes of zeros, and discards: they give space back.

use super::{Writer, blocks_of, is_aligned, parts_of};
use crate::gateway::chunk::{Chunk, Mode, Payload};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::Failure;
use crate::ports::Runtime;
use crate::sync::collect_all;
use levee_proto::units::{BLOCK_SIZE, Extent};
use std::rc::Rc;

static ZEROS: [u8; BLOCK_SIZE] = [0; BLOCK_SIZE];

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// Zeroes a range. `is_promised`: all of it reads as zeros afterwards. Else only whole blocks are zeroed, and
    /// nothing is promised if this gateway has been replaced.
    pub async fn zero(self: &Rc<Self>, offset: u64, len: u64, is_promised: bool) -> Result<(), Failure> {
        self.volume.check_writable()?;
        self.volume.pace.guest();
        collect_all(self.volume.extents(offset, len).map(|e| self.zero_extent(e, is_promised))).await
    }

    /// All parts take their places at once.
    async fn zero_extent(self: &Rc<Self>, e: Extent, is_promised: bool) -> Result<(), Failure> {
        let parts = parts_of(e).filter(|part| is_promised || is_aligned(part));
        collect_all(parts.map(|part| self.zero_part(part, is_promised))).await
    }

    /// Zeroes whole blocks, or a part of one.
    async fn zero_part(self: &Rc<Self>, e: Extent, is_promised: bool) -> Result<(), Failure> {
        let (index, blocks) = (e.chunk_index, blocks_of(&e));
        let mode = if is_aligned(&e) { Mode::Overwrite } else { Mode::Merge };
        let Some((chunk, held)) = self.volume.take_turn(index, &blocks, mode).await else { return self.overwritten() };
        // What an ancestor has there is to be hidden.
        if chunk.is_none() && !self.ancestors.have(index) {
            self.volume.let_go(index, held);
            // There was no chunk whose blocks could be zeroed.
            let done =
                if is_promised { self.reader.confirmations.confirm_epoch().await } else { self.volume.check_stopped() };
            return Ok(done?);
        }
        if mode == Mode::Merge {
            return self.merge(e, &ZEROS[..e.len as usize], chunk, held).await;
        }
        let chunk = match chunk {
            Some(chunk) => chunk,
            None => self.allocated(index).await?,
        };
        self.write_held(&chunk, blocks, Payload::zeros(), held).await?;
        self.may_be_empty(&chunk);
        Ok(())
    }

    /// Blocks of the chunk were zeroed. It is kept if its tombstones hide a pack or ancestors.
    fn may_be_empty(&self, chunk: &Chunk) {
        if !self.reader.is_layered(chunk) {
            chunk.set_zeroed(true);
            self.volume.chunks.emptied.notify();
        }
    }
}
