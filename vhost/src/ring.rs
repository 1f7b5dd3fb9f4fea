//! The two ends of a ring on the executor: taking requests from it and publishing their completions.
//!
//! Owns the order of the steps that make a crash survivable (see [`crate::inflight`]): a request is marked before it
//! leaves [`Ring::take`], and unmarked in [`Ring::publish`] after the used ring shows it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};

use vhost_user_backend::{VringMutex, VringT};
use virtio_queue::{Queue, QueueT};
use vm_memory::{Bytes, GuestAddress, GuestAddressSpace};

use crate::access;
use crate::call::{Call, CallError};
use crate::chain::{self, Walk};
use crate::dirty::DirtyLog;
use crate::fair::Lane;
use crate::guard::Breakage;
use crate::inflight::{InflightError, InflightQueue};
use crate::limits::{
    DESCRIPTOR_BYTES, MAX_BATCH, MAX_BATCH_DESCRIPTORS, MAX_BATCH_READS, PIECE_LEN, REQUEST_BYTES, TURN_BYTES,
};
use crate::memory::{GuestMemory, GuestRegions};
use crate::parking::{mark_used_ring, used_entry};
use crate::request::{self, Refusal, Request};

/// A ring that cannot be served on.
#[derive(Debug)]
pub(crate) enum Broken {
    /// The ring is outside guest memory, or its index makes no sense.
    Ring(virtio_queue::Error),
    Inflight(InflightError),
    /// A head that the ring does not have.
    Head(u16),
    /// More requests in flight than the ring has descriptors.
    Overcommitted,
    /// The guest's kicks cannot be waited for.
    Kick(String),
    /// The guest cannot be told of completions.
    Call(CallError),
    /// Guest memory, or the in-flight region, is not there any more.
    Memory,
}

impl Broken {
    /// Whether all of the connection is as broken as the ring.
    pub fn ends_connection(&self) -> bool {
        matches!(self, Broken::Memory | Broken::Call(_))
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Broken::Ring(e) => write!(f, "the ring is broken: {e}"),
            Broken::Inflight(e) => write!(f, "{e}"),
            Broken::Head(head) => write!(f, "the guest submitted descriptor {head}, which the ring does not have"),
            Broken::Overcommitted => f.write_str("the guest submitted a request again before it was completed"),
            Broken::Kick(e) => write!(f, "the kick descriptor failed: {e}"),
            Broken::Call(e) => write!(f, "{e}"),
            Broken::Memory => f.write_str(
                "memory that the front end shares is gone: its file was shortened, or its file system or the \
                 machine's huge pages are used up, or its dirty log is too short",
            ),
        }
    }
}

impl From<virtio_queue::Error> for Broken {
    fn from(e: virtio_queue::Error) -> Self {
        Broken::Ring(e)
    }
}

impl From<InflightError> for Broken {
    fn from(e: InflightError) -> Self {
        Broken::Inflight(e)
    }
}

/// A chain taken from the ring.
pub(crate) struct Taken {
    pub head: u16,
    pub request: Result<Request, Refusal>,
}

/// Chains taken from the ring together.
#[derive(Default)]
pub(crate) struct Batch {
    pub taken: Vec<Taken>,
    /// What reading them took.
    descriptors: usize,
    reads: usize,
    /// Data of the requests' first pieces.
    bytes: u64,
    /// Kept for its memory.
    walk: Walk,
}

impl Batch {
    /// Hands out the chains, and makes room for the next ones.
    pub fn drain(&mut self) -> impl Iterator<Item = Taken> {
        (self.descriptors, self.reads, self.bytes) = (0, 0, 0);
        self.taken.drain(..)
    }

    /// The executor's work on it, in bytes that would take as long.
    pub fn cost(&self) -> u64 {
        self.bytes.max(self.descriptors as u64 * DESCRIPTOR_BYTES).max(self.taken.len() as u64 * REQUEST_BYTES)
    }

    fn is_full(&self) -> bool {
        self.taken.len() >= MAX_BATCH
            || self.reads >= MAX_BATCH_READS
            || self.descriptors >= MAX_BATCH_DESCRIPTORS
            || self.bytes >= TURN_BYTES
    }

