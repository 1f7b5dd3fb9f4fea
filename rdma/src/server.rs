//! The answering end of links: accepting, the hello, handing requests to the service.
//!
//! Invariants: a connection reaches the service only after its hello was accepted and it has entered, by which older
//! ones of its caller have ended; and never after a newer one has entered. What it may have in flight is what was
//! granted to it, counted from the arrival of a request to its answer being queued; the answers that it does not take
//! are bounded by the same grant. Whatever a connection does wrong ends that connection alone.

use crate::callers::Callers;
use crate::conn::Conn;
use crate::credits::cost;
use crate::errors::{Reason, ServeError};
use crate::frame::{Frame, Label};
use crate::handshake::{Opening, Security};
use crate::limits::*;
use crate::link::{receive, receive_one, transmit};
use crate::recv::RecvBuffer;
use crate::responder::{Responder, Service};
use crate::stream::Stream;
use crate::{tcp, verbs};
use futures_lite::future;
use glommio::Task;
use glommio::task::JoinHandle;
use levee_buffer::Bytes;
use levee_proto::NodeId;
use levee_proto::wire::{GRANT, HELLO, Hello, PROTO_VERSION, Reply, Request, Status, Versions};
use levee_reactor::{sleep, turn};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};

/// Who a server is: a client that looks for somebody else is refused.
#[derive(Clone, Debug)]
pub struct Identity {
    pub cluster: [u8; 16],
    pub node: NodeId,
    pub core: u16,
    pub security: Security,
}

/// Answers the links of one core until it is stopped or dropped.
pub struct Server {
    shared: Rc<Shared>,
    accepting: Option<JoinHandle<()>>,
    _accepting_by_rdma: Task<()>,
}

struct Shared {
    identity: Identity,
    callers: Callers,
    limits: ServerLimits,
    service: Rc<dyn Service>,
    listener: tcp::Listener,
    stopping: Cell<bool>,
    conns: RefCell<BTreeMap<u64, Rc<Conn>>>,
    next_conn: Cell<u64>,
    /// Connections that were refused in this tick.
    refusals: Cell<u32>,
}

