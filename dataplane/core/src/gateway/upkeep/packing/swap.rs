//! Replacing a chunk by its sealed pack and an empty successor.
//!
//! Invariants (hazard H18 in `docs/internals/protocol.md`):
//! - The pack has every write that the chunk has received.
//! - From the request until its outcome is known, the chunk gets no writes, and completes no snapshot or pruning.

use super::{Packing, Skipped};
use crate::gateway::chunk::{Chunk, Held, Swap, are_seen};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Invalid, check_chunks, count, live_views};
use crate::ports::Runtime;
use levee_proto::api::{ChangedPack, ChunkInfo, PackStep};
use levee_proto::{ChunkId, Version};
use std::collections::BTreeSet;
use tracing::info;

/// A pack whose fragments are sealed.
pub(super) struct Built {
    /// It has the chunk's writes with smaller counters.
    pub covered: u64,
    /// What its fragments record as its version, and the versions of its entries.
    pub version: Version,
    pub versions: BTreeSet<Version>,
    pub data_blocks: u32,
    pub fragment_blocks: u32,
}

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// `held` keeps writes off all of the chunk.
    pub(super) async fn swap(&self, chunk: &Chunk, pack: ChunkId, built: Built, held: Held) -> Result<(), Skipped> {
        let told = self.volume.versions.told();
        let is_covered =
            |(next, _): &(u64, _)| *next == built.covered || crate::mutant!("a pack is committed after a write");
        let (_, config) = chunk.quiet().filter(is_covered).ok_or(Skipped::Busy)?;
        let is_current = told.version == built.version && are_seen(&built.versions, &live_views(&told));
        if !is_current || chunk.is_changing() || chunk.is_closing() {
            return Err(Skipped::Busy);
        }
        chunk.set_closing(true);
        chunk.set_swap(Swap::Pending);
        let _held = (!crate::mutant!("a chunk is written while it is replaced")).then_some(held);
        let Built { data_blocks, fragment_blocks, .. } = built;
        let index = chunk.index;
        let commit = PackStep::Commit { index, pack, config, number: told.number, data_blocks, fragment_blocks };
        let changed = self.peers.change_pack(commit, |changed| self.check_swap(chunk, pack, changed)).await;
        let outcome = match changed.ok_or(Skipped::Busy)?.chunk.filter(|info| info.chunk != chunk.id) {
            Some(info) => {
                self.install(chunk, &info, built.versions);
                Ok(())
            }
            None => {
                crate::reached!("commit of a pack refused");
                chunk.set_swap(Swap::None);
                chunk.set_closing(false);
                Err(Skipped::Busy)
            }
        };
        self.volume.changed.notify();
        outcome
    }

    /// The response must have the chunk as it was, or the successor of this pack.
    fn check_swap(&self, chunk: &Chunk, pack: ChunkId, changed: &ChangedPack) -> Result<(), Invalid> {
        let info = changed.chunk.as_ref().filter(|info| info.index == chunk.index);
        let info = info.ok_or_else(|| Invalid(format!("chunk {} is missing", chunk.id)))?;
        check_chunks(&self.volume.opened, self.volume.size(), std::slice::from_ref(info))?;
        let is_successor = info.pack.as_ref().is_some_and(|new| new.id == pack && new.successor() == info.chunk);
        Invalid::unless(is_successor || info.chunk == chunk.id, "another chunk is in the place of the packed one")
    }

    fn install(&self, old: &Chunk, info: &ChunkInfo, versions: BTreeSet<Version>) {
        crate::reached!("chunk packed");
        if old.pack.is_some() {
            crate::reached!("pack merged");
        }
        info!(volume = %self.volume.name(), chunk = %old.id, "packed; its successor is chunk {}", info.chunk);
        let successor = self.volume.add_chunk(info, true);
        old.set_swap(Swap::Done);
        old.end(self.volume.rt.now());
        if let Some(pack) = &successor.pack {
            pack.versions.replace(Some(versions));
            let sessions = self.peers.sessions_of(&successor);
            sessions.iter().filter(|session| !session.is_up()).for_each(|session| pack.lose_disk(session.disk));
        }
        count(&self.volume.counters.committed_packs, 1);
    }
}