    fn read(&mut self, mem: &GuestRegions, table: GuestAddress, size: u16, head: u16, capacity: u64) {
        let request = match chain::walk(mem, table, size, head, &mut self.walk) {
            Ok(()) => request::parse(mem, &self.walk.segments, capacity),
            Err(e) => Err(Refusal::unanswerable(e.why())),
        };
        if let Some(cost) = request.as_ref().ok().and_then(|request| request.piece.cost(PIECE_LEN)) {
            self.reads += usize::from(cost.lane == Lane::Read);
            self.bytes += cost.bytes;
        }
        self.descriptors += self.walk.descriptors;
        self.taken.push(Taken { head, request });
    }
}

/// A chain to be returned to the guest.
pub(crate) struct Completion {
    pub head: u16,
    /// Bytes written to the chain's memory, with the status.
    pub written: u32,
}

/// A ring, its memory and its in-flight tracking.
pub(crate) struct Ring {
    pub vring: VringMutex<GuestMemory>,
    pub memory: GuestMemory,
    /// Of the memory and the in-flight region. Nothing that was read from a broken one is acted upon.
    pub breakage: Breakage,
    pub inflight: Option<InflightQueue>,
    pub call: Arc<Call>,
    pub dirty: Arc<DirtyLog>,
}

impl Ring {
    pub fn size(&self) -> usize {
        usize::from(self.vring.get_ref().get_queue().size())
    }

    /// Positions the ring where the previous daemon, or an empty ring, left it, and returns the heads of the requests
    /// that were in flight then, in their order.
    pub fn resume(&self) -> Result<Vec<u16>, Broken> {
        let mem = self.memory.memory();
        let mut state = self.vring.get_mut();
        let queue = state.get_queue_mut();
        let used_idx = queue.used_idx(&*mem, Ordering::Acquire)?.0;
        queue.set_next_used(used_idx);
        let Some(inflight) = &self.inflight else { return Ok(Vec::new()) };
        let Some(heads) = inflight.resume(queue.size(), used_idx)? else { return Ok(Vec::new()) };
        // As many were completed as the used index says, and what was taken beyond that is in flight.
        queue.set_next_avail(used_idx.wrapping_add(heads.len() as u16));
        self.check_memory()?;
        Ok(heads)
    }

    /// Reads requests that were in flight into `batch`, as many as make one.
    pub fn read_resumed(&self, heads: &mut impl Iterator<Item = u16>, capacity: u64, batch: &mut Batch) {
        let mem = self.memory.memory();
        let state = self.vring.get_ref();
        let (table, size) = (GuestAddress(state.get_queue().desc_table()), state.get_queue().size());
        while !batch.is_full()
            && let Some(head) = heads.next()
        {
            batch.read(&mem, table, size, head, capacity);
        }
    }

    pub fn has_requests(&self) -> Result<bool, Broken> {
        let mut state = self.vring.get_mut();
        let queue = state.get_queue_mut();
        Ok(available_index(queue, &self.memory.memory())? != queue.next_avail())
    }

    /// Takes what the guest made available into `batch`; more than `most` requests is more than it can have.
    pub fn take(&self, most: usize, capacity: u64, batch: &mut Batch) -> Result<(), Broken> {
        let mem = self.memory.memory();
        let mut state = self.vring.get_mut();
        let queue = state.get_queue_mut();
        let (table, size) = (GuestAddress(queue.desc_table()), queue.size());
        let end = available_index(queue, &mem)?;
        while queue.next_avail() != end && !batch.is_full() {
            let head = available_entry(queue, &mem, queue.next_avail() % size)?;
            queue.set_next_avail(queue.next_avail().wrapping_add(1));
            self.check_memory()?;
            if head >= size {
                return Err(Broken::Head(head));
            }
            if batch.taken.len() == most {
                return Err(Broken::Overcommitted);
            }
            if let Some(inflight) = &self.inflight {
                inflight.submitted(head)?;
            }
            batch.read(&mem, table, size, head, capacity);
        }
        self.check_memory()
    }

