//! The ancestors of a clone: what it has not written itself is read from their replicas. What a volume that is being
//! restored does not hold yet comes from its backup in the same way.
//!
//! Each ancestor is a snapshot, and what a snapshot shows never changes. So it is read without epoch or fence, from
//! whichever sealed replica answers, and what is learned about which blocks an ancestor has stays true. Only where its
//! replicas are changes: the node's intent says so, and when none of those known responds, the meta server is asked.

mod ask;
mod backup;
mod fast_path;
mod found;
mod gather;
mod layers;
mod packed;
mod pending;
mod read;
mod relocated;
mod remembered;
mod replicas;
mod scatter;

pub use ask::LOST;
pub use backup::{Backup, FOR_GUESTS, IN_BACKGROUND, PIECE, Priority};
pub use found::{Found, zeros};
pub use layers::check_ancestors;

use super::cluster::Cluster;
use super::exclusive::Exclusive;
use super::packs::Packs;
use super::peers::Peers;
use super::volume::Volume;
use crate::ports::Runtime;
use crate::shared::SharedBlocks;
use layers::{Layer, check_complete, layers};
use levee_proto::api::{ParentInfo, Relocated, is_point_reader};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// The meta server is asked no more often than this whether there are more replicas, only because some are slow.
const LOOK_PAUSE: Duration = Duration::from_secs(30);

/// The snapshots that a volume grew from.
pub struct Ancestors<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    packs: Rc<Packs<R, C>>,
    /// Nearest first.
    layers: RefCell<Rc<Vec<Layer>>>,
    /// What the volume is restored from; it has no other ancestors then.
    backup: RefCell<Option<Rc<Backup>>>,
    /// False for a replicator, which reads each block once, and would displace what clones read again.
    uses_cache: bool,
    /// Asking the meta server where they are.
    asking: Exclusive,
    /// When it was asked last.
    asked: Cell<Duration>,
    pending: pending::Pending,
    relocated: RefCell<Option<Arc<Relocated>>>,
    /// A relocation was missed, and the maps are being fetched.
    is_outdated: Cell<bool>,
}

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    pub fn new(volume: Rc<Volume<R>>, peers: Rc<Peers<R, C>>, packs: Rc<Packs<R, C>>) -> Rc<Ancestors<R, C>> {
        let layers = layers(volume.opened.parent.as_ref(), volume.id(), &[]);
        let layers = RefCell::new(Rc::new(layers));
        let backup = RefCell::new(volume.opened.restore.as_deref().map(Backup::new));
        let (asking, asked, pending, relocated, is_outdated) = Default::default();
        let uses_cache = !is_point_reader(volume.name());
        Rc::new(Ancestors {
            volume,
            peers,
            packs,
            layers,
            backup,
            uses_cache,
            asking,
            asked,
            pending,
            relocated,
            is_outdated,
        })
    }

    #[inline]
    fn cache(&self) -> Option<&SharedBlocks> {
        self.peers.cluster.shared().filter(|_| self.uses_cache)
    }

    /// Whether the volume has none, and no backup: it holds all that it shows.
    pub fn is_empty(&self) -> bool {
        self.layers.borrow().is_empty() && self.backup.borrow().is_none()
    }

    pub fn layers(&self) -> Rc<Vec<Layer>> {
        self.layers.borrow().clone()
    }

    /// The volume needs them no more.
    pub fn forget(&self) {
        self.layers.replace(Rc::default());
        self.backup.replace(None);
    }

    /// Whether any of them may have something in a chunk.
    pub fn have(&self, index: u32) -> bool {
        self.layers.borrow().iter().any(|layer| layer.chunk(index).is_some()) || index < self.backup_chunks()
    }

    /// Whether a backup may have something in a chunk that no copy holds yet.
    pub fn is_restoring(&self, index: u32) -> bool {
        let lacks = |layer: &Layer| layer.is_restoring() && layer.chunk(index).is_some();
        self.layers.borrow().iter().any(lacks) || index < self.backup_chunks()
    }

    /// The chunks in which any of the snapshots may have something.
    pub fn indexes(&self) -> BTreeSet<u32> {
        self.layers.borrow().iter().flat_map(Layer::indexes).collect()
    }

    /// The backup that the volume is restored from.
    pub fn backup(&self) -> Option<Rc<Backup>> {
        self.backup.borrow().clone()
    }

    /// In how many chunks, from the first on, the backup may have something.
    fn backup_chunks(&self) -> u32 {
        let geometry = self.volume.opened.geometry;
        self.backup.borrow().as_ref().map_or(0, |backup| geometry.chunk_count(backup.source.size))
    }

    /// Replicas are slow: there may be more of them by now.
    fn look_for_more(self: &Rc<Self>) {
        if self.volume.rt.now().saturating_sub(self.asked.get()) >= LOOK_PAUSE {
            self.look_soon();
        }
    }

    /// Asks the meta server in the background.
    fn look_soon(self: &Rc<Self>) {
        let this = self.clone();
        self.volume.rt.spawn(async move { _ = this.look_for_replicas().await });
    }

    /// Asks the meta server where the ancestors' replicas are, unless that is going on. Returns whether it responded.
    async fn look_for_replicas(&self) -> bool {
        let Some(_asking) = self.asking.try_begin() else { return false };
        self.asked.set(self.volume.rt.now());
        let parent = self.peers.find_ancestors().await;
        let Ok(parent) = parent else { return false };
        if let Some(parent) = parent {
            self.follow(parent);
        }
        true
    }

    /// Takes over the ancestors' current replicas.
    fn follow(&self, parent: ParentInfo) {
        let (volume, known) = (self.volume.name(), self.layers());
        if let Err(why) = check_complete(Some(&parent)) {
            return warn!(%volume, "{why}: not followed");
        }
        let found = layers(Some(&parent), self.volume.id(), &known);
        let is_same = |(a, b): (&Layer, &Layer)| a.volume == b.volume && a.view == b.view;
        if found.len() == known.len() && found.iter().zip(known.iter()).all(is_same) {
            self.layers.replace(Rc::new(found));
            self.relocate_again();
        } else if !known.is_empty() {
            warn!(%volume, "the meta server names other ancestors than at the open: not followed");
        }
    }
}
