//! Decides when a link tries RDMA.
//!
//! After any failure of RDMA, the next connection uses TCP. RDMA is then tried beside it, with growing pauses.

use crate::errors::Reason;
use crate::stream::Stream;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// Ticks of a link between the first attempts; they double each time.
const FIRST_PAUSE: u32 = 4;
const LONGEST_PAUSE: u32 = 1200;
/// A connection that ends sooner counts as failed: a verb that fails at the peer looks like a plain disconnect.
const PROVEN_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Upgrade {
    pause: Cell<u32>,
    left: Cell<u32>,
    /// Why RDMA has failed last.
    failure: RefCell<Option<Reason>>,
    /// The failure that was logged last.
    reported: RefCell<Option<Reason>>,
}

impl Default for Upgrade {
    fn default() -> Upgrade {
        let pause = || Cell::new(FIRST_PAUSE);
        Upgrade { pause: pause(), left: pause(), failure: RefCell::default(), reported: RefCell::default() }
    }
}

impl Upgrade {
    /// Whether a connection may begin over RDMA.
    pub fn is_trusted(&self) -> bool {
        self.failure.borrow().is_none()
    }

    pub fn fail(&self, why: Reason) {
        self.failure.replace(Some(why));
    }

    /// The last failure, unless it was returned before.
    pub fn unreported_failure(&self) -> Option<Reason> {
        let failure = self.failure.borrow().clone();
        failure.clone().filter(|_| self.reported.replace(failure.clone()) != failure)
    }

    /// A connection was lost for `reason`, after `age`.
    pub fn judge(&self, stream: &Stream, age: Duration, reason: &Reason) {
        self.reset_pause(age);
        let Stream::Rdma(stream) = stream else { return };
        let failure = stream.failure().map(Reason::from);
        self.failure.replace(failure.or_else(|| (age < PROVEN_AFTER).then(|| reason.clone())));
        if age >= PROVEN_AFTER {
            self.reported.take();
        }
    }

    /// Also after a connection over TCP: the operator may have restarted the peer to fix its RDMA.
    fn reset_pause(&self, age: Duration) {
        if age >= PROVEN_AFTER {
            self.pause.set(FIRST_PAUSE);
            self.left.set(FIRST_PAUSE);
        }
    }

    /// A tick of a link over TCP has passed; whether to try RDMA now.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_until_a_lasting_connection_is_lost() {
        let upgrade = Upgrade::default();
        let ticks_until_due = || (1..).find(|_| upgrade.is_due()).unwrap();
        assert_eq!([ticks_until_due(), ticks_until_due()], [FIRST_PAUSE, 2 * FIRST_PAUSE]);
        upgrade.reset_pause(PROVEN_AFTER / 2);
        assert_eq!(ticks_until_due(), 4 * FIRST_PAUSE);
        upgrade.reset_pause(PROVEN_AFTER);
        assert_eq!(ticks_until_due(), FIRST_PAUSE);
    }
}
