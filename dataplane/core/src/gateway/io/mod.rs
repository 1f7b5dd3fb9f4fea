//! Reads and writes of guests.

mod allocate;
mod bad_blocks;
mod confirm_epoch;
mod confirm_reads;
mod copies;
mod fast_path;
mod for_clones;
mod full;
mod layered;
mod lost;
mod merge;
mod packed;
mod read;
mod rejoin;
mod retry;
mod submit;
mod unreadable;
mod write;
mod zero;

use super::chunk::{Chunk, WriteOp};
use super::clones::Ancestors;
use super::cluster::Cluster;
use super::exclusive::Exclusive;
use super::extents::{BLOCK, blocks_of, is_aligned, parts_of, trim_to};
use super::packs::Packs;
use super::peers::Peers;
use super::snapshots::Snapshots;
use super::volume::Volume;
use crate::ports::{Runtime, Spares};
use crate::sync::Event;
use confirm_epoch::Confirmations;
use confirm_reads::ReadConfirmer;
pub use full::NoSpace;
pub use lost::Retried;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Reads blocks, for guests and for upkeep, and notes what cannot be read.
pub struct Reader<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    packs: Rc<Packs<R, C>>,
    ancestors: Rc<Ancestors<R, C>>,
    confirmations: Rc<Confirmations<R, C>>,
    /// Present if the volume needs confirmed reads.
    confirmer: Option<Rc<ReadConfirmer<R, C>>>,
}

impl<R: Runtime, C: Cluster> Reader<R, C> {
    pub fn new(
        volume: Rc<Volume<R>>,
        peers: Rc<Peers<R, C>>,
        packs: Rc<Packs<R, C>>,
        ancestors: Rc<Ancestors<R, C>>,
    ) -> Rc<Reader<R, C>> {
        let confirmations = Confirmations::new(volume.clone(), peers.clone());
        let confirms = volume.opened.confirm_reads && !crate::mutant!("reads are not confirmed");
        let confirmer = confirms.then(|| ReadConfirmer::new(volume.clone(), peers.clone(), confirmations.clone()));
        Rc::new(Reader { volume, peers, packs, ancestors, confirmations, confirmer })
    }

    /// Whether something lies below the chunk, so that blocks without an entry are not zeros.
    #[inline]
    fn is_layered(&self, chunk: &Chunk) -> bool {
        chunk.pack.is_some() || !self.ancestors.is_empty()
    }
}

/// Orders writes, and sends them to all copies.
pub struct Writer<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    ancestors: Rc<Ancestors<R, C>>,
    reader: Rc<Reader<R, C>>,
    snapshots: Rc<Snapshots<R, C>>,
    /// Groups of chunks that are being allocated, by the first of each.
    allocating: RefCell<BTreeMap<u32, Event>>,
    spare_ops: Spares<WriteOp>,
    /// When a write last failed for lack of space.
    ran_out_at: Cell<Option<Duration>>,
    trial: Exclusive,
}

impl<R: Runtime, C: Cluster> Writer<R, C> {
    pub fn new(reader: Rc<Reader<R, C>>, snapshots: Rc<Snapshots<R, C>>) -> Rc<Writer<R, C>> {
        Rc::new(Writer {
            spare_ops: Spares::default(),
            ran_out_at: Cell::default(),
            trial: Exclusive::default(),
            volume: reader.volume.clone(),
            peers: reader.peers.clone(),
            ancestors: reader.ancestors.clone(),

            reader,
            snapshots,
            allocating: RefCell::default(),
        })
    }
}
