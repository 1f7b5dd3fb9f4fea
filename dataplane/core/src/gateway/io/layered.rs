//! Reading a clone or a packed chunk: each block from the first of chunk, pack and ancestors that has an entry of it.
//!
//! Which blocks the volume itself has is listed once per chunk; what is written since is noted. So a read goes to the
//! right layer at once. As long as that is not known, the volume is asked first, and what it does not have is asked of
//! the ancestors.

use super::Reader;
use crate::bitmap::BlockSet;
use crate::gateway::chunk::Chunk;
use crate::gateway::clones::Found;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Trace, Unread};
use crate::ports::Runtime;
use levee_proto::Seq;
use levee_xts::ReadData;
use std::ops::Range;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// Reads blocks from wherever they are. They lie in one stripe unit; if the volume has the chunk, the caller holds
    /// them.
    pub(super) async fn read_layered(
        &self,
        chunk: Option<&Rc<Chunk>>,
        index: u32,
        blocks: Range<u32>,
        trace: &Trace,
    ) -> Result<ReadData, Unread> {
        let (mut found, is_clone) = (Found::nothing(blocks.clone()), !self.ancestors.is_empty());
        if let Some(chunk) = chunk {
            self.volume.until_served(chunk).await?;
            self.list_presence(chunk).await;
            let missing = chunk.presence.missing(&blocks);
            if let Some(own) = own_part(&blocks, missing.as_ref()) {
                found.take(self.read_entries(chunk, own, trace).await?, self.volume.ciphers.own(index));
            }
            if let Some(pack) = &chunk.pack {
                Box::pin(self.read_pack(chunk, pack, &mut found)).await?;
            }
        }
        self.ancestors.read(index, &mut found).await?;
        if is_clone && self.ancestors.is_empty() {
            // The volume was flattened meanwhile: ancestors may be gone, and what they had is its own now.
            return Err(Unread::GaveWay);
        }
        Ok(found.into_data())
    }

    /// Finds out which blocks the volume itself has of a chunk, if a member can tell and nobody else is finding out.
    pub async fn list_presence(&self, chunk: &Rc<Chunk>) {
        let Some(_listing) = chunk.presence.begin_listing() else { return };
        if let Some(slot) = chunk.some_current()
            && let Ok(entries) = self.peers.list(chunk, slot, Seq::ZERO).await
        {
            let view = self.volume.versions.head_view();
            let mut listed = BlockSet::default();
            entries.iter().filter(|e| view.sees(e.version)).for_each(|e| listed.insert(e.block));
            chunk.presence.listed(listed);
        }
    }
}

/// The shortest range that covers what the volume may have of blocks; `None`: it has none of them.
fn own_part(blocks: &Range<u32>, missing: Option<&BlockSet>) -> Option<Range<u32>> {
    let Some(missing) = missing else { return Some(blocks.clone()) };
    let first = blocks.clone().find(|b| !missing.contains(*b))?;
    let last = blocks.clone().rev().find(|b| !missing.contains(*b))?;
    Some(first..last + 1)
}
