//! A client's side of a TCP link across its connections: state, queue, reconnecting.
//!
//! Invariants: a request is in exactly one place, `waiting` or `table`, until its `done` is taken out to
//! be called. `waiting` is empty or something keeps it waiting: no connection yet, or no credits. No
//! borrow of `state` is held while a `done` runs.

use crate::backoff::Backoff;
use crate::config::ClientConfig;
use crate::credits::{Credits, cost};
use crate::errors::{LinkError, Reason};
use crate::frame::{Frame, Label};
use crate::latency::Latency;
use crate::later::{Job, Later};
use crate::limits::{MAX_FRAME, MAX_HELLO_FRAME, MOST_PATIENCE, RDMA_TIMEOUT};
use crate::link::{Link, receive, receive_one, transmit};
use crate::pending::{Done, Pending, Table};
use crate::recv::RecvBuffer;
use crate::responder::dropped;
use crate::rights::Presented;
use crate::stream::Stream;
use crate::upgrade::{self, Upgrade};
use crate::{bundle, tcp, verbs};
use futures_lite::future;
use levee_buffer::Bytes;
use levee_proto::VolumeId;
use levee_proto::callers::Ticket;
use levee_proto::wire::{GRANT, Hello, REPLY_BIT, Reply, Request, Status, Versions};
use levee_reactor::{ExpectedResponse, sleep};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Id of the link's own pings; no request has it.
const PING_ID: u64 = u64::MAX;
/// Id of the hello.
const HELLO_ID: u64 = 0;

pub(crate) struct Peer {
    config: ClientConfig,
    address: RefCell<String>,
    state: RefCell<State>,
    /// Failures found inside `call` are delivered from here.
    later: Later<(Done, LinkError)>,
    pinging: Cell<bool>,
    /// The protocol version of the current connection.
    version: Cell<u16>,
    latency: Latency,
    presented: RefCell<Presented>,
    pub upgrade: Upgrade,
}

struct State {
    phase: Phase,
    credits: Credits,
    table: Table,
    waiting: VecDeque<Waiting>,
}

enum Phase {
    /// Nobody has called yet.
    Idle,
    /// The first attempt, or the first one after a working link: calls wait for it.
    Connecting,
    Up(Rc<Link>),
    /// The last attempt failed; the next one is to come.
    Down(Reason),
    /// Nobody holds the client any more, so nobody calls.
    Closed,
}

struct Waiting {
    /// The volume whose gateway asks.
    gateway: Option<VolumeId>,
    request: Request,
    data: Bytes,
    cost: usize,
    done: Done,
}

/// Requests taken out of the state, to be failed once no borrow is held.
type Failed = Vec<(Done, LinkError)>;

impl Job for (Done, LinkError) {
    fn run(self) {
        self.0.tell(Err(self.1));
    }
}

impl Peer {
    pub fn new(config: ClientConfig) -> Rc<Peer> {
        let state = State {
            phase: Phase::Idle,
            credits: Credits::default(),
            table: Table::default(),
            waiting: VecDeque::new(),
        };
        let address = RefCell::new(config.address.clone());
        Rc::new(Peer {
            config,
            address,
            state: RefCell::new(state),
            later: Later::default(),
            pinging: Cell::new(false),
            version: Cell::new(Versions::IMPLIED.newest),
            latency: Latency::default(),
            presented: RefCell::default(),
            upgrade: Upgrade::default(),
        })
    }

    pub fn call(self: &Rc<Self>, gateway: Option<VolumeId>, request: Request, data: Bytes, done: Done) {
        let cost = cost(&request, data.len());
        let refused = self.state.borrow_mut().submit(self, Waiting { gateway, request, data, cost, done });
        if let Err((done, error)) = refused {
            self.fail_later(done, error);
        }
        self.start();
    }

    pub fn fail_later(&self, done: Done, error: LinkError) {
        self.later.push((done, error));
    }

    pub fn is_up(&self) -> bool {
        matches!(self.state.borrow().phase, Phase::Up(_))
    }

    pub fn responds(&self) -> bool {
        matches!(&self.state.borrow().phase, Phase::Up(link) if link.silence().quiet() <= self.config.limits.ping_ticks)
    }

    /// Whether the present connection is one over RDMA.
    pub fn is_rdma(&self) -> bool {
        matches!(&self.state.borrow().phase, Phase::Up(link) if link.stream().is_rdma())
    }

    pub fn latency(&self) -> Option<Duration> {
        self.latency.smoothed()
    }

    pub fn set_address(&self, address: String) {
        *self.address.borrow_mut() = address;
    }

    /// Whether the peer owes an answer.
    pub fn is_owed(&self) -> bool {
        self.state.borrow().credits.in_flight() > 0
    }

