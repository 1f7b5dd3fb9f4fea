//! Turns commands into requests of the front end, splitting only those that are too long, and joins their results.
//!
//! Commands start in the order of their arrival.

use crate::batching::Step;
use crate::buffers;
use crate::data_area::DataArea;
use crate::job::{Job, Kind};
use crate::limits::{BLOCK, MAX_PAYLOAD, STALL};
use anyhow::Result;
use levee_frontend::limits::MAX_SLOTS;
use levee_frontend::{Completion, DeviceConfig, FrontEnd, Operation, STATUS_NO_SPACE};
use nix::errno::Errno;
use slab::Slab;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The daemon carries out a request in parts of this many bytes, counted from its start.
const DAEMON_PART: u64 = 128 << 10;

#[derive(Clone, Copy)]
struct Piece {
    /// Its key in `jobs`.
    job: usize,
    len: usize,
    /// Where its data is in the data area.
    data: Option<usize>,
}

pub struct Pump {
    /// Dropped first, so that the daemon is disconnected before unfinished jobs are reported as failed.
    pub front: FrontEnd,
    /// Jobs that have begun, with their numbers in the order of arrival.
    jobs: Slab<(u64, Job)>,
    arrivals: u64,
    /// The reads in flight.
    reads: usize,
    /// The job of which pieces are still to be started.
    current: Option<usize>,
    slots: Vec<Option<Piece>>,
    area: DataArea,
    completions: Vec<Completion>,
    /// When a request last ended, or none was in flight.
    progress: Instant,
}

impl Pump {
    pub fn new(front: FrontEnd) -> Pump {
        Pump {
            area: DataArea::new(front.data_area_len()),
            front,
            jobs: Slab::new(),
            arrivals: 0,
            reads: 0,
            current: None,
            slots: vec![None; MAX_SLOTS],
            completions: Vec::new(),
            progress: Instant::now(),
        }
    }

    pub fn is_stalled(&self) -> bool {
        !self.front.is_connected() || !self.jobs.is_empty() && self.progress.elapsed() >= STALL
    }

    /// Disconnects, and returns the unfinished jobs in their order, ready to start again.
    pub fn abandon(self) -> impl Iterator<Item = Job> {
        let mut jobs: Vec<_> = self.jobs.into_iter().map(|(_, numbered)| numbered).collect();
        jobs.sort_by_key(|(number, _)| *number);
        jobs.into_iter().map(|(_, mut job)| {
            (job.started, job.unconfirmed, job.error) = (Some(0), 0, None);
            job
        })
    }

    /// Starts what has room, sleeps until something happens, and answers what has ended.
    pub fn turn(&mut self, waiting: &mut VecDeque<Job>, timeout: Duration) -> Result<()> {
        self.start(waiting);
        self.front.poll(timeout, &mut self.completions)?;
        self.finish();
        Ok(())
    }

    /// The same without a system call that could block.
    pub fn step(&mut self, waiting: &mut VecDeque<Job>) -> Result<Step> {
        self.start(waiting);
        self.front.take_completions(&mut self.completions)?;
        let (ended, reads) = (self.completions.len(), self.reads);
        self.finish();
        Ok(Step { ended, in_flight: self.jobs.len(), reads })
    }

    fn start(&mut self, waiting: &mut VecDeque<Job>) {
        if self.jobs.is_empty() && !waiting.is_empty() {
            self.progress = Instant::now();
        }
        while self.start_piece(waiting).is_some() {}
        self.front.kick();
    }

    fn finish(&mut self) {
        if !self.completions.is_empty() {
            self.progress = Instant::now();
        }
        for Completion { tag, status } in self.completions.drain(..) {
            let Some(piece) = self.slots[tag.slot].take() else { continue };
            let (_, job) = &mut self.jobs[piece.job];
            job.unconfirmed -= 1;
            job.error = match status {
                0 => job.error,
                STATUS_NO_SPACE => Some(Errno::ENOSPC),
                _ => Some(Errno::EIO),
            };
            if let Some(data) = piece.data {
                // A read is never split.
                if job.command.kind == Kind::Read {
                    self.reads -= 1;
                    job.command.data = buffers::take(piece.len);
                    self.front.read_data_area(data, piece.len, &mut job.command.data);
                }
                self.area.free(data);
            }
            if job.started.is_none() && job.unconfirmed == 0 {
                if job.command.kind == Kind::Write {
                    buffers::recycle(std::mem::take(&mut job.command.data));
                }
                drop(self.jobs.remove(piece.job));
            }
        }
    }

