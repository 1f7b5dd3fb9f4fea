//! The messages that a core has queued in this turn of its executor: one batch for each destination.

use super::batch::{Batch, Message};
use super::inbox::Inbox;
use levee_reactor::Signal;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

pub(crate) struct Outbox {
    core: u16,
    inboxes: Arc<[Inbox]>,
    batches: RefCell<Vec<Batch>>,
    /// Destinations whose batch is not empty.
    due: RefCell<Vec<u16>>,
    is_closed: Cell<bool>,
    /// Wakes the task that sends and receives.
    pub(super) work: Signal,
}

impl Outbox {
    pub(super) fn new(core: u16, inboxes: Arc<[Inbox]>) -> Outbox {
        let batches = RefCell::new(inboxes.iter().map(|_| Batch::default()).collect());
        Outbox { core, inboxes, batches, due: RefCell::default(), is_closed: Cell::new(false), work: Signal::default() }
    }

    pub(super) fn cores(&self) -> std::ops::Range<u16> {
        0..self.inboxes.len() as u16
    }

    pub(super) fn inbox(&self, core: u16) -> &Inbox {
        &self.inboxes[usize::from(core)]
    }

    /// Queues a message, or discards it if this core has stopped.
    #[inline]
    pub fn push(&self, to: u16, message: Message) {
        if self.is_closed() {
            return;
        }
        let batch = &mut self.batches.borrow_mut()[usize::from(to)];
        if batch.is_empty() {
            self.due.borrow_mut().push(to);
            self.work.set();
        }
        batch.push(self.core, message);
    }

    /// Posts all batches. Those for cores that are not running are discarded, and reported to `rejected`.
    pub(super) fn flush(&self, rejected: impl Fn(u16)) {
        while let Some(to) = self.next_due() {
            let is_posted = self.inbox(to).post(&mut self.batches.borrow_mut()[usize::from(to)]);
            if !is_posted {
                self.batches.borrow_mut()[usize::from(to)] = Batch::default();
                rejected(to);
            }
        }
    }

    fn next_due(&self) -> Option<u16> {
        self.due.borrow_mut().pop()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.due.borrow().is_empty()
    }

    /// Leaves the mesh. The inbox closes first, so each caller either has its batch rejected or gets `Stopped` later.
    pub(super) fn close(&self) {
        self.inbox(self.core).close();
        self.cores().for_each(|core| self.push(core, Message::Stopped));
        self.flush(|_| {});
        self.is_closed.set(true);
        self.work.set();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }
}
