//! The queues of one core on one device. Work that is posted comes back when it has completed.
//!
//! Verbs are called for batches. Sends of a queue pair complete in order, so one signaled send retires the unsignaled
//! ones before it.

use super::cm::{Events, Id, never_blocks};
use super::device::Device;
use super::errors::{check, created, released};
use super::memory::Slot;
use super::message::{self, Message};
use rdma_sys::*;
use slab::Slab;
use std::cell::{Cell, RefCell};
use std::ffi::CStr;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::ptr::{self, NonNull};
use std::rc::Rc;
use std::sync::Arc;

/// A sender that finds the shared receive queue empty retries after 0.16 ms. The default is 655 ms.
const RNR_TIMER: u8 = 8;

/// The most work requests or completions in one call.
pub(super) const BATCH: usize = 16;
/// Sizes of inline data to request, in this order: verbs cannot query the device's limit.
const INLINE_SIZES: [u32; 2] = [220, 48];
/// The id of sends that complete only if they fail.
const UNSIGNALED: u64 = u64::MAX;

pub(super) enum Work {
    Receive(Slot),
    Send(Retired),
}

/// The sends that one completion retires.
#[derive(Default)]
pub(super) struct Retired {
    pub messages: Vec<Message>,
    /// Empty and inline sends, which hold no buffer.
    pub unbuffered: usize,
}

/// The completions that raise the next notification.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Armed {
    #[default]
    None,
    Solicited,
    All,
}

pub(super) struct Completion {
    /// The number of the queue pair.
    pub pair: u32,
    pub work: Work,
    /// Bytes that were received. `ConnectionAborted`: the connection had ended before.
    pub result: io::Result<usize>,
}

struct Posted {
    /// Tells it from an earlier one in the same place, whose completion may be late.
    serial: u64,
    /// `None`: it is in the shared queue.
    pair: Option<u32>,
    work: Work,
}

/// Released in the order of the fields. Each [`Pair`] has to be [destroyed](Queues::destroy) before.
pub(super) struct Queues {
    shared: Option<SharedQueue>,
    completions: CompletionQueue,
    channel: CompletionChannel,
    posted: RefCell<Slab<Posted>>,
    serial: Cell<u64>,
    /// The serial of the latest completion from the shared queue.
    last_shared: Cell<u64>,
    armed: Cell<Armed>,
    /// Readable after [`Queues::notify`].
    pub notifications: Rc<OwnedFd>,
    pub device: Arc<Device>,
}

/// The queue pair of one connection. The id is released before its events.
pub(super) struct Pair {
    pub number: u32,
    /// The longest message that can be sent inline.
    pub max_inline: usize,
    pub id: Id,
    pub events: Events,
}

struct SharedQueue(NonNull<ibv_srq>);

impl Drop for SharedQueue {
    fn drop(&mut self) {
        // SAFETY: its queue pairs were destroyed.
        released("ibv_destroy_srq", unsafe { ibv_destroy_srq(self.0.as_ptr()) });
    }
}

struct CompletionQueue {
    raw: NonNull<ibv_cq>,
    /// Notifications that were consumed. They need an acknowledgement only before the queue is destroyed.
    events: Cell<u32>,
}

impl Drop for CompletionQueue {
    fn drop(&mut self) {
        // SAFETY: its queue pairs were destroyed, and each event is acknowledged once.
        unsafe {
            ibv_ack_cq_events(self.raw.as_ptr(), self.events.get());
            released("ibv_destroy_cq", ibv_destroy_cq(self.raw.as_ptr()));
        }
    }
}

struct CompletionChannel(NonNull<ibv_comp_channel>);

impl Drop for CompletionChannel {
    fn drop(&mut self) {
        // SAFETY: its queue was destroyed.
        released("ibv_destroy_comp_channel", unsafe { ibv_destroy_comp_channel(self.0.as_ptr()) });
    }
}

