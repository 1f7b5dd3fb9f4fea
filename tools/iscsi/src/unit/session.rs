//! One login to a unit, and its commands.

use super::reservations::{Attention, Nexus};
use levee_proto::api::InitiatorAccess;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use tokio::sync::{Notify, watch};

pub struct Session {
    pub nexus: Nexus,
    /// What it has logged in with.
    pub access: InitiatorAccess,
    pub attentions: RefCell<BTreeSet<Attention>>,
    /// It has closed the older sessions of its nexus, and they have ended.
    pub(super) is_sole_writer: Cell<bool>,
    /// Counts the times that all its commands were aborted.
    aborts: Cell<u64>,
    /// Some of its commands were aborted.
    has_aborts: Notify,
    /// Commands that have started and not ended.
    running: watch::Sender<usize>,
    is_closed: watch::Sender<bool>,
}

impl Session {
    pub(super) fn new(nexus: Nexus, access: InitiatorAccess) -> Session {
        Session {
            nexus,
            access,
            attentions: RefCell::new([Attention::NewSession].into()),
            is_sole_writer: Cell::new(false),
            aborts: Cell::new(0),
            has_aborts: Notify::new(),
            running: watch::Sender::new(0),
            is_closed: watch::Sender::new(false),
        }
    }

    pub fn tell(&self, attention: Attention) {
        self.attentions.borrow_mut().insert(attention);
    }

    /// None of the commands that it has received starts any more.
    pub fn abort_all(&self) {
        self.aborts.set(self.aborts.get() + 1);
        self.has_aborts.notify_waiters();
    }

    /// No command starts any more, and its connection ends.
    pub fn close(&self) {
        self.is_closed.send_replace(true);
        self.has_aborts.notify_waiters();
    }

    pub fn is_closed(&self) -> bool {
        *self.is_closed.borrow()
    }

    pub async fn closed(&self) {
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.is_closed() && *self.running.borrow() == 0
    }

    /// Waits until no command runs.
    pub async fn drained(&self) {
        let _ = self.running.subscribe().wait_for(|running| *running == 0).await;
    }

    fn count(&self, change: impl FnOnce(usize) -> usize) {
        self.running.send_if_modified(|running| {
            *running = change(*running);
            *running == 0
        });
    }
}

/// A command, from its arrival until its end.
pub struct Task {
    pub session: Rc<Session>,
    aborts_before: u64,
    is_aborted: Cell<bool>,
    has_started: Cell<bool>,
    /// The number of its permit.
    pub(super) place: Cell<u64>,
    /// It has lost that permit, and may take no further step.
    pub(super) is_set_aside: Cell<bool>,
}

impl Task {
    pub fn new(session: Rc<Session>) -> Task {
        Task {
            aborts_before: session.aborts.get(),
            session,
            is_aborted: Cell::new(false),
            has_started: Cell::new(false),
            place: Cell::new(0),
            is_set_aside: Cell::new(false),
        }
    }

    /// Its own initiator gives it up, and gets no response.
    pub fn abort(&self) {
        self.is_aborted.set(true);
        self.session.has_aborts.notify_waiters();
    }

    pub fn is_given_up(&self) -> bool {
        self.is_aborted.get() || self.session.is_closed()
    }

    fn is_void(&self) -> bool {
        (self.is_given_up() || self.aborts_before != self.session.aborts.get())
            && (self.has_started.get() || !mutant!("an aborted command starts"))
    }

    pub(super) async fn aborted(&self) {
        while !self.is_void() {
            self.session.has_aborts.notified().await;
        }
    }

    /// False if it was aborted.
    pub(super) fn start(&self) -> bool {
        if self.is_void() {
            return false;
        }
        assert!(!self.has_started.replace(true), "a command starts once");
        self.session.count(|running| running + 1);
        true
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if self.has_started.get() {
            self.session.count(|running| running - 1);
        }
    }
}
