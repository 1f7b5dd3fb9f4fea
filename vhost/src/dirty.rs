//! The dirty log of a live migration: one bit for each page of guest memory that the daemon has written.
//!
//! A page is marked after the write, because the front end copies it after clearing its bit. Outside of migrations a
//! mark costs the test of one flag. The log is the front end's file, and is mapped as [`crate::guard`] says. A log that
//! lacks a page's bit breaks the connection, because the guest would arrive with stale memory.

use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError};

use vhost::vhost_user::message::VhostUserLog;
use vhost::vhost_user::{Error, Result};
use vm_memory::{GuestAddress, MmapRegion, VolatileMemory};

use crate::guard::{self, Breakage, Guard};
use crate::limits::MAX_DIRTY_LOG;

/// Bytes for each bit, as the vhost-user specification defines it.
const PAGE: u64 = 4096;

/// The log of one connection.
pub(crate) struct DirtyLog {
    enabled: AtomicBool,
    bits: Mutex<Option<MmapRegion<Guard>>>,
    breakage: Breakage,
}

impl DirtyLog {
    pub fn new(breakage: Breakage) -> Self {
        DirtyLog { enabled: AtomicBool::new(false), bits: Mutex::new(None), breakage }
    }

    fn bits(&self) -> MutexGuard<'_, Option<MmapRegion<Guard>>> {
        self.bits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled.load(SeqCst)
    }

    /// Each migration brings its own log, so the log is released when logging ends.
    pub fn set_enabled(&self, enabled: bool) {
        if self.enabled.swap(enabled, SeqCst) && !enabled {
            self.bits().take();
        }
    }

    /// Takes a new log; the old one is not written afterwards. `memory` lists the guest's regions.
    ///
    /// If logging was enabled without a log, the front end has reconnected in the middle of a migration. QEMU discards
    /// the marks of a lost connection unread, so all memory is marked.
    pub fn replace(
        &self,
        log: &VhostUserLog,
        file: &File,
        mut memory: impl Iterator<Item = (GuestAddress, u64)>,
    ) -> Result<()> {
        let refused =
            |why: &str| Error::ReqHandlerError(std::io::Error::other(format!("the dirty log is refused: {why}")));
        let len = usize::try_from(log.mmap_size).ok().filter(|len| *len <= MAX_DIRTY_LOG);
        let len = len.ok_or_else(|| refused("it is too large"))?;
        let bits = guard::map(file, log.mmap_offset, len, &self.breakage).map_err(|e| refused(&e.to_string()))?;
        let has_missed_writes = self.is_enabled() && self.bits().is_none();
        // This is done outside of the lock, for which an executor might wait.
        if has_missed_writes && !memory.all(|(start, len)| set(&bits, start, len).is_some()) {
            return Err(refused("it does not cover the guest's memory"));
        }
        let _old = self.bits().replace(bits);
        Ok(())
    }

    /// Records that `len` bytes were written.
    #[inline]
    pub fn mark(&self, start: GuestAddress, len: u64) {
        if self.is_enabled() && len > 0 && self.bits().as_ref().is_some_and(|bits| set(bits, start, len).is_none()) {
            self.breakage.set();
        }
    }
}

/// Sets the bits of a range that is not empty; `None` if the log is too short.
fn set(bits: &MmapRegion<Guard>, start: GuestAddress, len: u64) -> Option<()> {
    let (first, last) = (start.0 / PAGE, start.0.checked_add(len - 1)? / PAGE);
    for byte in first / 8..=last / 8 {
        let mask = (u8::MAX << first.saturating_sub(byte * 8)) & (u8::MAX >> (byte * 8 + 7).saturating_sub(last));
        bits.get_atomic_ref::<AtomicU8>(usize::try_from(byte).ok()?).ok()?.fetch_or(mask, SeqCst);
    }
    Some(())
}
