//! Confirmed reads, for volumes with several users: a gateway that was replaced must not return old data.
//!
//! A read completes only when members that could acknowledge a write have accepted this epoch since the read began.
//! Every takeover fences one of them, so no successor had written to the chunk by then. The member that serves the read
//! is one; the others get a *probe*. A fence covers a whole disk, so one probe serves the reads of all its chunks.
//!
//! Where members cannot confirm a read, the meta server does.

use super::confirm_epoch::Confirmations;
use crate::gateway::chunk::{Chunk, Completed, Slot, Slots};
use crate::gateway::cluster::{Answer, Cluster};
use crate::gateway::peers::{Peers, ProbeResponses, SentProbe, Ticket};
use crate::gateway::volume::{Stopped, Volume};
use crate::ports::{Completer, Runtime};
use crate::sync::{Event, timeout, yield_now};
use levee_proto::DiskId;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// How long a read waits for the members that it has asked, before it asks all of them and the meta server.
const RETRY: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Probes {
    /// The numbers of the newest one, and of the newest one that the disk has accepted.
    sent: u64,
    accepted: u64,
    /// The member to which the next one goes, if a read needs one.
    next: Option<(Rc<Chunk>, Slot)>,
    /// The reads that need the next one, and whether it is to be sent without waiting for more.
    readers: usize,
    is_due: bool,
    is_running: bool,
    is_late: bool,
}

/// A read of the fast path that has its data, and waits for probes.
pub struct Unconfirmed {
    pub chunk: Rc<Chunk>,
    pub served_by: Slot,
    pub ticket: Ticket,
    /// Dropping it makes the caller repeat the read.
    pub completer: Completer<Completed>,
    pub result: Completed,
}

pub struct ReadConfirmer<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    meta: Rc<Confirmations<R, C>>,
    /// The number of the last probe.
    sent: Cell<u64>,
    disks: RefCell<BTreeMap<DiskId, Probes>>,
    waiting: RefCell<Vec<Unconfirmed>>,
    accepted: Event,
}

impl<R: Runtime, C: Cluster> ReadConfirmer<R, C> {
    pub fn new(volume: Rc<Volume<R>>, peers: Rc<Peers<R, C>>, meta: Rc<Confirmations<R, C>>) -> Rc<Self> {
        let (sent, disks, waiting, accepted) = Default::default();
        Rc::new(ReadConfirmer { volume, peers, meta, sent, disks, waiting, accepted })
    }

    /// Probes as few members as confirm a read together with those in `have`. `None`: the members cannot.
    ///
    /// `busy`: requests in flight at the disk that serves the read. A probe costs as much as several reads, so it waits
    /// for as many reads to share it, or until one of them has its data.
    pub fn request(self: &Rc<Self>, chunk: &Rc<Chunk>, have: Slots, busy: usize) -> Option<Ticket> {
        let live = chunk.live_slots();
        // The same order for all chunks lets their reads share probes.
        let rank = |slot: &Slot| {
            let session = self.peers.session_of(chunk, *slot);
            (session.is_shunned(&self.volume.rt), session.node != self.volume.node, session.disk)
        };
        let (mut all, mut asked) = (have, Slots::NONE);
        while !chunk.confirms_read(all) {
            let slot = live.iter().filter(|slot| !all.contains(*slot)).min_by_key(rank)?;
            (all, asked) = (all.with(slot), asked.with(slot));
        }
        let after = self.sent.get();
        asked.iter().for_each(|slot| self.ask(chunk, slot, busy));
        Some(Ticket { after, asked })
    }

    /// Completes a read of the fast path once it is confirmed, or has it repeated.
    pub fn complete(self: &Rc<Self>, read: Unconfirmed) {
        let (after, mut is_expected) = (read.ticket.after, false);
        for slot in read.ticket.asked.iter() {
            self.update(read.chunk.place(slot).disk, |probes| {
                probes.is_due |= probes.sent <= after && probes.next.is_some();
                is_expected |= (probes.is_running || probes.is_due) && !probes.is_late && probes.accepted <= after;
            });
        }
        if is_expected {
            self.waiting.borrow_mut().push(read);
        } else if self.is_confirmed(&read.chunk, read.ticket, Slots::NONE.with(read.served_by)) {
            read.completer.complete(read.result);
        }
    }

    /// Begins the confirmation of a read of the general path.
    pub fn begin(self: &Rc<Self>, index: u32) -> Ticket {
        let ticket = self.volume.chunks.get(index).and_then(|chunk| self.request(&chunk, Slots::NONE, 0));
        ticket.unwrap_or(Ticket { after: self.sent.get(), asked: Slots::NONE })
    }

