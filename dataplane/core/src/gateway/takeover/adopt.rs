//! Deciding chunks, and having their members adopt this epoch.

use super::Takeover;
use super::quorum::Taken;
use crate::gateway::chunk::{Chunk, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{ByCore, Named, Waits};
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::wire::MAX_LIST;
use levee_proto::{ChunkId, DiskId, Version};
use std::collections::BTreeSet;
use std::rc::Rc;

/// A member that is to adopt, and how it is named in the request.
type Adopter = (ChunkId, Slot, Named);

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    /// Has the holders of reconciled chunks adopt their state, and serves the chunks.
    pub(super) async fn adopt(&self, mut agreed: Vec<(Rc<Chunk>, Vec<Taken>)>) {
        for (chunk, holders) in &mut agreed {
            self.decided(chunk, holders);
        }
        let adopted = self.adopt_all(&agreed).await;
        for (chunk, holders) in &agreed {
            for (slot, generation) in holders {
                let session = self.peers.session_of(chunk, *slot);
                chunk.adopted(*slot, adopted.contains(&(chunk.id, *slot)) && session.is_live(*generation));
                session.changed.notify();
            }
            chunk.serve_if_adopted(self.volume.min_copies());
        }
        self.volume.changed.notify();
    }

    /// The chunk's state is decided, and `holders` have it durably; leaves those whose session goes on.
    fn decided(&self, chunk: &Rc<Chunk>, holders: &mut Vec<Taken>) {
        let all: Vec<Slot> = holders.iter().map(|(slot, _)| *slot).collect();
        holders.retain(|(slot, generation)| self.peers.session_of(chunk, *slot).is_live(*generation));
        chunk.decided(&all, |slot| holders.iter().any(|(live, _)| *live == slot));
        for slot in &all {
            let summary = self.peers.summary(chunk, *slot).filter(|s| !s.damaged);
            chunk.found_sealed(*slot, summary.map_or(Version(0), |s| s.sealed));
        }
        self.writer.rejoin_all(chunk);
    }

    /// Has members adopt this epoch: one request per core and disk for all chunks. Returns those that did.
    async fn adopt_all(&self, agreed: &[(Rc<Chunk>, Vec<Taken>)]) -> BTreeSet<(ChunkId, Slot)> {
        let mut by_core = ByCore::<Adopter>::new();
        for (chunk, members) in agreed {
            for (slot, _) in members {
                let place = chunk.place(*slot);
                let adopter = (chunk.id, *slot, (place.disk, chunk.id, place.replica));
                self.peers.sort(&mut by_core, place, chunk.id, adopter);
            }
        }
        let parts = by_core.iter().flat_map(|(at, adopters)| adopters.chunks(MAX_LIST).map(move |part| (at, part)));
        let asks = parts.map(|((disk, core), adopters)| self.adopt_some(*disk, *core, adopters));
        join_all(asks).await.into_iter().flatten().collect()
    }

    async fn adopt_some(&self, disk: DiskId, core: u16, adopters: &[Adopter]) -> Vec<(ChunkId, Slot)> {
        let Some(session) = self.peers.fenced(disk) else { return vec![] };
        let replicas = adopters.iter().map(|(.., replica)| *replica).collect();
        match self.peers.adopt(Waits::Guests, &session, core, replicas).await {
            Ok(()) => adopters.iter().map(|(chunk, slot, _)| (*chunk, *slot)).collect(),
            Err(_) => vec![],
        }
    }
}
