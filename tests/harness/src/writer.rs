//! A guest that writes as fast as it can, outlives its daemon, and notes when its slow requests were in flight.

use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Shape, Tag};

use crate::connect::connect_within;
use crate::load::Stop;
use crate::rng::Rng;

/// Requests that take longer are noted.
const SLOW: Duration = Duration::from_millis(50);
/// How long the daemon may be away at the start, and the last requests may take at the end.
const PATIENCE: Duration = Duration::from_secs(60);
const TICK: Duration = Duration::from_millis(50);

pub struct Writer {
    socket: PathBuf,
    block: usize,
    depth: usize,
    is_random: bool,
}

#[derive(Default)]
pub struct Written {
    pub bytes: u64,
    /// From submission to completion.
    pub slow: Vec<Range<Instant>>,
}

impl Writer {
    /// Sequential writes of 1 MiB at depth 4.
    pub fn stream(socket: PathBuf) -> Writer {
        Writer { socket, block: 1 << 20, depth: 4, is_random: false }
    }

    /// Random writes of 4 KiB at depth 8.
    pub fn random(socket: PathBuf) -> Writer {
        Writer { socket, block: 4 << 10, depth: 8, is_random: true }
    }

    /// Writes while `work` runs. An error of the work comes before one of the writer.
    pub fn beside<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Written)> {
        let stop = Stop::default();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| self.run(&stop));
            let worked = work();
            stop.tell();
            let written = writer.join().unwrap_or_else(|_| bail!("its thread panicked"));
            Ok((worked?, written.with_context(|| format!("writing to {}", self.socket.display()))?))
        })
    }

    fn run(&self, stop: &Stop) -> Result<Written> {
        let options = FrontEndOptions { socket: self.socket.clone(), queues: 1, max_data: self.block };
        let mut front = connect_within(&options, PATIENCE)?;
        let (mut rng, blocks) = (Rng::new(1), front.config().capacity / self.block as u64);
        let data: Vec<u8> = (0..self.block / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
        let (mut in_flight, mut written, mut next) = (HashMap::new(), Written::default(), 0);
        while !stop.is_told() {
            while in_flight.len() < self.depth {
                let tag = front.free_slot(0).context("no slot is free")?;
                next = if self.is_random { rng.below(blocks) } else { (next + 1) % blocks };
                front.put_data(tag, 0, &data);
                let write = Operation::Write { offset: next * self.block as u64, len: self.block };
                front.submit(tag, write, Shape::default());
                in_flight.insert(tag, Instant::now());
            }
            self.complete(&mut front, &mut in_flight, &mut written)?;
        }
        let deadline = Instant::now() + PATIENCE;
        while !in_flight.is_empty() {
            ensure!(Instant::now() < deadline, "the last writes took more than {} s", PATIENCE.as_secs());
            self.complete(&mut front, &mut in_flight, &mut written)?;
        }
        Ok(written)
    }

    fn complete(&self, front: &mut FrontEnd, in_flight: &mut HashMap<Tag, Instant>, all: &mut Written) -> Result<()> {
        let mut done = Vec::new();
        front.kick();
        front.poll(TICK, &mut done)?;
        let now = Instant::now();
        for completion in done {
            ensure!(completion.status == 0, "a write failed with status {}", completion.status);
            let submitted = in_flight.remove(&completion.tag).context("a write was completed twice")?;
            all.bytes += self.block as u64;
            all.slow.extend((now - submitted > SLOW).then_some(submitted..now));
        }
        Ok(())
    }
}
