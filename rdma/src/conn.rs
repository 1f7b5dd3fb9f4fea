//! A connection that a server has accepted, and the responses that it sends.

use crate::callers::Seat;
use crate::credits::Credits;
use crate::frame::Label;
use crate::limits::{MAX_DETAIL, MAX_FRAME, ServerLimits};
use crate::link::Link;
use crate::rights::Rights;
use crate::stream::Stream;
use levee_buffer::Bytes;
use levee_proto::NodeId;
use levee_proto::wire::{Reply, Status};
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

/// One accepted connection.
pub(crate) struct Conn {
    pub link: Rc<Link>,
    /// Its place among the links of its caller, once it has said hello.
    pub seat: OnceCell<Seat>,
    /// Who calls, once it has entered.
    pub peer: Cell<Option<NodeId>>,
    /// It has sent a valid preface, or the beginning of a frame in an open cluster.
    pub has_spoken: Cell<bool>,
    pub rights: RefCell<Rights>,
    pub credits: RefCell<Credits>,
    /// Most bytes of answers that the peer may leave untaken.
    pub max_queued: usize,
}

impl Conn {
    pub fn new(stream: Stream, limits: &ServerLimits) -> Conn {
        Conn {
            link: Rc::new(Link::new(stream)),
            seat: OnceCell::new(),
            peer: Cell::new(None),
            has_spoken: Cell::new(false),
            rights: RefCell::default(),
            credits: RefCell::new(Credits::new(limits.max_requests.max(1), limits.max_bytes)),
            max_queued: limits.max_bytes as usize + MAX_FRAME + limits.max_requests as usize * 2 * MAX_DETAIL,
        }
    }
    /// Whether a newer link of its caller has entered.
    pub fn is_superseded(&self) -> bool {
        self.seat.get().is_some_and(Seat::is_superseded)
    }

    /// Answers a request and gives its credits back.
    pub fn answer(&self, id: u64, kind: u16, cost: usize, reply: Reply, data: Bytes) {
        self.credits.borrow_mut().release(cost);
        if !self.link.is_closed() {
            self.transmit(id, kind, &reply, data);
        }
    }
    pub fn transmit(&self, id: u64, kind: u16, reply: &Reply, data: Bytes) {
        let label = |reply: &Reply| Label::reply(kind, id, reply);
        if self.link.send(label(reply), |out| reply.encode(out), data).is_err() {
            tracing::error!("the answer to a request of kind {kind} exceeds a frame");
            let reply = Reply::error(Status::Invalid, "the answer is too long: ask for less at a time");
            // A short error always fits.
            let _ = self.link.send(label(&reply), |out| reply.encode(out), Bytes::new());
        }
    }
}
