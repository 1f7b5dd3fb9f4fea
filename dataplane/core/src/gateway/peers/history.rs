//! Sending the volume's history to its disks, so that a recovery of the meta servers notices lost changes.
//!
//! Invariant: a disk receives the live views before any request that depends on a rollback or a deleted snapshot. A
//! rollback needs a new gateway, so sending them with each fence covers it. A deletion is sent to all fenced disks at
//! once, since catching up omits the entries that only the deleted snapshot read.

use super::{Answer, Peers, Session, Waits};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::live_views;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_buffer::Bytes;
use levee_proto::Version;
use levee_proto::wire::Request;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Sends the current history to every core of the disk's node. A volume that never had a snapshot has none.
    pub(super) async fn send_history(self: &Rc<Self>, session: &Rc<Session>) -> Vec<Answer> {
        let told = self.volume.versions.told();
        if told.version == Version::FIRST {
            return vec![];
        }
        let send = |core| {
            let (volume, epoch, keep) = (self.volume.id(), self.volume.epoch(), live_views(&told));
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