    pub fn is_idle(&self) -> bool {
        !self.is_owed() && self.state.borrow().waiting.is_empty()
    }

    pub async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let address = self.address.borrow().clone();
        tcp::resolve(address).await
    }

    /// Starts the task that keeps the link connected, if it does not run yet.
    pub fn start(self: &Rc<Self>) {
        let idle = {
            let mut state = self.state.borrow_mut();
            let idle = matches!(state.phase, Phase::Idle);
            if idle {
                state.phase = Phase::Connecting;
            }
            idle
        };
        if idle {
            levee_reactor::spawn_local(drive(self.clone())).detach();
        }
    }

    /// Ends the link for good. The task that keeps it fails what is outstanding.
    pub fn close(&self) {
        let phase = std::mem::replace(&mut self.state.borrow_mut().phase, Phase::Closed);
        if let Phase::Up(link) = phase {
            link.close("the client was dropped".into());
        }
    }

    fn is_closed(&self) -> bool {
        matches!(self.state.borrow().phase, Phase::Closed)
    }

    /// Enters a phase; false if the client is gone, which nothing changes any more.
    fn enter(&self, phase: Phase) -> bool {
        let mut state = self.state.borrow_mut();
        let alive = !matches!(state.phase, Phase::Closed);
        if alive {
            state.phase = phase;
        }
        alive
    }

    fn fail_all(&self, reason: &Reason) {
        let failed = self.state.borrow_mut().take_all(&LinkError::Down(reason.clone()));
        failed.into_iter().for_each(Job::run);
    }

    /// Sends what waits, as far as the credits go.
    fn pump(&self) {
        let failed = self.state.borrow_mut().pump(self);
        failed.into_iter().for_each(Job::run);
    }

    /// Takes one reply.
    fn deliver(&self, frame: Frame) -> Result<(), Reason> {
        self.pinging.set(false);
        let (kind, id) = (frame.header.kind.get(), frame.header.id.get());
        if !frame.header.is_reply() {
            return Err("malformed frame: a request where a reply was due".into());
        }
        self.latency.answered(id);
        if id == PING_ID {
            return Ok(());
        }
        let pending = {
            let mut state = self.state.borrow_mut();
            let pending = state.table.remove(id, kind & !REPLY_BIT);
            pending.inspect(|p| state.credits.release(p.cost))
        };
        let Some(pending) = pending else {
            return Err("malformed frame: a reply to nothing".into());
        };
        match Reply::decode(kind, frame.header.status.get(), frame.meta, frame.data.len()) {
            // Only the meta servers and fences end a gateway. To it, this is a node that it cannot use for now.
            Ok(Reply::Error { status: Status::Denied, detail }) => {
                pending.done.tell(Err(LinkError::Down(format!("{} refuses: {detail}", self.name()).into())));
                Ok(())
            }
            Ok(reply) => {
                pending.done.tell(Ok((reply.with_spent(frame.header.spent), frame.data)));
                Ok(())
            }
            Err(e) => {
                let reason: Reason = e.to_string().into();
                pending.done.tell(Err(LinkError::Down(reason.clone())));
                Err(reason)
            }
        }
    }

    /// Looks at a link once per tick: pings a quiet peer, gives up a silent one.
    fn tick(&self, link: &Link) {
        let ClientConfig { limits, security, .. } = &self.config;
        if let Err(reason) = security.check(link.certificate()) {
            return link.close(reason);
        }
        let (quiet, _) = link.silence().tick();
        let owing = self.pinging.get() || self.is_owed();
        if owing && quiet >= limits.down_ticks {
            let silent = limits.tick * limits.down_ticks;
            return link.close(format!("the peer has been silent for {} ms", silent.as_millis()).into());
        }
        if quiet >= limits.ping_ticks && !self.pinging.replace(true) {
            let label = Label::request(Request::Ping.kind(), PING_ID);
            // An empty message always fits.
            let _ = link.send(label, |out| Request::Ping.encode(out), Bytes::new());
            self.latency.sent(PING_ID);
            if !owing {
                link.silence().reset();
            }
        }
    }

    fn name(&self) -> String {
        format!("node {} core {} at {}", self.config.to, self.config.core, self.address.borrow())
    }
}

impl State {
    /// Sends a request or queues it; what can be neither comes back with the reason.
    fn submit(&mut self, peer: &Peer, call: Waiting) -> Result<(), (Done, LinkError)> {
        match &self.phase {
            Phase::Down(reason) => return Err((call.done, LinkError::Down(reason.clone()))),
            Phase::Closed => return Err((call.done, dropped())),
            Phase::Up(link) if self.waiting.is_empty() && self.credits.take(call.cost) => {
                return transmit_call(link, &mut self.table, &mut self.credits, peer, call);
            }
            _ => {}
        }
        self.waiting.push_back(call);
        Ok(())
    }

