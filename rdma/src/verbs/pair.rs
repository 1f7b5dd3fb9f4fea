//! A queue pair: what is posted to it comes back when the device is done with it.

use super::cm::{Events, Id, never_blocks};
use super::errors::{check, named};
use super::memory::{Domain, Slot, report};
use super::message::{self, MAX_PIECES, Message};
use levee_reactor::Ring;
use rdma_sys::*;
use slab::Slab;
use std::cell::RefCell;
use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;
use std::ptr::{self, NonNull};
use std::rc::Rc;

/// Messages so short are copied into the request itself.
const MAX_INLINE: u32 = 64;

/// What the device is done with.
pub(super) enum Done {
    Sent(Option<Slot>),
    Received {
        slot: Slot,
        len: usize,
        /// What the sender said beside it.
        note: u32,
    },
}

enum Posted {
    Receive(Slot),
    /// A message may consist of a note alone.
    Send(Option<Message>),
}

/// Everything about one connection, released in the order of the fields.
pub(super) struct Pair {
    queues: Queues,
    /// What the device has, by number.
    posted: RefCell<Slab<Posted>>,
    completions: Completions,
    pub domain: &'static Domain,
    pub id: Id,
    pub events: Events,
}

/// The queue pair of an id, which outlives it.
struct Queues(*mut rdma_cm_id);

impl Drop for Queues {
    fn drop(&mut self) {
        // SAFETY: it was made, and the id is still there.
        unsafe { rdma_destroy_qp(self.0) }
    }
}

impl Queues {
    fn new(id: &Id, domain: &Domain, completions: &Completions, requests: usize) -> io::Result<Queues> {
        let queue = completions.queue.0.as_ptr();
        // SAFETY: zeros stand for "none" in all of it; all that is pointed to is there.
        unsafe {
            let mut wanted: ibv_qp_init_attr = std::mem::zeroed();
            (wanted.send_cq, wanted.recv_cq, wanted.qp_type) = (queue, queue, ibv_qp_type::IBV_QPT_RC);
            (wanted.cap.max_send_wr, wanted.cap.max_recv_wr) = (requests as u32, requests as u32);
            (wanted.cap.max_send_sge, wanted.cap.max_recv_sge) = (MAX_PIECES as u32, 1);
            wanted.cap.max_inline_data = MAX_INLINE;
            check("rdma_create_qp", rdma_create_qp(id.as_ptr(), domain.as_ptr(), &mut wanted))?;
        }
        Ok(Queues(id.as_ptr()))
    }

    fn as_ptr(&self) -> *mut ibv_qp {
        // SAFETY: the id is there, and has its queue pair.
        unsafe { (*self.0).qp }
    }
}

struct CompletionChannel(NonNull<ibv_comp_channel>);

impl Drop for CompletionChannel {
    fn drop(&mut self) {
        // SAFETY: its queue has gone before.
        report("ibv_destroy_comp_channel", unsafe { ibv_destroy_comp_channel(self.0.as_ptr()) });
    }
}

struct CompletionQueue(NonNull<ibv_cq>);

impl Drop for CompletionQueue {
    fn drop(&mut self) {
        // SAFETY: the queue pair has gone before, and all events were acknowledged.
        report("ibv_destroy_cq", unsafe { ibv_destroy_cq(self.0.as_ptr()) });
    }
}

/// The queue of completions, and how one hears of them. Released in the order of the fields.
struct Completions {
    queue: CompletionQueue,
    channel: CompletionChannel,
    fd: Rc<OwnedFd>,
    ring: Rc<Ring>,
}

impl Completions {
    fn new(context: *mut ibv_context, size: usize) -> io::Result<Completions> {
        let failed = |verb| named(verb, &io::Error::last_os_error());
        // SAFETY: the device is open.
        let raw = unsafe { ibv_create_comp_channel(context) };
        let channel = CompletionChannel(NonNull::new(raw).ok_or_else(|| failed("ibv_create_comp_channel"))?);
        // SAFETY: it was just made.
        let fd = never_blocks(unsafe { channel.0.as_ref() }.fd)?;
        // SAFETY: as above.
        let raw = unsafe { ibv_create_cq(context, size as i32, ptr::null_mut(), channel.0.as_ptr(), 0) };
        let queue = CompletionQueue(NonNull::new(raw).ok_or_else(|| failed("ibv_create_cq"))?);
        Ok(Completions { queue, channel, fd, ring: Ring::of_executor()? })
    }

    /// Waits until one is told of.
    async fn told(&self) -> io::Result<()> {
        self.ring.ready(&self.fd, false).await?;
        let (mut queue, mut context) = (ptr::null_mut(), ptr::null_mut());
        // SAFETY: the channel is there. It has one queue, of which each event is acknowledged once.
        unsafe {
            while ibv_get_cq_event(self.channel.0.as_ptr(), &mut queue, &mut context) == 0 {
                ibv_ack_cq_events(queue, 1);
            }
        }
        Ok(())
    }
}

