//! Commit points: up to which seq every member of a chunk holds exactly the same entries.
//!
//! What lies at or below it can never be in doubt, so a takeover, and a member that comes back, need only be asked for
//! what lies above. It is told only while every member is up to date: the absent ones, too, have to hold everything
//! (hazard H5 in `docs/internals/protocol.md`), and a newcomer begins at zero.

use crate::gateway::chunk::{Chunk, Mark};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{ByCore, Peers};
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::Seq;
use levee_proto::wire::MAX_LIST;
use std::rc::Rc;

pub struct Commits<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
}

impl<R: Runtime, C: Cluster> Commits<R, C> {
    /// Tells commit points as they move, for as long as the gateway runs.
    pub async fn run(&self) {
        while !self.volume.is_stopped() {
            self.volume.pause(self.volume.options.commit_period).await;
            let epoch = self.volume.epoch();
            let due = self.volume.marked(Mark::CommitDue).into_iter().filter_map(|c| Some((c.commit_point(epoch)?, c)));
            self.tell(due.collect()).await;
        }
    }

    /// Commits what older epochs left of chunks that are not written to in this one, as far as all members tell that
    /// they hold it.
    pub async fn commit_unwritten(&self, chunks: &[Rc<Chunk>]) {
        let held = |c: &Chunk, slot| self.peers.summary(c, slot).map_or(Seq::ZERO, |s| s.max_seq);
        let lowest = |c: &Chunk| c.members().into_iter().map(|(slot, _)| held(c, slot)).min();
        let due = chunks.iter().filter_map(|c| Some((c.unwritten_commit_point(|| lowest(c))?, c.clone())));
        self.tell(due.collect()).await;
    }

    /// Tells members the commit points of their chunks.
    async fn tell(&self, due: Vec<(Seq, Rc<Chunk>)>) {
        let mut by_core = ByCore::new();
        for (seq, chunk) in &due {
            chunk.tell_commit(*seq);
            for (_, place) in chunk.members() {
                let point = (place.disk, chunk.id, place.replica, *seq);
                self.peers.sort(&mut by_core, place, chunk.id, (point, chunk));
            }
        }
        let asks = by_core.iter().map(|((disk, core), points)| async {
            let generation = || self.peers.fenced(*disk).map(|session| session.generation.get());
            let first = generation();
            // A member that has returned meanwhile may not hold what the point says.
            for part in points.chunks(MAX_LIST).take_while(|_| generation() == first) {
                if self.peers.commit(*disk, *core, part.iter().map(|(point, _)| *point).collect()).await {
                    part.iter().for_each(|((.., replica, seq), chunk)| chunk.note_committed(*replica, *seq));
                }
            }
        });
        join_all(asks).await;
    }
}
