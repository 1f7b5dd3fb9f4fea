//! Accepts connections over RDMA.

use super::cm::{self, Events, Id, Setup};
use super::pool::Pool;
use super::stream::Stream;
use crate::limits::RDMA_LISTEN_RETRY;
use futures_lite::future;
use levee_reactor::sleep;
use rdma_sys::rdma_cm_event_type::*;
use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

pub(crate) struct Listener {
    /// Registering it stalls the core, so that is done at the start and not for each attempt to connect.
    pool: RefCell<Option<Rc<Pool>>>,
    _id: Id,
    events: Events,
}

impl Listener {
    pub fn bind(address: SocketAddr) -> io::Result<Listener> {
        cm::close_removed_devices();
        let events = Events::new()?;
        let id = Id::new(&events)?;
        id.listen(address)?;
        // The wildcard address has no device.
        let pool = id.context().is_ok().then(|| Pool::of(&id)).transpose()?;
        Ok(Listener { pool: RefCell::new(pool), _id: id, events })
    }

    /// The next peer that wants to connect. After an error, the listener has to be bound again.
    pub async fn next(&self) -> io::Result<Caller> {
        loop {
            let release = async {
                loop {
                    sleep(RDMA_LISTEN_RETRY).await;
                    self.release_failed_pool();
                }
            };
            let event = future::or(self.events.next(), release).await?;
            if matches!(event.kind, RDMA_CM_EVENT_DEVICE_REMOVAL | RDMA_CM_EVENT_ADDR_CHANGE) {
                return Err(io::Error::other(event.describe()));
            }
            if let Some(id) = event.incoming {
                return Ok(Caller { id, theirs: event.setup });
            }
        }
    }

    pub fn accept(&self, Caller { id, theirs }: Caller) -> io::Result<Stream> {
        let unknown = || io::Error::other("the caller is no storage daemon, or its release is too old");
        let theirs = theirs.ok_or_else(unknown)?;
        self.release_failed_pool();
        self.pool.replace(Some(Pool::of(&id)?));
        Stream::accept(id, theirs)
    }

    /// The limit on locked memory may have no room for a second pool.
    fn release_failed_pool(&self) {
        self.pool.borrow_mut().take_if(|pool| pool.has_failed());
    }
}

/// A peer that wants to connect; dropping it refuses.
pub(crate) struct Caller {
    id: Id,
    theirs: Option<Setup>,
}
