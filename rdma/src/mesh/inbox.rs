//! A core's incoming messages: the only state of the mesh that threads share.
//!
//! `state` enters and leaves `POSTED` only under the lock, and the receiver can go to sleep only from `POLLING`. So
//! every batch either prevents that sleep or finds `SLEEPING`, and only the first one that does writes to the eventfd.

use super::batch::Batch;
use super::sync::atomic::Ordering::Relaxed;
use super::sync::atomic::{AtomicU8, AtomicU64};
use super::sync::{Mutex, MutexGuard};
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::PoisonError;

/// The receiver will check for messages before it sleeps.
const POLLING: u8 = 0;
/// The receiver needs a wake-up.
const SLEEPING: u8 = 1;
/// A batch is waiting.
const POSTED: u8 = 2;

enum Queue {
    NotJoined,
    Open(Batch),
    Closed,
}

/// Aligned so that two inboxes never share a cache line. The lock orders all data, so the atomics are relaxed.
#[repr(align(128))]
pub(super) struct Inbox {
    queue: Mutex<Queue>,
    state: AtomicU8,
    receipts: AtomicU64,
    event: EventFd,
}

impl Inbox {
    pub fn new() -> io::Result<Inbox> {
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC)?;
        Ok(Inbox { queue: Mutex::new(Queue::NotJoined), state: POLLING.into(), receipts: 0.into(), event })
    }

    /// Starts to accept messages, and returns the eventfd that signals them.
    pub fn open(&self) -> io::Result<OwnedFd> {
        let (event, mut queue) = (self.event.as_fd().try_clone_to_owned()?, self.lock());
        if !matches!(*queue, Queue::NotJoined) {
            return Err(io::Error::other("the core has joined before"));
        }
        *queue = Queue::Open(Batch::default());
        Ok(event)
    }

    /// Discards waiting messages, and rejects further ones.
    pub fn close(&self) {
        *self.lock() = Queue::Closed;
    }

    pub fn is_open(&self) -> bool {
        matches!(*self.lock(), Queue::Open(_))
    }

    /// Moves the messages of `batch` here. Returns false, and leaves them, if the inbox is not open.
    pub fn post(&self, batch: &mut Batch) -> bool {
        let mut queue = self.lock();
        let Queue::Open(waiting) = &mut *queue else { return false };
        waiting.append(batch);
        let was_sleeping = self.state.swap(POSTED, Relaxed) == SLEEPING;
        drop(queue);
        if was_sleeping {
            // This can block or fail only if the 64-bit counter is full.
            let _ = self.event.write(1);
        }
        true
    }

    /// Exchanges the waiting messages for an empty batch. Takes no lock if there are none.
    pub fn receive(&self, empty: &mut Batch) {
        if self.state.load(Relaxed) == POSTED
            && let Queue::Open(waiting) = &mut *self.lock()
        {
            std::mem::swap(waiting, empty);
            self.state.store(POLLING, Relaxed);
            self.receipts.store(self.receipts() + 1, Relaxed);
        }
    }

    /// How often the receiver has emptied the inbox. Posting an empty batch tests whether it still does.
    pub fn receipts(&self) -> u64 {
        self.receipts.load(Relaxed)
    }

    /// Requests a wake-up for the next batch. Returns false if one is waiting already.
    pub fn enable_wake_up(&self) -> bool {
        self.state.compare_exchange(POLLING, SLEEPING, Relaxed, Relaxed).is_ok()
    }

    pub fn disable_wake_up(&self) {
        let _ = self.state.compare_exchange(SLEEPING, POLLING, Relaxed, Relaxed);
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
