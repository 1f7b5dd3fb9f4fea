//! Waiting for the guest's kick.
//!
//! The descriptor is shared with the front end, which may rely on its flags: they are never changed. It may also take
//! back what anybody writes to it: a queue is told to end by other means ([`crate::control::Control`]).

use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use levee_reactor::Ring;

use crate::limits::UNKICKED_POLL;

/// The kick descriptor of a running queue.
pub(crate) enum Kick {
    Event(Rc<Ring>, Rc<OwnedFd>),
    /// The front end gave none: the ring is looked at now and then.
    None,
}

impl Kick {
    pub fn new(event: Option<OwnedFd>, ring: Rc<Ring>) -> Self {
        event.map_or(Kick::None, |event| Kick::Event(ring, Rc::new(event)))
    }

    /// Returns after a kick, or after any time if there are none. May be dropped.
    pub async fn wait(&self) -> io::Result<()> {
        let Kick::Event(ring, event) = self else {
            levee_reactor::sleep(UNKICKED_POLL).await;
            return Ok(());
        };
        match ring.counted(event).await {
            Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                levee_reactor::sleep(UNKICKED_POLL).await;
                Ok(())
            }
            waited => waited,
        }
    }
}
