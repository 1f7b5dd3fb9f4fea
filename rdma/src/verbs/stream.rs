//! Bytes over a queue pair, in both directions.
//!
//! Each end posts receives, and the other sends no more messages than these. How many were posted again is noted beside
//! every message; who has nothing to send says it with an empty one when half of them are due. That takes a receive,
//! too: so data never uses the last one, and the ends cannot both wait for the other's word.
//!
//! Large messages are used where they arrived, and posted again when the last part of them was dropped. They are few
//! enough that what the peer may send is never used up by them.

use super::cm::{Event, Events, Id, Setup};
use super::devices;
use super::memory::Slot;
use super::message::Message;
use super::pair::{Done, Pair, domain_of};
use crate::frame::Batch;
use futures_lite::future;
use glommio::Task;
use levee_buffer::Bytes;
use levee_reactor::{Habit, Signal, sleep, spawn_local, turn};
use rdma_sys::rdma_cm_event_type;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Bytes of a message that is received, at most: data of 128 KiB with what is said about it.
const RECEIVE_SIZE: usize = 132 << 10;
/// Receives that there are.
const RECEIVES: usize = 16;
/// The peer is told of receives that were posted again when they are so many.
const TOLD_FROM: usize = RECEIVES / 2;
/// Messages from which on they are used where they arrived, bytes.
const LENT_FROM: usize = 16 << 10;
/// So many at a time.
const MAX_LENT: usize = 6;
/// Bytes that are copied into one message, at most.
const SEND_SIZE: usize = 64 << 10;
/// Messages that may be on their way.
const SENDS: usize = 8;

// Who has lent all that it may still tells the peer of others before that has none left: the last is not for data.
const _: () = assert!(RECEIVES - 1 - MAX_LENT >= TOLD_FROM);

/// How long the next message is looked for before it is waited for.
const SPIN: Duration = Duration::from_micros(50);

const OWN: Setup = Setup { slots: RECEIVES as u16, slot_size: RECEIVE_SIZE as u32 };

/// A connected stream, shared by the task that reads and the task that writes.
pub(crate) struct Stream {
    shared: Rc<Shared>,
    /// Hears when the peer ends the connection.
    _watcher: Task<()>,
    peer: Option<SocketAddr>,
    /// Whether looking for the next message pays.
    is_quick: Habit,
}

struct Shared {
    pair: Pair,
    /// What the peer has posted.
    theirs: Setup,
    state: RefCell<State>,
    /// There may be room to send.
    writable: Signal,
    /// Somebody waits for messages to have been sent.
    needs_sent: Cell<bool>,
    ended: Signal,
    is_ended: Cell<bool>,
    /// It was the network, or the device, that ended it.
    is_broken: Cell<bool>,
}

struct State {
    /// To send from.
    free: Vec<Slot>,
    /// With their lengths.
    arrived: VecDeque<(Slot, usize)>,
    /// How much of the first that arrived was read.
    read: usize,
    /// Receives that the peer has posted and that are not used up.
    credits: usize,
    /// Receives that were posted again, and not told.
    untold: usize,
    /// Messages that are used where they arrived. Each is back when no other reference to it is left, on any thread.
    lent: [Arc<Lent>; MAX_LENT],
}

/// A slot and the length of its message, unless the place is free.
#[derive(Default)]
struct Lent(Option<(Slot, usize)>);

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |(slot, len)| &slot[..*len])
    }
}

impl Stream {
    /// Connects to the first of `addresses` that a device leads to, if anybody there answers in the time allowed.
    pub async fn connect(addresses: &[SocketAddr], allowed: Duration) -> Option<Stream> {
        for address in addresses.iter().filter(|_| !devices().is_empty()) {
            let late = async {
                sleep(allowed).await;
                Err(io::ErrorKind::TimedOut.into())
            };
            match future::or(Stream::connect_to(*address), late).await {
                Ok(stream) => return Some(stream),
                Err(e) => tracing::debug!("no RDMA to {address}: {e}"),
            }
        }
        None
    }

    async fn connect_to(address: SocketAddr) -> io::Result<Stream> {
        let events = Events::new()?;
        let id = Id::new(&events)?;
        id.resolve(&events, address).await?;
        let (pair, free) = prepare(events, id)?;
        let theirs = pair.id.connect(&pair.events, OWN).await?;
        Ok(Stream::new(pair, free, theirs))
    }

    fn new(pair: Pair, free: Vec<Slot>, theirs: Setup) -> Stream {
        let credits = usize::from(theirs.slots);
        let state = State { free, arrived: VecDeque::new(), read: 0, credits, untold: 0, lent: Default::default() };
        let peer = pair.id.peer();
        let shared = Rc::new(Shared {
            pair,
            theirs,
            state: RefCell::new(state),
            writable: Signal::default(),
            needs_sent: Cell::new(false),
            ended: Signal::default(),
            is_ended: Cell::new(false),
            is_broken: Cell::new(false),
        });
        let _watcher = spawn_local(watch(shared.clone()));
        Stream { shared, _watcher, peer, is_quick: Habit::default() }
    }