    /// Returns chains to the guest, and signals it once if it wants to know.
    pub fn publish(&self, completions: &[Completion], reactor: &levee_reactor::Ring) -> Result<(), Broken> {
        let mem = self.memory.memory();
        let mut state = self.vring.get_mut();
        let queue = state.get_queue_mut();
        self.check_memory()?;
        let first = queue.next_used();
        for (n, Completion { head, written }) in (0..).zip(completions) {
            if let Some(inflight) = &self.inflight {
                inflight.completing(*head)?;
            }
            let element = u64::from(*written) << 32 | u64::from(*head);
            access::store(&mem, used_entry(queue, first.wrapping_add(n)), element.to_le()).ok_or_else(unmapped)?;
        }
        // Completions that the guest cannot see stay in flight.
        self.check_memory()?;
        let end = first.wrapping_add(completions.len() as u16);
        let index = GuestAddress(queue.used_ring().saturating_add(2));
        mem.store(end.to_le(), index, Ordering::Release).map_err(virtio_queue::Error::GuestMemory)?;
        queue.set_next_used(end);
        self.check_memory()?;
        if let Some(inflight) = &self.inflight {
            inflight.completed(completions.iter().map(|completion| completion.head), end)?;
        }
        mark_used_ring(queue, &self.dirty);
        self.check_memory()?;
        if wants_signal(queue, &mem, first)? { self.signal(reactor) } else { Ok(()) }
    }

    /// Signals the guest, whether it has something to see or not.
    pub fn signal(&self, reactor: &levee_reactor::Ring) -> Result<(), Broken> {
        self.call.signal(reactor).map_err(Broken::Call)
    }

    pub fn check_memory(&self) -> Result<(), Broken> {
        if self.breakage.is_broken() { Err(Broken::Memory) } else { Ok(()) }
    }

    /// Asks for kicks; `true` if there is already something to take.
    pub fn enable_kicks(&self) -> Result<bool, Broken> {
        let has_more = self.vring.enable_notification()?;
        self.mark_used_ring();
        Ok(has_more)
    }

    /// Asks for no kicks.
    pub fn disable_kicks(&self) -> Result<(), Broken> {
        self.vring.disable_notification()?;
        self.mark_used_ring();
        Ok(())
    }

    fn mark_used_ring(&self) {
        if self.dirty.is_enabled() {
            mark_used_ring(self.vring.get_ref().get_queue(), &self.dirty);
        }
    }
}

fn unmapped() -> Broken {
    Broken::Ring(virtio_queue::Error::FindMemoryRegion)
}

/// How far the guest has filled the available ring.
fn available_index(queue: &Queue, mem: &GuestRegions) -> Result<u16, virtio_queue::Error> {
    if !queue.ready() || queue.avail_ring() == 0 {
        return Err(virtio_queue::Error::QueueNotReady);
    }
    let index = queue.avail_idx(mem, Ordering::Acquire)?.0;
    if index.wrapping_sub(queue.next_avail()) > queue.size() {
        return Err(virtio_queue::Error::InvalidAvailRingIndex);
    }
    Ok(index)
}

/// An entry of the available ring. The one behind the last is the guest's event index.
#[inline]
fn available_entry(queue: &Queue, mem: &GuestRegions, slot: u16) -> Result<u16, Broken> {
    let addr = GuestAddress(queue.avail_ring().saturating_add(4 + 2 * u64::from(slot)));
    access::load(mem, addr).map(u16::from_le).ok_or_else(unmapped)
}

/// Whether the guest wants an interrupt for one of the completions from the used index `first` on.
fn wants_signal(queue: &Queue, mem: &GuestRegions, first: u16) -> Result<bool, Broken> {
    // The guest writes its event index and then reads the used index; one side must see the other's write.
    fence(Ordering::SeqCst);
    let published = queue.next_used().wrapping_sub(first);
    Ok(!queue.event_idx_enabled() || available_entry(queue, mem, queue.size())?.wrapping_sub(first) < published)
}
