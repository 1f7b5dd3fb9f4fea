//! Orders a new connection behind the requests that older connections to its export have sent already.
//!
//! A client that reconnects gives up its old connection, whose requests may still wait in buffers. They must not land
//! after the new ones. NBD has no client identity, so the old connection cannot be told from a second one of a working
//! client, and is not closed. Instead, the first request of a new connection waits until the *backlog* of each older
//! one has been submitted. A backlog ends when its connection has run dry for [`BACKLOG_SETTLE`], or has delivered more
//! than buffers hold. A client with a deep queue has always sent more by the time that its last requests are submitted,
//! so the server reads ahead to notice when a unix socket runs dry. With TCP, an empty socket would prove nothing: the
//! rest of the backlog may wait for the receive window.
//!
//! A backlog that depends on a stuck client is not waited for, and one of a slow client only for a limited time. If the
//! new connection writes before that backlog has ended, the old connection is closed at its next write. So the first
//! write waits longer than a read.

use super::handshake::Stream;
use crate::disk::Disk;
use crate::job::{Command, Outcome};
use crate::limits::{BACKLOG_POLL, BACKLOG_SETTLE, BLOCK, MAX_BACKLOG, MAX_DRY_READ, SLOW_CLIENT, STUCK_CLIENT};
use anyhow::{Result, ensure};
use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::has_budget_remaining;

type PollRead = Poll<io::Result<()>>;

/// All connections of a server that have chosen an export.
pub struct Connections {
    all: RefCell<Vec<Weak<Connection>>>,
    are_local: bool,
}

impl Connections {
    /// `are_local`: they come through a unix socket.
    pub fn new(are_local: bool) -> Connections {
        Connections { all: RefCell::default(), are_local }
    }

    pub fn join(&self, disk: Rc<Disk>) -> Rc<Connection> {
        let mut all = self.all.borrow_mut();
        all.retain(|other| other.strong_count() > 0);
        let older = all.iter().filter_map(Weak::upgrade).filter(|other| Rc::ptr_eq(&other.disk, &disk));
        let ahead = older.map(|other| (Rc::downgrade(&other), other.begin_backlog())).collect();
        let flow = RefCell::new(Flow { is_local: self.are_local, ..Flow::default() });
        let connection = Rc::new(Connection { disk, ahead: RefCell::new(ahead), flow });
        all.push(Rc::downgrade(&connection));
        connection
    }
}

/// What a connection had not submitted yet when a newer one began.
#[derive(Default)]
struct Backlog {
    /// Bytes that have been delivered since.
    delivered: Cell<u64>,
    /// When the connection first had no more input.
    dry_since: Cell<Option<Instant>>,
    /// When the last read exhausted the stream. That counts once the requests of that read have been submitted.
    drained: Cell<Option<Instant>>,
    has_ended: Cell<bool>,
    /// How long the newer connection has waited while this one was blocked on its client.
    waited: Cell<Duration>,
}

impl Backlog {
    /// All requests that had arrived at some time in `period` have been submitted.
    fn note_dry(&self, period: Range<Instant>) {
        let since = self.dry_since.get().unwrap_or(period.start);
        self.dry_since.set(Some(since));
        self.has_ended.update(|has_ended| has_ended || period.end.saturating_duration_since(since) >= BACKLOG_SETTLE);
    }
}

#[derive(Default)]
struct Flow {
    is_local: bool,
    /// From the first request until the end of the input.
    has_requests: bool,
    /// A request has been received in part, or is not submitted yet.
    is_in_request: bool,
    /// Since when the stream has had no input, and no room for output.
    read_blocked: Option<Instant>,
    write_blocked: Option<Instant>,
    /// Its own, one for each newer connection.
    backlogs: Vec<Weak<Backlog>>,
    /// Begins when a newer connection writes before its backlog has ended.
    overtaken: Option<Rc<Backlog>>,
    /// Was met while reading ahead, and is the result of the next read.
    read_error: Option<io::Error>,
}

impl Flow {
    fn backlogs(&self) -> impl Iterator<Item = Rc<Backlog>> {
        self.backlogs.iter().filter_map(Weak::upgrade)
    }

    fn begin_backlog(&mut self) -> Rc<Backlog> {
        let backlog = Rc::default();
        self.prune();
        self.backlogs.push(Rc::downgrade(&backlog));
        self.settle();
        backlog
    }

    /// Ends the backlogs that have run dry.
    fn settle(&mut self) {
        let Some(since) = self.read_blocked.filter(|_| !self.is_in_request) else { return };
        for backlog in self.backlogs() {
            backlog.note_dry(since..Instant::now());
            backlog.has_ended.update(|has_ended| has_ended || !self.has_requests);
        }
        self.prune();
    }

