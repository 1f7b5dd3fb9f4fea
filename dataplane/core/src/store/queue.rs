//! Requests that wait for a batch, and how a batch is filled from them.

use super::layout::BATCH_HEADER_LEN;
use super::limits::*;
use super::record::Record;
use super::tickets::{Subject, Ticket, Tickets, Write};
use levee_buffer::Bytes;
use levee_proto::wire::BlockKind;
use levee_proto::{ChunkId, Epoch};
use std::collections::VecDeque;

/// One record to be written. A request may have several.
pub struct Item {
    pub record: Record,
    /// Its data blocks.
    pub data: Bytes,
    /// Blocks that it may add to the live ones.
    pub growth: u32,
    /// The request is done with this one.
    pub last: bool,
}

impl Item {
    /// A record without data.
    pub fn of(record: Record) -> Item {
        Item { record, data: Bytes::new(), growth: 0, last: false }
    }
}

/// Requests in the order of their calls. Bounded by the callers: each has credits.
#[derive(Default)]
pub struct Queue {
    items: VecDeque<Item>,
    growth: u64,
    tickets: Tickets,
}

impl Queue {
    /// Enqueues the records of one request.
    pub fn push(&mut self, items: impl IntoIterator<Item = Item>) -> Ticket {
        for item in items {
            self.growth += u64::from(item.growth);
            self.items.push_back(item);
        }
        let last = self.items.back_mut().expect("a request has records");
        last.last = true;
        let subject = last.record.subject();
        self.tickets.issue(subject)
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Replaces the `ClearDamaged` records of these chunks with records that change nothing.
    pub fn cancel_clears(&mut self, is_affected: impl Fn(ChunkId) -> bool) {
        for item in &mut self.items {
            if let Record::ClearDamaged { chunk } = item.record
                && is_affected(chunk)
            {
                item.record = Record::Adopt { epoch: Epoch(0), chunks: vec![chunk] };
            }
        }
    }

    /// Whether a page of the index is next.
    pub fn has_page_next(&self) -> bool {
        self.items.front().is_some_and(|item| matches!(item.record, Record::Page { .. }))
    }

    /// Whether at least a part of what is next can be written where there is so much room. Nothing always can.
    pub fn next_fits(&self, room: usize) -> bool {
        let next = self.items.front().map(|item| Batch::default().fit(&item.record, room));
        !matches!(next, Some(Fit::No))
    }

    /// How many records from the front start within so many blocks of data. The last may end beyond them.
    pub fn records_within(&self, blocks: u64) -> usize {
        let mut left = blocks.min((MAX_BATCH_DATA / BLOCK) as u64);
        let starts_within = |item: &&Item| {
            let before = left;
            left = left.saturating_sub(item.record.data_blocks().into());
            before > 0
        };
        self.items.iter().take_while(starts_within).count()
    }

    /// Blocks that the queued and the written but not yet applied requests may add.
    pub fn growth(&self) -> u64 {
        self.growth
    }

    /// The growth of an item is now in the count of live blocks.
    pub fn settle(&mut self, growth: u32) {
        self.growth -= u64::from(growth);
    }

    pub fn tickets(&self) -> Tickets {
        self.tickets.clone()
    }
}

/// Records that are written together.
#[derive(Default)]
pub struct Batch {
    pub items: Vec<Item>,
    /// Requests that are done with this batch, per queue.
    pub foreground_done: u64,
    pub moves_done: u64,
    record_len: usize,
    data_len: usize,
}

enum Fit {
    Whole,
    /// The first so many blocks of a write.
    Part(u32),
    No,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Empties the batch; its memory serves the next one.
    pub fn clear(&mut self) {
        self.items.clear();
        *self = Batch { items: std::mem::take(&mut self.items), ..Batch::default() };
    }

    pub fn record_len(&self) -> usize {
        self.record_len
    }

    pub fn data_len(&self) -> usize {
        self.data_len
    }

    /// Blocks that the batch takes in the log.
    pub fn blocks(&self) -> u64 {
        if self.is_empty() { 0 } else { ((self.header_len() + self.data_len) / BLOCK) as u64 }
    }

    /// Bytes before the data.
    pub fn header_len(&self) -> usize {
        header_len(self.record_len)
    }

    /// Takes at most `most` records off the queue, as far as they fit into `room` bytes; returns how many requests they
    /// complete.
    pub fn fill(&mut self, queue: &mut Queue, room: usize, most: usize) -> u64 {
        let mut done = 0;
        for _ in 0..most {
            let Some(front) = queue.items.front_mut() else { break };
            let (item, stop) = match self.fit(&front.record, room) {
                Fit::Whole => (queue.items.pop_front().expect("there is a front"), false),
                Fit::Part(blocks) => (split(front, blocks), true),
                Fit::No => break,
            };
            self.record_len += item.record.encoded_len();
            self.data_len += item.data.len();
            done += u64::from(item.last);
            self.items.push(item);
            if stop {
                break;
            }
        }
        done
    }

    fn fit(&self, record: &Record, room: usize) -> Fit {
        let records = self.record_len + record.encoded_len();
        let header = header_len(records);
        if header > MAX_BATCH_HEADER || header + self.data_len > room {
            return Fit::No;
        }
        let blocks = (room - header).min(MAX_BATCH_DATA).saturating_sub(self.data_len) / BLOCK;
        if record.data_blocks() as usize <= blocks {
            return Fit::Whole;
        }
        match record {
            // Blocks are registers of their own, so what brings them may be cut; this leaves no hole at the
            // end of a segment.
            Record::Write { kind: BlockKind::Data, .. } | Record::Move { .. } if blocks > 0 => Fit::Part(blocks as u32),
            _ => Fit::No,
        }
    }
}

fn header_len(records: usize) -> usize {
    (BATCH_HEADER_LEN + records).next_multiple_of(BLOCK)
}

impl Record {
    fn subject(&self) -> Subject {
        match *self {
            Record::Write { chunk, version, seq, block, count, .. } => {
                Subject::Write(Write { chunk, version, seq, block, count })
            }
            Record::Repair { chunk, .. } | Record::Delete { chunk, .. } | Record::Prune { chunk, .. } => {
                Subject::Change(chunk)
            }
            Record::Position { chunk, .. } => Subject::Change(chunk),
            Record::Create { ref new, .. } => Subject::Change(new.chunk),
            _ => Subject::Other,
        }
    }
}

/// Cuts the first `blocks` blocks off a write of data, or off a move.
fn split(item: &mut Item, blocks: u32) -> Item {
    let mut record = item.record.clone();
    match (&mut record, &mut item.record) {
        (Record::Write { count: first, crcs: first_crcs, .. }, Record::Write { block, count, crcs, .. }) => {
            (*first, *first_crcs) = (blocks, crcs.split_to(blocks as usize));
            *block += blocks;
            *count -= blocks;
        }
        (Record::Move { blocks: first }, Record::Move { blocks: rest }) => {
            first.truncate(blocks as usize);
            rest.drain(..blocks as usize);
        }
        _ => unreachable!("only these are cut"),
    }
    let growth = item.growth.min(blocks);
    item.growth -= growth;
    Item { record, data: item.data.split_to(blocks as usize * BLOCK), growth, last: false }
}
