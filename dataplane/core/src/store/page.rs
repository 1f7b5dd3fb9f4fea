//! The entries of 256 blocks: open while they are being written, packed afterwards, and in the log alone when memory is
//! short. Whoever looks at those of a page that is only there has to bring it back first: see `pages`.

use super::image::Image;
use super::limits::{MAX_IMAGE, PAGE_SLOTS};
use super::packed::Packed;
use super::slot::{Ledger, Place, Slot};
use levee_proto::{Seq, Version, View};
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// Blocks are counted from the start of the page.
#[derive(Default)]
pub enum Page {
    #[default]
    Empty,
    Open(OpenPage),
    /// The log may have the same entries.
    Packed(Packed, Option<Box<Image>>),
    /// Only the log has the entries.
    Stored(Box<Image>),
}

/// Every entry can be found and changed at once.
pub struct OpenPage {
    /// The newest entry of each block.
    heads: Box<[Slot; PAGE_SLOTS]>,
    /// What is not the newest of its block. A volume without snapshots has none of these, and pays nothing for them.
    older: BTreeMap<(u32, Reverse<Version>), Slot>,
    /// Written since packing last came by.
    used: bool,
}

impl Page {
    /// The entry of a block at a version.
    #[inline]
    pub fn get(&self, block: u32, version: Version) -> Slot {
        match self {
            Page::Empty => Slot::ABSENT,
            Page::Open(page) => page.get(block, version),
            Page::Packed(page, _) => page.get(block, version),
            Page::Stored(_) => not_read(),
        }
    }

    /// Tells for each block of a range, in order, the entry that a view reads.
    #[inline]
    pub fn visible(&self, blocks: Range<u32>, view: &View, mut each: impl FnMut(u32, Slot)) {
        match self {
            Page::Empty => blocks.for_each(|block| each(block, Slot::ABSENT)),
            Page::Open(page) => blocks.for_each(|block| each(block, page.visible(block, view))),
            Page::Packed(page, _) => {
                let mut found = SmallVec::<[_; 32]>::from_elem(Slot::ABSENT, blocks.len());
                for run in page.runs().filter(|run| view.sees(run.version())) {
                    for (block, slot) in run.entries(&blocks) {
                        match &mut found[(block - blocks.start) as usize] {
                            newest if newest.place == Place::ABSENT => *newest = slot,
                            _ => {}
                        }
                    }
                }
                blocks.zip(found).for_each(|(block, slot)| each(block, slot));
            }
            Page::Stored(_) => not_read(),
        }
    }

    /// All entries, by block, of each the newest first.
    pub fn entries(&self) -> Vec<(u32, Slot)> {
        match self {
            Page::Empty => Vec::new(),
            Page::Open(page) => page.entries(),
            Page::Packed(page, _) => {
                let mut entries = Vec::with_capacity(PAGE_SLOTS);
                page.entries().for_each(|entry| entries.push(entry));
                // Stable: the newest stay first.
                entries.sort_by_key(|(block, _)| *block);
                entries
            }
            Page::Stored(_) => not_read(),
        }
    }

    /// Whether a block may have more than one entry.
    pub fn has_older(&self) -> bool {
        match self {
            Page::Empty => false,
            Page::Open(page) => !page.older.is_empty(),
            Page::Packed(page, _) => {
                let mut versions = page.runs().map(|run| run.version());
                let first = versions.next();
                versions.any(|version| Some(version) != first)
            }
            Page::Stored(image) => image.summary.has_older,
        }
    }

    /// The largest version that any of its entries has.
    pub fn newest_version(&self) -> Option<Version> {
        match self {
            Page::Empty => None,
            Page::Open(page) => page.heads.iter().filter(|s| s.place != Place::ABSENT).map(|s| s.version).max(),
            Page::Packed(page, _) => page.runs().next().map(|run| run.version()),
            Page::Stored(image) => Some(image.summary.newest_version),
        }
    }

    /// The largest seq that any of its entries has.
    pub fn max_seq(&self) -> Seq {
        match self {
            Page::Packed(_, Some(image)) | Page::Stored(image) => image.summary.max_seq,
            _ => self.entries().iter().map(|(_, slot)| slot.seq()).max().unwrap_or_default(),
        }
    }

