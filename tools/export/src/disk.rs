//! A volume that any thread can send commands to. One thread of its own drives the front end.
//!
//! Commands wait for as long as the storage daemon is unreachable. Their number is bounded by those who submit them.

use crate::limits::{PIECE, SECTOR};
use crate::pump::{Command, Job, Kind, Outcome, Pump};
use anyhow::{Context, Result, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions};
use nix::errno::Errno;
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// A connection to a volume's socket. It lasts until [`Disk::close`].
#[derive(Clone)]
pub struct Disk {
    shared: Arc<Shared>,
    /// Its sender is dropped when the thread ends.
    size: watch::Receiver<u64>,
    read_only: bool,
}

struct Shared {
    /// `None` once the disk is closed.
    inbox: Mutex<Option<Vec<Job>>>,
    bell: Arc<EventFd>,
    barrier: AtomicBool,
    modifications: AtomicU64,
}

impl Shared {
    fn inbox(&self) -> MutexGuard<'_, Option<Vec<Job>>> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) {
        // A full counter means that it rings already.
        let _ = self.bell.write(1);
    }

    fn drive(&self, mut pump: Pump, size: &watch::Sender<u64>) -> Result<()> {
        let mut arrived = Vec::new();
        loop {
            match self.inbox().as_mut() {
                Some(inbox) => std::mem::swap(inbox, &mut arrived),
                None => return Ok(()),
            }
            pump.turn(arrived.drain(..))?;
            let capacity = pump.front.config().capacity;
            size.send_if_modified(|size| std::mem::replace(size, capacity) != capacity);
        }
    }
}

impl Disk {
    pub async fn connect(socket: PathBuf, read_only: bool) -> Result<Disk> {
        let options = FrontEndOptions { socket: socket.clone(), queues: 1, max_data: PIECE };
        let mut front = tokio::task::spawn_blocking(|| FrontEnd::connect(options)).await??;
        let config = front.config();
        ensure!(front.tracks_inflight(), "the daemon does not track requests in flight");
        ensure!(read_only || config.max_discard.min(config.max_write_zeroes) > 0, "the daemon cannot write zeros");
        let bell = Arc::new(EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC)?);
        front.wake_on(bell.clone());
        let inbox = Mutex::new(Some(Vec::new()));
        let shared = Arc::new(Shared { inbox, bell, barrier: false.into(), modifications: 0.into() });
        let (sender, size) = watch::channel(config.capacity);
        let disk = Disk { shared: shared.clone(), size, read_only };
        let drive = move || {
            let outcome = shared.drive(Pump::new(front), &sender);
            shared.inbox().take();
            if let Err(error) = outcome {
                eprintln!("levee: all requests to {} fail from now on: {error:#}", socket.display());
            }
        };
        std::thread::Builder::new().name("disk".into()).spawn(drive).context("cannot start a thread")?;
        Ok(disk)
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
    pub(crate) async fn ended(&self) {
        let mut disk = self.clone();
        while disk.grown().await.is_some() {}
    }

    /// Disconnects from the daemon. Unfinished and later commands fail.
    pub async fn close(&self) {
        self.disconnect();
        self.ended().await;
    }

    /// Like [`Disk::close`], without waiting.
    pub(crate) fn disconnect(&self) {
        self.shared.inbox().take();
        self.shared.ring();
    }

    /// A number that changes before any modification is acknowledged.
    pub(crate) fn generation(&self) -> u64 {
        self.shared.modifications.load(SeqCst)
    }

    /// Makes later commands wait for all that have been submitted so far.
    pub(crate) fn barrier(&self) {
        self.shared.barrier.store(true, SeqCst);
    }

    /// Calls `done` exactly once, on any thread. It must neither block nor submit.
    pub(crate) fn submit(&self, mut command: Command, done: impl FnOnce(Outcome) + Send + 'static) {
        if let Err(errno) = self.check(&command) {
            return done(Err(errno));
        }
        if command.kind == Kind::Read {
            command.data = vec![0; command.len as usize];
        }
        let modified = command.kind.modifies().then(|| self.shared.clone());
        let done = Box::new(move |outcome| {
            if let Some(shared) = modified {
                shared.modifications.fetch_add(1, SeqCst);
            }
            done(outcome);
        });
        let job = Job::new(command, self.shared.barrier.swap(false, SeqCst), done);
        let is_first = self.shared.inbox().as_mut().is_some_and(|inbox| {
            inbox.push(job);
            inbox.len() == 1
        });
        if is_first {
            self.shared.ring();
        }
    }

    fn check(&self, &Command { kind, offset, len, .. }: &Command) -> Result<(), Errno> {
        let is_inside = offset.checked_add(len).is_some_and(|end| end <= self.size());
        if kind.modifies() && self.read_only {
            Err(Errno::EPERM)
        } else if !is_inside && matches!(kind, Kind::Write | Kind::Zero { .. }) {
            Err(Errno::ENOSPC)
        } else if !is_inside || !(offset | len).is_multiple_of(SECTOR) || (len == 0) != (kind == Kind::Flush) {
            Err(Errno::EINVAL)
        } else {
            Ok(())
        }
    }
}