/// What connections of the device have in common that an id is bound to.
pub(super) fn domain_of(id: &Id) -> io::Result<&'static Domain> {
    // SAFETY: the connection manager opens devices once, for good.
    unsafe { Domain::of(id.context()?) }
}

impl Pair {
    /// Makes the queues of an id that is bound to a device; `requests`: so many may be posted to each of them. (What is
    /// given is released from the last to the first if that fails.)
    pub fn new(events: Events, id: Id, requests: usize) -> io::Result<Pair> {
        let context = id.context()?;
        let domain = domain_of(&id)?;
        let completions = Completions::new(context, 2 * requests)?;
        let queues = Queues::new(&id, domain, &completions, requests)?;
        Ok(Pair { queues, posted: RefCell::default(), completions, domain, id, events })
    }

    /// Gives the device a slot to receive one message into.
    pub fn receive(&self, slot: Slot) -> io::Result<()> {
        let mut piece = slot.piece(0, slot.len());
        let number = self.posted.borrow_mut().insert(Posted::Receive(slot));
        // SAFETY: the slot is out of anybody's reach until the device is done with it; the request is copied.
        let posted = unsafe {
            let mut request: ibv_recv_wr = std::mem::zeroed();
            (request.wr_id, request.sg_list, request.num_sge) = (number as u64, &mut piece, 1);
            ibv_post_recv(self.queues.as_ptr(), &mut request, &mut ptr::null_mut())
        };
        self.took(number, "ibv_post_recv", posted)
    }

    /// Sends a message, or nothing but a note.
    pub fn send(&self, message: Option<Message>, note: u32) -> io::Result<()> {
        let len = message.as_ref().map_or(0, Message::len);
        let (mut pieces, count) = message.as_ref().map_or((message::NONE, 0), Message::pieces);
        let number = self.posted.borrow_mut().insert(Posted::Send(message));
        // SAFETY: as for receiving.
        let posted = unsafe {
            let mut request: ibv_send_wr = std::mem::zeroed();
            (request.wr_id, request.opcode) = (number as u64, ibv_wr_opcode::IBV_WR_SEND_WITH_IMM);
            (request.sg_list, request.num_sge) = (pieces.as_mut_ptr(), count as i32);
            request.imm_data_invalidated_rkey_union.imm_data = note.to_be();
            let flags = ibv_send_flags::IBV_SEND_SIGNALED | ibv_send_flags::IBV_SEND_SOLICITED;
            let inline = ibv_send_flags::IBV_SEND_INLINE;
            request.send_flags = if len <= MAX_INLINE as usize { (flags | inline).0 } else { flags.0 };
            ibv_post_send(self.queues.as_ptr(), &mut request, &mut ptr::null_mut())
        };
        self.took(number, "ibv_post_send", posted)
    }

    fn took(&self, number: usize, verb: &str, returned: i32) -> io::Result<()> {
        check(verb, returned).inspect_err(|_| drop(self.posted.borrow_mut().remove(number)))
    }

    /// What the device is done with next, if anything. An error ends the connection.
    pub fn poll(&self) -> io::Result<Option<Done>> {
        // SAFETY: a completion is plain numbers, and written by the call that says so.
        let (found, done) = unsafe {
            let mut done: ibv_wc = std::mem::zeroed();
            (ibv_poll_cq(self.completions.queue.0.as_ptr(), 1, &mut done), done)
        };
        if found == 0 {
            return Ok(None);
        }
        if found < 0 {
            return Err(io::Error::other("ibv_poll_cq failed"));
        }
        let posted = self.posted.borrow_mut().try_remove(done.wr_id as usize);
        if done.status != ibv_wc_status::IBV_WC_SUCCESS {
            // SAFETY: it names every number.
            let why = unsafe { CStr::from_ptr(ibv_wc_status_str(done.status)) }.to_string_lossy().into_owned();
            // After an end, whatever was posted comes back so.
            let kind = match done.status {
                ibv_wc_status::IBV_WC_WR_FLUSH_ERR => io::ErrorKind::ConnectionAborted,
                _ => io::ErrorKind::NetworkUnreachable,
            };
            return Err(io::Error::new(kind, format!("the RDMA connection broke: {why}")));
        }
        let slot = match posted {
            Some(Posted::Receive(slot)) => slot,
            Some(Posted::Send(message)) => return Ok(Some(Done::Sent(message.map(Message::into_slot)))),
            None => return Err(io::Error::other("the device is done with what it was never given")),
        };
        // SAFETY: all messages carry a note.
        let note = u32::from_be(unsafe { done.imm_data_invalidated_rkey_union.imm_data });
        Ok(Some(Done::Received { len: (done.byte_len as usize).min(slot.len()), slot, note }))
    }

    /// Has the next message told of; `all`: also the next that was sent. What is done already is not.
    pub fn tell_next(&self, all: bool) -> io::Result<()> {
        // SAFETY: the queue is there.
        let asked = unsafe { ibv_req_notify_cq(self.completions.queue.0.as_ptr(), i32::from(!all)) };
        check("ibv_req_notify_cq", asked)
    }

    pub async fn told(&self) -> io::Result<()> {
        self.completions.told().await
    }
}
