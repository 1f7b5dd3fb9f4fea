//! A core's membership in the mesh, and the task that sends and receives its messages.

use super::batch::{Batch, Message};
use super::calls::{CALLER_STOPPED, Calls, NOT_RUNNING};
use super::inbox::Inbox;
use super::outbox::Outbox;
use crate::client::Client;
use crate::limits::ClientLimits;
use crate::responder::{Responder, Service};
use levee_proto::NodeId;
use levee_reactor::{Ring, is_awake, sleep, spawn_local, turn};
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Retry delay after a failed read of the eventfd.
const RETRY: Duration = Duration::from_millis(1);

/// The channels between the cores of a process. Each core gets a clone.
#[derive(Clone)]
pub struct Mesh(Arc<[Inbox]>);

/// Serves the other cores until it is dropped. Then all outstanding calls from and to its core fail.
pub struct MeshEndpoint(Rc<Member>);

struct Member {
    node: NodeId,
    core: u16,
    service: Rc<dyn Service>,
    outbox: Rc<Outbox>,
    calls: Rc<Calls>,
}

impl Mesh {
    pub fn new(cores: u16) -> io::Result<Mesh> {
        (0..cores).map(|_| Inbox::new()).collect::<io::Result<_>>().map(Mesh)
    }

    /// Makes the calling executor `core` of the mesh. A core can join once; until then, calls to it fail.
    pub fn join(
        &self,
        node: NodeId,
        core: u16,
        service: Rc<dyn Service>,
        limits: ClientLimits,
    ) -> io::Result<MeshEndpoint> {
        let inbox = self.0.get(usize::from(core)).ok_or_else(|| io::Error::other("there is no such core"))?;
        let (ring, event) = (Ring::of_executor()?, Rc::new(inbox.open()?));
        let outbox = Rc::new(Outbox::new(core, self.0.clone()));
        let calls = Rc::new(Calls::new(outbox.clone(), limits));
        let member = Rc::new(Member { node, core, service, outbox, calls });
        spawn_local(member.clone().run(ring, event)).detach();
        Ok(MeshEndpoint(member))
    }
}

impl MeshEndpoint {
    /// Links to all cores of the process, indexed by core. The link to this core is a loopback.
    pub fn clients(&self) -> Vec<Client> {
        let Member { node, core, service, outbox, calls } = &*self.0;
        let client = |to| match to == *core {
            true => Client::loopback(*node, service.clone()),
            false => Client::mesh(calls.clone(), to),
        };
        outbox.cores().map(client).collect()
    }
}

impl Drop for MeshEndpoint {
    fn drop(&mut self) {
        self.0.outbox.close();
    }
}

impl Member {
    async fn run(self: Rc<Self>, ring: Rc<Ring>, event: Rc<OwnedFd>) {
        let Member { outbox, calls, .. } = &*self;
        let _tasks = (spawn_local(listen(ring, event, outbox.clone())), spawn_local(calls.clone().watch()));
        let (inbox, mut received) = (outbox.inbox(self.core), Batch::default());
        loop {
            turn().await;
            outbox.work.clear();
            if outbox.is_closed() {
                return outbox.cores().for_each(|core| calls.fail_all(core, CALLER_STOPPED));
            }
            if outbox.is_empty() && !is_awake() && inbox.enable_wake_up() {
                outbox.work.wait().await;
                inbox.disable_wake_up();
            }
            inbox.receive(&mut received);
            while let Some((from, message)) = received.pop() {
                self.dispatch(from, message);
            }
            outbox.flush(|core| calls.fail_all(core, NOT_RUNNING));
        }
    }

    fn dispatch(&self, from: u16, message: Message) {
        match message {
            Message::Request(tag, request, data) => {
                self.service.handle(self.node, request, data, Responder::mesh(self.outbox.clone(), from, tag));
            }
            Message::Response(tag, reply, data) => self.calls.complete(from, tag, reply, data),
            Message::Stopped => self.calls.fail_all(from, NOT_RUNNING),
        }
    }
}

/// Waits for wake-ups in the core's io_uring. A waker would take effect only at the next turn of glommio's reactor.
async fn listen(ring: Rc<Ring>, event: Rc<OwnedFd>, outbox: Rc<Outbox>) {
    loop {
        if ring.counted(&event).await.is_err() {
            sleep(RETRY).await;
        }
        outbox.work.set();
    }
}
