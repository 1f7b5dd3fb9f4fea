//! A client's side of a TCP link across its connections: state, queue, reconnecting.
//!
//! Invariants: a request is in exactly one place, `backlog` or `table`, until its `done` is taken out to
//! be called. Something keeps each call in `backlog` waiting: no connection yet, or no credits. No
//! borrow of `state` is held while a `done` runs.

use crate::backlog::{Backlog, Charge};
use crate::config::{ClientConfig, Transport};
use crate::connect::{Attempt, Connected, HELLO_ID};
use crate::errors::{LinkError, Reason};
use crate::frame::{Frame, Label};
use crate::latency::Latency;
use crate::later::{Job, Later};
use crate::limits::{BACKOFF_MAX, BACKOFF_MIN, MOST_PATIENCE, RDMA_PATIENCE, SWITCH_POLL, SWITCH_WAIT};
use crate::link::{Link, receive, transmit};
use crate::pending::{Done, Pending, Table};
use crate::responder::dropped;
use crate::rights::Presented;
use crate::upgrade::Upgrade;
use crate::verbs;
use levee_backoff::Backoff;
use levee_buffer::Bytes;
use levee_proto::VolumeId;
use levee_proto::wire::{GRANT, REPLY_BIT, Reply, Request, Status};
use levee_reactor::{ExpectedResponse, sleep};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Id of the link's own pings; no request has it.
const PING_ID: u64 = u64::MAX;

pub(crate) struct Peer {
    config: ClientConfig,
    address: RefCell<String>,
    state: RefCell<State>,
    /// Failures found inside `call` are delivered from here.
    later: Later<(Done, LinkError)>,
    pinging: Cell<bool>,
    latency: Latency,
    presented: RefCell<Presented>,
    upgrade: Upgrade,
    /// The connection over RDMA that replaces the one that is ending.
    successor: RefCell<Option<Connected>>,
}

struct State {
    phase: Phase,
    table: Table,
    backlog: Backlog<Waiting>,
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
    charge: Charge,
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
        let state = State { phase: Phase::Idle, table: Table::default(), backlog: Backlog::default() };
        let address = RefCell::new(config.address.clone());
        Rc::new(Peer {
            config,
            address,
            state: RefCell::new(state),
            later: Later::default(),
            pinging: Cell::new(false),
            latency: Latency::default(),
            presented: RefCell::default(),
            upgrade: Upgrade::default(),
            successor: RefCell::default(),
        })
    }

    pub fn call(self: &Rc<Self>, gateway: Option<VolumeId>, request: Request, data: Bytes, done: Done) {
        let charge = Charge::of(&request, data.len());
        let refused = self.state.borrow_mut().submit(self, Waiting { gateway, request, data, charge, done });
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
        self.state.borrow().backlog.in_flight() > 0
    }

    pub fn is_idle(&self) -> bool {
        self.state.borrow().backlog.is_idle()
    }

    fn address(&self) -> String {
        self.address.borrow().clone()
    }

    /// For when TCP is known to work.
    fn report_fallback(&self) {
        if let Some(why) = self.upgrade.unreported_failure() {
            tracing::warn!("the link to {} uses TCP, because RDMA failed: {why}", self.name());
        }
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
            pending.inspect(|p| state.backlog.release(p.charge))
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
            Phase::Up(link) if self.backlog.take(call.charge) => {
                return transmit_call(link, &mut self.table, &mut self.backlog, peer, call);
            }
            _ => {}
        }
        self.backlog.push(call.charge, call);
        Ok(())
    }

    fn pump(&mut self, peer: &Peer) -> Failed {
        let mut failed = Failed::new();
        let Phase::Up(link) = &self.phase else { return failed };
        while let Some(call) = self.backlog.pop() {
            failed.extend(transmit_call(link, &mut self.table, &mut self.backlog, peer, call).err());
        }
        failed
    }

    fn take_all(&mut self, error: &LinkError) -> Failed {
        let sent = self.table.drain().into_iter().map(|p| p.done);
        let waiting = self.backlog.reset().map(|w| w.done);
        sent.chain(waiting).map(|done| (done, error.clone())).collect()
    }
}

