//! The thread of a disk, and what others hand to it: jobs, and the route by which these reach the volume.
//!
//! A route is given up entirely, with its connection and its shared memory, before the next one gets the unfinished
//! jobs. So a gateway that was left can neither complete a job nor change its data.

use crate::job::Job;
use crate::limits::{IDLE_POLL, MAX_PAYLOAD, ROUTE_LOOK};
use crate::pump::Pump;
use anyhow::{Result, ensure};
use levee_frontend::limits::MAX_SLOTS;
use levee_frontend::{FrontEnd, FrontEndOptions, Identity};
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tracing::warn;

/// How a disk's present route is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    Up,
    /// It is not connected, or requests make no progress. It may recover by itself.
    Stalled,
    /// It has ended. Requests that were sent on it may still take effect, until their gateway is fenced.
    Broken,
}

impl Link {
    pub(crate) fn of(pump: &Pump) -> Link {
        if pump.is_stalled() { Link::Stalled } else { Link::Up }
    }
}

/// A way to a volume. It carries jobs until it breaks or is no longer wanted; an error fails the disk.
pub struct Route {
    carry: Box<Carry>,
    identity: Option<Identity>,
}

type Carry = dyn FnOnce(&mut Driver) -> Result<()> + Send;

impl Route {
    pub(crate) fn new(carry: impl FnOnce(&mut Driver) -> Result<()> + Send + 'static) -> Route {
        Route { carry: Box::new(carry), identity: None }
    }

    /// That of its front end, if it leads to a socket.
    pub fn identity(&self) -> Option<Identity> {
        self.identity.clone()
    }

    /// Jobs wait.
    pub fn nowhere() -> Route {
        Route::new(|_| Ok(()))
    }

    /// Connects to a volume's socket on this host. No job is sent yet, so the caller can check whom it has reached.
    pub async fn socket(path: PathBuf) -> Result<Route> {
        Ok(Route::of(tokio::task::spawn_blocking(move || connect(&path)).await??))
    }

    fn of(front: FrontEnd) -> Route {
        Route { identity: front.identity(), carry: Box::new(|driver| driver.pump(front)) }
    }
}

pub fn connect(socket: &Path) -> Result<FrontEnd> {
    let max_data = MAX_PAYLOAD as usize / MAX_SLOTS;
    let front =
        FrontEnd::connect_with_slots(FrontEndOptions { socket: socket.into(), queues: 1, max_data }, MAX_SLOTS)?;
    ensure!(front.tracks_inflight(), "the daemon does not track requests in flight");
    Ok(front)
}

struct Inbox {
    jobs: VecDeque<Job>,
    next: Option<Route>,
    link: Link,
    /// Until when a front end may reconnect; `None`: always.
    lease: Option<Instant>,
    /// The task that drives the pump while its connection needs no care: see [`crate::inline`].
    borrower: Option<mpsc::UnboundedSender<Loan>>,
    is_lent: bool,
}

/// A pump and its waiting jobs.
pub struct Lent {
    pub pump: Pump,
    pub backlog: VecDeque<Job>,
    pub outcome: Result<()>,
}

/// Returns them to the disk's thread when it is dropped.
pub struct Loan(Option<(Lent, oneshot::Sender<Lent>)>);

impl Loan {
    pub fn get(&mut self) -> &mut Lent {
        &mut self.0.as_mut().expect("only the drop takes it").0
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some((lent, owner)) = self.0.take() {
            drop(owner.send(lent));
        }
    }
}

pub struct Line {
    /// `None` once the disk is closed.
    inbox: Mutex<Option<Inbox>>,
    /// These wake a route that waits in `poll`, and an asynchronous one.
    bell: Arc<EventFd>,
    pub news: Notify,
}