    fn start_piece(&mut self, waiting: &mut VecDeque<Job>) -> Option<()> {
        let tag = self.front.free_slot(0)?;
        if self.current.is_none() {
            waiting.front().filter(|job| !job.is_barrier || self.jobs.is_empty())?;
            let job = waiting.pop_front()?;
            self.arrivals += 1;
            self.current = Some(self.jobs.insert((self.arrivals, job)));
        }
        let key = self.current?;
        let (_, job) = &mut self.jobs[key];
        let at = job.started?;
        let (kind, offset) = (job.command.kind, job.command.offset + at);
        let len = piece_len(kind, offset, job.command.len - at, &self.front.config());
        let has_data = matches!(kind, Kind::Read | Kind::Write | Kind::Fill);
        let data = if has_data { Some(self.area.allocate(len as usize)?) } else { None };
        let (piece, data) = (Piece { job: key, len: len as usize, data }, data.unwrap_or(0));
        let operation = match kind {
            Kind::Read => Operation::Read { offset, len: piece.len },
            Kind::Write => {
                self.front.write_data_area(data, &job.command.data[at as usize..][..piece.len]);
                Operation::Write { offset, len: piece.len }
            }
            Kind::Fill => {
                self.front.zero_data_area(data, piece.len);
                Operation::Write { offset, len: piece.len }
            }
            Kind::Discard => Operation::Discard { offset, len },
            Kind::Zero { unmap } => Operation::WriteZeroes { offset, len, unmap },
            Kind::Flush => Operation::Flush,
        };
        self.front.submit_at(tag, operation, data);
        self.slots[tag.slot] = Some(piece);
        self.reads += usize::from(kind == Kind::Read);
        job.unconfirmed += 1;
        job.started = Some(at + len).filter(|started| *started < job.command.len);
        self.current = job.started.map(|_| key);
        Some(())
    }
}

/// How much of the `rest` of a command goes into one request. No cut is inside a block, which could tear it.
fn piece_len(kind: Kind, offset: u64, rest: u64, config: &DeviceConfig) -> u64 {
    let most = match kind {
        Kind::Discard => config.max_discard,
        Kind::Zero { .. } => config.max_write_zeroes,
        Kind::Read | Kind::Write | Kind::Fill | Kind::Flush => MAX_PAYLOAD.into(),
    };
    let in_block = offset % u64::from(BLOCK);
    match kind {
        Kind::Write | Kind::Fill if in_block != 0 && rest > DAEMON_PART => u64::from(BLOCK) - in_block,
        _ if rest <= most => rest,
        _ => most - offset % most,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_split_only_if_it_is_too_long_or_would_be_torn() {
        const MIB: u64 = 1 << 20;
        let (max_discard, max_write_zeroes) = (1024 * MIB, 64 * MIB);
        let config = DeviceConfig { capacity: 0, queues: 1, max_discard, max_write_zeroes, discard_alignment: 4096 };
        for (kind, offset, len, first) in [
            (Kind::Read, 31 * MIB + 512, 32 * MIB, 32 * MIB),
            (Kind::Write, 31 * MIB, 32 * MIB, 32 * MIB),
            (Kind::Write, 512, DAEMON_PART, DAEMON_PART),
            (Kind::Write, 512, MIB, 3584),
            (Kind::Fill, MIB, 64 * MIB, 31 * MIB),
            (Kind::Zero { unmap: true }, 63 * MIB, 2 * MIB, 2 * MIB),
            (Kind::Discard, 512, 2048 * MIB, 1024 * MIB - 512),
        ] {
            assert_eq!(piece_len(kind, offset, len, &config), first, "{kind:?} of {len} at {offset}");
        }
    }
}
