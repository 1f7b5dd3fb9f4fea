//! A light load whose pauses are measured. It only overwrites and reads blocks that exist, so it needs neither space
//! nor a meta server.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Shape, Tag};
use levee_harness::connect::connect_within;
use levee_harness::guest::BLOCK;
use levee_harness::rng::{Rng, mix};

/// One stripe, so that it has four chunks.
pub const AREA: u64 = 4 << 20;
/// The blocks that are used, and the distance between them.
const BLOCKS: u32 = 64;
const STRIDE: u32 = (AREA / BLOCK as u64) as u32 / BLOCKS;
const PAUSE: Duration = Duration::from_millis(10);

/// Completes one request at a time.
pub trait Device: Send + 'static {
    fn write(&mut self, block: u32, data: &[u8]) -> Result<()>;
    fn read(&mut self, block: u32) -> Result<Vec<u8>>;
}

struct Progress {
    last: Instant,
    longest_pause: Duration,
    is_stopped: bool,
}

/// Dropping it lets the load end by itself.
pub struct Probe {
    /// Of its volume.
    pub name: &'static str,
    progress: Arc<Mutex<Progress>>,
    thread: Mutex<Option<JoinHandle<Result<()>>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn content(block: u32, generation: u64) -> Vec<u8> {
    mix(generation << 32 | u64::from(block)).to_le_bytes().repeat(BLOCK / 8)
}

impl Probe {
    pub fn start(name: &'static str, mut device: impl Device) -> Result<Probe> {
        let filled = (0..BLOCKS).try_for_each(|block| device.write(block * STRIDE, &content(block, 0)));
        filled.with_context(|| format!("filling volume {name}"))?;
        let progress = Progress { last: Instant::now(), longest_pause: Duration::ZERO, is_stopped: false };
        let progress = Arc::new(Mutex::new(progress));
        let shared = progress.clone();
        let thread = Mutex::new(Some(std::thread::spawn(move || run(device, &shared))));
        Ok(Probe { name, progress, thread })
    }

    /// The longest pause since the last call. It waits for the end of one that lasts, and fails if the load has.
    pub fn take_pause(&self) -> Result<Duration> {
        let asked = Instant::now();
        while lock(&self.progress).last < asked {
            if lock(&self.thread).as_ref().is_none_or(JoinHandle::is_finished) {
                self.join()?;
                bail!("the load on volume {} has ended", self.name);
            }
            std::thread::sleep(PAUSE);
        }
        Ok(std::mem::take(&mut lock(&self.progress).longest_pause))
    }

    /// Ends the load, which reads all blocks once more.
    pub fn finish(&self) -> Result<()> {
        lock(&self.progress).is_stopped = true;
        self.join()
    }

    fn join(&self) -> Result<()> {
        let Some(thread) = lock(&self.thread).take() else { return Ok(()) };
        let outcome = thread.join().unwrap_or_else(|_| bail!("its thread panicked"));
        outcome.with_context(|| format!("load on volume {}", self.name))
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        lock(&self.progress).is_stopped = true;
    }
}

fn run(mut device: impl Device, progress: &Mutex<Progress>) -> Result<()> {
    let (mut rng, mut generations) = (Rng::new(1), [0; BLOCKS as usize]);
    while !lock(progress).is_stopped {
        let block = rng.below(BLOCKS.into()) as u32;
        let generation = &mut generations[block as usize];
        check(&mut device, block, *generation)?;
        *generation += 1;
        device.write(block * STRIDE, &content(block, *generation))?;
        {
            let (progress, now) = (&mut *lock(progress), Instant::now());
            progress.longest_pause = progress.longest_pause.max(now - std::mem::replace(&mut progress.last, now));
        }
        std::thread::sleep(PAUSE);
    }
    (0..).zip(generations).try_for_each(|(block, generation)| check(&mut device, block, generation))
}

fn check(device: &mut impl Device, block: u32, generation: u64) -> Result<()> {
    let is_right = device.read(block * STRIDE)? == content(block, generation);
    ensure!(is_right, "block {} does not hold its last write, number {generation}", block * STRIDE);
    Ok(())
}

/// A guest at a volume's socket, which outlives the daemon.
pub struct Socket {
    front: FrontEnd,
    limit: Duration,
}

impl Socket {
    pub fn connect(socket: &Path, limit: Duration) -> Result<Socket> {
        let options = FrontEndOptions { socket: socket.into(), queues: 1, max_data: BLOCK };
        Ok(Socket { front: connect_within(&options, limit)?, limit })
    }

    fn call(&mut self, operation: Operation, data: &[u8]) -> Result<Tag> {
        let (tag, begun, mut done) = (self.front.free_slot(0).context("no slot is free")?, Instant::now(), Vec::new());
        self.front.put_data(tag, 0, data);
        self.front.submit(tag, operation, Shape::default());
        while done.is_empty() {
            ensure!(begun.elapsed() < self.limit, "a request has not completed in {:?}", self.limit);
            self.front.kick();
            self.front.poll(PAUSE, &mut done)?;
        }
        ensure!(done[0].status == 0, "a request failed with status {}", done[0].status);
        Ok(tag)
    }
}

impl Device for Socket {
    fn write(&mut self, block: u32, data: &[u8]) -> Result<()> {
        self.call(Operation::Write { offset: u64::from(block) * BLOCK as u64, len: BLOCK }, data).map(drop)
    }

    fn read(&mut self, block: u32) -> Result<Vec<u8>> {
        let mut data = vec![0; BLOCK];
        let tag = self.call(Operation::Read { offset: u64::from(block) * BLOCK as u64, len: BLOCK }, &data)?;
        self.front.take_data(tag, 0, &mut data);
        Ok(data)
    }
}
