//! The fast path's reads of ancestors that are in flight.
//!
//! One that is late or has failed is repeated on the general path. That takes its request over, so that a busy replica
//! is not asked twice.

use super::gather::GatherPart;
use super::layers::SharedReplica;
use crate::gateway::chunk::Completed;
use crate::gateway::cluster::Answer;
use crate::ports::Completer;
use crate::sync::{Receiver, Sender, oneshot};
use levee_proto::VolumeId;
use levee_proto::units::Extent;
use slab::Slab;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// A request of the general path.
pub struct Open {
    pub replica: Rc<SharedReplica>,
    pub since: Duration,
    pub answered: Receiver<Answer>,
}

pub struct SentRead {
    pub index: u32,
    pub blocks: Range<u32>,
    pub replica: Rc<SharedReplica>,
    /// It differs from the replica's volume if that is a mirror.
    pub ancestor: VolumeId,
    pub sent: Duration,
    /// Dropping it makes the caller repeat the read.
    pub target: Target,
}

/// What a response is for.
pub enum Target {
    Whole(Extent, Completer<Completed>),
    Part(GatherPart),
}

enum Recipient {
    FastPath(SentRead),
    GeneralPath(Sender<Answer>),
}

#[derive(Default)]
pub struct Pending {
    recipients: RefCell<Slab<Recipient>>,
    /// By ancestor, the chunk's index, and the ends of the range.
    repeated: RefCell<BTreeMap<(VolumeId, u32, u32, u32), Open>>,
    /// A task calls [`Pending::repeat_late`].
    pub is_watched: Cell<bool>,
}

impl Pending {
    pub fn insert(&self, read: SentRead) -> usize {
        self.recipients.borrow_mut().insert(Recipient::FastPath(read))
    }

    /// Returns the read and its response, unless the general path has it by now.
    pub fn remove(&self, key: usize, response: Answer) -> Option<(SentRead, Answer)> {
        let recipient = self.recipients.borrow_mut().remove(key);
        match recipient {
            Recipient::FastPath(read) => return Some((read, response)),
            Recipient::GeneralPath(sender) => sender.send(response),
        }
        None
    }

    /// Leaves a read to the general path, which is to get the response through the returned sender.
    pub fn repeat(&self, read: &SentRead) -> Sender<Answer> {
        let (sender, answered) = oneshot();
        let open = Open { replica: read.replica.clone(), since: read.sent, answered };
        self.repeated.borrow_mut().insert((read.ancestor, read.index, read.blocks.start, read.blocks.end), open);
        sender
    }

    pub fn take_over(&self, ancestor: VolumeId, index: u32, blocks: &Range<u32>) -> Option<Open> {
        self.repeated.borrow_mut().remove(&(ancestor, index, blocks.start, blocks.end))
    }

    /// Repeats the reads that are late, and returns when the oldest of the others was sent.
    pub fn repeat_late(&self, mut is_late: impl FnMut(&SentRead) -> bool) -> Option<Duration> {
        let mut oldest = None;
        for (_, recipient) in self.recipients.borrow_mut().iter_mut() {
            match recipient {
                Recipient::FastPath(read) if is_late(read) => *recipient = Recipient::GeneralPath(self.repeat(read)),
                Recipient::FastPath(read) => oldest = Some(read.sent.min(oldest.unwrap_or(read.sent))),
                Recipient::GeneralPath(_) => {}
            }
        }
        oldest
    }

    /// Forgets the requests from before `time` that were not taken over.
    pub fn expire(&self, time: Duration) {
        self.repeated.borrow_mut().retain(|_, open| open.since >= time);
    }
}
