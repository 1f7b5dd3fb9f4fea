//! Which blocks a chunk of a clone has itself: the others are read from ancestors.

use crate::bitmap::BlockSet;
use crate::gateway::exclusive::{Exclusive, Guard};
use std::cell::RefCell;
use std::ops::Range;

#[derive(Default)]
pub struct Presence {
    /// When it was listed.
    listed: RefCell<Option<BlockSet>>,
    /// Written, or about to be, in this epoch.
    written: RefCell<BlockSet>,
    listing: Exclusive,
}

impl Presence {
    /// Of a chunk that is new in this epoch.
    pub fn of_new_chunk() -> Presence {
        Presence { listed: RefCell::new(Some(BlockSet::default())), ..Presence::default() }
    }

    /// These blocks are being written. They are held by the writer. Returns which of the first 64 are new, as bits.
    pub fn write(&self, blocks: Range<u32>) -> u64 {
        let written = &mut *self.written.borrow_mut();
        let new = blocks.clone().zip(0..u64::BITS).map(|(block, bit)| u64::from(!written.contains(block)) << bit).sum();
        written.insert_range(blocks);
        new
    }

    /// Undoes [`Presence::write`] for a write of up to 64 blocks that has reached no member.
    pub fn undo_write(&self, first: u32, new: u64) {
        let written = &mut *self.written.borrow_mut();
        (0..u64::BITS).filter(|bit| new >> bit & 1 == 1).for_each(|bit| written.remove(first + bit));
    }

    /// Whether the chunk is known to have all of these blocks.
    pub fn has_all(&self, mut blocks: Range<u32>) -> bool {
        let (listed, written) = (self.listed.borrow(), self.written.borrow());
        blocks.all(|b| written.contains(b) || listed.as_ref().is_some_and(|listed| listed.contains(b)))
    }

    /// Whether the chunk is known to have none of these blocks.
    pub fn has_none(&self, mut blocks: Range<u32>) -> bool {
        let (listed, written) = (self.listed.borrow(), self.written.borrow());
        listed.as_ref().is_some_and(|listed| blocks.all(|b| !written.contains(b) && !listed.contains(b)))
    }

    /// The blocks of a range that the chunk does not have; `None`: not known.
    pub fn missing(&self, blocks: &Range<u32>) -> Option<BlockSet> {
        let listed = self.listed.borrow();
        let (listed, written) = (listed.as_ref()?, self.written.borrow());
        let mut missing = BlockSet::default();
        blocks.clone().filter(|b| !listed.contains(*b) && !written.contains(*b)).for_each(|b| missing.insert(b));
        Some(missing)
    }

    /// Present if it is to be listed, and nobody else does that.
    pub fn begin_listing(&self) -> Option<Guard<'_>> {
        self.listed.borrow().is_none().then(|| self.listing.try_begin())?
    }

    pub fn listed(&self, found: BlockSet) {
        self.listed.replace(Some(found));
    }
}