impl Queues {
    /// With a shared receive queue, unless `shared_receives` is 0.
    pub fn new(device: Arc<Device>, completions: usize, vector: usize, shared_receives: usize) -> io::Result<Queues> {
        let (context, vector) = (device.context(), (vector % device.limits.completion_vectors) as i32);
        // SAFETY: the device keeps its context and domain open; zeros are the defaults of the attributes.
        unsafe {
            let channel = CompletionChannel(created("ibv_create_comp_channel", ibv_create_comp_channel(context))?);
            let notifications = never_blocks(channel.0.as_ref().fd)?;
            let raw = ibv_create_cq(context, completions as i32, ptr::null_mut(), channel.0.as_ptr(), vector);
            let completions = CompletionQueue { raw: created("ibv_create_cq", raw)?, events: Cell::new(0) };
            let mut wanted: ibv_srq_init_attr = std::mem::zeroed();
            (wanted.attr.max_wr, wanted.attr.max_sge) = (shared_receives as u32, 1);
            let create = || created("ibv_create_srq", ibv_create_srq(device.domain(), &mut wanted)).map(SharedQueue);
            let shared = (shared_receives > 0).then(create).transpose()?;
            let (posted, serial, last_shared, armed) = Default::default();
            Ok(Queues { shared, completions, channel, posted, serial, last_shared, armed, notifications, device })
        }
    }

    pub fn has_shared_queue(&self) -> bool {
        self.shared.is_some()
    }

    /// Creates the queue pair of an id on this device, with room for so many work requests.
    pub fn create_pair(&self, events: Events, id: Id, sends: usize, receives: usize) -> io::Result<Pair> {
        let queue = self.completions.raw.as_ptr();
        // SAFETY: zeros stand for "none"; all that is pointed to outlives the queue pair.
        unsafe {
            let mut wanted: ibv_qp_init_attr = std::mem::zeroed();
            (wanted.send_cq, wanted.recv_cq, wanted.qp_type) = (queue, queue, ibv_qp_type::IBV_QPT_RC);
            (wanted.cap.max_send_wr, wanted.cap.max_send_sge) = (sends as u32, message::pieces(&self.device) as u32);
            match &self.shared {
                Some(shared) => wanted.srq = shared.0.as_ptr(),
                None => (wanted.cap.max_recv_wr, wanted.cap.max_recv_sge) = (receives as u32, 1),
            }
            let mut create = |max_inline| {
                wanted.cap.max_inline_data = max_inline;
                let created = rdma_create_qp(id.as_ptr(), self.device.domain(), &mut wanted);
                check("rdma_create_qp", created).map(|()| max_inline as usize)
            };
            let is_refused = |e: &io::Error| e.kind() == io::ErrorKind::InvalidInput;
            let attempt = INLINE_SIZES.into_iter().map(&mut create).find(|it| !it.as_ref().is_err_and(is_refused));
            let max_inline = attempt.unwrap_or_else(|| create(0))?;
            Ok(Pair { number: (*(*id.as_ptr()).qp).qp_num, max_inline, id, events })
        }
    }

    /// Destroys a queue pair, and returns its work that has not completed.
    pub fn destroy(&self, pair: &Pair) -> Vec<Work> {
        if pair.raw().is_ok() {
            // SAFETY: it exists; the call clears the id's pointer to it.
            unsafe { rdma_destroy_qp(pair.id.as_ptr()) };
        }
        let posted = &mut *self.posted.borrow_mut();
        let keys: Vec<usize> = posted.iter().filter(|(_, p)| p.pair == Some(pair.number)).map(|(key, _)| key).collect();
        keys.into_iter().map(|key| posted.remove(key).work).collect()
    }

    /// Gives up to [`BATCH`] slots to a queue pair, or with `None` to the shared queue, each to receive one message
    /// into. If that fails, they stay here until their queue is destroyed.
    pub fn receive(&self, pair: Option<&Pair>, slots: impl Iterator<Item = Slot>) -> io::Result<()> {
        // SAFETY: both are plain numbers and pointers.
        let (mut pieces, mut requests): ([ibv_sge; BATCH], [ibv_recv_wr; BATCH]) = unsafe { std::mem::zeroed() };
        let mut count = 0;
        for slot in slots {
            pieces[count] = slot.piece(0, slot.len());
            requests[count].wr_id = self.insert(pair, Work::Receive(slot));
            count += 1;
        }
        let (mut first, mut bad) = (ptr::null_mut(), ptr::null_mut());
        for (request, piece) in requests.iter_mut().zip(&mut pieces).take(count).rev() {
            (request.next, request.sg_list, request.num_sge) = (first, piece, 1);
            first = request;
        }
        // SAFETY: the slots are out of reach until the device is done with them; the requests are copied.
        unsafe {
            match (pair, &self.shared) {
                (Some(pair), _) => check("ibv_post_recv", ibv_post_recv(pair.raw()?, first, &mut bad)),
                (None, Some(shared)) => {
                    check("ibv_post_srq_recv", ibv_post_srq_recv(shared.0.as_ptr(), first, &mut bad))
                }
                (None, None) => unreachable!("without a shared queue, slots go to their queue pairs"),
            }
        }
    }

