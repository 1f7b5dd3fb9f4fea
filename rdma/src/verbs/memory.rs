//! Registered memory: slots, which belong either to the device or to the program, and the arena of large buffers, which
//! the device reads.

use super::errors::{check, named};
use levee_buffer::{arena, is_in_arena};
use rdma_sys::*;
use std::io;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;
use std::sync::{Arc, Mutex, PoisonError};

/// What this process's connections of a device have in common, for good. Nothing in it is open to anybody else.
pub(super) struct Domain {
    raw: NonNull<ibv_pd>,
    arena: Registration,
}

// SAFETY: verbs may be called by any thread.
unsafe impl Send for Domain {}
// SAFETY: as above.
unsafe impl Sync for Domain {}

/// By device.
static DOMAINS: Mutex<Vec<(usize, &Domain)>> = Mutex::new(Vec::new());

impl Domain {
    /// That of a device. The first time takes a while: the arena is registered.
    ///
    /// # Safety
    ///
    /// `context` is that of an open device, which stays open.
    pub unsafe fn of(context: *mut ibv_context) -> io::Result<&'static Domain> {
        let mut domains = DOMAINS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, domain)) = domains.iter().find(|(device, _)| *device == context.addr()) {
            return Ok(domain);
        }
        // SAFETY: as the caller promises.
        let raw = NonNull::new(unsafe { ibv_alloc_pd(context) });
        let raw = raw.ok_or_else(|| named("ibv_alloc_pd", &io::Error::last_os_error()))?;
        let (start, len) = arena();
        // SAFETY: the arena is there for good.
        let arena = unsafe { Registration::new(raw, std::ptr::with_exposed_provenance_mut(start), len, READ) };
        // SAFETY: nothing was made in it.
        let arena = arena.inspect_err(|_| report("ibv_dealloc_pd", unsafe { ibv_dealloc_pd(raw.as_ptr()) }))?;
        let domain = Box::leak(Box::new(Domain { raw, arena }));
        domains.push((context.addr(), domain));
        Ok(domain)
    }

    pub fn as_ptr(&self) -> *mut ibv_pd {
        self.raw.as_ptr()
    }

    /// Data for a work request, if it is in the arena. Who posts it keeps it until the device is done.
    pub fn piece(&self, data: &[u8]) -> Option<ibv_sge> {
        is_in_arena(data).then(|| ibv_sge {
            addr: data.as_ptr().addr() as u64,
            length: data.len() as u32,
            lkey: self.arena.key(),
        })
    }
}

/// What the device may do with memory, when this program tells it to.
const READ: i32 = 0;
const WRITE: i32 = ibv_access_flags::IBV_ACCESS_LOCAL_WRITE.0 as i32;

struct Registration(NonNull<ibv_mr>);

impl Registration {
    /// # Safety
    ///
    /// The memory is initialised, and there until the registration is released.
    unsafe fn new(domain: NonNull<ibv_pd>, start: *mut u8, len: usize, access: i32) -> io::Result<Registration> {
        // SAFETY: as the caller promises.
        let raw = unsafe { ibv_reg_mr(domain.as_ptr(), start.cast(), len, access) };
        NonNull::new(raw).map(Registration).ok_or_else(|| {
            let e = io::Error::last_os_error();
            io::Error::new(e.kind(), format!("registering {len} bytes failed: {e}; is `ulimit -l` high enough?"))
        })
    }

    /// By which work requests name it.
    fn key(&self) -> u32 {
        // SAFETY: it was registered.
        unsafe { self.0.as_ref() }.lkey
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // SAFETY: it was registered, and is given up once.
        report("ibv_dereg_mr", unsafe { ibv_dereg_mr(self.0.as_ptr()) });
    }
}

/// What is released may be in use no more; that it was says only a bug of ours.
pub(super) fn report(verb: &str, returned: i32) {
    if let Err(e) = check(verb, returned) {
        tracing::error!("{e}");
    }
}

/// Memory that the device may use. It is released in the order of the fields.
struct Region {
    registration: Registration,
    start: NonNull<u8>,
    slot_size: usize,
    _memory: Vec<u8>,
}

// SAFETY: verbs may be called by any thread, and each slot's part of the memory belongs to who has the slot.
unsafe impl Send for Region {}
// SAFETY: as above.
unsafe impl Sync for Region {}

/// A part of registered memory that the device does not use: who posts it gives it away.
pub(super) struct Slot {
    region: Arc<Region>,
    index: usize,
}

impl Slot {
    /// Registers memory for `count` slots of `size` bytes. Only this program writes to it, and what it posts receives
    /// for.
    pub fn register(domain: &Domain, count: usize, size: usize) -> io::Result<Vec<Slot>> {
        let mut memory = vec![0; count * size];
        let start = NonNull::from(&mut *memory).cast::<u8>();
        // SAFETY: the memory is there until the registration is given up: see the order of the region's fields. It
        // stays where it is when the vector is moved.
        let registration = unsafe { Registration::new(domain.raw, start.as_ptr(), memory.len(), WRITE) }?;
        let region = Arc::new(Region { registration, start, slot_size: size, _memory: memory });
        Ok((0..count).map(|index| Slot { region: region.clone(), index }).collect())
    }

    /// A part of it, for a work request.
    pub fn piece(&self, start: usize, len: usize) -> ibv_sge {
        let part = &self[start..start + len];
        ibv_sge { addr: part.as_ptr() as u64, length: len as u32, lkey: self.region.registration.key() }
    }
}

impl Deref for Slot {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let Region { start, slot_size, .. } = *self.region;
        // SAFETY: there is one slot of each index, whose part of the initialised memory nobody else has. The device has
        // given it back, or never had it.
        unsafe { std::slice::from_raw_parts(start.as_ptr().add(self.index * slot_size), slot_size) }
    }
}

impl DerefMut for Slot {
    fn deref_mut(&mut self) -> &mut [u8] {
        let Region { start, slot_size, .. } = *self.region;
        // SAFETY: as for reading.
        unsafe { std::slice::from_raw_parts_mut(start.as_ptr().add(self.index * slot_size), slot_size) }
    }
}
