//! Bytes over a connection, in both directions.
//!
//! The first message of each direction is padding that is larger than any MTU. So a path that loses full packets fails
//! the greeting, and not a guest's first write.

use super::cm::{Events, Id, LEAST_SLOT_SIZE, Setup};
use super::connection::Connection;
use super::device::Device;
use super::message::Message;
use super::pool::Pool;
use crate::frame::Batch;
use glommio::Task;
use levee_buffer::Bytes;
use levee_reactor::spawn_local;
use rdma_sys::rdma_cm_event_type::*;
use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

/// Messages of at least so many bytes are used where they arrived.
const LENT_FROM: usize = 16 << 10;
/// Only the last message of a call wakes the peer, so no more are added beyond this many bytes.
const POSTED_TOGETHER: usize = 128 << 10;

/// A connected stream, shared by the task that reads and the task that writes.
pub(crate) struct Stream {
    connection: Rc<Connection>,
    pool: Rc<Pool>,
    /// Notices when the peer ends the connection.
    watcher: Option<Task<()>>,
    peer: Option<SocketAddr>,
    /// The largest message that the peer can receive.
    max_message: usize,
    has_sent: Cell<bool>,
    /// Bytes of the oldest message that were read.
    read: Cell<usize>,
}

impl Stream {
    /// Connects through the device that has the address `source`, or else through any that leads to `address`.
    pub async fn connect(source: Option<IpAddr>, address: SocketAddr) -> io::Result<Stream> {
        let events = Events::new()?;
        let id = Id::new(&events)?;
        id.resolve(&events, source, address).await?;
        let stream = Stream::open(events, id)?;
        let pair = &stream.connection.pair;
        let theirs = pair.id.connect(&pair.events, stream.pool.setup).await?;
        stream.connected(theirs)
    }

    /// Accepts a connection that a listener has heard of.
    pub(super) fn accept(id: Id, theirs: Setup) -> io::Result<Stream> {
        let events = Events::new()?;
        id.migrate(&events)?;
        let stream = Stream::open(events, id)?;
        stream.connection.pair.id.accept(stream.pool.setup)?;
        stream.connected(theirs)
    }

    fn open(events: Events, id: Id) -> io::Result<Stream> {
        let (pool, peer) = (Pool::of(&id)?, id.peer());
        let connection = pool.open(events, id)?;
        let (has_sent, read) = Default::default();
        let stream = Stream { connection, pool, watcher: None, peer, max_message: 0, has_sent, read };
        stream.check().map(|()| stream)
    }

    fn connected(mut self, theirs: Setup) -> io::Result<Stream> {
        self.max_message = theirs.slot_size as usize;
        self.pool.connected(&self.connection, theirs);
        let (connection, pool) = (self.connection.clone(), Rc::downgrade(&self.pool));
        let device = self.pool.device().clone();
        self.watcher = Some(spawn_local(async move {
            let failure = until_ended(&connection, &device).await;
            // Messages that arrived before the end are still delivered.
            pool.upgrade().inspect(|pool| _ = pool.progress());
            connection.end(failure);
        }));
        self.check().map(|()| self)
    }

    fn check(&self) -> io::Result<()> {
        self.failure().map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Waits until there is something to read, or the stream has ended.
    pub async fn readable(&self) -> io::Result<()> {
        loop {
            self.pool.return_credits(&self.connection);
            if !self.connection.arrived.borrow().is_empty() {
                return Ok(());
            }
            if self.connection.has_ended() {
                return self.check();
            }
            self.connection.readable.wait().await;
        }
    }

    /// Reads what is there into `room`; 0 at the end of the stream.
    pub async fn read(&self, room: &mut [u8]) -> io::Result<usize> {
        self.readable().await?;
        Ok(self.take(room))
    }

    /// Copies what has arrived into `room`, and returns its length.
    pub fn take(&self, room: &mut [u8]) -> usize {
        let (arrived, mut len) = (&mut *self.connection.arrived.borrow_mut(), 0);
        while let Some(message) = arrived.pop_front() {
            let unread = &message.bytes()[self.read.get()..];
            let part = unread.len().min(room.len() - len);
            room[len..len + part].copy_from_slice(&unread[..part]);
            len += part;
            if part < unread.len() {
                self.read.set(self.read.get() + part);
                arrived.push_front(message);
                break;
            }
            self.read.set(0);
            self.pool.consume(&self.connection, message);
        }
        len
    }

    /// The oldest message, where it is, if that is worth it.
    pub fn lend(&self) -> Option<Bytes> {
        let arrived = &mut *self.connection.arrived.borrow_mut();
        if self.read.get() > 0 || arrived.front()?.bytes().len() < LENT_FROM || !self.pool.can_lend() {
            return None;
        }
        Some(self.pool.lend(&self.connection, arrived.pop_front()?))
    }

    /// Sends the whole batch.
    pub async fn send(&self, batch: &mut Batch) -> io::Result<()> {
        if !self.has_sent.replace(true) {
            self.send_all(&mut Batch::raw(vec![0; LEAST_SLOT_SIZE as usize])).await?;
        }
        self.send_all(batch).await
    }

    async fn send_all(&self, batch: &mut Batch) -> io::Result<()> {
        while !batch.is_sent() {
            let messages = self.next_messages(batch);
            if !messages.is_empty() {
                self.pool.send(&self.connection, messages);
            } else if self.connection.has_ended() {
                return self.check().and(Err(io::ErrorKind::BrokenPipe.into()));
            } else {
                self.pool.wake_when_writable(&self.connection);
                self.connection.writable.wait().await;
            }
        }
        self.check()
    }

    /// Takes from the batch what can be posted in one call.
    fn next_messages(&self, batch: &mut Batch) -> Vec<Message> {
        let (mut messages, mut len) = (Vec::new(), 0);
        while !batch.is_sent()
            && len < POSTED_TOGETHER
            && let Some(slot) = self.pool.send_slot(&self.connection)
        {
            let message = Message::next_of(batch, slot, self.pool.device(), self.max_message);
            batch.advance(message.len());
            len += message.len();
            messages.push(message);
        }
        messages
    }

    /// Ends the connection both ways; whoever waits on it wakes up with an error or the end.
    pub fn shutdown(&self) {
        self.connection.end(None);
    }

    /// The failure of the network or the device that has ended it, if there was one.
    pub fn failure(&self) -> Option<&str> {
        self.connection.failure()
    }

    /// The other end, for a person.
    pub fn peer(&self) -> String {
        self.peer.map_or_else(|| "unknown address".into(), |a| format!("{a} by RDMA"))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.pool.close(&self.connection);
    }
}

/// Returns the failure, unless the peer has disconnected.
async fn until_ended(connection: &Connection, device: &Device) -> Option<String> {
    loop {
        let event = match connection.pair.events.next().await {
            Ok(event) => event,
            Err(e) => return Some(e.to_string()),
        };
        match event.kind {
            RDMA_CM_EVENT_ESTABLISHED => {}
            RDMA_CM_EVENT_DISCONNECTED => return None,
            RDMA_CM_EVENT_DEVICE_REMOVAL => {
                device.fail("the RDMA device was removed");
                return device.failure().map(String::from);
            }
            _ => return Some(event.describe()),
        }
    }
}
