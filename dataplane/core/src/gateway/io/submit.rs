//! Sending writes to all copies at once, and answering them when enough have them durably.

use super::Writer;
use crate::gateway::chunk::{Caller, Chunk, Held, Payload, RoundTrip, Slot, Slots, Waiter, WriteOp};
use crate::gateway::cluster::{Answer, Cluster};
use crate::gateway::peers::{PeerError, SentWrite, Session, WriteAnswers};
use crate::gateway::volume::{Stopped, count};
use crate::ports::Runtime;
use crate::sync::{oneshot, timeout};
use levee_buffer::Bytes;
use levee_proto::wire::{BlockKind, Crcs};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Before a write is sent again to a full disk.
const FULL_RETRY: Duration = Duration::from_millis(200);
/// The same for one that nobody waits for, and that cannot be withdrawn. There may be thousands.
const ABANDONED_RETRY: Duration = Duration::from_secs(2);
/// How long writes to a new chunk wait for a replica on a disk that does not show that it works.
const CREATION_GRACE: Duration = Duration::from_millis(100);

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
        if !chunk.uncreated().is_empty() {
            Box::pin(self.wait_for_creation(chunk)).await;
        }
        let (bypassed, permit) = self.peers.wait_for_window(chunk, payload.bytes()).await;
        if chunk.seqs_used() >= self.volume.options.writes_per_chunk {
            self.peers.depose("a chunk has used up the sequence numbers of this epoch");
        }
        self.volume.check_stopped()?;
        let (task, acknowledged) = oneshot();
        self.submit(chunk, blocks, payload, Waiter { caller: Caller::Task(task), held, decided_by: None }, bypassed);
        drop(permit);
        bypassed.iter().for_each(|slot| self.peers.session_of(chunk, slot).changed.notify());
        acknowledged.await.ok_or_else(|| self.why_stopped())
    }

    /// The error of a write that was abandoned.
    pub fn why_stopped(&self) -> Stopped {
        self.volume.stopped().unwrap_or_else(|| Stopped("the gateway stopped".into()))
    }

    /// Whether [`Writer::write_held`] would submit a write at once, to all live members.
    pub(super) fn is_ready(&self, chunk: &Chunk) -> bool {
        chunk.is_served()
            && chunk.uncreated().is_empty()
            && chunk.seqs_used() < self.volume.options.writes_per_chunk
            && self.peers.have_room(chunk)
    }

    /// Gives a write its seq and version, and sends it.
    #[inline]
    pub(super) fn submit(
        self: &Rc<Self>,
        chunk: &Rc<Chunk>,
        blocks: Range<u32>,
        payload: Payload,
        waiter: Waiter,
        bypassed: Slots,
    ) {
        let newly_present = if self.reader.is_layered(chunk) { chunk.presence.write(blocks.clone()) } else { 0 };
        let (seq, version) = (chunk.next_seq(self.volume.epoch()), self.volume.versions.head());
        let op = self.spare_ops.make(WriteOp::new(seq, version, blocks, payload, Some(waiter)));
        op.newly_present.set(newly_present);
        for slot in chunk.begin(&op, bypassed).iter() {
            self.send(chunk, &op, slot);
        }
    }

    /// A new chunk is served once a quorum of replicas exists. The creation of another may be queued behind the writes
    /// of a busy disk, which would then miss all that is written meanwhile.
    async fn wait_for_creation(&self, chunk: &Chunk) {
        let (rt, limit) = (&self.volume.rt, self.volume.options.answer_timeout);
        let since = chunk.creation_awaited_since.get().unwrap_or_else(|| rt.now());
        chunk.creation_awaited_since.set(Some(since));
        let is_expected = |slot: Slot| {
            let (session, now) = (self.peers.session_of(chunk, slot), rt.now());
            let patience = if session.window.silent_for(now).is_zero() { limit } else { CREATION_GRACE };
            session.is_up_or_starting() && !session.is_bypassed() && now < since + patience
        };
        while chunk.uncreated().iter().any(is_expected) {
            timeout(rt, CREATION_GRACE / 4, chunk.changed.listen()).await;
        }
    }

    /// Sends again what a member that is live again has not acknowledged.
    pub(super) fn resend_open(self: &Rc<Self>, chunk: &Rc<Chunk>, slot: Slot) {
        for op in chunk.owe_open(slot) {
            crate::reached!("open write sent again");
            if crate::mutant!("retry reads the guest's pages again") && op.kind == BlockKind::Data {
                let changed = Bytes::from(vec![0x5a; op.data.len()]);
                op.in_flight.update(|count| count + 1);
                self.peers.write(chunk, slot, &op, changed.clone(), Crcs::of(&changed), self.clone());
                continue;
            }
            self.send(chunk, &op, slot);
        }
    }

    fn send(self: &Rc<Self>, chunk: &Rc<Chunk>, op: &Rc<WriteOp>, slot: Slot) {
        op.in_flight.update(|count| count + 1);
        self.peers.write(chunk, slot, op, op.data.clone(), op.crcs.clone(), self.clone());
    }

    /// Whoever is done with a write last keeps its memory for the next.
    fn recycle(&self, mut op: Rc<WriteOp>) {
        self.spare_ops.keep(&mut op, WriteOp::release);
    }

    fn acknowledge(&self, chunk: &Rc<Chunk>, op: &Rc<WriteOp>, slot: Slot, trip: RoundTrip) {
        if chunk.acknowledge(op, slot) {
            self.answer(op, Some(RoundTrip { replied: Some(self.volume.rt.recently()), ..trip }));
        }
    }

    /// The write is durable: the guest is told, unless the answer is held back.
    pub fn answer(&self, op: &WriteOp, decided_by: Option<RoundTrip>) {
        self.end_starvation(op);
        if let Some(waiter) = op.waiter.take() {
            self.snapshots.hold.answer(op.version, Waiter { decided_by, ..waiter });
        }
    }

    pub(super) fn end_starvation(&self, op: &WriteOp) {
        if op.is_starved.replace(false) {
            self.volume.counters.without_space.update(|waiting| waiting - 1);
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
            let is_left = op.is_abandoned() && !op.is_traceless.get();
            this.volume.rt.sleep(if is_left { ABANDONED_RETRY } else { FULL_RETRY }).await;
            // The member may have been lost, or have left the chunk.
            if !session.is_live(generation) || !op.is_owed_by(slot) {
                return;
            }
            if op.is_answered() {
                chunk.give_up(&op, slot);
                session.changed.notify();
            } else if !this.withdraw(&chunk, &op) {
                this.send(&chunk, &op, slot);
            }
        });
    }
}

impl<R: Runtime, C: Cluster> WriteAnswers for Writer<R, C> {
    fn take(self: Rc<Self>, write: SentWrite, answer: Answer) {
        let outcome = self.peers.written(&write, answer);
        let SentWrite { chunk, slot, op, session, .. } = write;
        op.in_flight.update(|count| count - 1);
        match outcome {
            Ok(trip) => self.acknowledge(&chunk, &op, slot, trip),
            Err(PeerError::Refused(..)) => self.send_later(&chunk, &op, slot, &session),
            // The session has ended, and with it the member misses the blocks.
            Err(PeerError::Lost) => {}
        }
        self.recycle(op);
    }
}
