//! Sending the volume's history to its disks, so that a recovery of the meta servers notices lost changes.
//!
//! Invariant: a disk receives the live views before any request that depends on a rollback or a deleted snapshot. A
//! rollback needs a new gateway, so sending them with each fence covers it. A deletion is sent to all fenced disks at
//! once, since catching up omits the entries that only the deleted snapshot read. Freeing a chunk is announced
//! to its disks first: only a volume without a parent does that, so it shows a lost flatten.

use super::{Answer, Peers, Session, Waits};
use crate::gateway::chunk::Chunk;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::live_views;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_buffer::Bytes;
use levee_proto::api::HeldHistory;
use levee_proto::wire::{Reply, Request};
use levee_proto::{Version, View};
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Sends the current history to every core of the disk's node. A volume that never had a snapshot has none.
    pub(super) async fn send_history(self: &Rc<Self>, session: &Rc<Session>) -> Vec<Answer> {
        let told = self.volume.versions.told();
        if told.version == Version::FIRST {
            return vec![];
        }
        self.send_views(session, &live_views(&told)).await
    }

    /// Tells the chunk's disks that it is about to be freed; returns whether all that are up have recorded it.
    pub async fn announce_freeing(self: &Rc<Self>, chunk: &Chunk) -> bool {
        if crate::mutant!("disks do not record freeing") {
            return true;
        }
        let mut views = live_views(&self.volume.versions.told());
        views.push(View::of(HeldHistory::FREEING));
        let sessions = self.sessions_of(chunk);
        let sent = sessions.iter().filter(|session| session.is_up()).map(|session| self.send_views(session, &views));
        let answers = join_all(sent).await;
        !answers.is_empty() && answers.iter().flatten().all(|answer| matches!(answer, Ok((Reply::Pruned { .. }, _))))
    }

    async fn send_views(self: &Rc<Self>, session: &Rc<Session>, views: &[View]) -> Vec<Answer> {
        let send = |core| {
            let (volume, epoch, keep) = (self.volume.id(), self.volume.epoch(), views.to_vec());
            let request = Request::Prune { volume, epoch, keep, replicas: vec![] };
            self.ask(Waits::Nobody, session, core, request, Bytes::new())
        };
        join_all((0..self.cluster.cores(session.node)).map(send)).await
    }

    /// Sends it to all fenced disks. If that fails, the link is broken or the epoch is over.
    pub fn broadcast_history(self: &Rc<Self>) {
        for session in self.sessions().into_iter().filter(|session| session.is_up()) {
            let this = self.clone();
            self.volume.rt.spawn(async move { drop(this.send_history(&session).await) });
        }
    }
}
