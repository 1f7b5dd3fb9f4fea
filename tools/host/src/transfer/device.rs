//! A served volume with many requests in flight.

use crate::limits::{SPACE_RETRY, STALL_NOTICE, TRANSFER_PIECE, TRANSFER_TICK};
use crate::progress::Update;
use crate::transfer::Job;
use crate::transfer::space::{self, Allowance, Grants, Paused};
use anyhow::{Context, ensure};
use levee_frontend::limits::SLOTS_PER_QUEUE;
use levee_frontend::{Completion, FrontEnd, FrontEndOptions, Operation, Shape, Tag};
use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// A connection to a volume's socket, which is held until a transfer takes it.
pub struct Socket(Cell<Option<(FrontEnd, Allowance)>>);

impl Socket {
    /// Writes wait unless the grants are served.
    pub async fn connect(socket: PathBuf) -> anyhow::Result<(Socket, Grants)> {
        let options = FrontEndOptions { socket, queues: 1, max_data: TRANSFER_PIECE };
        let (sender, connected) = oneshot::channel();
        // Not a thread of the runtime, which would wait for it at exit.
        std::thread::Builder::new().spawn(move || drop(sender.send(FrontEnd::connect(options))))?;
        let front = connected.await?.context("the volume's socket cannot be used")?;
        let (allowance, grants) = space::pair();
        Ok((Socket(Cell::new(Some((front, allowance)))), grants))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the volume refused a request at byte {offset} (status {status})")]
pub struct Refused {
    offset: u64,
    status: u8,
}

pub struct Device {
    front: FrontEnd,
    /// What each slot was last used for, bytes from the disk's start.
    offsets: [u64; SLOTS_PER_QUEUE],
    in_flight: usize,
    job: Job,
    /// When something was answered last, or the device ceased to be idle.
    answered: Instant,
    /// Requests fail if none is completed for this long.
    pub stall_timeout: Duration,
    allowance: Allowance,
    /// A write fails with [`Paused`] if it gets no space for this long.
    pub pause_timeout: Duration,
}

impl Device {
    pub fn new(socket: &Socket, job: &Job) -> anyhow::Result<Device> {
        let (front, allowance) = socket.0.take().context("the volume's connection was used already")?;
        let (offsets, job, answered) = ([0; SLOTS_PER_QUEUE], job.clone(), Instant::now());
        let (stall_timeout, pause_timeout) = (Duration::MAX, Duration::MAX);
        Ok(Device { front, offsets, in_flight: 0, job, answered, stall_timeout, allowance, pause_timeout })
    }

    /// Makes the loss of the daemon an error, so that no request reaches a later attachment.
    pub fn forbid_reconnects(&mut self) {
        self.front.forbid_reconnects();
    }

    /// Bytes.
    pub fn capacity(&self) -> u64 {
        self.front.config().capacity
    }

    pub fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    /// A slot for one more request, if there is one.
    pub(super) fn free_slot(&self) -> Option<Tag> {
        self.front.free_slot(0)
    }

    fn wait_for_slot(&mut self) -> anyhow::Result<Tag> {
        loop {
            if let Some(tag) = self.free_slot() {
                return Ok(tag);
            }
            self.turn()?;
        }
    }

    fn submit(&mut self, tag: Tag, offset: u64, operation: Operation) {
        if self.is_idle() {
            self.answered = Instant::now();
        }
        self.offsets[tag.slot] = offset;
        self.in_flight += 1;
        self.front.submit(tag, operation, Shape::default());
    }

    pub(super) fn check_cancelled(&self) -> anyhow::Result<()> {
        self.job.check()
    }

    pub fn wait_until_idle(&mut self) -> anyhow::Result<()> {
        while !self.is_idle() {
            self.turn()?;
        }
        Ok(())
    }

    fn wait_for_space(&mut self, bytes: u64) -> anyhow::Result<()> {
        let (begun, mut has_warned) = (Instant::now(), false);
        while !self.allowance.take(bytes) {
            self.front.kick();
            // Near the limit, writes that outlast their grant would be counted nowhere.
            if self.allowance.is_short {
                self.wait_until_idle()?;
            }
            if self.allowance.renew(bytes, &self.job)? {
                continue;
            }
            ensure!(begun.elapsed() < self.pause_timeout, Paused);
            if begun.elapsed() >= STALL_NOTICE && !std::mem::replace(&mut has_warned, true) {
                let text = format!("paused until the meta servers grant space; usually {Paused}");
                self.job.progress.report(Update::Warning(text));
            }
            std::thread::sleep(SPACE_RETRY);
        }
        Ok(())
    }

    /// Begins to write a range of any length.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> anyhow::Result<()> {
        for (offset, piece) in (offset..).step_by(TRANSFER_PIECE).zip(bytes.chunks(TRANSFER_PIECE)) {
            self.wait_for_space(piece.len() as u64)?;
            let tag = self.wait_for_slot()?;
            self.front.put_data(tag, 0, piece);
            self.submit(tag, offset, Operation::Write { offset, len: piece.len() });
        }
        Ok(())
    }

    /// Begins to make a range of any length zero.
    pub fn zero(&mut self, mut offset: u64, end: u64) -> anyhow::Result<()> {
        let most = self.front.config().max_write_zeroes;
        ensure!(most > 0 || offset >= end, "the volume's daemon cannot write zeros");
        while offset < end {
            let len = (end - offset).min(most);
            let tag = self.wait_for_slot()?;
            self.submit(tag, offset, Operation::WriteZeroes { offset, len, unmap: true });
            offset += len;
        }
        Ok(())
    }

    /// Begins to read at most [`TRANSFER_PIECE`] bytes into a slot that is free.
    pub(super) fn read(&mut self, tag: Tag, offset: u64, len: usize) {
        self.submit(tag, offset, Operation::Read { offset, len });
    }

    /// The data of a read that is done.
    pub(super) fn data(&self, tag: Tag, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        self.front.take_data(tag, 0, &mut bytes);
        bytes
    }

    /// Reads ranges of at most [`TRANSFER_PIECE`] bytes each; `None` for those that the volume cannot read.
    pub(super) fn try_read(&mut self, ranges: &[(u64, usize)]) -> anyhow::Result<Vec<Option<Vec<u8>>>> {
        self.wait_until_idle()?;
        let (mut read, mut in_slot, mut next) = (vec![None; ranges.len()], [0; SLOTS_PER_QUEUE], 0);
        while next < ranges.len() || !self.is_idle() {
            while let Some(((offset, len), tag)) = ranges.get(next).zip(self.free_slot()) {
                self.read(tag, *offset, *len);
                (in_slot[tag.slot], next) = (next, next + 1);
            }
            for Completion { tag, status } in self.poll()? {
                let at = in_slot[tag.slot];
                read[at] = (status == 0).then(|| self.data(tag, ranges[at].1));
            }
        }
        Ok(read)
    }

    fn poll(&mut self) -> anyhow::Result<Vec<Completion>> {
        self.job.check()?;
        self.front.kick();
        let mut done: Vec<Completion> = Vec::new();
        self.front.poll(TRANSFER_TICK, &mut done)?;
        self.note_stall(!done.is_empty());
        self.in_flight -= done.len();
        let is_stalled = !self.is_idle() && self.answered.elapsed() >= self.stall_timeout;
        ensure!(!is_stalled, "its requests wait, as on a full cluster: see `levee doctor`");
        Ok(done)
    }

    /// Lets the daemon work, for a moment. What was done: slot, and where on the disk.
    pub fn turn(&mut self) -> anyhow::Result<Vec<(Tag, u64)>> {
        let done = self.poll()?.into_iter().map(|Completion { tag, status }| {
            let offset = self.offsets[tag.slot];
            ensure!(status == 0, Refused { offset, status });
            Ok((tag, offset))
        });
        done.collect()
    }

    /// A volume whose copies are away makes requests wait, and does not fail them: that has to be seen.
    fn note_stall(&mut self, answered: bool) {
        if answered {
            if self.answered.elapsed() >= STALL_NOTICE {
                self.job.progress.report(Update::Status(self.job.title.clone()));
            }
            self.answered = Instant::now();
        } else if self.in_flight > 0 && self.answered.elapsed() >= STALL_NOTICE {
            let seconds = self.answered.elapsed().as_secs();
            self.job.progress.report(Update::Status(format!("{}: no answer for {seconds} s, waiting", self.job.title)));
        }
    }

    /// Waits until everything is answered and durable, and disconnects.
    pub fn finish(mut self) -> anyhow::Result<()> {
        let tag = self.wait_for_slot()?;
        self.submit(tag, 0, Operation::Flush);
        self.wait_until_idle()?;
        self.front.close().context("the volume's device was not closed cleanly")
    }
}
