//! Opening a volume: every chunk is in doubt until a quorum of its members has answered our fence,
//! their state is reconciled, and a write quorum of them has adopted our epoch.
//!
//! A state may be decided several times while members come and go, but only one decision is ever
//! adopted: adoption begins when enough members hold the state durably. From then on the chunk
//! is out of doubt, and members that come later are brought up to date with those. (If one member adopted
//! alone, unnoticed, and the others decided without it, what they dropped would come back with it
//! at the next takeover.)

mod adopt;
mod agenda;
mod choose;
mod decide;
mod garbage;
mod make_room;
mod quorum;
mod reconcile;
mod salvage;

pub use decide::differences;
pub use garbage::FinalEntries;

use super::chunk::{Chunk, Mark};
use super::cluster::Cluster;
use super::io::{Reader, Writer};
use super::peers::{FirstFence, Peers};
use super::volume::{Stopped, Volume};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout, yield_now};
use agenda::Agenda;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tracing::info;

/// Before a chunk that could not be decided is tried again, and between two checks of the grace period.
const POLL: Duration = Duration::from_millis(50);
/// Chunks reconciled at a time.
const AT_A_TIME: usize = 16;
/// Limits of one round, at whose end its chunks are served. A request waits for the round that is under way.
const ROUND_CHUNKS: usize = 2048;
const ROUND_TIME: Duration = Duration::from_millis(20);
/// A fence that is silent for so many response timeouts no longer counts as part of the takeover.
const FENCE_TIMEOUTS: u32 = 5;

pub struct Takeover<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    reader: Rc<Reader<R, C>>,
    writer: Rc<Writer<R, C>>,
    began: Duration,
    /// Chunks are still to be examined for the first time, or since their disks were fenced.
    is_examining: Cell<bool>,
    /// A round has served chunks, and left more than the next one can take.
    is_under_way: Cell<bool>,
}

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    pub fn new(
        volume: Rc<Volume<R>>,
        peers: Rc<Peers<R, C>>,
        reader: Rc<Reader<R, C>>,
        writer: Rc<Writer<R, C>>,
    ) -> Rc<Takeover<R, C>> {
        let (is_examining, is_under_way) = Default::default();
        Rc::new(Takeover { began: volume.rt.now(), volume, peers, reader, writer, is_examining, is_under_way })
    }

    /// Takes all chunks over; returns when none is in doubt any more, or the gateway has stopped.
    pub async fn run(&self) {
        let (volume, mut agenda, mut has_decided) = (&self.volume, Agenda::default(), false);
        while volume.count(Mark::InDoubt) > 0 && !volume.is_stopped() {
            let changed = volume.changed.listen();
            self.update(&mut agenda);
            has_decided |= self.round(&mut agenda).await;
            self.is_examining.set(!agenda.to_examine.is_empty());
            if self.is_examining.get() {
                self.is_under_way
                    .update(|was| was || (has_decided && volume.count(Mark::InDoubt) as usize > ROUND_CHUNKS));
                yield_now().await;
            } else if !agenda.failed.is_empty() {
                if !std::mem::take(&mut has_decided) {
                    volume.rt.sleep(POLL).await;
                }
                agenda.to_examine = std::mem::take(&mut agenda.failed);
            } else if agenda.patience.in_general {
                timeout(&volume.rt, POLL, changed).await;
            } else {
                changed.await;
            }
        }
        self.is_examining.set(false);
        let took = volume.rt.now() - self.began;
        if !levee_proto::api::is_point_reader(volume.name()) {
            info!(volume = %volume.name(), epoch = %volume.epoch(), "out of doubt after {} ms", took.as_millis());
        }
        volume.changed.notify();
    }

    /// Reconciles some chunks and has their members adopt the result. Returns whether any has left doubt.
    async fn round(&self, agenda: &mut Agenda) -> bool {
        let (end, mut agreed) = (self.volume.rt.now() + ROUND_TIME, Vec::new());
        let requested = self.requested(agenda);
        let mut requested = requested.chunks(AT_A_TIME).map(<[Rc<Chunk>]>::to_vec);
        for step in 1.. {
            let chunks = requested.next().unwrap_or_else(|| self.examine(agenda, AT_A_TIME));
            for (chunk, holders) in chunks.iter().zip(join_all(chunks.iter().map(|c| self.reconcile(c))).await) {
                agenda.failed.set(chunk.index, holders.is_none());
                agreed.extend(holders.map(|holders| (chunk.clone(), holders)));
            }
            let is_over = step * AT_A_TIME >= ROUND_CHUNKS || self.volume.rt.now() >= end;
            if requested.len() == 0 && (is_over || agenda.to_examine.is_empty()) {
                break;
            }
        }
        let has_decided = !agreed.is_empty();
        if has_decided {
            self.adopt(agreed).await;
        }
        has_decided
    }

    /// See [`super::Gateway::ready`]. `may_go_on`: it is enough that a long takeover is under way, or waits for a
    /// disk that is being opened.
    pub async fn until_ready(&self, may_go_on: bool) -> Result<(), Stopped> {
        let volume = &self.volume;
        let grace = volume.rt.now() + volume.options.takeover_grace * 2;
        loop {
            let changed = volume.changed.listen();
            volume.check_stopped()?;
            if volume.count(Mark::Unserved) == 0 || (volume.rt.now() >= grace && self.are_all_blocked()) {
                volume.is_ready.set(true);
                return Ok(());
            }
            if may_go_on && (self.is_under_way.get() || self.peers.sessions().iter().any(|s| s.awaits_disk())) {
                return Ok(());
            }
            timeout(&volume.rt, Duration::from_millis(20), changed).await;
        }
    }

    /// Whether all chunks that are not served wait for absent members. A disk is not absent while it is being fenced.
    fn are_all_blocked(&self) -> bool {
        let (volume, silence) = (&self.volume, self.volume.options.answer_timeout * FENCE_TIMEOUTS);
        let is_fencing = self.peers.sessions().iter().any(|session| match session.first_fence.get() {
            FirstFence::AwaitsDisk => true,
            FirstFence::Running { heard_at } => volume.rt.now() < heard_at.max(self.began) + silence,
            _ => false,
        });
        !is_fencing
            && !self.is_examining.get()
            && volume.chunks.at(volume.census().marked(Mark::Unserved).iter()).all(|chunk| self.is_blocked(&chunk))
    }
}