    /// Bytes that its entries take in memory.
    pub fn memory(&self) -> usize {
        match self {
            Page::Empty | Page::Stored(_) => 0,
            Page::Open(page) => page.memory(),
            Page::Packed(page, _) => allocated(page.bytes().len()),
        }
    }

    /// Where the log has its entries, if it has.
    pub fn image(&self) -> Option<&Image> {
        match self {
            Page::Packed(_, Some(image)) | Page::Stored(image) => Some(image),
            _ => None,
        }
    }

    /// Its entries, if they are packed and the log does not have them yet, but may.
    pub fn unstored(&self) -> Option<&Packed> {
        match self {
            Page::Packed(entries, None) if entries.bytes().len() <= MAX_IMAGE => Some(entries),
            _ => None,
        }
    }

    /// The log has its entries there.
    pub fn set_image(&mut self, new: Image) {
        match self {
            Page::Packed(entries, image) => {
                entries.set_editable(true);
                *image = Some(Box::new(new));
            }
            Page::Stored(image) => **image = new,
            Page::Empty | Page::Open(_) => {}
        }
    }

    /// Forgets where the log has its entries, which are in memory.
    pub fn drop_image(&mut self) {
        if let Page::Packed(_, image) = self {
            *image = None;
        }
    }

    pub fn is_open(&self) -> bool {
        matches!(self, Page::Open(_))
    }

    /// Replaces the entry of a block at a version, and returns it; `new` is of that version, or absent. What the log
    /// has of the page is outdated then.
    pub fn put(&mut self, block: u32, version: Version, new: Slot, ledger: &mut impl Ledger) -> Slot {
        if let Some(image) = self.image() {
            image.retire(ledger);
        }
        let mut open = match std::mem::take(self) {
            Page::Empty => OpenPage::of(std::iter::empty()),
            Page::Open(page) => page,
            Page::Packed(mut page, _) if page.is_editable() => {
                let old = page.put(block, version, new);
                if !page.bytes().is_empty() {
                    *self = Page::Packed(page, None);
                }
                return old;
            }
            Page::Packed(page, _) => OpenPage::of(page.entries()),
            Page::Stored(_) => not_read(),
        };
        let old = open.put(block, version, new);
        *self = Page::Open(open);
        old
    }

    /// Packs it, unless it was written since this was last tried.
    pub fn settle(&mut self) {
        if let Page::Open(page) = self
            && !std::mem::take(&mut page.used)
        {
            self.pack();
        }
    }

    pub fn pack(&mut self) {
        if !self.is_open() {
            return;
        }
        let mut entries = self.entries();
        entries.sort_by_key(|(_, slot)| Reverse(slot.version));
        *self = if entries.is_empty() { Page::Empty } else { Page::Packed(Packed::new(&entries), None) };
    }

    /// Leaves its entries to the log, if that has them.
    pub fn evict(&mut self) {
        if let Page::Packed(_, image) = self
            && let Some(image) = image.take()
        {
            *self = Page::Stored(image);
        }
    }

    /// Its entries were read from the log.
    pub fn bring_back(&mut self, entries: Packed) {
        if let Page::Stored(image) = self {
            *self = Page::Packed(entries, Some(image.clone()));
        }
    }
}

/// The smallest range that has all of these blocks.
pub fn span(blocks: impl Iterator<Item = u32>) -> Range<u32> {
    blocks.fold(0..0, |all, b| if all.is_empty() { b..b + 1 } else { all.start.min(b)..all.end.max(b + 1) })
}

/// No answer would be right: what is in the log is unknown here, not absent.
#[cold]
fn not_read() -> ! {
    unreachable!("entries that are in the log alone are looked at before they were read")
}

impl OpenPage {
    /// Of entries in which the newest of each block comes before its others.
    fn of(entries: impl Iterator<Item = (u32, Slot)>) -> OpenPage {
        let mut page = OpenPage { heads: Box::new([Slot::ABSENT; PAGE_SLOTS]), older: BTreeMap::new(), used: false };
        // `for_each` is much faster than a loop over the nested iterators of a packed page.
        entries.for_each(|(block, slot)| match &mut page.heads[block as usize] {
            head if head.place == Place::ABSENT => *head = slot,
            _ => _ = page.older.insert((block, Reverse(slot.version)), slot),
        });
        page
    }