    /// Sends 1 to [`BATCH`] messages. Only the last one is signaled, and wakes the peer. If that fails, they stay here
    /// until the queue pair is destroyed.
    pub fn send(&self, pair: &Pair, sends: Retired) -> io::Result<()> {
        let count = sends.messages.len();
        assert!((1..=BATCH).contains(&count));
        let mut pieces = [(message::NONE, 0); BATCH];
        pieces.iter_mut().zip(&sends.messages).for_each(|(pieces, message)| *pieces = message.pieces());
        let wr_id = self.insert(Some(pair), Work::Send(sends));
        let mut requests = [const { MaybeUninit::<ibv_send_wr>::uninit() }; BATCH];
        let mut next: *mut ibv_send_wr = ptr::null_mut();
        for (request, (pieces, used)) in requests.iter_mut().zip(&mut pieces).take(count).rev() {
            let request = request.write(ibv_send_wr { next, ..send_request(&mut pieces[..*used]) });
            if next.is_null() {
                request.wr_id = wr_id;
                request.send_flags = (ibv_send_flags::IBV_SEND_SIGNALED | ibv_send_flags::IBV_SEND_SOLICITED).0;
            }
            next = request;
        }
        // SAFETY: the messages are out of reach until the last one has completed; the requests are copied.
        unsafe { check("ibv_post_send", ibv_post_send(pair.raw()?, next, &mut ptr::null_mut())) }
    }

    /// Sends an empty message, or one of up to [`Pair::max_inline`] bytes, whose buffer is free again at once. It is
    /// signaled if it `retires` a number of such sends, which includes itself.
    pub fn send_inline(&self, pair: &Pair, message: Option<&Message>, retires: Option<usize>) -> io::Result<()> {
        assert!(message.map_or(0, Message::len) <= pair.max_inline);
        let (mut pieces, count) = message.map_or((message::NONE, 0), Message::pieces);
        let mut request = send_request(&mut pieces[..count]);
        request.send_flags = ibv_send_flags::IBV_SEND_SOLICITED.0;
        if count > 0 {
            request.send_flags |= ibv_send_flags::IBV_SEND_INLINE.0;
        }
        if let Some(unbuffered) = retires {
            request.wr_id = self.insert(Some(pair), Work::Send(Retired { messages: Vec::new(), unbuffered }));
            request.send_flags |= ibv_send_flags::IBV_SEND_SIGNALED.0;
        }
        // SAFETY: the request and its data are copied.
        unsafe { check("ibv_post_send", ibv_post_send(pair.raw()?, &mut request, &mut ptr::null_mut())) }
    }

    fn insert(&self, pair: Option<&Pair>, work: Work) -> u64 {
        let serial = self.serial.replace(self.serial.get() + 1);
        let key = self.posted.borrow_mut().insert(Posted { serial, pair: pair.map(|pair| pair.number), work });
        serial << 32 | key as u64
    }

    /// Passes all completions to `handle`. After an error, the queues cannot be used.
    pub fn poll(&self, mut handle: impl FnMut(Completion)) -> io::Result<()> {
        let mut batch = [const { MaybeUninit::<ibv_wc>::uninit() }; BATCH];
        loop {
            // SAFETY: the array has room for that many.
            let found = unsafe { ibv_poll_cq(self.completions.raw.as_ptr(), BATCH as i32, batch.as_mut_ptr().cast()) };
            let found = usize::try_from(found).map_err(|_| io::Error::other("ibv_poll_cq failed"))?;
            batch[..found].iter().filter_map(|done| self.complete(done)).for_each(&mut handle);
            if found < BATCH {
                return Ok(());
            }
        }
    }

    /// `None` if its queue pair was destroyed.
    fn complete(&self, done: &MaybeUninit<ibv_wc>) -> Option<Completion> {
        let done = done.as_ptr();
        // SAFETY: the device has set these fields, and the length of a successful receive.
        let (wr_id, number, status) = unsafe { ((*done).wr_id, (*done).qp_num, (*done).status) };
        if wr_id == UNSIGNALED {
            // It has the cause of the failure. The signaled send after it is only flushed.
            return Some(Completion {
                pair: number,
                work: Work::Send(Retired::default()),
                result: result_of(status, 0),
            });
        }
        let (posted, key) = (&mut *self.posted.borrow_mut(), wr_id as u32 as usize);
        posted.get(key).filter(|posted| posted.serial as u32 == (wr_id >> 32) as u32)?;
        let Posted { pair, work, serial } = posted.remove(key);
        if pair.is_none() {
            self.last_shared.set(serial);
        }
        let is_received = matches!(work, Work::Receive(_)) && status == ibv_wc_status::IBV_WC_SUCCESS;
        // SAFETY: as above.
        let len = if is_received { unsafe { (*done).byte_len } } else { 0 };
        Some(Completion { pair: pair.unwrap_or(number), work, result: result_of(status, len) })
    }