    fn pump(&mut self, peer: &Peer) -> Failed {
        let mut failed = Failed::new();
        let Phase::Up(link) = &self.phase else { return failed };
        while let Some(call) = self.waiting.front() {
            if !self.credits.take(call.cost) {
                break;
            }
            let Some(call) = self.waiting.pop_front() else { break };
            failed.extend(transmit_call(link, &mut self.table, &mut self.credits, peer, call).err());
        }
        failed
    }

    fn take_all(&mut self, error: &LinkError) -> Failed {
        self.credits = Credits::default();
        let sent = self.table.drain().into_iter().map(|p| p.done);
        let waiting = std::mem::take(&mut self.waiting).into_iter().map(|w| w.done);
        sent.chain(waiting).map(|done| (done, error.clone())).collect()
    }
}

/// Puts a request, whose credits are taken, on the link.
fn transmit_call(
    link: &Link,
    table: &mut Table,
    credits: &mut Credits,
    peer: &Peer,
    call: Waiting,
) -> Result<(), (Done, LinkError)> {
    let Waiting { gateway, mut request, data, cost, done } = call;
    request.downgrade(peer.version.get());
    let due = |volume| peer.presented.borrow_mut().due(&peer.config.security.keyring, volume);
    if let Some(grant) = link.certificate().and(gateway).and_then(due) {
        // If it does not fit, the request is denied.
        let _ = link.send(Label::request(GRANT, HELLO_ID), |out| out.extend(grant.0.as_bytes()), Bytes::new());
    }
    let (kind, is_read) = (request.kind(), matches!(request, Request::Read { .. } | Request::ReadShared { .. }));
    let id = table.insert(Pending { kind, cost, done, _expected: is_read.then(ExpectedResponse::begin) });
    let label = Label::request(kind, id);
    peer.latency.sent(id);
    if link.send(label, |out| request.encode(out), data).is_err() {
        credits.release(cost);
        if let Some(pending) = table.remove(id, kind) {
            return Err((pending.done, LinkError::Invalid("the message is too long for one request")));
        }
    }
    Ok(())
}

/// Keeps a link connected until nobody holds its client any more.
async fn drive(peer: Rc<Peer>) {
    // This is first polled inside a call, in which nothing may fail yet.
    levee_reactor::turn().await;
    let mut backoff = Backoff::new(peer.config.caller.node, peer.config.to, peer.config.core);
    let mut patience = 1;
    while !peer.is_closed() {
        match connect(&peer, &mut patience).await {
            Ok(connected) => {
                tracing::debug!("link to {} is up", peer.name());
                backoff.reset();
                let reason = run(&peer, connected).await;
                let reason: Reason = format!("lost the link to {}: {reason}", peer.name()).into();
                if peer.enter(Phase::Connecting) {
                    tracing::warn!("{reason}");
                }
                peer.fail_all(&reason);
            }
            Err(reason) => {
                let reason: Reason = format!("no link to {}: {reason}", peer.name()).into();
                tracing::debug!("{reason}");
                peer.enter(Phase::Down(reason.clone()));
                peer.fail_all(&reason);
            }
        }
        if !peer.is_closed() {
            sleep(backoff.next()).await;
        }
    }
    // Calls that were waiting for a connection when the client was dropped.
    peer.fail_all(&"the client was dropped".into());
}

/// Serves one connection to its end.
async fn run(peer: &Rc<Peer>, Connected { link, credits, ticket, version, mut buf }: Connected) -> Reason {
    peer.version.set(version);
    peer.pinging.set(false);
    peer.latency.reset();
    peer.presented.take();
    peer.state.borrow_mut().credits = credits;
    if peer.is_closed() {
        // Whoever is not there any more must not end the links of a successor.
        link.close("the client was dropped".into());
    } else {
        let enter = Request::Enter { ticket };
        let label = Label::request(enter.kind(), HELLO_ID);
        // So short a message always fits.
        let _ = link.send(label, |out| enter.encode(out), Bytes::new());
        if version >= bundle::FIRST_VERSION {
            link.enable_bundles();
        }
        peer.enter(Phase::Up(link.clone()));
    }
    levee_reactor::spawn_local(transmit(link.clone())).detach();
    levee_reactor::spawn_local(watch(peer.clone(), link.clone())).detach();
    let reason = receive(&link, &mut buf, |frame| peer.deliver(frame), || peer.pump()).await;
    link.close(reason.clone());
    peer.upgrade.judge(link.stream());
    link.closed().unwrap_or(reason)
}

