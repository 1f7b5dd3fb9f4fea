//! The volume as its gateway knows it: what all parts of the gateway share.

mod block_order;
mod census;
mod check;
mod ciphers;
mod failure;
mod health;
mod load;
mod pace;
mod suspects;
mod versions;

pub use super::chunk::Trace;
pub use census::SLICE;
pub use check::{Invalid, check_chunks, check_copies, check_packs, check_size};
pub use ciphers::ChunkCipher;
pub use failure::{Failure, Unread};
pub use health::Health;
pub use versions::{Versions, check_versions, has_deletions, live_views};

use super::chunk::{Chunk, ChunkTable, Durability, Leaving, Positions, Stage};
use crate::ports::Runtime;
use crate::sync::{Event, Listener, timeout};
use check::quorum_of;
use ciphers::Ciphers;
use levee_proto::api::{ChunkInfo, OpenedVolume, is_pair};
use levee_proto::units::Extent;
use levee_proto::wire::MAX_SUMMARIES;
use levee_proto::{Epoch, NodeId, Seq, VolumeId};
use pace::Pace;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use suspects::Suspects;
use tracing::info;

/// The gateway has stopped; why, for a person. The request stays unanswered: the next gateway replays it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stopped(pub String);

/// Times that a deployment may want to change.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// A daemon that leaves a request unanswered for so long is left behind and caught up later.
    pub answer_timeout: Duration,
    /// Bytes of writes in flight to one disk that works at a normal rate; further writes wait.
    pub write_window: u64,
    /// After so many writes to one chunk the gateway stops, to be opened again with a new epoch and new seqs.
    pub writes_per_chunk: u64,
    /// In about this time every block of every copy is read back once; none: never.
    pub scrub_period: Option<Duration>,
    /// The first scrub is made without pauses, unless the meta servers give orders: nobody uses the volume.
    pub scrub_at_once: bool,
    /// Between two looks at whether commit points may be told.
    pub commit_period: Duration,
    /// At an open, how long to wait for the copies beyond a quorum before going on without them.
    pub takeover_grace: Duration,
    /// Replicas of which a fenced disk tells in one message.
    pub replicas_per_page: u32,
    /// A chunk with fewer blocks of data is not packed.
    pub min_pack_blocks: u32,
    /// Reads of packs are counted in windows of this length.
    pub heat_window: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            answer_timeout: Duration::from_secs(1),
            write_window: 8 << 20,
            writes_per_chunk: Seq::MAX_COUNTER - 1,
            scrub_period: Some(Duration::from_secs(7 * 24 * 3600)),
            scrub_at_once: false,
            commit_period: Duration::from_secs(2),
            takeover_grace: Duration::from_millis(300),
            replicas_per_page: MAX_SUMMARIES as u32,
            min_pack_blocks: 1024,
            heat_window: Duration::from_secs(10),
        }
    }
}

/// Counted since the volume was opened.
#[derive(Default)]
pub struct Counters {
    pub copied_bytes: Cell<u64>,
    pub hedged_reads: Cell<u64>,
    pub evictions: Cell<u64>,
    pub scrubbed_blocks: Cell<u64>,
    pub scrub_passes: Cell<u64>,
    /// The index at which the current pass continues.
    pub scrub_next: Cell<u32>,
    pub bad_blocks: Cell<u64>,
    /// Writes that wait for space right now.
    pub without_space: Cell<u64>,
    /// Allocations that wait for room right now.
    pub without_chunks: Cell<u64>,
    pub committed_packs: Cell<u64>,
    pub degraded_reads: Cell<u64>,
    /// Packs that are kept on SSDs right now.
    pub hot_packs: Cell<u32>,
    /// Why some chunk cannot be packed, or some fragment not be rebuilt.
    pub pack_problem: RefCell<Option<String>>,
}

/// Adds to a counter.
pub fn count(counter: &Cell<u64>, n: u64) {
    counter.set(counter.get() + n);
}

pub struct Volume<R: Runtime> {
    pub rt: R,
    /// The node we run on: its copies are read first.
    pub node: NodeId,
    /// As the meta server described it when it was opened, but without its chunks.
    pub opened: OpenedVolume,
    pub options: Options,
    pub chunks: ChunkTable,
    pub versions: Versions,
    pub ciphers: Ciphers,
    /// Replicas that are to be put elsewhere.
    pub leaving: RefCell<Leaving>,
    /// Chunks in doubt that somebody waits for.
    pub requested: RefCell<Positions>,
    pub suspects: Suspects,
    /// Every chunk with a quorum has been served.
    pub is_ready: Cell<bool>,
    pub pace: Pace<R>,
    pub counters: Counters,
    /// When the load of chunks was last sampled.
    sampled_at: Cell<Duration>,
    /// Bytes; grows while the volume is served.
    size: Cell<u64>,
    stopped: RefCell<Option<Stopped>>,
    ended: Event,
    /// A session with a disk came or went, a chunk changed its stage, the versions moved, or the gateway stopped.
    pub changed: Event,
}

