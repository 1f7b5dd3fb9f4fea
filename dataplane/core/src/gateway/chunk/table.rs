//! The volume's chunks by position.

use super::Chunk;
use super::attention::Attention;
use super::locks::{Orders, RangeLocks};
use crate::sync::Event;
use levee_proto::api::ChunkInfo;
use levee_proto::{DiskId, Version};
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

#[derive(Default)]
pub struct ChunkTable {
    /// `None`: not allocated, as far as we know.
    by_index: RefCell<Vec<Option<Rc<Chunk>>>>,
    /// How many there are.
    count: Cell<u32>,
    attention: Rc<Attention>,
    orders: Orders,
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
        self.by_index.borrow().iter().flatten().cloned().collect()
    }

    /// The same without copying them: for what is looked at often. It must not be held while waiting.
    pub fn borrow(&self) -> Ref<'_, Vec<Option<Rc<Chunk>>>> {
        self.by_index.borrow()
    }

    /// How many chunks are allocated.
    pub fn count(&self) -> u32 {
        self.count.get()
    }

    /// Chunks that have changed since they were quiet, in the order of their positions.
    pub fn needing_attention(&self, is_quiet: impl Fn(&Chunk) -> bool) -> Vec<Rc<Chunk>> {
        let look_at = |index: u32| {
            let found = self.get(index).filter(|chunk| !is_quiet(chunk));
            if found.is_none() {
                self.attention.remove(index);
            }
            found
        };
        self.attention.indexes().into_iter().filter_map(look_at).collect()
    }

    /// Makes [`ChunkTable::needing_attention`] examine every chunk again.
    pub fn recheck_all(&self) {
        self.borrow().iter().flatten().for_each(|chunk| self.attention.insert(chunk.index));
    }

    pub fn get(&self, index: u32) -> Option<Rc<Chunk>> {
        self.by_index.borrow().get(index as usize).cloned().flatten()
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
    pub fn add(&self, info: &ChunkInfo, is_new: bool, head: Version) -> Rc<Chunk> {
        let chunk = Chunk::new(info, is_new, self.orders.at(info.index), self.attention.clone());
        chunk.newest.set(head);
        {
            let (mut chunks, index) = (self.by_index.borrow_mut(), info.index as usize);
            if chunks.len() <= index {
                chunks.resize(index + 1, None);
            }
            let before = chunks[index].replace(chunk.clone());
            self.count.set(self.count.get() + u32::from(before.is_none()));
        }
        if is_new {
            self.new.borrow_mut().push(chunk.clone());
            self.allocated.notify();
        }
        chunk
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
            self.count.set(self.count.get() - 1);
        }
    }

    /// Whether a chunk has a member or a fragment on the disk, or is about to.
    pub fn are_on(&self, disk: DiskId) -> bool {
        let has_fragment = |c: &Chunk| c.pack.as_ref().is_some_and(|pack| pack.fragment_on(disk).is_some());
        self.by_index.borrow().iter().flatten().any(|c| c.member_on(disk).is_some() || has_fragment(c))
            || self.reserved.borrow().contains(&disk)
            || self.consulted.borrow().contains(&disk)
    }

    /// The gateway stopped: nobody will be answered any more.
    pub fn abandon(&self) {
        self.all().iter().for_each(|chunk| chunk.abandon());
        self.new.take();
        self.allocated.notify();
        self.emptied.notify();
    }
}