/// Puts a request, whose credits are taken, on the link.
fn transmit_call(
    link: &Link,
    table: &mut Table,
    backlog: &mut Backlog<Waiting>,
    peer: &Peer,
    call: Waiting,
) -> Result<(), (Done, LinkError)> {
    let Waiting { gateway, request, data, charge, done } = call;
    let due = |volume| peer.presented.borrow_mut().due(&peer.config.security.keyring, volume);
    if let Some(grant) = link.certificate().and(gateway).and_then(due) {
        // If it does not fit, the request is denied.
        let _ = link.send(Label::request(GRANT, HELLO_ID), |out| out.extend(grant.0.as_bytes()), Bytes::new());
    }
    let (kind, is_read) = (request.kind(), matches!(request, Request::Read { .. } | Request::ReadShared { .. }));
    let id = table.insert(Pending { kind, charge, done, _expected: is_read.then(ExpectedResponse::begin) });
    let label = Label::request(kind, id);
    peer.latency.sent(id);
    if link.send(label, |out| request.encode(out), data).is_err() {
        backlog.release(charge);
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
    let ClientConfig { caller, to, core, .. } = &peer.config;
    let seed = (u64::from(caller.node.0) << 32) ^ (u64::from(to.0) << 16) ^ u64::from(*core);
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX).with_jitter(seed);
    let mut patience = 1;
    while !peer.is_closed() {
        match connect(&peer, &mut patience).await {
            Ok(connected) => {
                tracing::debug!("link to {} is up", peer.name());
                backoff.reset();
                let reason = run(&peer, connected).await;
                if peer.successor.borrow().is_some() {
                    tracing::info!("the link to {} goes on over RDMA", peer.name());
                    continue;
                }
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
            sleep(backoff.next_delay()).await;
        }
    }
    // Calls that were waiting for a connection when the client was dropped.
    peer.fail_all(&"the client was dropped".into());
}

/// Serves one connection to its end.
async fn run(peer: &Rc<Peer>, Connected { link, credits, ticket, mut buf }: Connected) -> Reason {
    let begun = Instant::now();
    peer.pinging.set(false);
    peer.latency.reset();
    peer.presented.take();
    peer.state.borrow_mut().backlog.grant(credits);
    if peer.is_closed() {
        // Whoever is not there any more must not end the links of a successor.
        link.close("the client was dropped".into());
    } else {
        let enter = Request::Enter { ticket };
        let label = Label::request(enter.kind(), HELLO_ID);
        // So short a message always fits.
        let _ = link.send(label, |out| enter.encode(out), Bytes::new());
        link.enable_bundles();
        peer.enter(Phase::Up(link.clone()));
    }
    levee_reactor::spawn_local(transmit(link.clone())).detach();
    levee_reactor::spawn_local(watch(peer.clone(), link.clone())).detach();
    let reason = receive(&link, &mut buf, |frame| peer.deliver(frame), || peer.pump()).await;
    link.close(reason.clone());
    let reason = link.closed().unwrap_or(reason);
    if peer.successor.borrow().is_none() {
        peer.upgrade.judge(link.stream(), begun.elapsed(), &reason);
    }
    reason
}

async fn watch(peer: Rc<Peer>, link: Rc<Link>) {
    loop {
        sleep(peer.config.limits.tick).await;
        if link.is_closed() {
            return;
        }
        peer.tick(&link);
        let may_switch = peer.config.transport == Transport::Best && !link.stream().is_rdma();
        if may_switch && peer.upgrade.is_due() && !verbs::devices().is_empty() {
            levee_reactor::spawn_local(switch_to_rdma(peer.clone(), link.clone())).detach();
        }
    }
}

/// Connects and says hello. `patience` is that of the attempt, and then that of the next one.
async fn connect(peer: &Peer, patience: &mut u32) -> Result<Connected, Reason> {
    if let Some(connected) = peer.successor.take() {
        return Ok(connected);
    }
    let mut attempt = Attempt::new(&peer.config, peer.address(), std::mem::replace(patience, 1)).await?;
    let connected = attempt.connect(&peer.upgrade).await.inspect_err(|_| *patience = attempt.next_patience())?;
    peer.report_fallback();
    Ok(connected)
}

/// Tries RDMA beside a link over TCP, and replaces the link at a moment when no response is due.
async fn switch_to_rdma(peer: Rc<Peer>, link: Rc<Link>) {
    let Ok(mut attempt) = Attempt::new(&peer.config, peer.address(), MOST_PATIENCE).await else { return };
    let connected = match attempt.over_rdma(RDMA_PATIENCE).await {
        Ok(connected) => connected,
        Err(_) if link.is_closed() => return,
        Err(why) => {
            peer.upgrade.fail(why);
            return peer.report_fallback();
        }
    };
    let begun = Instant::now();
    while peer.is_owed() && begun.elapsed() < SWITCH_WAIT {
        sleep(SWITCH_POLL).await;
    }
    // From here on, calls wait for the successor.
    if !peer.is_owed() && !link.is_closed() && peer.enter(Phase::Connecting) {
        peer.successor.replace(Some(connected));
        link.close("it goes on over RDMA".into());
    }
}
