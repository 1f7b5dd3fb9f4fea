//! The volume's chunks by position.

use super::Chunk;
use super::census::Census;
use super::changes::Changes;
use super::leaving::Leaving;
use super::locks::{Orders, RangeLocks};
use super::marks::{Context, Mark, Marks};
use super::positions::Positions;
use crate::probe;
use crate::sync::Event;
use levee_proto::api::{ChunkInfo, WriteQuorum};
use levee_proto::{DiskId, ReplicaId, Version};
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

const MAX_AUDITED: usize = 256;
/// So many chunks stay in the processor's cache under load.
const MAX_CACHED: usize = 64;

#[derive(Default)]
pub struct ChunkTable {
    /// `None`: not allocated, as far as we know.
    by_index: RefCell<Vec<Option<Rc<Chunk>>>>,
    changes: Rc<Changes>,
    census: RefCell<Census>,
    /// With which the census was taken.
    context: Cell<Option<Context>>,
    orders: Orders,
    /// The largest id of any member so far.
    pub last_replica: Cell<ReplicaId>,
    /// Allocated in this epoch; their replicas are yet to be created.
    new: RefCell<Vec<Rc<Chunk>>>,
    /// There are such chunks.
    pub allocated: Event,
    /// A chunk may hold no data any more.
    pub emptied: Event,
    /// The disks of the fragments that are being written.
    pub reserved: RefCell<Vec<DiskId>>,
    /// The disks of the retired replicas that damaged chunks need.
    pub consulted: RefCell<BTreeSet<DiskId>>,
}

impl ChunkTable {
    /// All allocated chunks, in the order of their positions.
    pub fn all(&self) -> Vec<Rc<Chunk>> {
        self.borrow().iter().flatten().cloned().collect()
    }

