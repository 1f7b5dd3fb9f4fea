//! What the executor that serves a device and the thread that speaks its protocol know of each other.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use levee_proto::api::FrontEndId;
use nix::sys::eventfd::{EfdFlags, EventFd};

use crate::front_end::{Connected, FrontEnd};
use crate::log::LogLimit;
use crate::notice::NoticeChannel;

/// What the executor and the protocol thread both see.
pub(crate) struct Shared {
    /// Bytes.
    pub capacity: AtomicU64,
    stopping: AtomicBool,
    /// The front end has stopped the executor: it is not let in again at once.
    pub offended: AtomicBool,
    /// Wakes the thread while it waits for a connection.
    pub wake: EventFd,
    connection: Mutex<Option<UnixStream>>,
    front_end: Mutex<FrontEnd>,
    identity: Mutex<FrontEndId>,
    changed: Arc<dyn Fn() + Send + Sync>,
    pub log: Arc<LogLimit>,
    /// Where this connection's front end wants to be told of changes.
    notices: Mutex<Option<NoticeChannel>>,
}

impl Shared {
    pub fn new(capacity: u64, changed: Arc<dyn Fn() + Send + Sync>) -> nix::Result<Self> {
        Ok(Shared {
            capacity: AtomicU64::new(capacity),
            stopping: AtomicBool::new(false),
            offended: AtomicBool::new(false),
            wake: EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?,
            connection: Mutex::new(None),
            front_end: Mutex::default(),
            identity: Mutex::default(),
            changed,
            log: Arc::default(),
            notices: Mutex::new(None),
        })
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    pub fn set_notices(&self, channel: Option<NoticeChannel>) {
        *self.notices.lock().unwrap_or_else(PoisonError::into_inner) = channel;
    }

    /// Has the front end look at the configuration again, if it has said where to tell it.
    pub fn notify(&self) {
        if let Some(channel) = &*self.notices.lock().unwrap_or_else(PoisonError::into_inner)
            && !channel.config_changed()
        {
            tracing::debug!("the front end does not take its notices");
        }
    }

    pub fn set_connection(&self, connection: Option<UnixStream>) {
        *self.connection.lock().unwrap_or_else(PoisonError::into_inner) = connection;
    }

    pub fn front_end(&self) -> MutexGuard<'_, FrontEnd> {
        self.front_end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Of the front end that is connected.
    pub fn identity(&self) -> MutexGuard<'_, FrontEndId> {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_connected(&self, connected: Option<Connected>) {
        self.front_end().connected = connected;
        (self.changed)();
    }

    /// Notes whether a guest uses the device.
    pub fn set_started(&self, started: bool) {
        let before = self.front_end().connected.as_mut().map(|it| std::mem::replace(&mut it.started, started));
        if before.is_some_and(|before| before != started) {
            (self.changed)();
        }
    }

    /// Notes that a front end was turned away.
    pub fn refused(&self, why: String) {
        {
            let mut front_end = self.front_end();
            front_end.refused += 1;
            front_end.last_refusal = Some(why);
        }
        (self.changed)();
    }

    /// Makes the thread end, wherever it waits.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        // A counter that is full has woken the thread already.
        let _ = self.wake.write(1);
        self.hang_up();
    }

    /// Ends the connection of a front end that cannot be served any more; whether it has harmed others.
    pub fn end_connection(&self, offended: bool) {
        self.offended.fetch_or(offended, Ordering::AcqRel);
        self.hang_up();
    }

    pub fn hang_up(&self) {
        if let Some(connection) = &*self.connection.lock().unwrap_or_else(PoisonError::into_inner) {
            // Fails if the peer was faster.
            let _ = connection.shutdown(Shutdown::Both);
        }
    }
}
