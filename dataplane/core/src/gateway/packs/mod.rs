//! Reading packs, of the volume and of its ancestors.
//!
//! A pack never changes, so its fragments are read without epoch or fence, and its index can be cached. Only where its
//! fragments are changes. A caller whose read fails must find out whether the pack is still the chunk's, and still in
//! the same place, before it reports a block as lost.

mod cache;
mod fragments;
mod parity;
mod read;
mod restore;
mod scrub;

pub use scrub::Flaw;

use super::chunk::Pack;
use super::cluster::Cluster;
use super::peers::Peers;
use super::volume::Volume;
use crate::pack::Decoder;
use crate::ports::Runtime;
use cache::Indexes;
use levee_proto::{DiskId, VolumeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A pack, and whose it is.
#[derive(Clone, Copy)]
pub struct PackOf<'a> {
    pub volume: VolumeId,
    pub pack: &'a Pack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// Too few fragments have responded, or the gateway has stopped.
    Unavailable,
    /// Some fragments have responded that they cannot return the blocks. With those on dead disks, they are too many.
    Lost,
}

pub struct Packs<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    indexes: RefCell<Indexes>,
    decoder: RefCell<Decoder>,
    /// Disks that have failed or were late, and until when they are read last.
    shunned: RefCell<BTreeMap<DiskId, Duration>>,
}

impl<R: Runtime, C: Cluster> Packs<R, C> {
    pub fn new(volume: Rc<Volume<R>>, peers: Rc<Peers<R, C>>) -> Rc<Packs<R, C>> {
        let (indexes, decoder, shunned) = Default::default();
        Rc::new(Packs { volume, peers, indexes, decoder, shunned })
    }

    pub fn own<'a>(&self, pack: &'a Pack) -> PackOf<'a> {
        PackOf { volume: self.volume.id(), pack }
    }
}
