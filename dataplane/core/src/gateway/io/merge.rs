//! Writes of a part of one block: the rest is read and merged with it, while the block keeps its place in the order.

use super::{BLOCK, Writer, blocks_of};
use crate::gateway::chunk::{Chunk, Held, Mode};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Failure, Trace, Unread};
use crate::ports::Runtime;
use levee_buffer::Bytes;
use levee_proto::units::Extent;
use std::pin::pin;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// Writes a part of one block, whose place in the order it takes.
    pub(super) async fn write_part(self: &Rc<Self>, e: Extent, data: &[u8]) -> Result<(), Failure> {
        let is_unheld = crate::mutant!("merge without holding the blocks");
        let hold = if is_unheld { 0..0 } else { blocks_of(&e) };
        if crate::mutant!("the order begins with the chunk") {
            self.allocated(e.chunk_index).await?;
        }
        match self.volume.take_turn(e.chunk_index, &hold, Mode::Merge).await {
            Some((chunk, held)) => self.merge(e, data, chunk, held).await,
            None => self.overwritten(),
        }
    }

    /// Makes a whole block of a held one and of new bytes for a part of it. As long as it cannot be read others may
    /// pass.
    pub(super) async fn merge(
        self: &Rc<Self>,
        e: Extent,
        data: &[u8],
        mut there: Option<Rc<Chunk>>,
        mut held: Held,
    ) -> Result<(), Failure> {
        let (blocks, index) = (blocks_of(&e), e.chunk_index);
        for tries in 0.. {
            let chunk = match there {
                Some(chunk) => chunk,
                None => self.allocated(index).await?,
            };
            let merged = self.reader.giving_way(&held, tries, pin!(self.merged(&chunk, &e, data))).await;
            match merged {
                Ok(whole) => {
                    if crate::mutant!("merge without holding the blocks") {
                        held = self.volume.hold(index, &blocks, Mode::Exclusive).await.1;
                    }
                    chunk.count_write(e.len);
                    let payload = self.payload(index, blocks.start, whole);
                    self.write_held(&chunk, blocks, payload, held).await?;
                    return Ok(());
                }
                Err(unread) => {
                    let aside = held.stand_aside();
                    self.reader.until_retry(unread).await?;
                    match aside.resume().await {
                        Some(again) => held = again,
                        None => return self.overwritten(),
                    }
                    there = self.volume.chunks.get(index);
                }
            }
        }
        unreachable!("tries have no end")
    }

    /// A merge whose block somebody has overwritten who came later, and was answered. A gateway that has stopped
    /// promises nothing.
    pub(super) fn overwritten(&self) -> Result<(), Failure> {
        crate::reached!("merge was overwritten before it began");
        Ok(self.volume.check_stopped()?)
    }

    /// The whole block, held by the caller.
    async fn merged(&self, chunk: &Rc<Chunk>, e: &Extent, data: &[u8]) -> Result<Bytes, Unread> {
        let blocks = blocks_of(e);
        let old = self.reader.read_held(chunk, blocks.clone(), &Trace::default()).await?;
        let mut whole = old.into_plain().into_buffer();
        let at = (e.offset - blocks.start * BLOCK) as usize;
        whole[at..at + data.len()].copy_from_slice(data);
        Ok(whole.into())
    }
}