    /// Called only when all that was read before has been consumed.
    fn poll_read(&mut self, stream: &mut dyn Stream, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> PollRead {
        for backlog in self.backlogs() {
            if let Some(drained) = backlog.drained.take().filter(|_| !self.is_in_request) {
                backlog.note_dry(drained..drained);
            }
        }
        let poll = match self.read_error.take() {
            Some(error) => Poll::Ready(Err(error)),
            None => Pin::new(&mut *stream).poll_read(cx, buf),
        };
        self.settle();
        self.prune();
        note(&mut self.read_blocked, &poll);
        let reads_ahead = self.is_local && !self.backlogs.is_empty() && matches!(poll, Poll::Ready(Ok(())));
        if reads_ahead && self.read_ahead(stream, cx, buf) {
            self.backlogs().for_each(|backlog| backlog.drained.set(Some(Instant::now())));
        }
        poll
    }

    /// Fills the rest of the buffer with what has arrived. Returns whether the stream has run dry.
    fn read_ahead(&mut self, stream: &mut dyn Stream, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> bool {
        let mut filled = 0;
        while buf.remaining() > 0 && buf.filled().len() > filled {
            filled = buf.filled().len();
            match Pin::new(&mut *stream).poll_read(cx, buf) {
                Poll::Pending => return has_budget_remaining() && filled <= MAX_DRY_READ,
                Poll::Ready(result) => self.read_error = result.err(),
            }
        }
        false
    }

    fn prune(&mut self) {
        self.backlogs.retain(|backlog| backlog.upgrade().is_some_and(|backlog| !backlog.has_ended.get()));
    }

    /// Since when it has waited for the rest of a request, or for the client to read replies.
    fn blocked_since(&self) -> Option<Instant> {
        [self.read_blocked.filter(|_| self.is_in_request), self.write_blocked].into_iter().flatten().min()
    }
}

pub struct Connection {
    pub disk: Rc<Disk>,
    /// The older connections and their backlogs, until the first write.
    ahead: RefCell<Vec<(Weak<Connection>, Rc<Backlog>)>>,
    flow: RefCell<Flow>,
}

impl Connection {
    fn begin_backlog(&self) -> Rc<Backlog> {
        self.flow.borrow_mut().begin_backlog()
    }

    /// Older connections whose backlogs have not ended, and these.
    fn unfinished(&self) -> Vec<(Rc<Connection>, Rc<Backlog>)> {
        let unfinished = |(older, backlog): &(Weak<Connection>, Rc<Backlog>)| {
            let older = older.upgrade()?;
            older.flow.borrow_mut().settle();
            (!backlog.has_ended.get()).then(|| (older, backlog.clone()))
        };
        self.ahead.borrow().iter().filter_map(unfinished).collect()
    }

    /// The first byte of a request has arrived.
    pub fn begin_request(&self) {
        self.flow.borrow_mut().is_in_request = true;
    }

    /// Holds back the connection's first request, and its first write.
    pub async fn wait_for_older(&self, is_write: bool) {
        if self.flow.borrow().has_requests && (!is_write || self.ahead.borrow().is_empty()) {
            return;
        }
        let (limit, mut passed) = (if is_write { SLOW_CLIENT } else { STUCK_CLIENT }, Duration::ZERO);
        while self.must_wait(passed, limit) {
            let began = Instant::now();
            tokio::time::sleep(BACKLOG_POLL).await;
            passed = began.elapsed();
        }
        self.disk.barrier();
    }

    /// Charges the time that has passed to the clients that block their backlogs. Each may use up to `limit`.
    fn must_wait(&self, passed: Duration, limit: Duration) -> bool {
        let mut must_wait = false;
        for (older, backlog) in self.unfinished() {
            let blocked = older.flow.borrow().blocked_since();
            if blocked.is_some() {
                backlog.waited.update(|waited| waited + passed);
            }
            must_wait |= backlog.waited.get() < limit && blocked.is_none_or(|since| since.elapsed() < STUCK_CLIENT);
        }
        must_wait
    }

    /// Submits a command, unless it could destroy a newer connection's write.
    pub fn submit(&self, command: Command, done: impl FnOnce(Outcome) + Send + 'static) -> Result<()> {
        if command.kind.modifies() {
            let is_overtaken = self.flow.borrow().overtaken.as_ref().is_some_and(|backlog| !backlog.has_ended.get());
            ensure!(!is_overtaken, "its client was stuck while a newer connection wrote, so its write may be outdated");
            self.overtake();
        }
        self.disk.submit(command, done);
        Ok(())
    }

    fn overtake(&self) {
        if self.ahead.borrow().is_empty() {
            return;
        }
        for (older, _) in self.unfinished() {
            let backlog = older.begin_backlog();
            older.flow.borrow_mut().overtaken = Some(backlog);
        }
        self.ahead.take();
        // A stuck connection may have gone on since the first request.
        self.disk.barrier();
    }

    /// A request with so many bytes of payload was submitted or refused.
    pub fn end_request(&self, payload: usize) {
        let mut flow = self.flow.borrow_mut();
        (flow.has_requests, flow.is_in_request) = (true, false);
        for backlog in flow.backlogs() {
            backlog.delivered.update(|bytes| bytes + payload.max(BLOCK as usize) as u64);
            backlog.has_ended.update(|has_ended| has_ended || backlog.delivered.get() > MAX_BACKLOG);
        }
        flow.prune();
    }

    /// No request is read any more.
    pub fn end_input(&self) {
        let mut flow = self.flow.borrow_mut();
        (flow.has_requests, flow.is_in_request, flow.read_blocked) = (false, false, Some(Instant::now()));
    }
}

/// A client's stream, which tells its connection when it blocks.
pub struct Watched {
    pub stream: Box<dyn Stream>,
    pub connection: Rc<Connection>,
}

/// Tokio also returns `Pending` to make a busy task yield, which says nothing about the stream.
fn note<T>(blocked: &mut Option<Instant>, poll: &Poll<T>) {
    if poll.is_ready() {
        *blocked = None;
    } else if has_budget_remaining() {
        blocked.get_or_insert_with(Instant::now);
    }
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Watched { stream, connection } = &mut *self;
        connection.flow.borrow_mut().poll_read(&mut **stream, cx, buf)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(cx, buf);
        note(&mut self.connection.flow.borrow_mut().write_blocked, &poll);
        poll
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        note(&mut self.connection.flow.borrow_mut().write_blocked, &poll);
        poll
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(cx);
        note(&mut self.connection.flow.borrow_mut().write_blocked, &poll);
        poll
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(cx);
        note(&mut self.connection.flow.borrow_mut().write_blocked, &poll);
        poll
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;
    use tokio::io::{AsyncWriteExt, DuplexStream, duplex};

    const BUFFER: usize = 2 * MAX_DRY_READ;

    /// A connection whose client has always sent more when the server reads.
    struct Busy {
        flow: Flow,
        client: DuplexStream,
        server: DuplexStream,
    }

    impl Busy {
        fn new(is_local: bool) -> Busy {
            let (client, server) = duplex(10 * BUFFER);
            Busy { flow: Flow { is_local, has_requests: true, ..Flow::default() }, client, server }
        }

        async fn receive(&mut self, len: usize) {
            self.client.write_all(&vec![7; len]).await.unwrap();
            let mut bytes = [0; BUFFER];
            let (mut buf, mut cx) = (ReadBuf::new(&mut bytes), Context::from_waker(Waker::noop()));
            assert!(self.flow.poll_read(&mut self.server, &mut cx, &mut buf).is_ready());
            assert_eq!(buf.filled(), vec![7; len]);
        }

        /// Whether a backlog has ended after each of three reads. The first two are far enough apart.
        async fn ends(&mut self, len: usize) -> [bool; 3] {
            let (backlog, mut ended) = (self.flow.begin_backlog(), [false; 3]);
            for (ended, pause) in ended.iter_mut().zip([BACKLOG_SETTLE, Duration::ZERO, Duration::ZERO]) {
                self.receive(len).await;
                *ended = backlog.has_ended.get();
                std::thread::sleep(pause);
            }
            ended
        }
    }

    #[tokio::test]
    async fn a_backlog_ends_when_the_requests_of_a_second_exhausting_read_are_submitted() {
        let mut busy = Busy::new(true);
        let _earlier = busy.flow.begin_backlog();
        busy.receive(28).await;
        std::thread::sleep(BACKLOG_SETTLE);
        assert_eq!(busy.ends(28).await, [false, false, true], "a read before the backlog began does not count");
    }

    #[tokio::test]
    async fn a_read_ends_no_backlog_if_its_sender_may_be_blocked() {
        assert_eq!(Busy::new(false).ends(28).await, [false; 3], "TCP");
        let mut busy = Busy::new(true);
        assert_eq!(busy.ends(BUFFER).await, [false; 3]);
        assert_eq!(busy.ends(MAX_DRY_READ + 1).await, [false; 3]);
        busy.flow.is_in_request = true;
        assert_eq!(busy.ends(28).await, [false; 3]);
    }
}
