//! Gives a volume new content by writing only what differs. Snapshots then share the rest, which takes no more space.

use crate::limits::{COMPARED_BYTES, COMPARED_PIECES, TRANSFER_PIECE};
use crate::transfer::Job;
use crate::transfer::device::{Device, Socket};
use levee_proto::BLOCK_SIZE;
use levee_proto::api::ByteRange;
use std::collections::VecDeque;
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;

/// What an overwrite changes, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Data where the volume has none.
    pub added: u64,
    /// Data where it has other data.
    pub replaced: u64,
    /// The volume's data where the new content has none.
    pub erased: u64,
}

pub struct Overwrite {
    device: Device,
    /// Where the volume may hold data, from `done` on.
    mapped: VecDeque<Range<u64>>,
    done: u64,
    /// Pieces that are to be compared, and their bytes.
    pending: Vec<(u64, Vec<u8>)>,
    pending_bytes: usize,
    is_dry: bool,
    difference: Difference,
}

impl Overwrite {
    /// `mapped`: where the volume may hold data, in order; `None`: anywhere.
    pub fn new(socket: &Socket, mapped: Option<Vec<ByteRange>>, job: &Job) -> anyhow::Result<Overwrite> {
        let device = Device::new(socket, job)?;
        let mapped = mapped.unwrap_or_else(|| vec![(0..device.capacity()).into()]);
        let blocks = |it: &ByteRange| it.offset / BLOCK * BLOCK..(it.offset + it.length).next_multiple_of(BLOCK);
        let (mapped, difference) = (mapped.iter().map(blocks).collect(), Difference::default());
        Ok(Overwrite { device, mapped, done: 0, pending: Vec::new(), pending_bytes: 0, is_dry: false, difference })
    }

    /// Makes it count the difference without writing. The content may then be larger than the volume.
    pub fn dry_run(self) -> Overwrite {
        Overwrite { is_dry: true, ..self }
    }

    pub fn capacity(&self) -> u64 {
        self.device.capacity()
    }

    /// Whether it has nothing to do before the next piece.
    pub fn is_idle(&self) -> bool {
        self.device.is_idle() && self.pending.is_empty()
    }

    /// Works for a moment.
    pub fn turn(&mut self) -> anyhow::Result<()> {
        match self.device.is_idle() && !self.pending.is_empty() {
            true => self.compare(),
            false => self.device.turn().map(drop),
        }
    }

    /// Takes the next blocks of data, in ascending order. The content has zeros between them.
    pub fn put(&mut self, offset: u64, bytes: &[u8]) -> anyhow::Result<()> {
        self.device.check_cancelled()?;
        self.erase_below(offset)?;
        let end = offset + bytes.len() as u64;
        while self.done < end {
            let (start, limit) = (self.done, end.min(self.done + TRANSFER_PIECE as u64));
            let is_mapped = self.advance(limit);
            let piece = &bytes[(start - offset) as usize..(self.done - offset) as usize];
            if is_mapped {
                self.pending.push((start, piece.to_vec()));
                self.pending_bytes += piece.len();
            } else {
                self.difference.added += piece.len() as u64;
                self.write(start, piece)?;
            }
            if self.pending_bytes >= COMPARED_BYTES || self.pending.len() >= COMPARED_PIECES {
                self.compare()?;
            }
        }
        Ok(())
    }

    /// The content has ended. Returns when all is durable.
    pub fn finish(mut self) -> anyhow::Result<Difference> {
        self.compare()?;
        self.erase_below(self.capacity())?;
        self.device.finish().map(|()| self.difference)
    }

    /// Moves on to `limit`, or to where data or a hole of the volume ends. Returns whether it has passed data.
    fn advance(&mut self, limit: u64) -> bool {
        while self.mapped.pop_front_if(|range| range.end <= self.done).is_some() {}
        let next = self.mapped.front().cloned().unwrap_or(limit..limit);
        let is_mapped = next.start <= self.done;
        self.done = limit.min(if is_mapped { next.end } else { next.start });
        is_mapped
    }

    fn erase_below(&mut self, end: u64) -> anyhow::Result<()> {
        while self.done < end {
            let start = self.done;
            if self.advance(end) {
                self.difference.erased += self.done - start;
                if !self.is_dry {
                    self.device.zero(start, self.done)?;
                }
            }
        }
        Ok(())
    }

    /// Blocks that cannot be read count as different, so an overwrite heals them.
    fn compare(&mut self) -> anyhow::Result<()> {
        let pending = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        let ranges: Vec<_> = pending.iter().map(|(offset, bytes)| (*offset, bytes.len())).collect();
        for ((offset, new), old) in pending.iter().zip(self.device.try_read(&ranges)?) {
            for run in differing_runs(new, old.as_deref().unwrap_or_default()) {
                self.difference.replaced += run.len() as u64;
                self.write(offset + run.start as u64, &new[run])?;
            }
        }
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> anyhow::Result<()> {
        if self.is_dry { Ok(()) } else { self.device.write(offset, bytes) }
    }
}

/// The runs of blocks of `new` that `old` lacks or has otherwise.
fn differing_runs(new: &[u8], old: &[u8]) -> Vec<Range<usize>> {
    let mut runs = Vec::<Range<usize>>::new();
    for (at, block) in (0..).step_by(BLOCK_SIZE).zip(new.chunks(BLOCK_SIZE)) {
        let range = at..at + block.len();
        match runs.last_mut() {
            _ if old.get(range.clone()) == Some(block) => {}
            Some(last) if last.end == at => last.end = range.end,
            _ => runs.push(range),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_that_differ_or_cannot_be_read_are_written() {
        let blocks = |values: &[u8]| values.iter().flat_map(|value| [*value; BLOCK_SIZE]).collect::<Vec<u8>>();
        let new = blocks(&[1, 2, 3, 4, 5]);
        let runs = |old: &[u8]| -> Vec<_> {
            differing_runs(&new, old).into_iter().map(|run| (run.start / BLOCK_SIZE, run.end / BLOCK_SIZE)).collect()
        };
        assert_eq!(runs(&new), []);
        assert_eq!(runs(&blocks(&[9, 9, 3, 4, 9])), [(0, 2), (4, 5)]);
        assert_eq!(runs(&[]), [(0, 5)]);
    }
}
