//! Accepts connections over RDMA.

use super::cm::{self, Events, Id, Setup};
use super::stream::Stream;
use rdma_sys::rdma_cm_event_type::*;
use std::io;
use std::net::SocketAddr;

pub(crate) struct Listener {
    _id: Id,
    events: Events,
}

impl Listener {
    pub fn bind(address: SocketAddr) -> io::Result<Listener> {
        cm::close_removed_devices();
        let events = Events::new()?;
        let id = Id::new(&events)?;
        id.listen(address)?;
        Ok(Listener { _id: id, events })
    }

    /// The next peer that wants to connect. After an error, the listener has to be bound again.
    pub async fn next(&self) -> io::Result<Caller> {
        loop {
            let event = self.events.next().await?;
            if matches!(event.kind, RDMA_CM_EVENT_DEVICE_REMOVAL | RDMA_CM_EVENT_ADDR_CHANGE) {
                return Err(io::Error::other(event.describe()));
            }
            if let Some(id) = event.incoming {
                return Ok(Caller { id, theirs: event.setup });
            }
        }
    }
}

/// A peer that wants to connect; dropping it refuses.
pub(crate) struct Caller {
    id: Id,
    theirs: Option<Setup>,
}

impl Caller {
    pub fn accept(self) -> io::Result<Stream> {
        let unknown = || io::Error::other("the caller is no storage daemon, or runs Levee 0.2.0 and will use TCP");
        Stream::accept(self.id, self.theirs.ok_or_else(unknown)?)
    }
}