    /// Waits until there is something to read, or the stream has ended.
    pub async fn readable(&self) -> io::Result<()> {
        while !self.shared.is_readable()? {
            let begun = Instant::now();
            self.wait(begun).await?;
            self.is_quick.learn(begun.elapsed() < SPIN);
        }
        Ok(())
    }

    /// Reads what is there into `room`; 0 at the end of the stream.
    pub async fn read(&self, room: &mut [u8]) -> io::Result<usize> {
        self.readable().await?;
        self.take(room)
    }

    /// Reads what is there into `room`, if there is anything.
    pub fn take(&self, room: &mut [u8]) -> io::Result<usize> {
        self.shared.take(room)
    }

    /// What has arrived in one message, where it is, if that is worth it.
    pub fn lend(&self) -> Option<Bytes> {
        self.shared.lend()
    }

    /// Waits for something to read, or to be told of anything; looks for it first, if it mostly comes soon.
    async fn wait(&self, begun: Instant) -> io::Result<()> {
        let shared = &*self.shared;
        while self.is_quick.pays() && begun.elapsed() < SPIN {
            turn().await;
            if shared.is_readable()? {
                return Ok(());
            }
        }
        // Being told once takes it back: so it is asked for again what the task that sends waits for.
        shared.pair.tell_next(shared.needs_sent.get())?;
        if shared.is_readable()? {
            return Ok(());
        }
        let ended = async {
            shared.ended.wait().await;
            Ok(())
        };
        future::or(shared.pair.told(), ended).await
    }

    /// Sends the whole batch.
    pub async fn send(&self, batch: &mut Batch) -> io::Result<()> {
        while !batch.is_sent() {
            let slot = self.shared.room_to_send().await?;
            let limit = self.shared.theirs.slot_size as usize;
            let message = Message::next_of(batch, slot, self.shared.pair.domain, limit);
            batch.advance(message.len());
            self.shared.send(Some(message))?;
        }
        Ok(())
    }

    /// Ends the connection both ways; whoever waits on it wakes up with an error or the end.
    pub fn shutdown(&self) {
        self.shared.end();
    }

    /// Whether it did not end because anybody wanted it to.
    pub fn is_broken(&self) -> bool {
        self.shared.is_broken.get()
    }

    /// The other end, for a person.
    pub fn peer(&self) -> String {
        self.peer.map_or_else(|| "unknown address".into(), |a| format!("{a} by RDMA"))
    }
}

/// Makes the queues of an id, and posts its receives; returns the slots to send from.
fn prepare(events: Events, id: Id) -> io::Result<(Pair, Vec<Slot>)> {
    let pair = Pair::new(events, id, RECEIVES + SENDS)?;
    for slot in Slot::register(pair.domain, RECEIVES, RECEIVE_SIZE)? {
        pair.receive(slot)?;
    }
    let free = Slot::register(pair.domain, SENDS, SEND_SIZE)?;
    Ok((pair, free))
}

/// Ends a connection that its peer, or the device, has ended.
async fn watch(shared: Rc<Shared>) {
    let is_established = |e: &Event| e.kind == rdma_cm_event_type::RDMA_CM_EVENT_ESTABLISHED;
    while shared.pair.events.next().await.is_ok_and(|event| is_established(&event)) {}
    shared.end();
}

impl State {
    /// The last receive of the peer is for what frees others.
    fn slot_to_send(&mut self) -> Option<Slot> {
        if self.credits > 1 { self.free.pop() } else { None }
    }
}

impl Shared {
    fn end(&self) {
        if !self.is_ended.replace(true) {
            self.pair.id.disconnect();
        }
        self.ended.set();
        self.writable.set();
    }

    /// Takes in what the device is done with; whether there was anything.
    fn progress(&self) -> io::Result<bool> {
        let mut has_come = false;
        loop {
            match self.pair.poll() {
                Ok(None) => break,
                Ok(Some(done)) => self.take_in(done)?,
                // What was posted comes back at the end.
                Err(_) if self.is_ended.get() => return Ok(true),
                Err(e) => {
                    self.is_broken.set(e.kind() == io::ErrorKind::NetworkUnreachable);
                    self.end();
                    return Err(e);
                }
            }
            has_come = true;
        }
        self.take_back()?;
        self.tell_credits()?;
        Ok(has_come)
    }

    /// Whether reading has an outcome. What has arrived may have been taken in by the task that sends.
    fn is_readable(&self) -> io::Result<bool> {
        self.progress()?;
        Ok(!self.state.borrow().arrived.is_empty() || self.is_ended.get())
    }

