//! Writes of guests: cut into parts that are ordered by themselves.

use super::{Writer, blocks_of, is_aligned, parts_of};
use crate::gateway::chunk::{Mode, Payload};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Failure, Trace};
use crate::ports::Runtime;
use crate::sync::collect_all;
use levee_buffer::Bytes;
use levee_proto::units::Extent;
use levee_proto::wire::Crcs;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// See [`crate::gateway::Gateway::write`].
    pub async fn write(
        self: &Rc<Self>,
        offset: u64,
        data: Bytes,
        crcs: Option<Crcs>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let len = data.len() as u64;
        self.volume.check_writable()?;
        if len == 0 {
            return Ok(());
        }
        self.volume.pace.guest();
        let first = self.volume.opened.geometry.locate(offset, len);
        if u64::from(first.len) == len && offset + len <= self.volume.size() {
            return self.write_extent(first, data, crcs, trace).await;
        }
        let mut at = 0;
        let writes = self.volume.extents(offset, len).map(|e| {
            let piece = data.slice(at..at + e.len as usize);
            at += e.len as usize;
            self.write_extent(e, piece, None, trace)
        });
        collect_all(writes).await
    }

    /// All parts take their places at once.
    async fn write_extent(
        self: &Rc<Self>,
        e: Extent,
        data: Bytes,
        crcs: Option<Crcs>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        if is_aligned(&e) {
            return self.write_whole(e, data, crcs, trace).await;
        }
        let piece =
            |part: &Extent| data.slice((part.offset - e.offset) as usize..(part.offset + part.len - e.offset) as usize);
        let writes = parts_of(e).map(|part| async move {
            match is_aligned(&part) {
                true => self.write_whole(part, piece(&part), None, trace).await,
                false => self.write_part(part, &piece(&part)).await,
            }
        });
        collect_all(writes).await
    }

    /// Like [`Writer::payload`], but uses the checksums of the plain data if they are those to be stored.
    fn guest_payload(&self, index: u32, first: u32, data: Bytes, crcs: Option<Crcs>) -> Payload {
        match crcs {
            Some(crcs) if !self.volume.ciphers.encrypts() => Payload::with_crcs(crcs, data),
            _ => self.payload(index, first, data),
        }
    }

    async fn write_whole(
        self: &Rc<Self>,
        e: Extent,
        data: Bytes,
        crcs: Option<Crcs>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let (index, blocks) = (e.chunk_index, blocks_of(&e));
        let payload = self.guest_payload(index, blocks.start, data, crcs);
        trace.copied.set(Some(self.volume.rt.now()));
        if crate::mutant!("the order begins with the chunk") {
            self.allocated(index).await?;
        }
        let (chunk, held) = self.volume.hold(index, &blocks, Mode::Overwrite).await;
        let chunk = match chunk {
            Some(chunk) => chunk,
            None => self.allocated(index).await?,
        };
        chunk.count_write(e.len);
        trace.ordered.set(Some(self.volume.rt.recently()));
        trace.last_copy.set(self.write_held(&chunk, blocks, payload, held).await?);
        Ok(())
    }
}
