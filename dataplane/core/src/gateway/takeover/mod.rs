//! Opening a volume: every chunk is in doubt until a quorum of its members has answered our fence,
//! their state is reconciled, and `min_copies` of them have adopted our epoch.
//!
//! A state may be decided several times while members come and go, but only one decision is ever
//! adopted: adoption begins when `min_copies` members hold the state durably. From then on the chunk
//! is out of doubt, and members that come later are brought up to date with those. (If one member adopted
//! alone, unnoticed, and the others decided without it, what they dropped would come back with it
//! at the next takeover.)

mod adopt;
mod decide;
mod garbage;
mod make_room;
mod quorum;
mod reconcile;
mod salvage;

pub use decide::differences;
pub use garbage::FinalEntries;

use super::chunk::Stage;
use super::cluster::Cluster;
use super::io::{Reader, Writer};
use super::peers::Peers;
use super::volume::Volume;
use crate::ports::Runtime;
use crate::sync::timeout;
use std::rc::Rc;
use std::time::Duration;
use tracing::info;

/// How often a chunk without a quorum is looked at, unless something changes earlier.
const POLL: Duration = Duration::from_millis(50);
/// Chunks reconciled at a time.
const AT_A_TIME: usize = 16;

pub struct Takeover<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    reader: Rc<Reader<R, C>>,
    writer: Rc<Writer<R, C>>,
}

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    pub fn new(
        volume: Rc<Volume<R>>,
        peers: Rc<Peers<R, C>>,
        reader: Rc<Reader<R, C>>,
        writer: Rc<Writer<R, C>>,
    ) -> Rc<Takeover<R, C>> {
        Rc::new(Takeover { volume, peers, reader, writer })
    }

    /// Takes all chunks over; returns when none is in doubt any more, or the gateway has stopped.
    pub async fn run(&self) {
        let volume = &self.volume;
        let begin = volume.rt.now();
        loop {
            let changed = volume.changed.listen();
            let mut ready = volume.chunks.all();
            ready.retain(|c| c.stage() == Stage::InDoubt);
            if ready.is_empty() || volume.is_stopped() {
                break;
            }
            let is_patient = volume.rt.now() < begin + volume.options.takeover_grace;
            ready.retain(|c| self.has_quorum(c) || self.is_salvageable(c));
            ready.retain(|c| !is_patient || self.answered(c).len() == c.copies());
            // A salvage lists every chunk. It must show progress meanwhile, or it is ended as stalled.
            let batch = if self.is_salvaging() { AT_A_TIME } else { usize::MAX };
            let mut decided = 0;
            for some in ready.chunks(batch) {
                decided += self.take_over(some).await;
            }
            if ready.is_empty() {
                timeout(&volume.rt, POLL, changed).await;
            } else if decided == 0 {
                volume.rt.sleep(POLL).await;
            }
        }
        let took = volume.rt.now() - begin;
        info!(volume = %volume.name(), epoch = %volume.epoch(), "out of doubt after {} ms", took.as_millis());
        volume.changed.notify();
    }
}
