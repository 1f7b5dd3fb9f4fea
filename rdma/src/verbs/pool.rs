//! The buffers and queues that all connections of one core on one device share, so that locked memory does not grow
//! with their number.
//!
//! Invariants:
//! - Readers hold at most half of a shared receive queue's buffers. Further messages are copied, so a connection that
//!   is not read stops no other.
//! - Once half of the send buffers are taken, a connection gets only one, so stalled peers do not take them all.
//! - The messages with data in flight are bounded for the core as a whole: by the send buffers, and a quarter as many
//!   inline ones. Credits overcommit a shared receive queue, so a burst over all links would flood it with retries.
//! - Without a shared receive queue, each connection has its own small buffers from the pool. When these are used up,
//!   further links use TCP.
//!
//! A device may lose a buffer of the shared queue with a connection that ends in the middle of a message. Once a
//! quarter is lost, the pool fails, and the links get a new one.

use super::cm::{Events, Id, Setup};
use super::connection::{Arrived, Connection};
use super::device::Device;
use super::memory::Slot;
use super::message::Message;
use super::queues::{BATCH, Completion, Queues, Retired, Work};
use crate::options::RdmaOptions;
use glommio::Task;
use levee_buffer::Bytes;
use levee_reactor::{Habit, Ring, sleep, spawn_local, turn};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::OwnedFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// With a shared receive queue, a message can hold 128 KiB of data and its headers.
const SHARED: Setup = Setup { slots: 16, slot_size: 132 << 10 };
const UNSHARED: Setup = Setup { slots: 8, slot_size: 32 << 10 };
/// Bytes that are copied into one message, at most.
const SEND_SIZE: usize = 32 << 10;
/// Sends that a connection may have in flight: those that hold a buffer, and the empty and inline ones.
const MAX_SENDS: usize = 8;
const MAX_UNBUFFERED: usize = 8;
/// One of so many unbuffered sends is signaled, so a connection at its limit always gets a completion.
const SIGNAL_INTERVAL: usize = MAX_UNBUFFERED / 2;
const MAX_CONNECTIONS: usize = 2048;
/// Time for the work of an ended connection to complete. Destroying it earlier could lose buffers of the shared queue.
const DRAIN: Duration = Duration::from_millis(250);
/// How long the next message is polled for before it is waited for.
const SPIN: Duration = Duration::from_micros(50);

static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static POOLS: RefCell<Vec<Weak<Pool>>> = const { RefCell::new(Vec::new()) };
    /// Spreads the interrupts of the cores.
    static VECTOR: usize = THREADS.fetch_add(1, Ordering::Relaxed);
}

pub(super) struct Pool {
    pub setup: Setup,
    /// By the number of their queue pair, until that is destroyed.
    connections: RefCell<BTreeMap<u32, Rc<Connection>>>,
    max_connections: usize,
    /// Those that have ended, and since when.
    draining: RefCell<VecDeque<(Instant, Rc<Connection>)>>,
    /// Those that wait for a send to complete.
    waiting: RefCell<Vec<Rc<Connection>>>,
    /// Receive buffers of no connection. With a shared queue, they wait here for a batch.
    spare: RefCell<Vec<Slot>>,
    /// How many more buffers of the shared queue readers may hold.
    holdable: Cell<usize>,
    shared_count: usize,
    /// Connections that have ended so far.
    ended: Cell<usize>,
    lent: RefCell<Vec<Arc<Lent>>>,
    sends: RefCell<Vec<Slot>>,
    send_count: usize,
    /// The sum of [`Connection::unbuffered`].
    unbuffered: Cell<usize>,
    has_failed: Cell<bool>,
    tasks: OnceCell<[Task<Option<()>>; 3]>,
    queues: Queues,
}

/// A message that is used where it arrived. It is back when no other reference to it is left, on any thread.
struct Lent(Slot, usize);

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.0[..self.1]
    }
}

impl Pool {
    /// This core's pool on the device that an id is bound to.
    pub fn of(id: &Id) -> io::Result<Rc<Pool>> {
        let device = Device::of(id)?;
        let is_it = |pool: &Rc<Pool>| Arc::ptr_eq(pool.device(), &device) && !pool.has_failed.get();
        POOLS.with_borrow_mut(|pools| pools.retain(|pool| pool.strong_count() > 0));
        if let Some(pool) = POOLS.with_borrow(|pools| pools.iter().filter_map(Weak::upgrade).find(is_it)) {
            return Ok(pool);
        }
        let (ring, events) = (Ring::of_executor()?, device.event_fd()?);
        let pool = Rc::new(Pool::new(device)?);
        let weak = || Rc::downgrade(&pool);
        let polling = spawn_local(poll(weak(), ring.clone(), pool.queues.notifications.clone()));
        pool.tasks.get_or_init(|| [polling, spawn_local(watch(weak(), ring, events)), spawn_local(clean(weak()))]);
        POOLS.with_borrow_mut(|pools| pools.push(weak()));
        Ok(pool)
    }

