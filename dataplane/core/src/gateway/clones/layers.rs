//! The ancestors of a clone, and where their replicas are.

use crate::bitmap::BlockSet;
use crate::gateway::chunk::Pack;
use crate::gateway::volume::{Invalid, check_packs};
use crate::shared::Source;
use levee_buffer::List;
use levee_proto::api::{ChunkInfo, OpenedVolume, ParentInfo, RelocatedChunk, ReplicaPlace};
use levee_proto::units::BLOCK_SIZE;
use levee_proto::{ChunkId, ConfigNo, DiskId, NodeId, ReplicaId, Version, View, VolumeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// Most ancestors of a volume: clones of clones.
const MAX_ANCESTORS: usize = 32;
/// Most mirrors of one that are read.
const MAX_MIRRORS: usize = 16;

/// One ancestor.
pub struct Layer {
    pub volume: VolumeId,
    pub view: View,
    /// Bytes: beyond, it and all before it read as zeros.
    pub size: u64,
    /// By index.
    chunks: RefCell<BTreeMap<u32, Rc<SharedChunk>>>,
    /// While it is being restored: how many chunks it may have, and where all of them are read.
    whole: Option<(u32, Rc<SharedChunk>)>,
}

/// A chunk of an ancestor.
pub struct SharedChunk {
    pub id: ChunkId,
    age: Age,
    replicas: Vec<Rc<SharedReplica>>,
    /// Which of these is asked first.
    first: Cell<usize>,
    /// The blocks that the ancestor has; `None`: not known yet.
    pub presence: RefCell<Option<Arc<BlockSet>>>,
    /// Has the blocks of which the replicas have no entry.
    pub pack: Option<Pack>,
}

/// Larger for a later description of the same chunk: its config number, and the newest of its fragments.
type Age = (ConfigNo, Option<ReplicaId>);

fn age_of(chunk: &ChunkInfo) -> Age {
    (chunk.config, chunk.pack.iter().flat_map(|pack| &pack.fragments).map(|fragment| fragment.replica).max())
}

/// One that can be asked.
#[derive(PartialEq, Eq)]
pub struct SharedReplica {
    pub place: ReplicaPlace,
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub view: View,
    pub kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Of the ancestor itself.
    Own,
    /// Of a volume that holds the same, what further ancestors have included: what it has no entry of is zeros.
    Mirror,
    /// No replica, but the ancestor's gateway.
    Gateway,
}

/// A chain of ancestors as layers; what is known of their chunks stays known.
pub fn layers(parent: Option<&ParentInfo>, reader: VolumeId, known: &[Layer]) -> Vec<Layer> {
    let layer = |(i, p): (usize, &ParentInfo)| {
        let old = known.get(i).filter(|l| l.volume == p.volume && l.view == p.view);
        let chunk = |c: &ChunkInfo| {
            let before = old.and_then(|l| l.chunks.borrow().get(&c.index).cloned());
            (c.index, SharedChunk::new(c, replicas(p, c), reader, before.as_deref()))
        };
        let chunks = RefCell::new(p.chunks.iter().map(chunk).collect());
        Layer { volume: p.volume, view: p.view.clone(), size: p.size, chunks, whole: at_gateway(p) }
    };
    chain(parent).take(MAX_ANCESTORS).enumerate().map(layer).collect()
}

/// Where all of an ancestor is read that is being restored; nowhere as long as it has no gateway.
fn at_gateway(of: &ParentInfo) -> Option<(u32, Rc<SharedChunk>)> {
    let place = |node| ReplicaPlace { replica: ReplicaId(0), node, disk: DiskId(0) };
    let replica = |node| SharedReplica {
        place: place(node),
        volume: of.volume,
        chunk: ChunkId(0),
        view: of.view.clone(),
        kind: Kind::Gateway,
    };
    let gateway = of.restoring?.gateway;
    let replicas = gateway.map(|node| Rc::new(replica(node))).into_iter().collect();
    let (first, presence) = Default::default();
    let chunk = SharedChunk { id: ChunkId(0), age: (ConfigNo::FIRST, None), replicas, first, presence, pack: None };
    Some((of.geometry.chunk_count(of.size), Rc::new(chunk)))
}

/// Where a chunk of an ancestor can be read: its own replicas, and those of its mirrors.
fn replicas(of: &ParentInfo, chunk: &ChunkInfo) -> Vec<Rc<SharedReplica>> {
    let mut replicas = replicas_of(of.volume, &of.view, chunk, Kind::Own);
    for mirror in of.mirrors.iter().take(MAX_MIRRORS).filter(|m| m.view.is_valid()) {
        if let Ok(at) = mirror.chunks.binary_search_by_key(&chunk.index, |c| c.index) {
            replicas.extend(replicas_of(mirror.volume, &mirror.view, &mirror.chunks[at], Kind::Mirror));
        }
    }
    replicas
}

fn replicas_of(volume: VolumeId, view: &View, chunk: &ChunkInfo, kind: Kind) -> Vec<Rc<SharedReplica>> {
    let replica = |&place| Rc::new(SharedReplica { place, volume, chunk: chunk.chunk, view: view.clone(), kind });
    chunk.replicas.iter().map(replica).collect()
}

/// The ancestors in a description, the nearest first.
fn chain(parent: Option<&ParentInfo>) -> impl Iterator<Item = &ParentInfo> {
    std::iter::successors(parent, |p| p.parent.as_deref())
}

/// Whether the description of the ancestors is complete: what is missing would read as zeros.
pub fn check_complete(parent: Option<&ParentInfo>) -> Result<(), Invalid> {
    chain(parent).try_for_each(|p| check_packs(&p.chunks))?;
    let mut mirrored = chain(parent).flat_map(|p| &p.mirrors).flat_map(|mirror| &mirror.chunks);
    Invalid::unless(mirrored.all(|chunk| chunk.pack.is_none()), "a mirror has a pack")?;
    Invalid::unless(!chain(parent).any(|p| p.more), "an ancestor's map is not complete")
}

/// Whether a clone can read its ancestors, as the meta server described them.
pub fn check_ancestors(volume: &OpenedVolume) -> Result<(), Invalid> {
    let all = || chain(volume.parent.as_ref());
    Invalid::unless(all().count() <= MAX_ANCESTORS, "it has too many ancestors")?;
    Invalid::unless(all().all(|p| p.geometry == volume.geometry), "an ancestor has another geometry")?;
    Invalid::unless(all().all(|p| p.view.is_valid()), "an ancestor's view is unusable")?;
    check_complete(volume.parent.as_ref())
}

impl Layer {
    /// The chunk at this position; none: it has nothing there.
    pub fn chunk(&self, index: u32) -> Option<Rc<SharedChunk>> {
        match &self.whole {
            Some((count, chunk)) => (index < *count).then(|| chunk.clone()),
            None => self.chunks.borrow().get(&index).cloned(),
        }
    }

    /// Takes over a chunk's new places, unless later ones are known.
    pub fn relocate(&self, to: &RelocatedChunk, reader: VolumeId) {
        let chunks = &mut *self.chunks.borrow_mut();
        // The snapshot has nothing in a chunk that is newer than the map.
        let Some(known) = chunks.get(&to.index) else { return };
        match &to.now {
            Some(now) if now.index == to.index && (now.chunk, age_of(now)) > (known.id, known.age) => {
                crate::reached!("ancestor's chunk was relocated");
                let mut replicas = replicas_of(self.volume, &self.view, now, Kind::Own);
                replicas.extend(known.replicas.iter().filter(|replica| replica.kind == Kind::Mirror).cloned());
                chunks.insert(to.index, SharedChunk::new(now, replicas, reader, Some(known)));
            }
            None if known.id == to.before => drop(chunks.remove(&to.index)),
            _ => {}
        }
    }

    /// Where it may have anything.
    pub fn indexes(&self) -> Vec<u32> {
        let all = self.whole.as_ref().map_or(0, |(count, _)| *count);
        self.chunks.borrow().keys().copied().chain(0..all).collect()
    }

    /// Whether its copies do not hold everything.
    pub fn is_restoring(&self) -> bool {
        self.whole.is_some()
    }

    /// How what it shows of a chunk is remembered.
    pub fn source(&self, index: u32) -> Source {
        let version =
            if crate::mutant!("versions share what is remembered") { Version::FIRST } else { self.view.version };
        Source { volume: self.volume, version, index }
    }
}

impl SharedChunk {
    fn new(info: &ChunkInfo, replicas: Vec<Rc<SharedReplica>>, reader: VolumeId, before: Option<&Self>) -> Rc<Self> {
        let before = before.filter(|before| before.id == info.chunk);
        let presence = RefCell::new(before.and_then(|before| before.presence.borrow().clone()));
        // Clones of one parent begin with different copies of it.
        let first = Cell::new((reader.0 as usize).wrapping_add(info.chunk.0 as usize) % replicas.len().max(1));
        let pack = info.pack.as_deref().map(Pack::of_ancestor);
        Rc::new(SharedChunk { id: info.chunk, age: age_of(info), replicas, first, presence, pack })
    }

    /// Its replicas, in the order in which they are to be asked: one on the reader's node is near.
    pub fn in_order(&self, node: NodeId) -> List<Rc<SharedReplica>> {
        let mut all: List<_> = self.replicas.iter().cloned().collect();
        let first = self.first.get() % all.len().max(1);
        all.rotate_left(first);
        all.sort_by_key(|r| r.place.node != node);
        all
    }

    /// The first of [`SharedChunk::in_order`].
    pub fn preferred(&self, node: NodeId) -> Option<&Rc<SharedReplica>> {
        let (earlier, later) = self.replicas.split_at(self.first.get().checked_rem(self.replicas.len())?);
        later.iter().chain(earlier).find(|replica| replica.place.node == node).or(later.first())
    }

    /// Whether the view is older than the chunk's pack. The successor has no entry for it, and need not be sealed.
    pub fn is_only_packed(&self, view: &View) -> bool {
        self.pack.as_ref().is_some_and(|pack| view.version < pack.version)
    }

    /// The one that was to be asked first does not answer.
    pub fn prefer_next(&self) {
        self.first.set(self.first.get().wrapping_add(1));
    }
}

/// Blocks of a range of which an ancestor of this size has an end: those before it.
pub fn within(size: u64, at: u64, blocks: &Range<u32>) -> Range<u32> {
    let count = size.saturating_sub(at).div_ceil(BLOCK_SIZE as u64).min(blocks.len() as u64) as u32;
    blocks.start..blocks.start + count
}