impl Server {
    /// Listens on `address` (`IP:PORT`; port 0 takes any free one) and answers with `service`. `callers`: the same for
    /// all servers of a process.
    pub async fn listen(
        address: &str,
        identity: Identity,
        callers: Callers,
        service: Rc<dyn Service>,
        limits: ServerLimits,
    ) -> Result<Server, ServeError> {
        let address: SocketAddr = address.parse().map_err(|_| ServeError::BadAddress(address.into()))?;
        let listener = tcp::Listener::bind(address).map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => ServeError::InUse(address),
            _ => ServeError::Io { address, source },
        })?;
        let shared = Rc::new(Shared {
            identity,
            callers,
            limits,
            service,
            listener,
            stopping: Cell::new(false),
            conns: RefCell::default(),
            next_conn: Cell::new(0),
            refusals: Cell::new(0),
        });
        levee_reactor::spawn_local(sweep(Rc::downgrade(&shared))).detach();
        let accepting = levee_reactor::spawn_local(accept(shared.clone())).detach();
        let _accepting_by_rdma = levee_reactor::spawn_local(listen_by_rdma(shared.clone()));
        Ok(Server { shared, accepting: Some(accepting), _accepting_by_rdma })
    }

    /// Where it listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.listener.address
    }

    /// Connections open now.
    pub fn links(&self) -> usize {
        self.shared.conns.borrow().len()
    }

    /// Stops listening and ends every link. Requests still with the service are answered to nobody.
    pub async fn stop(mut self) {
        self.shared.stop();
        if let Some(accepting) = self.accepting.take() {
            accepting.await;
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

impl Shared {
    fn stop(&self) {
        if self.stopping.replace(true) {
            return;
        }
        self.listener.shutdown();
        for conn in self.conns.borrow().values() {
            conn.link.close("the server stops".into());
        }
    }

    /// Connections over RDMA whose callers have not said hello.
    fn strangers(&self) -> usize {
        self.conns.borrow().values().filter(|conn| conn.peer.get().is_none() && conn.link.stream().is_rdma()).count()
    }

    /// Ends the oldest of the connections of one kind if there are `most` of them.
    fn make_way(&self, most: usize, is_of_kind: impl Fn(&Conn) -> bool) {
        let conns = self.conns.borrow();
        if let Some(oldest) =
            conns.values().rev().filter(|conn| is_of_kind(conn) && !conn.link.is_closed()).nth(most - 1)
        {
            oldest.link.close("it has to make way for a newer connection".into());
        }
    }

    /// Whether the hello in `frame` is meant for this server, and comes from the node that it names.
    fn check(&self, conn: &Conn, frame: Frame) -> Result<Hello, Reason> {
        let hello = self.identity.check(frame)?;
        let Some(certificate) = conn.link.certificate() else { return Ok(hello) };
        let (node, name) = (hello.caller.node, &certificate.principal);
        match self.identity.security.keyring.grants(|grants| grants.nodes.get(&node) == Some(name)) {
            true => Ok(hello),
            false => Err(format!("{name} is not known here as node {node}").into()),
        }
    }

    /// Takes up a new connection, if there is room for it.
    fn admit(self: &Rc<Self>, stream: Stream) {
        self.make_way(MAX_SILENT, |conn| !conn.has_spoken.get());
        self.make_way(MAX_GREETING, |conn| conn.peer.get().is_none());
        if self.conns.borrow().len() >= self.limits.max_links {
            tracing::warn!("refused a link from {}: {} are open", stream.peer(), self.limits.max_links);
            return stream.shutdown();
        }
        let number = self.next_conn.get();
        self.next_conn.set(number + 1);
        let conn = Rc::new(Conn::new(stream, &self.limits));
        self.conns.borrow_mut().insert(number, conn.clone());
        let shared = self.clone();
        let task = async move {
            let reason = serve(&shared, &conn).await;
            conn.link.close(reason.clone());
            conn.log_end(&reason, &shared);
            conn.seat.get().inspect(|seat| shared.callers.leave(seat));
            shared.conns.borrow_mut().remove(&number);
        };
        levee_reactor::spawn_local(task).detach();
    }
}

async fn accept(shared: Rc<Shared>) {
    while !shared.stopping.get() {
        if shared.refusals.get() > REFUSALS_PER_TICK {
            sleep(ACCEPT_PAUSE).await;
        }
        match shared.listener.accept().await {
            Ok(_) if shared.stopping.get() => {}
            // An error here means that the peer has gone already.
            Ok(socket) => drop(tcp::Stream::new(socket).map(|stream| shared.admit(Stream::Tcp(stream)))),
            Err(_) if shared.stopping.get() => {}
            Err(e) => {
                tracing::warn!("accepting a link on {} failed: {e}", shared.listener.address);
                sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// Listens where it does for TCP, whenever a device has that address.
async fn listen_by_rdma(shared: Rc<Shared>) {
    let (address, mut reported) = (shared.listener.address, None);
    loop {
        let why = match (!verbs::devices().is_empty()).then(|| verbs::Listener::bind(address)) {
            Some(Ok(listener)) => {
                reported.take().inspect(|_| tracing::info!("links to {address} can use RDMA again"));
                Some(accept_by_rdma(&shared, &listener).await.to_string())
            }
            failed => failed.and_then(Result::err).map(|e| e.to_string()),
        };
        if let Some(why) = why.filter(|why| reported.as_ref() != Some(why)) {
            tracing::warn!("links to {address} use TCP only: {why}");
            reported = Some(why);
        }
        sleep(RDMA_LISTEN_RETRY).await;
    }
}

/// Returns when the listener has failed.
async fn accept_by_rdma(shared: &Rc<Shared>, listener: &verbs::Listener) -> io::Error {
    loop {
        let accepted = match listener.next().await {
            Err(e) => return e,
            Ok(_) if shared.strangers() >= MAX_RDMA_STRANGERS => {
                Err(io::Error::other("too many others have not said hello yet"))
            }
            Ok(caller) => listener.accept(caller),
        };
        match accepted {
            Ok(stream) => shared.admit(Stream::Rdma(stream)),
            Err(_) if shared.refusals.replace(shared.refusals.get() + 1) >= REFUSALS_PER_TICK => turn().await,
            Err(e) => tracing::warn!("accepting a link by RDMA on {} failed: {e}", shared.listener.address),
        }
    }
}

/// Ends links that are silent or too slow, until the server is gone.
async fn sweep(shared: Weak<Shared>) {
    while let Some(server) = shared.upgrade() {
        let tick = server.limits.tick;
        if server.stopping.get() {
            return;
        }
        for conn in server.conns.borrow().values() {
            conn.tick(&server);
        }
        server.refusals.set(0);
        drop(server);
        sleep(tick).await;
    }
}

/// Serves one connection to its end and says why it ended.
async fn serve(shared: &Rc<Shared>, conn: &Rc<Conn>) -> Reason {
    let mut buf = RecvBuffer::new(MAX_HELLO_FRAME);
    let peer = match enter(shared, conn, &mut buf).await {
        Ok(peer) => peer,
        Err(reason) => return reason,
    };
    shared.make_way(MAX_LINKS_PER_NODE, |other| other.peer.get() == Some(peer));
    conn.peer.set(Some(peer));
    buf.set_max_frame(MAX_FRAME);
    levee_reactor::spawn_local(transmit(conn.link.clone())).detach();
    receive(&conn.link, &mut buf, |frame| conn.deliver(shared, peer, frame), || {}).await
}

/// Hears the hello, and has older links of the caller ended once it has heard the answer. Says who calls.
async fn enter(shared: &Shared, conn: &Conn, buf: &mut RecvBuffer) -> Result<NodeId, Reason> {
    open(shared, conn, buf).await?;
    let hello = greet(shared, conn, buf).await?;
    let frame = receive_one(conn.link.stream(), buf).await?;
    let kind = frame.header.kind.get();
    let request = Request::decode(kind, frame.meta, frame.data.len()).map_err(|e| Reason::from(e.to_string()))?;
    let seat = conn.seat.get().filter(|seat| request == Request::Enter { ticket: seat.ticket });
    shared.callers.enter(seat.ok_or("what follows a hello must name its ticket")?)?;
    // Those of other cores see for themselves, before they hand over another request.
    for older in shared.conns.borrow().values().filter(|c| c.is_superseded()) {
        older.link.close(SUPERSEDED.into());
    }
    Ok(hello.caller.node)
}

/// Makes the handshake, if the caller begins with one.
async fn open(shared: &Shared, conn: &Conn, buf: &mut RecvBuffer) -> Result<(), Reason> {
    let (Identity { security, cluster, .. }, stream) = (&shared.identity, conn.link.stream());
    let opening = security.hear(stream, *cluster).await?;
    conn.has_spoken.set(true);
    match opening {
        Opening::Secured => conn.link.secure(security.answer(stream).await?, buf),
        Opening::Plain(first) => {
            buf.room()[..first.len()].copy_from_slice(&first);
            buf.advance(first.len());
        }
    }
    Ok(())
}

/// Hears the hello and answers it.
async fn greet(shared: &Shared, conn: &Conn, buf: &mut RecvBuffer) -> Result<Hello, Reason> {
    let stream = conn.link.stream();
    let negotiate = |hello: Hello| match Versions::SUPPORTED.agree(hello.versions) {
        Ok(version) => Ok((hello, version)),
        Err(mismatch) => Err(Reason::from(mismatch.to_string())),
    };
    let verdict = receive_one(stream, buf).await.and_then(|frame| shared.check(conn, frame)).and_then(negotiate);
    let (reply, result) = match verdict {
        Ok((hello, version)) => {
            let ServerLimits { max_requests, max_bytes, .. } = shared.limits;
            let seat = conn.seat.get_or_init(|| shared.callers.offer(hello.caller, hello.core));
            (Reply::Hello { max_requests: max_requests.max(1), max_bytes, ticket: seat.ticket, version }, Ok(hello))
        }
        Err(reason) => (Reply::error(Status::Invalid, &*reason), Err(reason)),
    };
    conn.link.send_one(Label::reply(HELLO, 0, &reply), |out| reply.encode(out)).await?;
    if result.is_err() {
        stream.finish();
        // Closing over unread bytes would take the answer back: let the peer close first.
        future::or(drain(stream), sleep(shared.limits.tick)).await;
    }
    result
}

/// Why a link ends that is older than another.
const SUPERSEDED: &str = "the caller has made a newer link";

/// Reads what a refused peer still sends until it closes, or has sent more than anyone honest would.
async fn drain(stream: &Stream) {
    let mut sink = [0; MAX_HELLO_FRAME];
    for _ in 0..MAX_DRAINED_READS {
        if !stream.read(&mut sink).await.is_ok_and(|n| n > 0) {
            return;
        }
    }
}

impl Identity {
    /// Whether the hello in `frame` is meant for this server.
    fn check(&self, frame: Frame) -> Result<Hello, Reason> {
        let kind = frame.header.kind.get();
        let request = Request::decode(kind, frame.meta, frame.data.len()).map_err(|e| Reason::from(e.to_string()))?;
        let Request::Hello(hello) = request else {
            return Err("the first message on a link must be a hello".into());
        };
        let Hello { cluster, caller, to, core, .. } = hello;
        if cluster != self.cluster {
            return Err("this daemon belongs to another cluster: check which meta servers both sides use".into());
        }
        if to != self.node || core != self.core {
            let Identity { node, core: own, .. } = self;
            return Err(
                format!("this is node {node} core {own}, not node {to} core {core}: the address is stale").into()
            );
        }
        if caller.node == NodeId(0) {
            return Err("the caller has no node id: it must register with a meta server first".into());
        }
        Ok(hello)
    }
}

impl Conn {
    /// Takes one request and hands it to the service.
    fn deliver(self: &Rc<Self>, shared: &Shared, from: NodeId, frame: Frame) -> Result<(), Reason> {
        if self.is_superseded() {
            return Err(SUPERSEDED.into());
        }
        let (kind, id) = (frame.header.kind.get(), frame.header.id.get());
        let (keyring, is_secured) = (&shared.identity.security.keyring, self.link.certificate().is_some());
        if kind == GRANT && is_secured {
            let is_genuine = self.rights.borrow_mut().accept(keyring, from, &frame.meta);
            return if is_genuine { Ok(()) } else { Err("the peer's grant is forged, or another node's".into()) };
        }
        let request = Request::decode(kind, frame.meta, frame.data.len()).map_err(|e| Reason::from(e.to_string()))?;
        match request {
            Request::Hello(_) | Request::Enter { .. } => return Err("a second hello".into()),
            Request::Ping => {
                // Pings need no credits: a peer must be able to send one at any time.
                self.transmit(id, kind, &Reply::Done, Bytes::new());
            }
            _ if is_secured && !request.need().is_some_and(|need| self.rights.borrow_mut().allow(keyring, need)) => {
                self.transmit(id, kind, &Reply::error(Status::Denied, "no grant allows this request"), Bytes::new());
            }
            request => {
                let cost = cost(&request, frame.data.len());
                if !self.credits.borrow_mut().take(cost) {
                    return Err("the peer sent more than it was granted".into());
                }
                shared.service.handle(from, request, frame.data, Responder::link(self.clone(), id, kind, cost));
            }
        }
        if self.link.queued() > self.max_queued {
            return Err("the peer does not take its answers".into());
        }
        Ok(())
    }

    fn tick(&self, Shared { limits, identity, .. }: &Shared) {
        if let Some(Err(reason)) = self.peer.get().map(|_| identity.security.check(self.link.certificate())) {
            return self.link.close(reason);
        }
        let (quiet, partial) = self.link.silence().tick();
        let reason = match self.peer.get() {
            _ if self.is_superseded() => SUPERSEDED,
            None if quiet >= limits.hello_ticks => "it did not say hello in time",
            Some(_) if quiet >= limits.idle_ticks => "it has been silent too long",
            Some(_) if partial >= limits.frame_ticks => "a frame took too long to arrive",
            _ => return,
        };
        self.link.close(reason.into());
    }

    fn log_end(&self, reason: &Reason, shared: &Shared) {
        let address = self.link.stream().peer();
        match self.peer.get() {
            _ if shared.stopping.get() => {}
            Some(node) => tracing::info!("the link of node {node} ({address}) ended: {reason}"),
            None if shared.refusals.replace(shared.refusals.get() + 1) >= REFUSALS_PER_TICK => {}
            None => tracing::warn!("a connection from {address} was refused (protocol {PROTO_VERSION}): {reason}"),
        }
    }
}