    pub fn last_shared(&self) -> u64 {
        self.last_shared.get()
    }

    /// How many buffers of the shared queue that were posted before this one have not completed.
    pub fn overtaken_by(&self, serial: u64) -> usize {
        self.posted.borrow().iter().filter(|(_, posted)| posted.pair.is_none() && posted.serial < serial).count()
    }

    /// Asks for a notification of the next message or error; with `sends`, also of the next send that completes.
    pub fn notify(&self, sends: bool) -> io::Result<()> {
        let wanted = if sends { Armed::All } else { Armed::Solicited };
        // An earlier request stands, or its notification is pending.
        if self.armed.get() >= wanted {
            return Ok(());
        }
        self.armed.set(wanted);
        // SAFETY: the queue exists.
        check("ibv_req_notify_cq", unsafe { ibv_req_notify_cq(self.completions.raw.as_ptr(), i32::from(!sends)) })
    }

    /// Consumes one notification.
    pub fn acknowledge(&self) -> io::Result<()> {
        let (mut queue, mut context) = (ptr::null_mut(), ptr::null_mut());
        self.armed.set(Armed::None);
        // SAFETY: the channel exists.
        let taken = unsafe { ibv_get_cq_event(self.channel.0.as_ptr(), &mut queue, &mut context) };
        match check("ibv_get_cq_event", taken) {
            Ok(()) => self.completions.events.set(self.completions.events.get().wrapping_add(1)),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }
}

/// An unsignaled send.
fn send_request(pieces: &mut [ibv_sge]) -> ibv_send_wr {
    // SAFETY: it is plain numbers and pointers.
    let mut request: ibv_send_wr = unsafe { std::mem::zeroed() };
    (request.wr_id, request.opcode) = (UNSIGNALED, ibv_wr_opcode::IBV_WR_SEND);
    (request.sg_list, request.num_sge) = (pieces.as_mut_ptr(), pieces.len() as i32);
    request
}

fn result_of(status: ibv_wc_status::Type, len: u32) -> io::Result<usize> {
    match status {
        ibv_wc_status::IBV_WC_SUCCESS => Ok(len as usize),
        ibv_wc_status::IBV_WC_WR_FLUSH_ERR => Err(io::ErrorKind::ConnectionAborted.into()),
        // SAFETY: it returns a static string for every number.
        status => Err(io::Error::other(unsafe { CStr::from_ptr(ibv_wc_status_str(status)) }.to_string_lossy())),
    }
}

impl Pair {
    fn raw(&self) -> io::Result<*mut ibv_qp> {
        // SAFETY: the id exists.
        let pair = unsafe { (*self.id.as_ptr()).qp };
        if pair.is_null() { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(pair) }
    }

    /// For a connected queue pair with a shared receive queue.
    pub fn shorten_retries(&self) -> io::Result<()> {
        let mask = ibv_qp_attr_mask::IBV_QP_STATE | ibv_qp_attr_mask::IBV_QP_MIN_RNR_TIMER;
        self.modify(ibv_qp_state::IBV_QPS_RTS, mask)
    }

    /// Ends the connection. What was posted completes with an error.
    pub fn disconnect(&self) {
        self.id.disconnect();
        // On iWARP, and before the connection is established, disconnecting flushes nothing.
        let _ = self.modify(ibv_qp_state::IBV_QPS_ERR, ibv_qp_attr_mask::IBV_QP_STATE);
    }

    fn modify(&self, state: ibv_qp_state::Type, mask: ibv_qp_attr_mask) -> io::Result<()> {
        // SAFETY: the attributes are plain numbers, of which the mask selects some.
        unsafe {
            let mut attributes: ibv_qp_attr = std::mem::zeroed();
            (attributes.qp_state, attributes.min_rnr_timer) = (state, RNR_TIMER);
            check("ibv_modify_qp", ibv_modify_qp(self.raw()?, &mut attributes, mask.0 as i32))
        }
    }
}
