//! Deciding chunks, and having their members adopt this epoch.

use super::Takeover;
use super::quorum::Taken;
use crate::gateway::chunk::{Chunk, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Waits;
use crate::ports::Runtime;
use levee_proto::Version;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    /// Has the holders of reconciled chunks adopt their state, and serves the chunks.
    pub(super) async fn adopt(&self, mut agreed: Vec<(Rc<Chunk>, Vec<Taken>)>) {
        for (chunk, holders) in &mut agreed {
            self.decided(chunk, holders);
        }
        let members = agreed.iter().flat_map(|(chunk, holders)| holders.iter().map(|(slot, _)| (&**chunk, *slot)));
        let adopted = self.peers.adopt_all(members, || Waits::Guests).await;
        for (chunk, holders) in &agreed {
            for (slot, generation) in holders {
                let session = self.peers.session_of(chunk, *slot);
                chunk.adopted(*slot, adopted.contains(&(chunk.id, *slot)) && session.is_live(*generation));
                session.changed.notify();
            }
            chunk.serve_if_adopted();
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
}
