//! The entries of a page that is being written: each block's newest can be found and changed at once, and its older
//! ones are a linked list.

use super::limits::PAGE_SLOTS;
use super::packed::Packed;
use super::slot::{Place, Slot};
use levee_buffer::{List, spare};
use levee_proto::{Version, View};
use std::cmp::Reverse;
use std::num::NonZeroU32;

/// Most slots of a page whose memory is kept for the next one.
const LARGEST_KEPT: usize = 4 * PAGE_SLOTS;

/// The position of a slot behind the heads.
type Link = Option<NonZeroU32>;

/// Blocks are counted from the start of the page.
///
/// Invariant: the versions of a chain descend, and only its last slot may be absent.
#[derive(Default)]
pub struct OpenPage {
    /// The head of each block, and then older entries in any order.
    slots: Vec<Slot>,
    /// Of each slot, the next one of its chain. A volume without snapshots has none, and pays nothing for them.
    links: Vec<Link>,
    /// The chain of slots that belong to no block.
    free: Link,
    /// Written since packing last came by.
    used: bool,
}

impl OpenPage {
    /// Of entries in which each block's are sorted, the newest first; in the memory of a page that was packed.
    pub fn of(entries: impl Iterator<Item = (u32, Slot)>) -> Box<OpenPage> {
        let mut page: Box<OpenPage> = spare::take().unwrap_or_default();
        page.slots.resize(PAGE_SLOTS, Slot::ABSENT);
        let mut last: [usize; PAGE_SLOTS] = std::array::from_fn(|block| block);
        // `for_each` is much faster than a loop over the nested iterators of a packed page.
        entries.for_each(|(block, slot)| match &mut last[block as usize] {
            head if page.slots[*head].place == Place::ABSENT => page.slots[*head] = slot,
            last => *last = page.insert_behind(*last, slot),
        });
        let room = page.slots.len().next_power_of_two();
        page.slots.shrink_to(room);
        page.links.shrink_to(if page.links.is_empty() { 0 } else { room });
        page
    }

    /// Its entries, if it has any. Its memory serves the next page that is opened.
    pub fn pack(mut self: Box<Self>) -> Option<Packed> {
        let mut entries: List<_> = List::new();
        self.entries().for_each(|entry| entries.push(entry));
        entries.sort_unstable_by_key(|(block, slot)| (Reverse(slot.version), *block));
        if self.slots.len() <= LARGEST_KEPT {
            self.slots.clear();
            self.links.clear();
            (self.free, self.used) = (None, false);
            spare::keep(self);
        }
        (!entries.is_empty()).then(|| Packed::new(&entries))
    }

    /// Whether it was written since this was last asked.
    pub fn was_used(&mut self) -> bool {
        std::mem::take(&mut self.used)
    }

    /// Bytes that its entries take. Vectors grow by doubling.
    #[inline]
    pub fn memory(&self) -> usize {
        let each = size_of::<Slot>() + if self.links.is_empty() { 0 } else { size_of::<Link>() };
        self.slots.len().next_power_of_two() * each
    }

    /// Whether a block has more than one entry.
    pub fn has_older(&self) -> bool {
        self.links.iter().take(PAGE_SLOTS).flatten().any(|at| self.slots[at.get() as usize].place != Place::ABSENT)
    }

    /// The largest version that any of its entries has.
    pub fn newest_version(&self) -> Option<Version> {
        self.slots[..PAGE_SLOTS].iter().filter(|head| head.place != Place::ABSENT).map(|head| head.version).max()
    }

    #[inline]
    pub fn head(&self, block: u32) -> &Slot {
        &self.slots[block as usize]
    }

    /// The entry of a block at a version.
    #[inline]
    pub fn get(&self, block: u32, version: Version) -> Slot {
        Some(self.slots[self.find(block, version)]).filter(|slot| slot.version == version).unwrap_or(Slot::ABSENT)
    }

    /// The entry of a block that a view reads.
    #[inline]
    pub fn visible(&self, block: u32, view: &View) -> Slot {
        self.chain(block).find(|slot| view.sees(slot.version)).unwrap_or(Slot::ABSENT)
    }

    /// All entries, by block, of each the newest first.
    pub fn entries(&self) -> impl Iterator<Item = (u32, Slot)> {
        let heads = (0..PAGE_SLOTS as u32).zip(&self.slots).filter(|(_, head)| head.place != Place::ABSENT);
        heads.flat_map(|(block, _)| self.chain(block).map(move |slot| (block, slot)))
    }

    /// Replaces the entry of a block at a version; `new` is of that version, or absent.
    #[inline]
    pub fn put(&mut self, block: u32, version: Version, new: Slot) {
        self.used = true;
        let at = self.find(block, version);
        let there = self.slots[at];
        let is_replaced = there.version == version || there.place == Place::ABSENT;
        match (is_replaced, new.place != Place::ABSENT) {
            (true, true) => self.slots[at] = new,
            (true, false) => self.remove(at),
            (false, true) if there.version > version => _ = self.insert_behind(at, new),
            (false, true) => {
                self.insert_behind(at, there);
                self.slots[at] = new;
            }
            (false, false) => {}
        }
    }

    #[inline]
    fn next(&self, at: usize) -> Option<usize> {
        self.links.get(at)?.map(|next| next.get() as usize)
    }

    #[inline]
    fn chain(&self, block: u32) -> impl Iterator<Item = Slot> {
        let slots = std::iter::successors(Some(block as usize), |at| self.next(*at)).map(|at| self.slots[at]);
        slots.filter(|slot| slot.place != Place::ABSENT)
    }

    /// The first slot of a block's chain whose version is not above `version`, or else the last.
    #[inline]
    fn find(&self, block: u32, version: Version) -> usize {
        let mut at = block as usize;
        while let Some(next) = self.next(at).filter(|_| self.slots[at].version > version) {
            at = next;
        }
        at
    }

    /// Returns where the slot is.
    fn insert_behind(&mut self, before: usize, slot: Slot) -> usize {
        let at = self.free.map_or(self.slots.len(), |at| at.get() as usize);
        if at == self.slots.len() {
            self.slots.push(slot);
            self.links.reserve(self.slots.len().next_power_of_two() - self.links.len());
            self.links.resize(self.slots.len(), None);
        }
        (self.slots[at], self.free) = (slot, self.links[at]);
        self.links[at] = std::mem::replace(&mut self.links[before], NonZeroU32::new(at as u32));
        at
    }

    /// The next slot takes its place. The last one stays, absent, so that nobody has to know the one before it.
    fn remove(&mut self, at: usize) {
        let Some(next) = self.next(at) else { return self.slots[at] = Slot::ABSENT };
        (self.slots[at], self.links[at]) = (self.slots[next], self.links[next]);
        self.links[next] = std::mem::replace(&mut self.free, NonZeroU32::new(next as u32));
    }
}