    fn new(device: Arc<Device>) -> io::Result<Pool> {
        let (memory, limits) = (RdmaOptions::current().memory as usize, device.limits);
        let is_shared = limits.shared_receives >= 2 * usize::from(SHARED.slots);
        let setup = if is_shared { SHARED } else { UNSHARED };
        // Buffers take at most half of the completion queue; unbuffered sends get the rest.
        let send_count = (memory / 4 / SEND_SIZE).min(limits.completions / 4);
        let receives = (memory / 4 * 3 / setup.slot_size as usize).min(limits.completions / 4);
        let shared = receives.min(if is_shared { limits.shared_receives } else { 0 });
        let receives = if is_shared { shared } else { receives };
        let max_connections = MAX_CONNECTIONS.min(limits.completions / 2 / MAX_UNBUFFERED);
        let mut spare = Slot::register(&device, receives, setup.slot_size as usize)?;
        let sends = Slot::register(&device, send_count, SEND_SIZE)?;
        let completions = receives + send_count + max_connections * MAX_UNBUFFERED;
        let queues = Queues::new(device, completions, VECTOR.with(|vector| *vector), shared)?;
        while is_shared && !spare.is_empty() {
            queues.receive(None, spare.drain(..spare.len().min(BATCH)))?;
        }
        let (connections, draining, waiting, ended, lent, has_failed, tasks) = Default::default();
        Ok(Pool {
            setup,
            connections,
            max_connections,
            draining,
            waiting,
            spare: RefCell::new(spare),
            holdable: Cell::new(shared / 2),
            shared_count: shared,
            ended,
            lent,
            sends: RefCell::new(sends),
            send_count,
            unbuffered: Cell::new(0),
            has_failed,
            tasks,
            queues,
        })
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    pub fn device(&self) -> &Arc<Device> {
        &self.queues.device
    }

    /// Creates a connection that can receive. It has to be [closed](Pool::close), also if it has failed already.
    pub fn open(&self, events: Events, id: Id) -> io::Result<Rc<Connection>> {
        let own = if self.queues.has_shared_queue() { 0 } else { usize::from(self.setup.slots) };
        if self.connections.borrow().len() >= self.max_connections {
            return Err(io::Error::other(format!("this core has {} RDMA links already", self.max_connections)));
        }
        if self.spare.borrow().len() < own {
            return Err(io::Error::other("rdma-memory is used up: the device has no shared receive queue"));
        }
        let pair = self.queues.create_pair(events, id, MAX_SENDS + MAX_UNBUFFERED, own)?;
        let connection = Rc::new(Connection::new(pair, self.setup.slots));
        self.connections.borrow_mut().insert(connection.pair.number, connection.clone());
        let slots: Vec<Slot> = self.spare.borrow_mut().drain(..own).collect();
        slots.into_iter().for_each(|slot| self.repost(Some(&connection), slot));
        Ok(connection)
    }

    /// The peer has granted its window.
    pub fn connected(&self, connection: &Connection, theirs: Setup) {
        connection.credits.borrow_mut().connect(theirs.slots);
        if self.queues.has_shared_queue() {
            connection.check(connection.pair.shorten_retries());
        }
    }

    pub fn close(&self, connection: &Rc<Connection>) {
        connection.end(None);
        self.ended.set(self.ended.get() + 1);
        connection.arrived.take().into_iter().for_each(|message| self.consume(connection, message));
        self.draining.borrow_mut().push_back((Instant::now(), connection.clone()));
    }

    /// Handles all completions; whether a message has arrived.
    pub fn progress(&self) -> bool {
        let mut has_arrived = false;
        self.check(self.queues.poll(|Completion { pair, work, result }| {
            let connection = self.connections.borrow().get(&pair).cloned();
            has_arrived |= matches!(work, Work::Receive(_));
            match (connection, work, result) {
                (Some(connection), Work::Receive(slot), Ok(len)) => self.deliver(&connection, slot, len),
                (Some(connection), work, result) => {
                    connection.check(result.map(drop));
                    self.finish(&connection, work);
                }
                (None, Work::Receive(slot), _) => self.repost(None, slot),
                // An unsignaled send of a connection that is gone.
                (None, Work::Send(sends), _) => assert!(sends.messages.is_empty()),
            }
        }));
        if self.lent.borrow().iter().any(|lent| Arc::strong_count(lent) == 1) {
            self.take_back();
        }
        has_arrived
    }

    fn deliver(&self, connection: &Connection, slot: Slot, len: usize) {
        let len = len.min(slot.len());
        if !connection.credits.borrow_mut().receive(len == 0) {
            connection.end(Some("the peer sent more than it was granted".into()));
        }
        if connection.has_ended() || len == 0 || !connection.is_probed.replace(true) {
            connection.credits.borrow_mut().consume();
            self.repost(Some(connection), slot);
            return connection.wake();
        }
        let message = if self.queues.has_shared_queue() && self.holdable.get() == 0 {
            let copy = Arrived::Copied(slot[..len].to_vec());
            self.repost(None, slot);
            copy
        } else {
            self.holdable.set(self.holdable.get() - usize::from(self.queues.has_shared_queue()));
            Arrived::InPlace(slot, len)
        };
        connection.arrived.borrow_mut().push_back(message);
        connection.readable.set();
    }

    /// Takes back the buffer of a send, or of a receive that failed.
    fn finish(&self, connection: &Connection, work: Work) {
        match work {
            Work::Receive(slot) => return self.repost(Some(connection), slot),
            Work::Send(Retired { messages, unbuffered }) => {
                self.set_unbuffered(connection, connection.unbuffered.get() - unbuffered);
                connection.sends.set(connection.sends.get() - messages.len());
                self.sends.borrow_mut().extend(messages.into_iter().map(Message::into_slot));
            }
        }
        for waiting in self.waiting.take() {
            waiting.is_waiting.set(false);
            waiting.wake();
        }
    }

    fn repost(&self, connection: Option<&Connection>, slot: Slot) {
        match connection.filter(|connection| !connection.has_ended()) {
            Some(connection) if !self.queues.has_shared_queue() => {
                connection.check(self.queues.receive(Some(&connection.pair), [slot].into_iter()));
            }
            _ => self.spare.borrow_mut().push(slot),
        }
        // At most an eighth of the shared queue's buffers wait.
        if self.queues.has_shared_queue() && self.spare.borrow().len() >= BATCH.min(self.shared_count / 8) {
            let posted = self.queues.receive(None, self.spare.borrow_mut().drain(..));
            self.check(posted);
        }
    }

    /// A message was read.
    pub fn consume(&self, connection: &Connection, message: Arrived) {
        connection.credits.borrow_mut().consume();
        if let Arrived::InPlace(slot, _) = message {
            self.holdable.set(self.holdable.get() + usize::from(self.queues.has_shared_queue()));
            self.repost(Some(connection), slot);
        }
    }

    /// Whether messages can be [lent](Pool::lend). Buffers are left over for those that are read at once.
    pub fn can_lend(&self) -> bool {
        self.holdable.get() > self.lent.borrow().len() / 4
    }

    /// Like [`Pool::consume`], but the message stays where it is until the last part of it is dropped.
    pub fn lend(&self, connection: &Connection, message: Arrived) -> Bytes {
        connection.credits.borrow_mut().consume();
        match message {
            Arrived::Copied(bytes) => bytes.into(),
            Arrived::InPlace(slot, len) => {
                let lent = Arc::new(Lent(slot, len));
                self.lent.borrow_mut().push(lent.clone());
                Bytes::lent(lent)
            }
        }
    }

    fn take_back(&self) {
        for lent in self.lent.take() {
            match Arc::try_unwrap(lent) {
                Ok(Lent(slot, _)) => {
                    self.holdable.set(self.holdable.get() + 1);
                    self.repost(None, slot);
                }
                Err(lent) => self.lent.borrow_mut().push(lent),
            }
        }
    }

    /// A buffer for the connection's next message, if it may send one. The message has to be [sent](Pool::send).
    pub fn send_slot(&self, connection: &Connection) -> Option<Slot> {
        let limit = if self.sends.borrow().len() > self.send_count / 2 { MAX_SENDS } else { 1 };
        if connection.has_ended() || !connection.credits.borrow().may_send_data() || connection.sends.get() >= limit {
            return None;
        }
        let slot = self.sends.borrow_mut().pop()?;
        connection.credits.borrow_mut().send_data();
        connection.sends.set(connection.sends.get() + 1);
        Some(slot)
    }

    /// Wakes the connection when it may be able to send again.
    pub fn wake_when_writable(&self, connection: &Rc<Connection>) {
        if connection.credits.borrow().may_send_data() {
            self.wait_for_send(connection);
        }
    }

    /// Sends the messages in one call.
    pub fn send(&self, connection: &Connection, mut messages: Vec<Message>) {
        let fits_inline = matches!(&messages[..], [message] if message.len() <= connection.pair.max_inline);
        if fits_inline && connection.unbuffered.get() < MAX_UNBUFFERED && self.unbuffered.get() < self.send_count / 4 {
            self.send_unbuffered(connection, messages.first());
            connection.sends.set(connection.sends.get() - 1);
            self.sends.borrow_mut().extend(messages.pop().map(Message::into_slot));
        } else {
            let unbuffered = connection.unsignaled.take();
            connection.check(self.queues.send(&connection.pair, Retired { messages, unbuffered }));
        }
    }

    fn send_unbuffered(&self, connection: &Connection, message: Option<&Message>) {
        self.set_unbuffered(connection, connection.unbuffered.get() + 1);
        let count = connection.unsignaled.get() + 1;
        connection.unsignaled.set(count % SIGNAL_INTERVAL);
        let retires = (count == SIGNAL_INTERVAL).then_some(count);
        connection.check(self.queues.send_inline(&connection.pair, message, retires));
    }

    fn set_unbuffered(&self, connection: &Connection, count: usize) {
        self.unbuffered.set(self.unbuffered.get() + count - connection.unbuffered.replace(count));
    }

    /// Returns the credits that are due to the peer.
    pub fn return_credits(&self, connection: &Rc<Connection>) {
        while !connection.has_ended() && connection.credits.borrow().is_return_due() {
            if connection.unbuffered.get() == MAX_UNBUFFERED {
                return self.wait_for_send(connection);
            }
            connection.credits.borrow_mut().send_return();
            self.send_unbuffered(connection, None);
        }
    }

    fn wait_for_send(&self, connection: &Rc<Connection>) {
        if !connection.is_waiting.replace(true) {
            self.waiting.borrow_mut().push(connection.clone());
        }
        // Sends have often completed, without a notification.
        self.progress();
        if connection.is_waiting.get() {
            self.notify_or_progress();
        }
    }

    /// Asks for a notification, and handles what had completed before; whether a message has arrived.
    fn notify_or_progress(&self) -> bool {
        let sends = !self.waiting.borrow().is_empty();
        self.check(self.queues.notify(sends));
        self.progress()
    }

    /// Ends all connections if a verb on a shared queue has failed.
    fn check<T>(&self, result: io::Result<T>) -> Option<T> {
        result.inspect_err(|e| self.fail(&e.to_string())).ok()
    }

    fn fail(&self, why: &str) {
        self.has_failed.set(true);
        self.connections.borrow().values().for_each(|connection| connection.end(Some(why.into())));
    }

    /// Destroys the connections that have drained, and notices a failure of the device that another core has found.
    /// `earlier`: a buffer of the shared queue that had completed at the previous call.
    fn clean(&self, earlier: u64) {
        self.device().failure().inspect(|why| self.fail(why));
        self.progress();
        let tolerated = self.shared_count / 4;
        if self.ended.get() > tolerated && self.queues.overtaken_by(earlier) > tolerated {
            self.fail("the device has lost receive buffers");
        }
        let drained = self.draining.borrow().partition_point(|(since, _)| since.elapsed() >= DRAIN);
        let drained: Vec<_> = self.draining.borrow_mut().drain(..drained).collect();
        for (_, connection) in drained {
            self.connections.borrow_mut().remove(&connection.pair.number);
            self.queues.destroy(&connection.pair).into_iter().for_each(|work| self.finish(&connection, work));
            // Its unsignaled sends never complete.
            self.set_unbuffered(&connection, 0);
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.connections.take().values().for_each(|connection| drop(self.queues.destroy(&connection.pair)));
    }
}

/// Handles completions. It requests a notification only when a poll finds no message, or, if the next one mostly comes
/// soon, when none arrives within [`SPIN`].
async fn poll(pool: Weak<Pool>, ring: Rc<Ring>, notifications: Rc<OwnedFd>) -> Option<()> {
    let (is_quick, working) = (Habit::default(), || pool.upgrade().filter(|pool| !pool.has_failed.get()));
    loop {
        let begun = Instant::now();
        let has_arrived = loop {
            turn().await;
            let has_arrived = working()?.progress();
            if has_arrived || !is_quick.pays() || begun.elapsed() >= SPIN {
                break has_arrived;
            }
        };
        if !has_arrived && !working()?.notify_or_progress() {
            let ready = ring.ready(&notifications, false).await;
            let pool = working()?;
            pool.check(ready.and_then(|()| pool.queues.acknowledge()));
            pool.progress();
        }
        is_quick.learn(begun.elapsed() < SPIN);
    }
}

/// Handles the asynchronous events of the device. Any core may get those of another.
async fn watch(pool: Weak<Pool>, ring: Rc<Ring>, events: Rc<OwnedFd>) -> Option<()> {
    loop {
        let ready = ring.ready(&events, false).await;
        let pool = pool.upgrade()?;
        pool.check(ready)?;
        pool.device().handle_events();
        if let Some(why) = pool.device().failure() {
            pool.fail(why);
            return None;
        }
    }
}

async fn clean(pool: Weak<Pool>) -> Option<()> {
    loop {
        let earlier = pool.upgrade()?.queues.last_shared();
        sleep(DRAIN).await;
        pool.upgrade()?.clean(earlier);
    }
}
