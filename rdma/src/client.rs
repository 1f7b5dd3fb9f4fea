//! The calling end of a link.

use crate::Answer;
use crate::config::ClientConfig;
use crate::errors::LinkError;
use crate::loopback::Loopback;
use crate::mesh::calls::Calls;
use crate::peer::Peer;
use crate::pending::Done;
use crate::responder::{Service, dropped};
use levee_buffer::Bytes;
use levee_ports::sync::oneshot;
use levee_proto::wire::{MAX_DATA, Request};
use levee_proto::{NodeId, VolumeId};
use std::rc::Rc;
use std::time::Duration;

/// A link to one core of a node. Clones share the link; it ends with the last of them.
///
/// A link to another process connects with the first call, and from then on connects again whenever it breaks,
/// with growing pauses. Calls made while an attempt after a working link is under way wait for it;
/// once an attempt has failed they fail at once, until one succeeds.
#[derive(Clone)]
pub struct Client(Rc<Handle>);

enum Handle {
    Remote(Rc<Peer>),
    Loopback(Loopback),
    Mesh(Rc<Calls>, u16),
}

impl Client {
    /// A link to another process, over RDMA or TCP. Nothing happens before the first call.
    pub fn remote(config: ClientConfig) -> Client {
        Client(Rc::new(Handle::Remote(Peer::new(config))))
    }

    /// The link of a core to its own service, which sees requests as coming `from` this node.
    pub fn loopback(from: NodeId, service: Rc<dyn Service>) -> Client {
        Client(Rc::new(Handle::Loopback(Loopback::new(from, service))))
    }

    /// The link to another core of this process.
    pub(crate) fn mesh(calls: Rc<Calls>, core: u16) -> Client {
        Client(Rc::new(Handle::Mesh(calls, core)))
    }

    /// Sends a request with the data beside it, which is not copied. `done` gets the answer, once, on a
    /// later turn of the executor and never inside this call.
    pub fn call(&self, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static) {
        self.submit(None, request, data, Done::new(done));
    }

    /// The same as the gateway of a volume, whose grant is presented if the link is secured. A request that no grant
    /// allows fails with [`LinkError::Down`].
    pub fn call_as(&self, gateway: VolumeId, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static) {
        self.submit(Some(gateway), request, data, Done::new(done));
    }

    fn submit(&self, gateway: Option<VolumeId>, request: Request, data: Bytes, done: Done) {
        match &*self.0 {
            Handle::Remote(peer) => match invalid(&request, &data) {
                Some(why) => peer.fail_later(done, LinkError::Invalid(why)),
                None => peer.call(gateway, request, data, done),
            },
            Handle::Loopback(local) => local.call(request, data, done),
            Handle::Mesh(calls, core) => calls.call(*core, request, data, done),
        }
    }

    /// [`Client::call`], waiting for the answer. The request is sent when the future is first polled;
    /// dropping the future then does not undo it.
    pub async fn request(&self, request: Request, data: Bytes) -> Answer {
        let (sender, receiver) = oneshot();
        self.call(request, data, move |answer| sender.send(answer));
        receiver.await.unwrap_or_else(|| Err(dropped()))
    }

    /// Whether the link is connected now. False before the first call.
    pub fn is_up(&self) -> bool {
        match &*self.0 {
            Handle::Remote(peer) => peer.is_up(),
            Handle::Loopback(_) => true,
            Handle::Mesh(calls, core) => calls.is_up(*core),
        }
    }

    /// Whether it is a link to another process on which no request waits, so that dropping it fails none.
    pub fn is_idle(&self) -> bool {
        matches!(&*self.0, Handle::Remote(peer) if peer.is_idle())
    }

    /// Whether it is connected over RDMA now.
    pub fn is_rdma(&self) -> bool {
        matches!(&*self.0, Handle::Remote(peer) if peer.is_rdma())
    }

    /// Whether it is connected and no answer is overdue. This notices a dead host long before the link is given up.
    pub fn responds(&self) -> bool {
        match &*self.0 {
            Handle::Remote(peer) => peer.responds(),
            Handle::Loopback(_) => true,
            Handle::Mesh(calls, core) => calls.is_up(*core),
        }
    }

    /// Time from a request to its answer, smoothed; `None` while nothing has been answered over the present connection.
    pub fn latency(&self) -> Option<Duration> {
        match &*self.0 {
            Handle::Remote(peer) => peer.latency(),
            Handle::Loopback(_) | Handle::Mesh(..) => None,
        }
    }

    /// Starts connecting without a call to wait for it.
    pub fn connect(&self) {
        if let Handle::Remote(peer) = &*self.0 {
            peer.start();
        }
    }

    /// Changes the peer's address, from the next attempt to connect on. A working link stays.
    pub fn set_address(&self, address: impl Into<String>) {
        if let Handle::Remote(peer) = &*self.0 {
            peer.set_address(address.into());
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if let Handle::Remote(peer) = self {
            peer.close();
        }
    }
}

fn invalid(request: &Request, data: &Bytes) -> Option<&'static str> {
    match request {
        Request::Hello(_) | Request::Enter { .. } => Some("the link says hello by itself"),
        _ if data.len() > MAX_DATA => Some("too much data for one request"),
        _ => None,
    }
}
