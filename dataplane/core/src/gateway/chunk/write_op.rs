//! A write between being given its place in the chunk's order and being held by every member.

use super::locks::Held;
use super::round_trip::RoundTrip;
use super::slots::{Slot, Slots};
use super::trace::{Completed, Trace};
use crate::ports::Completer;
use crate::sync::Sender;
use levee_buffer::Bytes;
use levee_proto::wire::{BlockKind, Crcs};
use levee_proto::{Seq, Version};
use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

/// The guest's request that a write belongs to. It holds its blocks until it is answered, whether anybody waits or not.
pub struct Waiter {
    pub caller: Caller,
    pub held: Held,
    /// The acknowledgement that completed the quorum.
    pub decided_by: Option<RoundTrip>,
}

/// Where the completion of a write goes.
pub enum Caller {
    Task(Sender<Option<RoundTrip>>),
    /// With the time at which the data had been copied.
    Queue(Completer<Completed>, Duration),
}

impl Waiter {
    /// The write is durable.
    pub fn answer(self) {
        self.held.wrote();
        match self.caller {
            Caller::Task(task) => task.send(self.decided_by),
            Caller::Queue(queue, copied) => {
                let trace =
                    Trace { copied: Some(copied).into(), last_copy: self.decided_by.into(), ..Trace::default() };
                queue.complete((Default::default(), trace));
            }
        }
    }
}

/// What a write puts into its blocks.
pub struct Payload {
    kind: BlockKind,
    data: Bytes,
    crcs: Crcs,
}

impl Payload {
    /// Computes the checksums of whole blocks. That is cheapest while a fresh copy is still in the processor's cache.
    pub fn data(data: Bytes) -> Payload {
        Payload::with_crcs(Crcs::of(&data), data)
    }

    /// Whole blocks whose checksums are known.
    pub fn with_crcs(crcs: Crcs, data: Bytes) -> Payload {
        Payload { kind: BlockKind::Data, crcs, data }
    }

    /// Bytes of its data.
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    pub fn zeros() -> Payload {
        Payload { kind: BlockKind::Zero, data: Bytes::new(), crcs: Crcs::none() }
    }
}

/// A write that is not answered, or that a member owes.
pub struct WriteOp {
    pub seq: Seq,
    pub version: Version,
    pub kind: BlockKind,
    pub block: u32,
    pub count: u32,
    /// All sends and retries use this buffer: the guest may change its pages.
    pub data: Bytes,
    pub crcs: Crcs,
    /// Who has it durably.
    pub(super) acked: Cell<Slots>,
    /// Who owes it.
    pub(super) owed_by: Cell<Slots>,
    /// Taken when the guest is answered.
    pub waiter: Cell<Option<Waiter>>,
    /// A full disk refused it, and it is not answered.
    pub is_starved: Cell<bool>,
    /// Requests without a response.
    pub in_flight: Cell<u32>,
    /// No member is known or suspected to have it, and none is noted to miss it.
    pub is_traceless: Cell<bool>,
    /// The first 64 of its blocks, as bits, that it has added to the chunk's presence.
    pub newly_present: Cell<u64>,
    /// The guest may be told that it is durable.
    pub(super) answered: Cell<bool>,
}

impl WriteOp {
    /// `payload` is that of all `blocks`.
    pub fn new(seq: Seq, version: Version, blocks: Range<u32>, payload: Payload, waiter: Option<Waiter>) -> WriteOp {
        let Payload { kind, data, crcs } = payload;
        WriteOp {
            seq,
            version,
            kind,
            block: blocks.start,
            count: blocks.end - blocks.start,
            crcs,
            data,
            acked: Cell::default(),
            owed_by: Cell::default(),
            waiter: Cell::new(waiter),
            is_starved: Cell::new(false),
            in_flight: Cell::new(0),
            is_traceless: Cell::new(false),
            newly_present: Cell::new(0),
            answered: Cell::new(false),
        }
    }

    /// Frees what dropping it would.
    pub fn release(&mut self) {
        self.data = Bytes::new();
        self.waiter.take();
    }

    pub fn blocks(&self) -> Range<u32> {
        self.block..self.block + self.count
    }

    pub fn overlaps(&self, blocks: &Range<u32>) -> bool {
        self.block < blocks.end && blocks.start < self.block + self.count
    }

    pub fn is_answered(&self) -> bool {
        self.answered.get()
    }

    /// Whether its caller no longer waits for it.
    pub fn is_abandoned(&self) -> bool {
        let waiter = self.waiter.take();
        let is_abandoned = matches!(&waiter, Some(Waiter { caller: Caller::Task(task), .. }) if task.is_closed());
        self.waiter.set(waiter);
        is_abandoned
    }

    pub fn is_owed_by(&self, slot: Slot) -> bool {
        self.owed_by.get().contains(slot)
    }
}