async fn watch(peer: Rc<Peer>, link: Rc<Link>) {
    loop {
        sleep(peer.config.limits.tick).await;
        if link.is_closed() {
            return;
        }
        peer.tick(&link);
        if !link.stream().is_rdma() && !verbs::devices().is_empty() && peer.upgrade.is_due() {
            levee_reactor::spawn_local(switch_to_rdma(peer.clone(), link.clone())).detach();
        }
    }
}

/// A connection whose hello was taken.
struct Connected {
    version: u16,
    link: Rc<Link>,
    credits: Credits,
    ticket: Ticket,
    buf: RecvBuffer,
}

/// Connects and says hello. `patience` multiplies the time allowed, and grows while greetings time out. Each of those
/// has cost both ends a handshake, so on overloaded hosts a fixed limit would keep all attempts from succeeding.
async fn connect(peer: &Peer, patience: &mut u32) -> Result<Connected, Reason> {
    let factor = std::mem::replace(patience, 1);
    let stream = reach(peer, RDMA_TIMEOUT * factor).await?;
    let (begun, allowed) = (Instant::now(), peer.config.limits.connect_timeout);
    let greeted = within(allowed * factor, greet(peer, stream)).await;
    greeted.inspect_err(|_| *patience = if begun.elapsed() < allowed { factor } else { MOST_PATIENCE.min(2 * factor) })
}

/// Connects over RDMA if that may be tried and works within `rdma_timeout`, and else over TCP.
async fn reach(peer: &Peer, rdma_timeout: Duration) -> Result<Stream, Reason> {
    if let Some(stream) = peer.upgrade.take() {
        return Ok(Stream::Rdma(stream));
    }
    let (allowed, io) = (peer.config.limits.connect_timeout, |e: io::Error| Reason::from(e.to_string()));
    let addresses = within(allowed, async { peer.addresses().await.map_err(io) }).await?;
    if peer.upgrade.is_trusted()
        && let Some(stream) = verbs::Stream::connect(&addresses, rdma_timeout).await
    {
        return Ok(Stream::Rdma(stream));
    }
    within(allowed, async { tcp::Stream::connect(&addresses).await.map(Stream::Tcp).map_err(io) }).await
}

async fn within<T>(allowed: Duration, step: impl Future<Output = Result<T, Reason>>) -> Result<T, Reason> {
    let late = async {
        sleep(allowed).await;
        Err(format!("no answer within {} ms", allowed.as_millis()).into())
    };
    future::or(step, late).await
}

async fn greet(peer: &Peer, stream: Stream) -> Result<Connected, Reason> {
    let ClientConfig { cluster, caller, to, core, .. } = peer.config;
    let hello = Request::Hello(Hello { cluster, caller, to, core, versions: Versions::SUPPORTED });
    let label = Label::request(hello.kind(), HELLO_ID);
    let (link, mut buf) = (Rc::new(Link::new(stream)), RecvBuffer::new(MAX_HELLO_FRAME));
    if let Some(secured) = peer.config.security.call(link.stream(), cluster, to).await? {
        link.secure(secured, &mut buf);
    }
    link.send_one(label, |out| hello.encode(out)).await?;
    let frame = receive_one(link.stream(), &mut buf).await?;
    buf.set_max_frame(MAX_FRAME);
    let (credits, ticket, version) = granted(peer, &hello, frame)?;
    Ok(Connected { link, credits, ticket, version, buf })
}

/// What the peer's answer to the hello grants.
fn granted(peer: &Peer, hello: &Request, frame: Frame) -> Result<(Credits, Ticket, u16), Reason> {
    if frame.header.kind.get() != hello.kind() | REPLY_BIT {
        return Err("malformed frame: not an answer to the hello".into());
    }
    match Reply::decode(frame.header.kind.get(), frame.header.status.get(), frame.meta, frame.data.len()) {
        Ok(Reply::Hello { max_requests, max_bytes, ticket, version }) if max_requests > 0 => {
            Versions::SUPPORTED.agree(Versions::only(version)).map_err(|e| Reason::from(e.to_string()))?;
            Ok((Credits::new(max_requests.min(peer.config.limits.max_in_flight.max(1)), max_bytes), ticket, version))
        }
        Ok(Reply::Error { detail, .. }) => Err(format!("it refuses: {detail}").into()),
        Ok(_) => Err("malformed frame: a hello that grants nothing".into()),
        Err(e) => Err(e.to_string().into()),
    }
}

async fn switch_to_rdma(peer: Rc<Peer>, link: Rc<Link>) {
    let Ok(addresses) = peer.addresses().await else { return };
    let Some(stream) = verbs::Stream::connect(&addresses, upgrade::PATIENCE).await else { return };
    if !peer.is_owed() && !link.is_closed() {
        peer.upgrade.put(stream);
        link.close("it goes on over RDMA".into());
    }
}