    /// Bytes that its entries take. The nodes of a tree that is filled in order are about half full.
    #[inline]
    pub fn memory(&self) -> usize {
        size_of::<[Slot; PAGE_SLOTS]>() + self.older.len() * 2 * size_of::<(u32, Version, Slot)>()
    }

    #[inline]
    fn get(&self, block: u32, version: Version) -> Slot {
        let head = self.heads[block as usize];
        if head.version == version { head } else { self.older_at(block, version) }
    }

    #[cold]
    fn older_at(&self, block: u32, version: Version) -> Slot {
        self.older.get(&(block, Reverse(version))).copied().unwrap_or(Slot::ABSENT)
    }

    #[inline]
    fn visible(&self, block: u32, view: &View) -> Slot {
        let head = self.heads[block as usize];
        if view.sees(head.version) { head } else { self.visible_below(block, head, view) }
    }

    /// Goes down the chain; over a range that the view hides in one step.
    #[cold]
    fn visible_below(&self, block: u32, head: Slot, view: &View) -> Slot {
        let mut from = view.newest_from(head.version);
        while let Some(version) = from {
            match self.older_of(block, version).next() {
                Some(slot) if view.sees(slot.version) => return slot,
                Some(slot) => from = view.newest_from(slot.version),
                None => break,
            }
        }
        Slot::ABSENT
    }

    fn older_of(&self, block: u32, from: Version) -> impl Iterator<Item = Slot> + '_ {
        self.older.range((block, Reverse(from))..=(block, Reverse(Version(0)))).map(|(_, slot)| *slot)
    }

    fn entries(&self) -> Vec<(u32, Slot)> {
        let mut entries = Vec::with_capacity(PAGE_SLOTS + self.older.len());
        let heads = (0..).zip(self.heads.iter()).filter(|(_, head)| head.place != Place::ABSENT);
        let mut older = self.older.iter().map(|((block, _), slot)| (*block, *slot)).peekable();
        for (block, head) in heads {
            entries.push((block, *head));
            while let Some(entry) = older.next_if(|(of, _)| *of == block) {
                entries.push(entry);
            }
        }
        entries
    }

    /// Replaces the entry of a block at a version, and returns it; `new` is of that version, or absent.
    #[inline]
    pub fn put(&mut self, block: u32, version: Version, new: Slot) -> Slot {
        self.used = true;
        let head = self.heads[block as usize];
        if head.place != Place::ABSENT && head.version != version {
            return self.put_beside(block, head, version, new);
        }
        let next = if new.place == Place::ABSENT { self.take_newest_older(block) } else { new };
        std::mem::replace(&mut self.heads[block as usize], next)
    }

    #[cold]
    fn take_newest_older(&mut self, block: u32) -> Slot {
        let newest = self.older_of(block, Version::MAX).next();
        newest.and_then(|slot| self.older.remove(&(block, Reverse(slot.version)))).unwrap_or(Slot::ABSENT)
    }

    /// Changes an entry of another version than the head's.
    #[cold]
    fn put_beside(&mut self, block: u32, head: Slot, version: Version, new: Slot) -> Slot {
        let old = if new.place == Place::ABSENT {
            self.older.remove(&(block, Reverse(version)))
        } else if version > head.version {
            self.older.insert((block, Reverse(head.version)), head);
            self.heads[block as usize] = new;
            None
        } else {
            self.older.insert((block, Reverse(version)), new)
        };
        old.unwrap_or(Slot::ABSENT)
    }
}

/// Bytes that the allocator takes for `len`: like most, mimalloc has four sizes between two powers of two.
fn allocated(len: usize) -> usize {
    len.next_multiple_of((len.next_power_of_two() / 8).max(8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_counted_in_the_allocators_sizes() {
        assert_eq!([0, 1, 1024, 1025, 3072, 3073].map(allocated), [0, 8, 1024, 1280, 3072, 3584]);
    }
}
