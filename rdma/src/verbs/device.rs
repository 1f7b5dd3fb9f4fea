//! What all cores share of a device: its limits, its protection domain, and its asynchronous events.

use super::cm::{Id, never_blocks};
use super::errors::{check, created, named, released};
use levee_buffer::{arena, is_in_arena};
use rdma_sys::*;
use std::ffi::CStr;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

static OPEN: Mutex<Vec<Weak<Device>>> = Mutex::new(Vec::new());

/// Released in the order of the fields.
pub(super) struct Device {
    arena: Registration,
    domain: Domain,
    pub limits: Limits,
    failure: OnceLock<String>,
    context: *mut ibv_context,
    /// librdmacm closes the context of a removed device with its last id.
    _pin: Id,
}

// SAFETY: verbs may be called by any thread.
unsafe impl Send for Device {}
// SAFETY: as above.
unsafe impl Sync for Device {}

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Scatter entries of a work request.
    pub pieces: usize,
    /// Entries of a completion queue.
    pub completions: usize,
    /// Entries of a shared receive queue; 0 if none can be used.
    pub shared_receives: usize,
    pub completion_vectors: usize,
}

struct Domain(NonNull<ibv_pd>);

impl Drop for Domain {
    fn drop(&mut self) {
        // SAFETY: all that was created in it holds the device, or is released before.
        released("ibv_dealloc_pd", unsafe { ibv_dealloc_pd(self.0.as_ptr()) });
    }
}

impl Device {
    /// The device that an id is bound to. Opening it takes a while, because the arena is registered.
    pub fn of(id: &Id) -> io::Result<Arc<Device>> {
        let context = id.context()?;
        let mut open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|device| device.strong_count() > 0);
        // A device keeps its context open, so no other context has the same address.
        let is_it = |device: &Arc<Device>| device.context == context && device.failure().is_none();
        if let Some(device) = open.iter().filter_map(Weak::upgrade).find(is_it) {
            return Ok(device);
        }
        let device = Arc::new(Device::open(id.pin()?)?);
        open.push(Arc::downgrade(&device));
        Ok(device)
    }

    fn open(pin: Id) -> io::Result<Device> {
        let (context, (start, len)) = (pin.context()?, arena());
        // SAFETY: the pin keeps the context open, and the arena is never freed.
        unsafe {
            let limits = query(context)?;
            let domain = Domain(created("ibv_alloc_pd", ibv_alloc_pd(context))?);
            let arena = Registration::new(domain.0.as_ptr(), std::ptr::with_exposed_provenance_mut(start), len, 0)?;
            Ok(Device { arena, domain, limits, failure: OnceLock::new(), context, _pin: pin })
        }
    }

    pub fn context(&self) -> *mut ibv_context {
        self.context
    }

    pub fn domain(&self) -> *mut ibv_pd {
        self.domain.0.as_ptr()
    }

    /// Data for a work request, if it is in the arena. Who posts it keeps it until the request has completed.
    pub fn piece(&self, data: &[u8]) -> Option<ibv_sge> {
        let (addr, length) = (data.as_ptr().addr() as u64, data.len() as u32);
        is_in_arena(data).then(|| ibv_sge { addr, length, lkey: self.arena.key() })
    }

    /// Why it cannot be used any more. New connections open it again.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    pub fn fail(&self, why: &str) {
        if self.failure.set(why.into()).is_ok() {
            tracing::warn!("{why}");
        }
    }

    /// Readable when there are asynchronous events.
    pub fn event_fd(&self) -> io::Result<Rc<OwnedFd>> {
        // SAFETY: the context is open.
        never_blocks(unsafe { (*self.context).async_fd })
    }

    /// Handles the pending asynchronous events. Errors of a single queue pair also end its link, by its next request.
    pub fn handle_events(&self) {
        const FATAL: [u32; 3] = [
            ibv_event_type::IBV_EVENT_DEVICE_FATAL as u32,
            ibv_event_type::IBV_EVENT_CQ_ERR as u32,
            ibv_event_type::IBV_EVENT_SRQ_ERR as u32,
        ];
        const NOTABLE: [u32; 5] = [
            ibv_event_type::IBV_EVENT_PORT_ERR as u32,
            ibv_event_type::IBV_EVENT_PORT_ACTIVE as u32,
            ibv_event_type::IBV_EVENT_QP_FATAL as u32,
            ibv_event_type::IBV_EVENT_QP_REQ_ERR as u32,
            ibv_event_type::IBV_EVENT_QP_ACCESS_ERR as u32,
        ];
        loop {
            match self.next_event() {
                Ok((kind, name)) if FATAL.contains(&kind) => self.fail(&format!("the RDMA device failed: {name}")),
                Ok((kind, name)) if NOTABLE.contains(&kind) => tracing::warn!("the RDMA device reports: {name}"),
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return,
                Err(e) => return self.fail(&format!("the RDMA device is gone: {e}")),
            }
        }
    }

    fn next_event(&self) -> io::Result<(u32, String)> {
        let mut event = MaybeUninit::<ibv_async_event>::zeroed();
        // SAFETY: the event is acknowledged once. Its type is read as a number, as the enum lacks those of new kernels.
        unsafe {
            if ibv_get_async_event(self.context, event.as_mut_ptr()) != 0 {
                return Err(named("ibv_get_async_event", &io::Error::last_os_error()));
            }
            let kind = (&raw const (*event.as_ptr()).event_type).cast::<u32>().read();
            let is_known = kind <= ibv_event_type::IBV_EVENT_WQ_FATAL as u32;
            let name = is_known.then(|| CStr::from_ptr(ibv_event_type_str((*event.as_ptr()).event_type)));
            ibv_ack_async_event(event.as_mut_ptr());
            Ok((kind, name.unwrap_or_default().to_string_lossy().into_owned()))
        }
    }
}

