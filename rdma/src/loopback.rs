//! The link of a core to itself: nothing is serialised, the same promises hold.

use crate::later::Later;
use crate::pending::Done;
use crate::responder::{LocalJob, Responder, Service};
use levee_buffer::Bytes;
use levee_proto::NodeId;
use levee_proto::wire::Request;
use std::rc::Rc;

pub(crate) struct Loopback {
    from: NodeId,
    service: Rc<dyn Service>,
    /// Requests to handle and answers to deliver: neither happens inside the call that causes it.
    later: Rc<Later<LocalJob>>,
}

impl Loopback {
    pub fn new(from: NodeId, service: Rc<dyn Service>) -> Loopback {
        Loopback { from, service, later: Rc::default() }
    }

    pub fn call(&self, request: Request, data: Bytes, done: Done) {
        let responder = Responder::local(self.later.clone(), done);
        self.later.push(LocalJob::Request { service: self.service.clone(), from: self.from, request, data, responder });
    }
}
