//! The queues of one core on one device. Work that is posted comes back when it has completed.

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
use std::os::fd::OwnedFd;
use std::ptr::{self, NonNull};
use std::rc::Rc;
use std::sync::Arc;

/// A sender that finds the shared receive queue empty retries after 0.16 ms. The default is 655 ms.
const RNR_TIMER: u8 = 8;

pub(super) enum Work {
    Receive(Slot),
    /// `None`: an empty message.
    Send(Option<Message>),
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
    /// Readable after [`Queues::notify`].
    pub notifications: Rc<OwnedFd>,
    pub device: Arc<Device>,
}

/// The queue pair of one connection. The id is released before its events.
pub(super) struct Pair {
    pub number: u32,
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

struct CompletionQueue(NonNull<ibv_cq>);

impl Drop for CompletionQueue {
    fn drop(&mut self) {
        // SAFETY: its queue pairs were destroyed, and all events were acknowledged.
        released("ibv_destroy_cq", unsafe { ibv_destroy_cq(self.0.as_ptr()) });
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
            let completions = CompletionQueue(created("ibv_create_cq", raw)?);
            let mut wanted: ibv_srq_init_attr = std::mem::zeroed();
            (wanted.attr.max_wr, wanted.attr.max_sge) = (shared_receives as u32, 1);
            let create = || created("ibv_create_srq", ibv_create_srq(device.domain(), &mut wanted)).map(SharedQueue);
            let shared = (shared_receives > 0).then(create).transpose()?;
            let (posted, serial, last_shared) = Default::default();
            Ok(Queues { shared, completions, channel, posted, serial, last_shared, notifications, device })
        }
    }

    pub fn has_shared_queue(&self) -> bool {
        self.shared.is_some()
    }

    /// Creates the queue pair of an id on this device, with room for so many work requests.
    pub fn create_pair(&self, events: Events, id: Id, sends: usize, receives: usize) -> io::Result<Pair> {
        let queue = self.completions.0.as_ptr();
        // SAFETY: zeros stand for "none"; all that is pointed to outlives the queue pair.
        unsafe {
            let mut wanted: ibv_qp_init_attr = std::mem::zeroed();
            (wanted.send_cq, wanted.recv_cq, wanted.qp_type) = (queue, queue, ibv_qp_type::IBV_QPT_RC);
            (wanted.cap.max_send_wr, wanted.cap.max_send_sge) = (sends as u32, message::pieces(&self.device) as u32);
            match &self.shared {
                Some(shared) => wanted.srq = shared.0.as_ptr(),
                None => (wanted.cap.max_recv_wr, wanted.cap.max_recv_sge) = (receives as u32, 1),
            }
            check("rdma_create_qp", rdma_create_qp(id.as_ptr(), self.device.domain(), &mut wanted))?;
            Ok(Pair { number: (*(*id.as_ptr()).qp).qp_num, id, events })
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

    /// Gives a slot to a queue pair, or with `None` to the shared queue, to receive one message into. If that fails,
    /// the slot stays here until its queue is destroyed.
    pub fn receive(&self, pair: Option<&Pair>, slot: Slot) -> io::Result<()> {
        let mut piece = slot.piece(0, slot.len());
        let wr_id = self.insert(pair, Work::Receive(slot));
        let mut request = ibv_recv_wr { wr_id, next: ptr::null_mut(), sg_list: &mut piece, num_sge: 1 };
        let mut bad = ptr::null_mut();
        // SAFETY: the slot is out of reach until the device is done with it; the request is copied.
        unsafe {
            match (pair, &self.shared) {
                (Some(pair), _) => check("ibv_post_recv", ibv_post_recv(pair.raw()?, &mut request, &mut bad)),
                (None, Some(shared)) => {
                    check("ibv_post_srq_recv", ibv_post_srq_recv(shared.0.as_ptr(), &mut request, &mut bad))
                }
                (None, None) => unreachable!("without a shared queue, slots go to their queue pairs"),
            }
        }
    }

    /// Sends a message, or an empty one. If that fails, it stays here until the queue pair is destroyed.
    pub fn send(&self, pair: &Pair, message: Option<Message>) -> io::Result<()> {
        let (mut pieces, count) = message.as_ref().map_or((message::NONE, 0), Message::pieces);
        let wr_id = self.insert(Some(pair), Work::Send(message));
        // SAFETY: as for receiving.
        unsafe {
            let mut request: ibv_send_wr = std::mem::zeroed();
            (request.wr_id, request.opcode) = (wr_id, ibv_wr_opcode::IBV_WR_SEND);
            (request.sg_list, request.num_sge) = (pieces.as_mut_ptr(), count as i32);
            request.send_flags = (ibv_send_flags::IBV_SEND_SIGNALED | ibv_send_flags::IBV_SEND_SOLICITED).0;
            check("ibv_post_send", ibv_post_send(pair.raw()?, &mut request, &mut ptr::null_mut()))
        }
    }

    fn insert(&self, pair: Option<&Pair>, work: Work) -> u64 {
        let serial = self.serial.replace(self.serial.get() + 1);
        let key = self.posted.borrow_mut().insert(Posted { serial, pair: pair.map(|pair| pair.number), work });
        serial << 32 | key as u64
    }

    /// The next completion, if there is one. After an error, the queues cannot be used.
    pub fn poll(&self) -> io::Result<Option<Completion>> {
        loop {
            // SAFETY: a completion is plain numbers.
            let (found, done) = unsafe {
                let mut done: ibv_wc = std::mem::zeroed();
                (ibv_poll_cq(self.completions.0.as_ptr(), 1, &mut done), done)
            };
            if found <= 0 {
                return if found == 0 { Ok(None) } else { Err(io::Error::other("ibv_poll_cq failed")) };
            }
            let (posted, key) = (&mut *self.posted.borrow_mut(), done.wr_id as u32 as usize);
            if posted.get(key).is_some_and(|posted| posted.serial as u32 == (done.wr_id >> 32) as u32) {
                let Posted { pair, work, serial } = posted.remove(key);
                if pair.is_none() {
                    self.last_shared.set(serial);
                }
                return Ok(Some(Completion { pair: pair.unwrap_or(done.qp_num), work, result: result_of(&done) }));
            }
        }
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
        // SAFETY: the queue exists.
        check("ibv_req_notify_cq", unsafe { ibv_req_notify_cq(self.completions.0.as_ptr(), i32::from(!sends)) })
    }

    /// Consumes the notifications.
    pub fn acknowledge(&self) -> io::Result<()> {
        let (mut queue, mut context) = (ptr::null_mut(), ptr::null_mut());
        loop {
            // SAFETY: the channel exists.
            let taken = unsafe { ibv_get_cq_event(self.channel.0.as_ptr(), &mut queue, &mut context) };
            match check("ibv_get_cq_event", taken) {
                // SAFETY: each event is acknowledged once.
                Ok(()) => unsafe { ibv_ack_cq_events(queue, 1) },
                Err(e) => return if e.kind() == io::ErrorKind::WouldBlock { Ok(()) } else { Err(e) },
            }
        }
    }
}

fn result_of(done: &ibv_wc) -> io::Result<usize> {
    match done.status {
        ibv_wc_status::IBV_WC_SUCCESS => Ok(done.byte_len as usize),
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
