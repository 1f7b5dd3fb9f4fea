//! A core's outstanding calls to the other cores.
//!
//! Invariants: a call is in exactly one of `backlog`, `table` and `failed` until its callback runs, and no borrow is
//! held then. A link that has timed out sends nothing until its peer has emptied its inbox, which bounds the inbox.

use super::batch::{Batch, Message, Tag};
use super::outbox::Outbox;
use crate::backlog::{Backlog, Charge};
use crate::credits::Credits;
use crate::errors::LinkError;
use crate::later::Later;
use crate::limits::{ClientLimits, ServerLimits};
use crate::pending::{Done, Pending, Table};
use levee_buffer::Bytes;
use levee_proto::wire::{Reply, Request};
use levee_reactor::{Signal, sleep};
use std::cell::RefCell;
use std::rc::Rc;

pub(super) const NOT_RUNNING: &str = "it is not running";
pub(super) const CALLER_STOPPED: &str = "the calling core has stopped";
const TIMED_OUT: &str = "it does not respond";

pub(crate) struct Calls {
    outbox: Rc<Outbox>,
    limits: ClientLimits,
    /// Indexed by core.
    links: Vec<RefCell<Link>>,
    failed: Later<(Done, LinkError)>,
    /// Starts the timer, which does not run on an idle core.
    called: Signal,
}

#[derive(Default)]
struct Link {
    table: Table,
    backlog: Backlog<(Request, Bytes, Pending)>,
    /// The peer's count of receipts at the last tick.
    receipts: u64,
    /// Ticks for which that count has not changed.
    silent_ticks: u32,
}

fn credits(limits: &ClientLimits) -> Credits {
    let ServerLimits { max_requests, max_bytes, .. } = ServerLimits::default();
    Credits::new(max_requests.min(limits.max_in_flight), max_bytes)
}

fn down(core: u16, reason: &str) -> LinkError {
    LinkError::Down(format!("no link to core {core} of this daemon: {reason}").into())
}

impl Calls {
    pub(super) fn new(outbox: Rc<Outbox>, limits: ClientLimits) -> Calls {
        let link = |_| {
            let mut link = Link::default();
            link.backlog.grant(credits(&limits));
            link.into()
        };
        let links = outbox.cores().map(link).collect();
        Calls { outbox, limits, links, failed: Later::default(), called: Signal::default() }
    }

    pub fn call(&self, to: u16, request: Request, data: Bytes, done: Done) {
        if let Some(reason) = self.refusal(to) {
            return self.failed.push((done, down(to, reason)));
        }
        let pending = Pending { kind: request.kind(), charge: Charge::of(&request, data.len()), done, _expected: None };
        let link = &mut *self.links[usize::from(to)].borrow_mut();
        match link.backlog.take(pending.charge) {
            true => self.send(to, link, request, data, pending),
            false => link.backlog.push(pending.charge, (request, data, pending)),
        }
        self.called.set();
    }

    pub fn is_up(&self, to: u16) -> bool {
        self.refusal(to).is_none() && self.outbox.inbox(to).is_open()
    }

    fn refusal(&self, to: u16) -> Option<&'static str> {
        if self.outbox.is_closed() {
            return Some(CALLER_STOPPED);
        }
        let link = self.links[usize::from(to)].borrow();
        (link.silent_ticks >= self.limits.down_ticks && link.receipts == self.outbox.inbox(to).receipts())
            .then_some(TIMED_OUT)
    }

    #[inline]
    fn send(&self, to: u16, link: &mut Link, request: Request, data: Bytes, pending: Pending) {
        let tag = Tag { kind: pending.kind, id: link.table.insert(pending) };
        self.outbox.push(to, Message::Request(tag, request, data));
    }

    /// Delivers a response, unless its call has failed already.
    pub(super) fn complete(&self, from: u16, tag: Tag, reply: Reply, data: Bytes) {
        let mut link = self.links[usize::from(from)].borrow_mut();
        let Some(completed) = link.table.remove(tag.id, tag.kind) else { return };
        link.backlog.release(completed.charge);
        while let Some((request, data, pending)) = link.backlog.pop() {
            self.send(from, &mut link, request, data, pending);
        }
        drop(link);
        completed.done.tell(Ok((reply, data)));
    }

    /// Fails all calls to a core, in their order, on a later turn.
    pub(super) fn fail_all(&self, to: u16, reason: &str) {
        let (link, error) = (&mut *self.links[usize::from(to)].borrow_mut(), down(to, reason));
        let waiting = link.backlog.reset().map(|(_, _, pending)| pending);
        link.backlog.grant(credits(&self.limits));
        for pending in link.table.drain().into_iter().chain(waiting) {
            self.failed.push((pending.done, error.clone()));
        }
    }

    /// Detects cores that hang. A slow service is not a failure as long as its core receives messages.
    pub(super) async fn watch(self: Rc<Self>) {
        let is_busy = |to: &u16| self.links[usize::from(*to)].borrow().backlog.in_flight() > 0;
        loop {
            self.called.wait().await;
            sleep(self.limits.tick).await;
            self.called.clear();
            for to in self.outbox.cores().filter(is_busy) {
                self.tick(to);
                self.called.set();
            }
        }
    }

    fn tick(&self, to: u16) {
        let (mut link, inbox) = (self.links[usize::from(to)].borrow_mut(), self.outbox.inbox(to));
        let before = std::mem::replace(&mut link.receipts, inbox.receipts());
        link.silent_ticks = if before == link.receipts { link.silent_ticks + 1 } else { 0 };
        inbox.post(&mut Batch::default());
        if link.silent_ticks >= self.limits.down_ticks {
            drop(link);
            tracing::warn!("{}", down(to, TIMED_OUT));
            self.fail_all(to, TIMED_OUT);
        }
    }
}
