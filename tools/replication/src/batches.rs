//! Cutting a difference into batches, and checking batches that arrive.

use crate::error::{Error, Result};
use crate::messages::{Batch, MAX_BATCH_BYTES, Run};
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{ByteRange, TransferPlan};
use std::collections::VecDeque;
use uuid::Uuid;

pub const BLOCK: u64 = BLOCK_SIZE as u64;

/// What remains to be sent of one volume. Runs of data are yet to be read.
#[derive(Clone, Default)]
pub struct Remaining(VecDeque<Run>);

impl Remaining {
    /// `ranges`: what has changed in a snapshot of `size` bytes, or all that it holds.
    pub fn new(ranges: &[ByteRange], size: u64, plan: &TransferPlan) -> Remaining {
        let (mut runs, mut at) = (VecDeque::new(), plan.complete / BLOCK * BLOCK);
        let zeros =
            |from: u64, to: u64| (from < to.min(plan.zero_to)).then(|| Run::Zeros(from, to.min(plan.zero_to) - from));
        for range in ranges {
            let start = (range.offset / BLOCK * BLOCK).max(at);
            let end = range.offset.saturating_add(range.length).min(size).next_multiple_of(BLOCK);
            if start < end {
                runs.extend(zeros(at, start));
                runs.push_back(Run::Data(start, end - start));
                at = end;
            }
        }
        runs.extend(zeros(at, plan.zero_to));
        Remaining(runs)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bytes that are yet to be read.
    pub fn data(&self) -> u64 {
        self.0.iter().map(|run| if let Run::Data(_, length) = run { *length } else { 0 }).sum()
    }

    pub fn start(&self) -> Option<u64> {
        self.0.front().map(|run| run.bounds().0)
    }

    /// The next runs, with at most `limit` bytes of data, but at least one block.
    pub fn take(&mut self, limit: u64) -> Vec<Run> {
        self.take_below(u64::MAX, limit)
    }

    /// The same without data from `end` on, which is a multiple of the block size.
    pub fn take_below(&mut self, end: u64, limit: u64) -> Vec<Run> {
        let (mut runs, mut room) = (Vec::new(), limit.clamp(BLOCK, MAX_BATCH_BYTES) / BLOCK * BLOCK);
        while room > 0
            && self.start().is_some_and(|start| start < end)
            && let Some(mut run) = self.0.pop_front()
        {
            if let Run::Data(offset, length) = run {
                room = room.min(end - offset);
                if length > room {
                    self.0.push_front(Run::Data(offset + room, length - room));
                    run = Run::Data(offset, room);
                }
                room -= length.min(room);
            }
            runs.push(run);
        }
        runs
    }
}

pub fn to_read(runs: &[Run]) -> Vec<ByteRange> {
    let range =
        |run: &Run| if let Run::Data(offset, length) = *run { Some(ByteRange { offset, length }) } else { None };
    runs.iter().filter_map(range).collect()
}

/// The batch for runs whose data was read. Blocks of zeros are sent without their bytes, so the standby stays thin.
pub fn fill(key: Uuid, runs: &[Run], read: &[u8]) -> Batch {
    let mut batch = Batch { key, runs: Vec::new(), data: Vec::with_capacity(read.len()) };
    let mut blocks = read.chunks(BLOCK_SIZE);
    for run in runs {
        let Run::Data(offset, length) = *run else {
            push(&mut batch.runs, *run);
            continue;
        };
        for (at, block) in (offset..offset + length).step_by(BLOCK_SIZE).zip(&mut blocks) {
            if block == [0; BLOCK_SIZE] {
                push(&mut batch.runs, Run::Zeros(at, BLOCK));
            } else {
                push(&mut batch.runs, Run::Data(at, BLOCK));
                batch.data.extend_from_slice(block);
            }
        }
    }
    batch
}

pub fn push(runs: &mut Vec<Run>, run: Run) {
    match (runs.last_mut(), run) {
        (Some(Run::Data(start, length)), Run::Data(at, more))
        | (Some(Run::Zeros(start, length)), Run::Zeros(at, more))
            if *start + *length == at =>
        {
            *length += more
        }
        _ => runs.push(run),
    }
}

/// Checks a batch for a volume of `size` bytes that is complete up to `from`. Returns where it ends.
pub fn check(batch: &Batch, from: u64, size: u64) -> Result<u64> {
    let (mut at, mut bytes) = (from, 0);
    for run in &batch.runs {
        let (start, end) = run.bounds();
        if start < at || start >= end || end > size || !start.is_multiple_of(BLOCK) || !end.is_multiple_of(BLOCK) {
            return Err(Error::failed("the other site has sent data that is out of order, or outside of its volume"));
        }
        bytes += if matches!(run, Run::Data(..)) { end - start } else { 0 };
        at = end;
    }
    let is_whole = bytes == batch.data.len() as u64 && bytes <= MAX_BATCH_BYTES;
    if is_whole { Ok(at) } else { Err(Error::failed("the other site has sent a batch of the wrong length")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Run::{Data, Zeros};

    const B: u64 = BLOCK;

    #[test]
    fn a_resumed_full_copy_covers_the_rest_of_a_larger_volume() {
        let plan = TransferPlan { key: Uuid::nil(), is_full: true, zero_to: 12 * B, complete: 2 * B, compares: false };
        let mut rest = Remaining::new(&[(B..5 * B).into(), (7 * B..99 * B).into()], 8 * B, &plan);
        assert_eq!(rest.take(2 * B), [Data(2 * B, 2 * B)]);
        assert_eq!(rest.take(9 * B), [Data(4 * B, B), Zeros(5 * B, 2 * B), Data(7 * B, B), Zeros(8 * B, 4 * B)]);
        assert!(rest.is_empty());
    }

    #[test]
    fn zeros_travel_without_their_bytes() {
        let read = [[1; BLOCK_SIZE], [2; BLOCK_SIZE], [0; BLOCK_SIZE]].concat();
        let batch = fill(Uuid::nil(), &[Data(0, 3 * B), Zeros(3 * B, B)], &read);
        assert_eq!(batch.runs, [Data(0, 2 * B), Zeros(2 * B, 2 * B)]);
        assert_eq!(batch.data, read[..2 * BLOCK_SIZE]);
        assert_eq!(check(&batch, 0, 4 * B), Ok(4 * B));
    }

    #[test]
    fn wrong_batches_are_refused() {
        for runs in [
            vec![Zeros(0, B)],
            vec![Zeros(B, 0)],
            vec![Zeros(B, 1)],
            vec![Zeros(B, u64::MAX)],
            vec![Zeros(2 * B, B), Zeros(B, B)],
            vec![Data(B, B)],
        ] {
            assert!(check(&Batch { runs: runs.clone(), ..Batch::default() }, B, 4 * B).is_err(), "{runs:?}");
        }
    }
}
