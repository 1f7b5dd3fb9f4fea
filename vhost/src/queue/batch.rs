//! Starts and completes requests in batches.
//!
//! A read or write of one piece that need not wait for its volume's turn is offered to the disk's fast path. It is then
//! only an entry in a table until its completion. All other requests become jobs, in the same order.

use std::rc::Rc;
use std::time::Duration;

use levee_ports::Completion;
use levee_xts::ReadData;
use vm_memory::GuestAddressSpace;

use super::{Queue, Started};
use crate::copy;
use crate::device::{Answered, Arrival, BlockDevice, IoError};
use crate::fair::Cost;
use crate::limits::PIECE_LEN;
use crate::memory::GuestRegions;
use crate::request::{Operation, Piece};
use crate::ring::{Batch, Taken};

impl<D: BlockDevice> Queue<D> {
    /// Starts every request in order, and publishes what was completed at once.
    pub(super) fn start_all(self: &Rc<Self>, batch: &mut Batch, seen: Duration) {
        self.share.charge(batch.cost());
        let (mem, arrival) = (self.ring.memory.memory(), Arrival { seen, taken: self.device.now() });
        if batch.taken.len() > 1 {
            let requests = batch.taken.iter().filter_map(|taken| taken.request.as_ref().ok());
            self.device.prefetch(requests.filter_map(|request| match request.piece.operation {
                Operation::Read { offset, .. } | Operation::Write { offset, .. } => Some(offset),
                _ => None,
            }));
        }
        for Taken { head, request } in batch.drain() {
            match request {
                Ok(request) if self.read_only && request.is_change() => {
                    self.refuse(&mem, head, &request.refused("the disk is read-only"));
                }
                Ok(request) => {
                    self.outstanding.set(self.outstanding.get() + 1);
                    let (started, begun) = (&self.started, self.device.recently());
                    match self.start_fast(&mem, &request.piece) {
                        Some((cost, token)) => {
                            _ = started.borrow_mut().insert(Started { head, request, cost, token, arrival, begun })
                        }
                        None => self.start_job(head, request, arrival, false),
                    }
                }
                Err(refusal) => self.refuse(&mem, head, &refusal),
            }
        }
        self.share.end_batch();
        self.publish_completed();
    }

    /// Returns the request's cost and the disk's token. The caller has to give it the next free entry of the table.
    #[inline]
    fn start_fast(&self, mem: &GuestRegions, piece: &Piece) -> Option<(Cost, usize)> {
        let (Operation::Read { offset, len } | Operation::Write { offset, len }) = piece.operation else { return None };
        let cost = piece.cost(PIECE_LEN)?;
        if !(1..=PIECE_LEN).contains(&(len as u64)) || self.is_left() || !self.share.can_begin(cost) {
            return None;
        }
        let (queue, tag) = (&self.completions, self.started.borrow().vacant_key());
        let token = match piece.operation {
            Operation::Read { .. } => self.device.start_read(offset, len, queue, tag)?,
            _ => self.device.start_write(
                offset,
                len,
                |units| self.copy_from_guest(mem, piece, offset, len, units.as_ref()).ok(),
                queue,
                tag,
            )?,
        };
        self.share.pay(cost);
        Some((cost, token))
    }

    /// Completes the requests of `results`, and empties it.
    pub(super) fn complete_all(self: &Rc<Self>, results: &mut Vec<Completion<(ReadData, D::Trace)>>) {
        if results.is_empty() || self.ended.get() {
            return results.clear();
        }
        let (mem, returned) = (self.ring.memory.memory(), self.device.now());
        for (tag, result) in results.iter() {
            let started = self.started.borrow();
            let Started { head, request, .. } = &started[*tag];
            let piece = &request.piece;
            let outcome = match (result, piece.operation) {
                (Some((data, _)), Operation::Read { .. }) => {
                    self.copy_to_guest(piece, || copy::scatter(&mem, &piece.data, data))
                }
                (Some(_), _) => Ok(0),
                (None, Operation::Read { .. }) => continue,
                (None, _) => Err(IoError::Stopped),
            };
            self.ended(&mem, *head, request.status_at, &piece.operation, outcome);
            if outcome.is_err() {
                drop(started);
                self.remove_started(*tag);
            }
        }
        let done = self.device.now();
        // The guest need not wait for the bookkeeping.
        self.publish_completed();
        for (tag, result) in results.iter() {
            let Some(Started { head, request, arrival, begun, .. }) = self.remove_started(*tag) else { continue };
            match (result, request.piece.operation) {
                (Some((_, trace)), Operation::Read { offset, len } | Operation::Write { offset, len }) => {
                    let is_write = request.is_change();
                    self.device.answered(&Answered { is_write, offset, len, arrival, begun, returned, done }, trace);
                }
                _ => self.start_job(head, request, arrival, true),
            }
        }
        results.clear();
        self.share.end_batch();
    }

    #[inline]
    fn remove_started(&self, tag: usize) -> Option<Started> {
        let started = self.started.borrow_mut().try_remove(tag)?;
        self.device.release(started.token);
        self.share.give_back(started.cost);
        Some(started)
    }

    /// Stops waiting for the requests of a queue that has ended. They keep their place in the disk's order.
    pub(super) fn abandon_started(&self) {
        let tags = 0..self.started.borrow().capacity();
        let abandoned = tags.filter_map(|tag| self.remove_started(tag)).count();
        self.outstanding.set(self.outstanding.get() - abandoned);
        self.share.end_batch();
    }
}
