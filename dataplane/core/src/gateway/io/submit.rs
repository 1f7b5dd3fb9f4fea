//! Sending writes to all copies at once, and answering them when enough have them durably.

use super::Writer;
use crate::gateway::chunk::{Chunk, Held, Payload, RoundTrip, Slot, Waiter, WriteOp};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{PeerError, Session};
use crate::gateway::volume::{Stopped, count};
use crate::ports::Runtime;
use crate::sync::oneshot;
use bytes::Bytes;
use levee_proto::wire::{BlockKind, Crcs};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Before a write is sent again to a full disk.
const FULL_RETRY: Duration = Duration::from_millis(200);

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// What replicas store for whole blocks, from the block `first` of the chunk at `index` on.
    pub fn payload(&self, index: u32, first: u32, data: Bytes) -> Payload {
        Payload::data(self.volume.ciphers.own(index).encrypt(first, data))
    }

    /// Writes whole blocks that are held exclusively, and are until the write is answered: also if the caller
    /// does not wait for that, nobody may see it before. Returns the last acknowledgement that it needed.
    pub async fn write_held(
        self: &Rc<Self>,
        chunk: &Rc<Chunk>,
        blocks: Range<u32>,
        payload: Payload,
        held: Held,
    ) -> Result<Option<RoundTrip>, Stopped> {
        self.volume.until_served(chunk).await?;
        if !self.ancestors.is_empty() {
            chunk.presence.write(blocks.clone());
        }
        let (answer, answered) = oneshot();
        let (seq, version) = (chunk.next_seq(self.volume.epoch()), self.volume.versions.head());
        let op = Rc::new(WriteOp::new(seq, version, blocks, payload, Some(Waiter { answer, held })));
        for slot in chunk.begin(&op).iter() {
            self.send(chunk, &op, slot);
        }
        match answered.await {
            Some(()) => Ok(op.decided_by.get()),
            None => Err(self.volume.stopped().unwrap_or_else(|| Stopped("the gateway stopped".into()))),
        }
    }

    /// Sends again what a member that is live again has not acknowledged.
    pub(super) fn resend_open(self: &Rc<Self>, chunk: &Rc<Chunk>, slot: Slot) {
        let session = self.peers.session_of(chunk, slot);
        for op in chunk.owe_open(slot) {
            if op.is_answered() && session.owe(op.data.len()) {
                return self.peers.lose(&session, "it is too far behind");
            }
            crate::reached!("open write sent again");
            if crate::mutant!("retry reads the guest's pages again") && op.kind == BlockKind::Data {
                let changed = Bytes::from(vec![0x5a; op.data.len()]);
                self.send_data(chunk, &op, slot, changed.clone(), Crcs::of(&changed));
                continue;
            }
            self.send(chunk, &op, slot);
        }
    }

    fn send(self: &Rc<Self>, chunk: &Rc<Chunk>, op: &Rc<WriteOp>, slot: Slot) {
        self.send_data(chunk, op, slot, op.data.clone(), op.crcs.clone());
    }

    fn send_data(self: &Rc<Self>, chunk: &Rc<Chunk>, op: &Rc<WriteOp>, slot: Slot, data: Bytes, crcs: Crcs) {
        let (this, to, what) = (self.clone(), chunk.clone(), op.clone());
        let done = move |session: &Rc<Session>, outcome| match outcome {
            Ok(trip) => this.acknowledge(&to, &what, slot, session, trip),
            Err(PeerError::Refused(..)) => this.send_later(&to, &what, slot, session),
            // The session has ended, and with it the member misses the blocks.
            Err(PeerError::Lost) => {}
        };
        self.peers.write(chunk, slot, op, data, crcs, done);
    }

    fn acknowledge(&self, chunk: &Rc<Chunk>, op: &Rc<WriteOp>, slot: Slot, session: &Session, trip: RoundTrip) {
        if op.is_answered() {
            session.repay(op.data.len());
        }
        if chunk.acknowledge(op, slot, self.volume.min_copies()) {
            op.decided_by.set(Some(RoundTrip { replied: Some(self.volume.rt.now()), ..trip }));
            self.answer(chunk, op);
        }
    }

    /// The write is durable: the guest is told, unless the answer is held back.
    pub fn answer(&self, chunk: &Rc<Chunk>, op: &Rc<WriteOp>) {
        if op.is_starved.replace(false) {
            let waiting = &self.volume.counters.without_space;
            waiting.set(waiting.get() - 1);
        }
        if let Some(waiter) = op.waiter.take() {
            self.snapshots.hold.answer(op.version, waiter);
        }
        // Those who have not written yet owe it, up to a bound.
        for slot in op.owed_by().iter() {
            let session = self.peers.session_of(chunk, slot);
            if session.owe(op.data.len()) {
                self.peers.lose(&session, "it is too far behind");
            }
        }
    }

    /// The member's disk is full. If the guest has its answer, the member is brought up to date later; else
    /// the write is sent again until there is space.
    fn send_later(self: &Rc<Self>, chunk: &Rc<Chunk>, op: &Rc<WriteOp>, slot: Slot, session: &Rc<Session>) {
        let (this, chunk, op, session) = (self.clone(), chunk.clone(), op.clone(), session.clone());
        let generation = session.generation.get();
        if !op.is_answered() && !op.is_starved.replace(true) {
            count(&self.volume.counters.without_space, 1);
        }
        self.volume.rt.spawn(async move {
            this.volume.rt.sleep(FULL_RETRY).await;
            // The member may have been lost, or have left the chunk.
            if !session.is_live(generation) || !op.is_owed_by(slot) {
                return;
            }
            if op.is_answered() {
                session.repay(op.data.len());
                chunk.give_up(&op, slot);
                session.changed.notify();
            } else {
                this.send(&chunk, &op, slot);
            }
        });
    }
}