    fn take_in(&self, done: Done) -> io::Result<()> {
        match done {
            Done::Sent(slot) => self.state.borrow_mut().free.extend(slot),
            Done::Received { slot, len, note } => {
                let state = &mut *self.state.borrow_mut();
                state.credits = state.credits.saturating_add(note as usize).min(self.theirs.slots.into());
                match len {
                    0 => self.receive_again(state, slot)?,
                    _ => state.arrived.push_back((slot, len)),
                }
            }
        }
        self.writable.set();
        Ok(())
    }

    /// Copies what has arrived into `room`; what was read whole is posted again.
    fn take(&self, room: &mut [u8]) -> io::Result<usize> {
        let state = &mut *self.state.borrow_mut();
        let mut len = 0;
        while let Some((slot, arrived)) = state.arrived.front() {
            let part = (arrived - state.read).min(room.len() - len);
            room[len..len + part].copy_from_slice(&slot[state.read..state.read + part]);
            (len, state.read) = (len + part, state.read + part);
            if state.read < *arrived {
                break;
            }
            state.read = 0;
            if let Some((slot, _)) = state.arrived.pop_front() {
                self.receive_again(state, slot)?;
            }
        }
        Ok(len)
    }

    fn receive_again(&self, state: &mut State, slot: Slot) -> io::Result<()> {
        if self.is_ended.get() {
            return Ok(());
        }
        state.untold += 1;
        self.pair.receive(slot)
    }

    fn lend(&self) -> Option<Bytes> {
        let state = &mut *self.state.borrow_mut();
        if state.read > 0 || state.arrived.front()?.1 < LENT_FROM {
            return None;
        }
        let place = state.lent.iter_mut().find(|place| place.0.is_none())?;
        Arc::get_mut(place)?.0 = state.arrived.pop_front();
        Some(Bytes::lent(place.clone()))
    }

    /// Posts slots again that were lent.
    fn take_back(&self) -> io::Result<()> {
        let state = &mut *self.state.borrow_mut();
        for place in 0..MAX_LENT {
            if state.lent[place].0.is_some()
                && let Some((slot, _)) = Arc::get_mut(&mut state.lent[place]).and_then(|lent| lent.0.take())
            {
                self.receive_again(state, slot)?;
            }
        }
        Ok(())
    }

    fn tell_credits(&self) -> io::Result<()> {
        let state = self.state.borrow();
        let is_due = state.untold >= TOLD_FROM && state.credits > 0;
        drop(state);
        if is_due && !self.is_ended.get() { self.send(None) } else { Ok(()) }
    }

    fn send(&self, message: Option<Message>) -> io::Result<()> {
        let state = &mut *self.state.borrow_mut();
        state.credits -= 1;
        self.pair.send(message, std::mem::take(&mut state.untold) as u32)
    }

    /// Waits until a message may be sent, and gives the memory for it.
    async fn room_to_send(&self) -> io::Result<Slot> {
        loop {
            self.progress()?;
            if self.is_ended.get() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            if let Some(slot) = self.state.borrow_mut().slot_to_send() {
                return Ok(slot);
            }
            // The task that reads hears of it.
            self.needs_sent.set(true);
            self.pair.tell_next(true)?;
            if !self.progress()? {
                self.writable.wait().await;
            }
            self.needs_sent.set(false);
        }
    }
}

/// Takes connections over RDMA.
pub(crate) struct Listener {
    _id: Id,
    events: Events,
}

impl Listener {
    pub fn bind(address: SocketAddr) -> io::Result<Listener> {
        let events = Events::new()?;
        let id = Id::new(&events)?;
        id.listen(address)?;
        // What takes a while should not keep the first who calls waiting. An id of all addresses has no device yet.
        if id.context().is_ok() {
            domain_of(&id)?;
        }
        Ok(Listener { _id: id, events })
    }

    /// The next who wants to connect. An error concerns one of them.
    pub async fn next(&self) -> io::Result<Caller> {
        loop {
            let Event { incoming, setup, .. } = self.events.next().await?;
            if let Some(id) = incoming {
                let theirs =
                    setup.ok_or_else(|| io::Error::other("who wants to connect by RDMA is no storage daemon"))?;
                return Ok(Caller { id, theirs });
            }
        }
    }
}

/// Somebody who wants to connect; dropping it refuses.
pub(crate) struct Caller {
    id: Id,
    theirs: Setup,
}

impl Caller {
    /// Registers memory for the connection, and takes it up.
    pub fn accept(self) -> io::Result<Stream> {
        let events = Events::new()?;
        self.id.migrate(&events)?;
        let (pair, free) = prepare(events, self.id)?;
        pair.id.accept(OWN)?;
        Ok(Stream::new(pair, free, self.theirs))
    }
}