impl Line {
    pub fn new(front: FrontEnd) -> Result<Line> {
        let next = Some(Route::of(front));
        let inbox = Inbox { jobs: VecDeque::new(), next, link: Link::Up, lease: None, borrower: None, is_lent: false };
        let inbox = Mutex::new(Some(inbox));
        let bell = Arc::new(EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC)?);
        Ok(Line { inbox, bell, news: Notify::new() })
    }

    fn inbox(&self) -> MutexGuard<'_, Option<Inbox>> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) {
        // A full counter means that it rings already.
        let _ = self.bell.write(1);
        self.news.notify_one();
    }

    pub fn push(&self, job: Job) {
        let state = self.inbox().as_mut().map(|inbox| {
            inbox.jobs.push_back(job);
            (inbox.jobs.len(), inbox.is_lent)
        });
        match state {
            Some((1, true)) => self.news.notify_one(),
            Some((1, false)) => self.ring(),
            _ => {}
        }
    }

    /// The loans end when the disk is closed.
    pub fn borrow(&self) -> mpsc::UnboundedReceiver<Loan> {
        let (borrower, loans) = mpsc::unbounded_channel();
        if let Some(inbox) = self.inbox().as_mut() {
            inbox.borrower = Some(borrower);
        }
        self.ring();
        loans
    }

    /// Returns the borrower, if there is one.
    fn set_lent(&self, is_lent: bool) -> Option<mpsc::UnboundedSender<Loan>> {
        let mut inbox = self.inbox();
        let inbox = inbox.as_mut()?;
        inbox.borrower.take_if(|borrower| borrower.is_closed());
        inbox.is_lent = is_lent && inbox.borrower.is_some();
        inbox.borrower.clone()
    }

    pub fn reroute(&self, route: Route) {
        if let Some(inbox) = self.inbox().as_mut() {
            (inbox.next, inbox.link) = (Some(route), Link::Stalled);
        }
        self.ring();
    }

    pub fn set_lease(&self, end: Option<Instant>) {
        if let Some(inbox) = self.inbox().as_mut() {
            inbox.lease = end;
        }
    }

    fn may_reconnect(&self) -> bool {
        self.inbox().as_ref().is_some_and(|inbox| inbox.lease.is_none_or(|end| Instant::now() < end))
    }

    pub fn close(&self) {
        self.inbox().take();
        self.ring();
    }

    pub fn link(&self) -> Link {
        self.inbox().as_ref().map_or(Link::Broken, |inbox| inbox.link)
    }

    pub fn keeps_route(&self) -> bool {
        self.inbox().as_ref().is_some_and(|inbox| inbox.next.is_none())
    }

    /// A route says how it is doing, and gets the new jobs. Returns whether it is still wanted.
    pub fn exchange(&self, link: Link, jobs: &mut VecDeque<Job>) -> bool {
        let mut inbox = self.inbox();
        let Some(inbox) = inbox.as_mut().filter(|inbox| inbox.next.is_none()) else { return false };
        inbox.link = link;
        jobs.append(&mut inbox.jobs);
        true
    }
}

/// What the thread owns.
pub struct Driver {
    pub line: Arc<Line>,
    /// Jobs that no route has started, oldest first.
    pub backlog: VecDeque<Job>,
    size: watch::Sender<u64>,
    complaint: String,
}

impl Driver {
    pub fn new(line: Arc<Line>, size: watch::Sender<u64>) -> Driver {
        Driver { line, backlog: VecDeque::new(), size, complaint: String::new() }
    }

    /// Uses one route after the other, until the disk is closed or fails.
    pub fn run(&mut self) -> Result<()> {
        loop {
            let next = self.line.inbox().as_mut().map(|inbox| inbox.next.take());
            match next {
                Some(Some(Route { carry, .. })) => carry(self)?,
                Some(None) => std::thread::sleep(ROUTE_LOOK),
                None => return Ok(()),
            }
            self.line.exchange(Link::Broken, &mut self.backlog);
        }
    }

    fn pump(&mut self, mut front: FrontEnd) -> Result<()> {
        front.wake_on(self.line.bell.clone());
        let mut pump = Pump::new(front);
        while self.line.exchange(Link::of(&pump), &mut self.backlog) {
            if !pump.front.is_connected() && !self.line.may_reconnect() {
                std::thread::sleep(ROUTE_LOOK);
                continue;
            }
            let mut timeout = IDLE_POLL;
            if let Some(borrower) = pump.front.is_connected().then(|| self.line.set_lent(true)).flatten() {
                pump = self.lend(pump, &borrower)?;
                timeout = Duration::ZERO;
            }
            pump.turn(&mut self.backlog, timeout)?;
            self.set_size(pump.front.config().capacity);
        }
        self.put_back(pump.abandon());
        Ok(())
    }

    fn lend(&mut self, pump: Pump, borrower: &mpsc::UnboundedSender<Loan>) -> Result<Pump> {
        let (lent, (owner, returned)) =
            (Lent { pump, backlog: std::mem::take(&mut self.backlog), outcome: Ok(()) }, oneshot::channel());
        drop(borrower.send(Loan(Some((lent, owner)))));
        let Lent { mut pump, backlog, outcome } = returned.blocking_recv()?;
        self.line.set_lent(false);
        self.backlog = backlog;
        pump.front.expect_notice();
        outcome.map(|()| pump)
    }

    /// Takes back the unfinished jobs of a route.
    pub fn put_back(&mut self, jobs: impl Iterator<Item = Job>) {
        self.backlog = jobs.chain(self.backlog.drain(..)).collect();
    }

    pub fn set_size(&self, bytes: u64) {
        self.size.send_if_modified(|size| std::mem::replace(size, bytes) != bytes);
    }

    /// Logs why jobs wait, unless that is known.
    pub fn complain(&mut self, error: &anyhow::Error) {
        let complaint = format!("{error:#}");
        if complaint != self.complaint {
            warn!("requests wait: {complaint}");
            self.complaint = complaint;
        }
    }
}
