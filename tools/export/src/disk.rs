//! A volume that any thread can send commands to. One thread of its own drives the front end.
//!
//! Commands wait for as long as the storage daemon is unreachable. Their number is bounded by those who submit them.

use crate::inline;
use crate::job::{Command, Job, Kind, Outcome};
use crate::limits::{MAX_PAYLOAD, SECTOR};
use crate::line::{self, Driver, Line, Link, Route};
use anyhow::{Context, Result, ensure};
use levee_frontend::Identity;
use nix::errno::Errno;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tokio::sync::watch;
use tracing::error;

/// A connection to a volume. It lasts until [`Disk::close`].
#[derive(Clone)]
pub struct Disk {
    line: Arc<Line>,
    shared: Arc<Shared>,
    /// Its sender is dropped when the thread ends.
    size: watch::Receiver<u64>,
    read_only: bool,
    identity: Option<Identity>,
}

#[derive(Default)]
struct Shared {
    barrier: AtomicBool,
    modifications: AtomicU64,
}

impl Disk {
    pub async fn connect(socket: PathBuf, read_only: bool) -> Result<Disk> {
        tokio::task::spawn_blocking(move || Disk::start(socket, read_only, true)).await?
    }

    /// Like [`Disk::connect`], but the disk fails when the daemon closes the connection.
    pub async fn connect_once(socket: PathBuf, read_only: bool) -> Result<Disk> {
        tokio::task::spawn_blocking(move || Disk::start(socket, read_only, false)).await?
    }

    fn start(socket: PathBuf, read_only: bool, reconnects: bool) -> Result<Disk> {
        let mut front = line::connect(&socket)?;
        let (config, identity) = (front.config(), front.identity());
        ensure!(read_only || config.max_discard.min(config.max_write_zeroes) > 0, "the daemon cannot write zeros");
        if !reconnects {
            front.forbid_reconnects();
        }
        let line = Arc::new(Line::new(front)?);
        let (sender, size) = watch::channel(config.capacity);
        let mut driver = Driver::new(line.clone(), sender);
        let drive = move || {
            let outcome = driver.run();
            driver.line.close();
            if let Some(error) = outcome.err().filter(|_| reconnects) {
                error!("all requests to {} fail from now on: {error:#}", socket.display());
            }
        };
        std::thread::Builder::new().name("disk".into()).spawn(drive).context("cannot start a thread")?;
        Ok(Disk { line, shared: Arc::default(), size, read_only, identity })
    }

    /// Has a task of the current runtime send and receive the requests. That runtime must never block on this disk.
    pub fn drive_here(&self) {
        tokio::spawn(inline::drive(self.line.clone()));
    }

    /// That of the front end of its first route.
    pub fn first_identity(&self) -> Option<Identity> {
        self.identity.clone()
    }

    pub fn link(&self) -> Link {
        self.line.link()
    }

    /// Sends unfinished and later commands another way. It must lead to a gateway with a larger epoch.
    pub fn reroute(&self, route: Route) {
        self.line.reroute(route);
    }

    /// After this moment, a lost connection to a socket is not made again until this is called with a later one.
    pub fn reconnect_until(&self, end: std::time::Instant) {
        self.line.set_lease(Some(end));
    }

    pub(crate) fn reconnect_always(&self) {
        self.line.set_lease(None);
    }

    /// Bytes.
    pub fn size(&self) -> u64 {
        *self.size.borrow()
    }

    pub fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// Waits until the volume has grown, and returns its size; `None` if the disk has failed or is closed.
    pub async fn grown(&mut self) -> Option<u64> {
        self.size.changed().await.ok().map(|()| self.size())
    }

    /// Waits until the disk has failed or is closed.
    pub async fn ended(&self) {
        let mut disk = self.clone();
        while disk.grown().await.is_some() {}
    }

    /// Disconnects from the daemon. Unfinished and later commands fail.
    pub async fn close(&self) {
        self.disconnect();
        self.ended().await;
    }

    /// Like [`Disk::close`], without waiting.
    pub fn disconnect(&self) {
        self.line.close();
    }

    /// A number that changes before any modification is acknowledged.
    pub fn generation(&self) -> u64 {
        self.shared.modifications.load(SeqCst)
    }

    /// Makes later commands wait for all that have been submitted so far.
    pub(crate) fn barrier(&self) {
        self.shared.barrier.store(true, SeqCst);
    }

    /// Calls `done` exactly once, on any thread. It must neither block nor submit.
    pub fn submit(&self, command: Command, done: impl FnOnce(Outcome) + Send + 'static) {
        if let Err(errno) = self.check(&command) {
            return done(Err(errno));
        }

        let modified = command.kind.modifies().then(|| self.shared.clone());
        let done = move |outcome| {
            if let Some(shared) = modified {
                shared.modifications.fetch_add(1, SeqCst);
            }
            done(outcome);
        };
        self.line.push(Job::new(command, self.shared.barrier.swap(false, SeqCst), done));
    }

    fn check(&self, &Command { kind, offset, len, .. }: &Command) -> Result<(), Errno> {
        let is_inside = offset.checked_add(len).is_some_and(|end| end <= self.size());
        let is_too_long = kind == Kind::Read && len > MAX_PAYLOAD.into();
        if kind.modifies() && self.read_only {
            Err(Errno::EPERM)
        } else if !is_inside && matches!(kind, Kind::Write | Kind::Zero { .. } | Kind::Fill) {
            Err(Errno::ENOSPC)
        } else if !is_inside
            || is_too_long
            || !(offset | len).is_multiple_of(SECTOR)
            || (len == 0) != (kind == Kind::Flush)
        {
            Err(Errno::EINVAL)
        } else {
            Ok(())
        }
    }
}