/// # Safety
///
/// The context is open.
unsafe fn query(context: *mut ibv_context) -> io::Result<Limits> {
    let count = |value: i32| usize::try_from(value).unwrap_or(0);
    // SAFETY: as the caller promises; the attributes are plain numbers.
    unsafe {
        let mut attributes: ibv_device_attr = std::mem::zeroed();
        check("ibv_query_device", ibv_query_device(context, &mut attributes))?;
        // When a shared queue runs empty, other transports retry, but iWARP ends the connection.
        let retries = (*(*context).device).transport_type == ibv_transport_type::IBV_TRANSPORT_IB;
        Ok(Limits {
            pieces: count(attributes.max_sge).max(1),
            completions: count(attributes.max_cqe),
            shared_receives: if retries && attributes.max_srq > 0 { count(attributes.max_srq_wr) } else { 0 },
            completion_vectors: count((*context).num_comp_vectors).max(1),
        })
    }
}

pub(super) struct Registration(NonNull<ibv_mr>);

impl Registration {
    /// # Safety
    ///
    /// The memory is initialized. It and the domain outlive the registration.
    pub unsafe fn new(domain: *mut ibv_pd, start: *mut u8, len: usize, access: i32) -> io::Result<Registration> {
        // SAFETY: as the caller promises.
        let raw = unsafe { ibv_reg_mr(domain, start.cast(), len, access) };
        NonNull::new(raw).map(Registration).ok_or_else(|| {
            let e = io::Error::last_os_error();
            io::Error::new(e.kind(), format!("registering {len} bytes failed: {e}; is `ulimit -l` high enough?"))
        })
    }

    /// By which work requests name it.
    pub fn key(&self) -> u32 {
        // SAFETY: it is registered.
        unsafe { self.0.as_ref() }.lkey
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // SAFETY: it is registered, and is released once.
        released("ibv_dereg_mr", unsafe { ibv_dereg_mr(self.0.as_ptr()) });
    }
}