    /// Waits until that read is confirmed.
    pub async fn finish(self: &Rc<Self>, index: u32, ticket: Ticket) -> Result<(), Stopped> {
        if ticket.asked.is_empty() && crate::mutant!("a read without members is not confirmed") {
            return Ok(());
        }
        if !ticket.asked.is_empty()
            && let Some(outcome) = timeout(&self.volume.rt, RETRY, self.wait_for_members(index, ticket)).await
        {
            return outcome;
        }
        crate::reached!("read confirmed by any means");
        let mut by_meta = pin!(self.meta.confirm_epoch());
        let mut by_members = pin!(self.insist_on_members(index, ticket));
        poll_fn(|cx| match by_members.as_mut().poll(cx) {
            Poll::Pending => by_meta.as_mut().poll(cx),
            ready => ready,
        })
        .await
    }

    async fn wait_for_members(&self, index: u32, ticket: Ticket) -> Result<(), Stopped> {
        loop {
            let accepted = self.accepted.listen();
            self.volume.check_stopped()?;
            if self.volume.chunks.get(index).is_some_and(|chunk| self.is_confirmed(&chunk, ticket, Slots::NONE)) {
                return Ok(());
            }
            accepted.await;
        }
    }

    async fn insist_on_members(self: &Rc<Self>, index: u32, ticket: Ticket) -> Result<(), Stopped> {
        loop {
            if let Some(chunk) = self.volume.chunks.get(index) {
                chunk.live_slots().iter().for_each(|slot| self.ask(&chunk, slot, 0));
            }
            if let Some(outcome) = timeout(&self.volume.rt, RETRY, self.wait_for_members(index, ticket)).await {
                return outcome;
            }
        }
    }

    fn is_confirmed(&self, chunk: &Chunk, ticket: Ticket, have: Slots) -> bool {
        let disks = self.disks.borrow();
        let after = if crate::mutant!("an earlier probe confirms a read") { 0 } else { ticket.after };
        let has_accepted = |slot: &Slot| disks.get(&chunk.place(*slot).disk).is_some_and(|it| it.accepted > after);
        let accepted = chunk.live_slots().iter().filter(|slot| have.contains(*slot) || has_accepted(slot)).collect();
        chunk.confirms_read(accepted)
    }

    fn ask(self: &Rc<Self>, chunk: &Rc<Chunk>, slot: Slot, busy: usize) {
        self.update(chunk.place(slot).disk, |probes| {
            (probes.next, probes.readers) = (Some((chunk.clone(), slot)), probes.readers + 1);
            probes.is_due |= probes.readers > busy;
        });
    }

    /// Also starts a probe that is due. A disk has one in flight, and the reads that begin meanwhile share the next.
    fn update(self: &Rc<Self>, disk: DiskId, change: impl FnOnce(&mut Probes)) {
        let mut disks = self.disks.borrow_mut();
        let probes = disks.entry(disk).or_default();
        change(probes);
        if probes.is_due && !std::mem::replace(&mut probes.is_running, true) {
            drop(disks);
            self.volume.rt.spawn(self.clone().send_probe(disk));
        }
    }

    async fn send_probe(self: Rc<Self>, disk: DiskId) {
        // A new task may run at once, before the other reads of its batch have begun.
        yield_now().await;
        self.sent.set(self.sent.get() + 1);
        let (number, mut next) = (self.sent.get(), None);
        self.update(disk, |probes| {
            (probes.sent, probes.readers, probes.is_due) = (number, 0, false);
            next = probes.next.take();
        });
        let (chunk, slot) = next.expect("a probe is due only if a read needs it");
        // The slot may belong to another member by now.
        if !chunk.look(slot, |member| member.is_live()) || chunk.place(slot).disk != disk {
            return self.end_probe(disk, None);
        }
        let session = self.peers.session_of(&chunk, slot);
        self.peers.start_probe(SentProbe { chunk, slot, session, number }, self.clone());
    }

    /// `accepted`: the probe's number, if the disk has accepted it.
    fn end_probe(self: &Rc<Self>, disk: DiskId, accepted: Option<u64>) {
        self.update(disk, |probes| {
            probes.accepted = accepted.unwrap_or(probes.accepted);
            (probes.is_running, probes.is_late) = (false, accepted.is_none());
        });
        self.review();
        self.accepted.notify();
    }

    fn review(self: &Rc<Self>) {
        self.waiting.take().into_iter().for_each(|read| self.complete(read));
    }
}

impl<R: Runtime, C: Cluster> ProbeResponses for ReadConfirmer<R, C> {
    fn take(self: Rc<Self>, probe: SentProbe, response: Answer) {
        self.end_probe(probe.session.disk, self.peers.check_probe(&probe, response).then_some(probe.number));
    }

    fn late(self: Rc<Self>, probe: &SentProbe) {
        self.peers.shun(&probe.session);
        self.update(probe.session.disk, |probes| probes.is_late = true);
        self.review();
    }
}
