//! A served volume with many requests in flight.

use crate::limits::{STALL_NOTICE, TRANSFER_PIECE, TRANSFER_TICK};
use crate::progress::Update;
use crate::transfer::Job;
use anyhow::{Context, ensure};
use levee_frontend::limits::SLOTS_PER_QUEUE;
use levee_frontend::{Completion, FrontEnd, FrontEndOptions, Operation, Shape, Tag};
use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// A connection to a volume's socket, which is held until a transfer takes it.
pub struct Socket(Cell<Option<FrontEnd>>);

impl Socket {
    pub async fn connect(socket: PathBuf) -> anyhow::Result<Socket> {
        let options = FrontEndOptions { socket, queues: 1, max_data: TRANSFER_PIECE };
        let (sender, connected) = oneshot::channel();
        // Not a thread of the runtime, which would wait for it at exit.
        std::thread::Builder::new().spawn(move || drop(sender.send(FrontEnd::connect(options))))?;
        let front = connected.await?.context("the volume's socket cannot be used")?;
        Ok(Socket(Cell::new(Some(front))))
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
}

impl Device {
    pub fn new(socket: &Socket, job: &Job) -> anyhow::Result<Device> {
        let front = socket.0.take().context("the volume's connection was used already")?;
        let (offsets, job, answered) = ([0; SLOTS_PER_QUEUE], job.clone(), Instant::now());
        Ok(Device { front, offsets, in_flight: 0, job, answered, stall_timeout: Duration::MAX })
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

    /// Begins to write a range of any length.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> anyhow::Result<()> {
        for (offset, piece) in (offset..).step_by(TRANSFER_PIECE).zip(bytes.chunks(TRANSFER_PIECE)) {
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

    /// Lets the daemon work, for a moment. What was done: slot, and where on the disk.
    pub fn turn(&mut self) -> anyhow::Result<Vec<(Tag, u64)>> {
        self.job.check()?;
        self.front.kick();
        let mut done: Vec<Completion> = Vec::new();
        self.front.poll(TRANSFER_TICK, &mut done)?;
        self.note_stall(!done.is_empty());
        self.in_flight -= done.len();
        let is_stalled = !self.is_idle() && self.answered.elapsed() >= self.stall_timeout;
        ensure!(!is_stalled, "its requests wait, as on a full cluster: see `levee doctor`");
        let done = done.into_iter().map(|Completion { tag, status }| {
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
        while !self.is_idle() {
            self.turn()?;
        }
        self.front.close().context("the volume's device was not closed cleanly")
    }
}
