//! How the protocol thread starts and stops a queue.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use crate::ring::Ring;
use crate::shared::Shared;

/// Whether a queue is to run. Set by the protocol thread; the queue needs nothing of its front end to see it.
pub(crate) struct Control {
    state: AtomicU8,
    /// The guest is to be signalled, whether it has something to see or not.
    signal: AtomicBool,
    /// Wakes the queue; closed when it is to end.
    wakes: (async_channel::Sender<()>, async_channel::Receiver<()>),
}

impl Default for Control {
    fn default() -> Self {
        let (state, signal) = (AtomicU8::new(Self::RUN), AtomicBool::default());
        Control { state, signal, wakes: async_channel::bounded(1) }
    }
}

impl Control {
    pub const RUN: u8 = 0;
    pub const DRAIN: u8 = 1;
    pub const ABANDON: u8 = 2;
    pub const LEAVE: u8 = 3;

    /// Take nothing more, and end when everything is completed.
    pub fn drain(&self) {
        self.end(Self::DRAIN);
    }

    /// The same, but wait no longer than the drain time: nobody will see the completions.
    pub fn abandon(&self) {
        self.end(Self::ABANDON);
    }

    /// End at once. What is not completed stays in flight.
    pub fn leave(&self) {
        self.end(Self::LEAVE);
    }

    /// A queue that ends may only be told to end sooner.
    pub fn end(&self, how: u8) {
        self.state.fetch_max(how, Ordering::AcqRel);
        self.wakes.0.close();
    }

    /// Signal the guest: it may have missed what was completed before.
    pub fn signal(&self) {
        self.signal.store(true, Ordering::Release);
        // One that is full, or closed, wakes the queue as well.
        let _ = self.wakes.0.try_send(());
    }

    /// Whether the guest is to be signalled. True once for each request.
    pub fn take_signal(&self) -> bool {
        self.signal.swap(false, Ordering::AcqRel)
    }

    pub fn state(&self) -> u8 {
        self.state.load(Ordering::Acquire)
    }

    pub fn is_running(&self) -> bool {
        self.state() == Self::RUN
    }

    /// Returns when there is something to be seen here.
    pub async fn changed(&self) {
        // An error tells that the queue is to end.
        let _ = self.wakes.1.recv().await;
    }
}

/// Everything an executor needs to run a queue.
pub(crate) struct Start {
    pub name: String,
    pub ring: Ring,
    pub kick: Option<OwnedFd>,
    pub control: Arc<Control>,
    pub shared: Arc<Shared>,
    /// See [`BlockDevice::guest_arrived`].
    pub has_arrived: bool,
    /// Told when the queue has ended.
    pub ended: SyncSender<()>,
}

/// How queues are run.
#[derive(Clone, Copy)]
pub(crate) struct Pace {
    /// How long a queue without work is looked at before it sleeps.
    pub poll: Duration,
    /// How long requests in flight are waited for once the connection is lost.
    pub drain: Duration,
}
