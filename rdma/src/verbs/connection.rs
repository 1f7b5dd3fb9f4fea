//! The state of one connection, which its stream and its core's pool share.

use super::credits::Credits;
use super::memory::Slot;
use super::queues::Pair;
use levee_reactor::Signal;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::io;

/// A message that was not read yet.
pub(super) enum Arrived {
    /// With its length.
    InPlace(Slot, usize),
    /// Its slot was needed for other messages.
    Copied(Vec<u8>),
}

impl Arrived {
    pub fn bytes(&self) -> &[u8] {
        match self {
            Arrived::InPlace(slot, len) => &slot[..*len],
            Arrived::Copied(bytes) => bytes,
        }
    }
}

pub(super) struct Connection {
    pub pair: Pair,
    pub credits: RefCell<Credits>,
    pub arrived: RefCell<VecDeque<Arrived>>,
    /// The peer's first message, which only tests the path, has arrived.
    pub is_probed: Cell<bool>,
    /// Sends that no completion has retired: those that hold a buffer, and the empty and inline ones.
    pub sends: Cell<usize>,
    pub unbuffered: Cell<usize>,
    /// The unbuffered sends since the last signaled one.
    pub unsignaled: Cell<usize>,
    /// It is among those that wait for a send to complete.
    pub is_waiting: Cell<bool>,
    pub readable: Signal,
    pub writable: Signal,
    /// Once it has ended: the failure of the network or the device, if there was one.
    end: OnceCell<Option<String>>,
}

impl Connection {
    pub fn new(pair: Pair, window: u16) -> Connection {
        let (arrived, is_probed, sends, unbuffered, unsignaled, is_waiting, readable, writable, end) =
            Default::default();
        let credits = RefCell::new(Credits::new(window));
        Connection {
            pair,
            credits,
            arrived,
            is_probed,
            sends,
            unbuffered,
            unsignaled,
            is_waiting,
            readable,
            writable,
            end,
        }
    }

    pub fn wake(&self) {
        self.readable.set();
        self.writable.set();
    }

    /// The first reason stays.
    pub fn end(&self, failure: Option<String>) {
        if self.end.set(failure).is_ok() {
            self.pair.disconnect();
        }
        self.wake();
    }

    /// Ends it if a verb has failed.
    pub fn check(&self, result: io::Result<()>) {
        if let Err(e) = result {
            self.end((e.kind() != io::ErrorKind::ConnectionAborted).then(|| e.to_string()));
        }
    }

    pub fn has_ended(&self) -> bool {
        self.end.get().is_some()
    }

    pub fn failure(&self) -> Option<&str> {
        self.end.get()?.as_deref()
    }
}
