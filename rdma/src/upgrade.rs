//! A link over TCP goes over to RDMA if both ends can use it after all, once nobody waits for an answer.
//!
//! Connecting does not wait long for RDMA: a peer without a device never answers. A slow one is found here. Where a
//! connection over RDMA broke, the next one begins over TCP, too: a network that loses RDMA's frames must not keep a
//! link from working.

use crate::stream::Stream;
use crate::verbs;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// How long the peer may take.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);
/// Ticks of a link between the first attempts; they double each time.
const FIRST_PAUSE: u32 = 4;
const LONGEST_PAUSE: u32 = 1200;

/// When a link is to be tried, and what came of it.
pub(crate) struct Upgrade {
    pause: Cell<u32>,
    left: Cell<u32>,
    /// What the next connection goes on with.
    stream: RefCell<Option<verbs::Stream>>,
    /// The last connection over RDMA broke.
    has_failed: Cell<bool>,
}

impl Default for Upgrade {
    fn default() -> Upgrade {
        let pause = || Cell::new(FIRST_PAUSE);
        Upgrade { pause: pause(), left: pause(), stream: RefCell::default(), has_failed: Cell::default() }
    }
}

impl Upgrade {
    pub fn take(&self) -> Option<verbs::Stream> {
        self.stream.take()
    }

    /// Keeps a stream for the next connection.
    pub fn put(&self, stream: verbs::Stream) {
        self.stream.replace(Some(stream));
    }

    /// Whether a connection may begin over RDMA.
    pub fn is_trusted(&self) -> bool {
        !self.has_failed.get()
    }

    /// A connection has ended.
    pub fn judge(&self, stream: &Stream) {
        if stream.is_rdma() {
            self.has_failed.set(stream.is_rdma_broken());
        }
    }

    /// A tick of a link went by; whether to try now.
    pub fn is_due(&self) -> bool {
        let left = self.left.get().saturating_sub(1);
        self.left.set(left);
        if left == 0 {
            self.pause.set((2 * self.pause.get()).min(LONGEST_PAUSE));
            self.left.set(self.pause.get());
        }
        left == 0
    }
}
