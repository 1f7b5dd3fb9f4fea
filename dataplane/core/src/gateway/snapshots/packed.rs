//! Listing and counting the entries of a chunk together with those of its pack.

use super::Snapshots;
use crate::bitmap::BlockSet;
use crate::gateway::chunk::{Chunk, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::packs::Unreadable;
use crate::gateway::peers::Tally;
use crate::ports::Runtime;
use levee_proto::readers::{Reader, Readers};
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{Seq, View};

/// What a chunk and its pack hold.
pub(super) struct Holding {
    pub tally: Tally,
    /// Blocks of data in each replica, and blocks in all fragments together.
    pub replicated: u64,
    pub coded: u64,
}

impl<R: Runtime, C: Cluster> Snapshots<R, C> {
    /// A member's entries, and those of the pack.
    pub(super) async fn list_all(&self, chunk: &Chunk, member: Slot) -> Result<Vec<BlockEntry>, Unreadable> {
        let own = self.peers.list(chunk, member, Seq::ZERO).await.map_err(|_| Unreadable::Unavailable)?;
        let Some(pack) = chunk.pack.as_ref().filter(|_| !crate::mutant!("a difference omits the pack")) else {
            return Ok(own);
        };
        Ok(self.packs.index(self.packs.own(pack)).await?.merged_with(own))
    }

    /// Counts what `views` read, the head's first. `None`: that is not possible now.
    pub(super) async fn holding(&self, chunk: &Chunk, member: Slot, views: &[View]) -> Option<Holding> {
        let Some(pack) = &chunk.pack else {
            let tally = self.peers.tally(chunk, member, views).await.ok()?;
            return Some(Holding { replicated: tally.stored.into(), coded: 0, tally });
        };
        let index = self.packs.index(self.packs.own(pack)).await.ok()?;
        let own = self.peers.list(chunk, member, Seq::ZERO).await.ok()?;
        let replicated = own.iter().filter(|entry| entry.kind == BlockKind::Data).count() as u64;
        let coded = u64::from(index.header.fragment_blocks()) * u64::from(pack.code.width());
        Some(Holding { tally: tally(&index.merged_with(own), views), replicated, coded })
    }
}

/// Entries that no view reads count only as part of the fragments, until a merge drops them.
fn tally(entries: &[BlockEntry], views: &[View]) -> Tally {
    let (readers, mut versions) = (Readers::new(views), vec![]);
    let mut tally =
        Tally { stored: 0, alone: vec![0; views.len()], entries: BlockSet::default(), data: BlockSet::default() };
    for chain in entries.chunk_by(|a, b| a.block == b.block) {
        versions.clear();
        versions.extend(chain.iter().map(|entry| entry.version));
        for at in (0..chain.len()).filter(|at| chain[*at].kind == BlockKind::Data) {
            let reader = readers.of(&versions, at);
            tally.stored += u32::from(reader != Reader::Nobody);
            if let Reader::Only(view) = reader {
                tally.alone[view] += 1;
            }
        }
        if let Some(head) = chain.iter().find(|entry| views[0].sees(entry.version)) {
            tally.entries.insert(head.block);
            if head.kind == BlockKind::Data {
                tally.data.insert(head.block);
            }
        }
    }
    tally
}