    /// The same without copying them. It must not be held while waiting.
    pub fn borrow(&self) -> Ref<'_, Vec<Option<Rc<Chunk>>>> {
        probe::add_steps(self.by_index.borrow().len());
        self.by_index.borrow()
    }

    /// The chunks at these positions.
    pub fn at(&self, indexes: impl Iterator<Item = u32>) -> impl Iterator<Item = Rc<Chunk>> {
        indexes.filter_map(|index| self.visit(index))
    }

    /// [`Self::get`] for background work, whose steps are counted.
    pub fn visit(&self, index: u32) -> Option<Rc<Chunk>> {
        probe::add_steps(1);
        self.get(index)
    }

    /// Examines the chunks that have changed, or all if the context has. If only its versions have, it examines at most
    /// `catch_up` more, and the marks that depend on them cannot be read until all were.
    pub fn census(&self, context: Context, leaving: &Leaving, catch_up: usize) -> Ref<'_, Census> {
        match self.context.replace(Some(context)) {
            Some(old) if old == context => {}
            Some(old) if Context { versions: context.versions, ..old } == context => {
                let census = &mut *self.census.borrow_mut();
                census.stale = census.marked(Mark::Allocated).clone();
            }
            _ => self.borrow().iter().flatten().for_each(|chunk| chunk.note_change()),
        }
        self.census.borrow().stale.iter().take(catch_up).for_each(|index| self.changes.insert(index));
        for chunk in self.at(self.changes.take().into_iter()) {
            self.recount(&chunk, chunk.find_marks(&context, leaving));
        }
        if self.is_audited() && !self.is_stale() {
            for chunk in self.borrow().iter().flatten() {
                assert_eq!(*chunk.marks.borrow(), chunk.find_marks(&context, leaving), "a change was not noted");
            }
        }
        self.census.borrow()
    }

    /// Whether the last census has left chunks that were marked with older versions.
    pub fn is_stale(&self) -> bool {
        !self.census.borrow().stale.is_empty()
    }

    /// Whether simulations compare what is kept incrementally with a scan. In large volumes, they count the work.
    pub fn is_audited(&self) -> bool {
        probe::is_simulated() && self.by_index.borrow().len() <= MAX_AUDITED
    }

    fn recount(&self, chunk: &Chunk, marks: Marks) {
        let old = chunk.marks.replace(marks);
        self.census.borrow_mut().update(chunk.index, &old, &chunk.marks.borrow());
    }

    /// The chunks whose plan may have changed between the last call and the last census.
    pub fn take_unplanned(&self) -> Positions {
        std::mem::take(&mut self.census.borrow_mut().unplanned)
    }

    /// The chunks that have changed, come or gone between the last call and the last census.
    pub fn take_touched(&self) -> Positions {
        std::mem::take(&mut self.census.borrow_mut().touched)
    }

    pub fn get(&self, index: u32) -> Option<Rc<Chunk>> {
        self.by_index.borrow().get(index as usize).cloned().flatten()
    }

    /// Loads the chunks of a batch of requests into the processor's cache, so that their misses overlap.
    #[inline]
    pub fn prefetch(&self, indexes: impl Iterator<Item = u32> + Clone) {
        let all = self.by_index.borrow();
        if all.len() > MAX_CACHED {
            let chunks = indexes.filter_map(|index| all.get(index as usize)?.as_deref());
            chunks.clone().for_each(levee_buffer::prefetch);
            chunks.for_each(Chunk::prefetch_parts);
        }
    }

    /// The order of requests at a position, whether a chunk is there or not.
    pub fn order_at(&self, index: u32) -> Rc<RangeLocks> {
        match self.by_index.borrow().get(index as usize) {
            Some(Some(chunk)) => chunk.locks.clone(),
            _ => self.orders.at(index),
        }
    }

    /// Whether a position has neither a chunk nor requests that wait for one.
    pub fn is_untouched(&self, index: u32) -> bool {
        !self.orders.exists(index)
    }

    /// Forgets the order at a position if nobody has a place in it, and no chunk has it.
    pub fn tidy_order(&self, index: u32) {
        self.orders.tidy(index);
    }

    /// Takes in a chunk as the meta server describes it; `is_new`: it was just allocated. `head`: the volume's version.
    pub fn add(&self, info: &ChunkInfo, quorum: WriteQuorum, is_new: bool, head: Version) -> Rc<Chunk> {
        self.note_replicas(info);
        let chunk = Chunk::new(info, quorum, is_new, self.orders.at(info.index), self.changes.clone());
        chunk.newest.set(head);
        {
            let (mut chunks, index) = (self.by_index.borrow_mut(), info.index as usize);
            if chunks.len() <= index {
                chunks.resize(index + 1, None);
            }
            if let Some(before) = chunks[index].replace(chunk.clone()) {
                self.recount(&before, Marks::default());
            }
        }
        if is_new {
            self.new.borrow_mut().push(chunk.clone());
            self.allocated.notify();
        }
        chunk
    }

    pub fn note_replicas(&self, info: &ChunkInfo) {
        self.last_replica.update(|last| info.replicas.iter().map(|place| place.replica).fold(last, ReplicaId::max));
    }

    /// Chunks whose replicas are to be created. Each is returned once.
    pub fn take_new(&self) -> Vec<Rc<Chunk>> {
        self.new.take()
    }

    /// The chunk was freed.
    pub fn remove(&self, chunk: &Rc<Chunk>) {
        if let Some(slot) = self.by_index.borrow_mut().get_mut(chunk.index as usize) {
            debug_assert!(slot.as_ref().is_some_and(|c| Rc::ptr_eq(c, chunk)));
            *slot = None;
            self.recount(chunk, Marks::default());
        }
    }

    /// The gateway stopped: nobody will be answered any more.
    pub fn abandon(&self) {
        self.all().iter().for_each(|chunk| chunk.abandon());
        self.new.take();
        self.allocated.notify();
        self.emptied.notify();
    }
}