impl<R: Runtime> Volume<R> {
    pub fn new(rt: R, node: NodeId, mut opened: OpenedVolume, options: Options) -> Volume<R> {
        let chunks = std::mem::take(&mut opened.chunks);
        let volume = Volume {
            chunks: ChunkTable::default(),
            versions: Versions::new(&opened),
            ciphers: Ciphers::new(&opened),
            leaving: RefCell::default(),
            requested: RefCell::default(),
            suspects: Suspects::default(),
            is_ready: Cell::new(false),
            pace: Pace::new(rt.clone()),
            counters: Counters::default(),
            sampled_at: Cell::new(rt.now()),
            size: Cell::new(opened.size),
            stopped: RefCell::new(None),
            ended: Event::new(),
            changed: Event::new(),
            rt,
            node,
            opened,
            options,
        };
        for info in chunks {
            volume.add_chunk(&info, false).note_retired(&info, false);
        }
        let orders = volume.opened.versions.scrub.as_deref();
        volume.suspects.follow(orders, &volume.chunks);
        volume.counters.scrub_next.set(orders.map_or(0, |orders| orders.next));
        volume
    }

    pub fn id(&self) -> VolumeId {
        self.opened.id
    }

    pub fn name(&self) -> &str {
        &self.opened.name
    }

    pub fn epoch(&self) -> Epoch {
        self.opened.epoch
    }

    /// The members that each chunk should have. It can change at any time, so no quorum may be derived from it.
    pub fn copies(&self) -> u8 {
        self.versions.told().copies.unwrap_or(self.opened.copies)
    }

    /// None while the meta servers record no quorums.
    pub fn durability(&self) -> Option<Durability> {
        let min_copies = self.versions.told().min_copies?;
        Some(Durability { min_copies, is_pair: is_pair(self.copies()) })
    }

    /// Whether it has two copies, and goes on with one.
    pub fn is_pair(&self) -> bool {
        self.durability().is_some_and(|durability| durability.is_pair)
    }

    /// Takes in a chunk as the meta server describes it. `is_new`: it was just allocated.
    pub fn add_chunk(&self, info: &ChunkInfo, is_new: bool) -> Rc<Chunk> {
        self.chunks.add(info, quorum_of(&self.opened, info), is_new, self.versions.head())
    }

    /// Bytes.
    pub fn size(&self) -> u64 {
        self.size.get()
    }

    /// See [`super::Gateway::grow`].
    pub fn grow(&self, size: u64) -> Result<bool, Invalid> {
        check_size(size)?;
        let before = self.size.get();
        if size > before {
            info!(volume = %self.name(), "grows from {before} to {size} bytes");
            self.size.set(size);
        }
        Ok(size > before)
    }

    /// The parts of a range of bytes that lie in one stripe unit each.
    ///
    /// # Panics
    /// If the range reaches beyond the volume.
    pub fn extents(&self, offset: u64, len: u64) -> impl Iterator<Item = Extent> + use<R> {
        assert!(offset.checked_add(len).is_some_and(|end| end <= self.size()), "request beyond the volume's end");
        self.opened.geometry.extents(offset, len)
    }

    /// Nothing is written to a snapshot. Those who serve guests have refused it before; what comes here is left
    /// unanswered.
    pub fn check_writable(&self) -> Result<(), Stopped> {
        if self.opened.read_only && !crate::mutant!("a snapshot is written to") {
            return Err(Stopped(format!("{} is read-only", self.name())));
        }
        self.check_keys()?;
        self.check_stopped()
    }

    /// Without its keys, an encrypted volume would return ciphertext and store plaintext.
    pub fn check_keys(&self) -> Result<(), Stopped> {
        if self.ciphers.is_locked {
            return Err(Stopped(format!("{} was opened without its keys", self.name())));
        }
        Ok(())
    }

    pub fn check_stopped(&self) -> Result<(), Stopped> {
        match &*self.stopped.borrow() {
            Some(s) => Err(s.clone()),
            None => Ok(()),
        }
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.borrow().is_some()
    }

    /// Why the gateway stopped, if it did.
    pub fn stopped(&self) -> Option<Stopped> {
        self.stopped.borrow().clone()
    }

    /// The gateway stops. Returns whether it had not stopped before.
    pub fn end(&self, why: &str) -> bool {
        if self.is_stopped() {
            return false;
        }
        if !levee_proto::api::is_point_reader(self.name()) {
            info!(volume = %self.name(), epoch = %self.epoch(), "gateway stops: {why}");
        }
        self.stopped.replace(Some(Stopped(why.to_string())));
        true
    }

    /// Wakes everybody who waits for something that will not happen any more.
    pub fn wake_all(&self) {
        self.ended.notify();
        self.changed.notify();
    }

    /// Completes when the gateway stops, if it has not yet.
    pub fn ended(&self) -> Listener {
        self.ended.listen()
    }

    /// Sleeps, at most until the gateway stops.
    pub async fn pause(&self, time: Duration) {
        let ended = self.ended.listen();
        if !self.is_stopped() {
            timeout(&self.rt, time, ended).await;
        }
    }

    /// Waits until the chunk that is at this position now is served. It may be another one than at the last call: a
    /// chunk that has ended may have been packed.
    pub async fn served_chunk(&self, index: u32) -> Result<Option<Rc<Chunk>>, Stopped> {
        while let Some(chunk) = self.chunks.get(index) {
            self.until_served(&chunk).await?;
            if chunk.is_served() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    /// Waits until the chunk is served, or was given back.
    pub async fn until_served(&self, chunk: &Chunk) -> Result<(), Stopped> {
        if chunk.stage() == Stage::InDoubt {
            self.requested.borrow_mut().insert(chunk.index);
        }
        loop {
            let changed = chunk.changed.listen();
            self.check_stopped()?;
            if chunk.is_served() || chunk.is_freed() {
                return Ok(());
            }
            changed.await;
        }
    }
}
