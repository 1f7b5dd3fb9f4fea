//! Letting a member take part again whose disk is fenced.

use super::Writer;
use crate::gateway::chunk::{Chunk, Found, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Session;
use crate::ports::Runtime;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// Lets a disk's member take part again; what it misses follows.
    pub fn rejoin(self: &Rc<Self>, chunk: &Rc<Chunk>, session: &Session) {
        let Some(slot) = chunk.member_on(session.disk) else { return };
        let found = self.peers.summary(chunk, slot).map(|s| Found {
            adopted: s.adopted == self.volume.epoch(),
            damaged: s.damaged,
            max_seq: s.max_seq,
            commit: s.commit,
            sealed: s.sealed,
        });
        if chunk.readmit(slot, found) {
            self.resend_open(chunk, slot);
            self.reader.heal_bad(chunk);
            // The operator may have repaired the disk.
            self.reader.retry_unreadable(chunk);
        }
        session.changed.notify();
    }

    /// The same for each member of a chunk that is away although its disk is fenced. What the fence said of those that
    /// take part already is outdated.
    pub fn rejoin_all(self: &Rc<Self>, chunk: &Rc<Chunk>) {
        for (slot, place) in chunk.members() {
            let session = self.peers.session(place);
            if !chunk.look(slot, |m| m.is_live()) && session.is_up() {
                self.rejoin(chunk, &session);
            }
        }
    }

    /// Sends the disk's member the open writes that have bypassed it.
    pub fn resume(self: &Rc<Self>, chunk: &Rc<Chunk>, session: &Session) {
        if let Some(slot) = chunk.member_on(session.disk).filter(|slot| chunk.look(*slot, |m| m.is_live())) {
            self.resend_open(chunk, slot);
        }
    }

    /// A replica was created: it is sent what was written meanwhile.
    pub fn created(self: &Rc<Self>, chunk: &Rc<Chunk>, slot: Slot, is_forgotten: bool) {
        chunk.created(slot, is_forgotten);
        self.resend_open(chunk, slot);
    }
}
