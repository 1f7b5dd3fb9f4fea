//! The entries of 256 blocks: open while they are being written, and settled afterwards. When memory is short, those of
//! a settled page are in the log alone. Whoever looks at them has to bring the page back first: see `pages`.

use super::image::Image;
use super::limits::PAGE_SLOTS;
use super::open_page::OpenPage;
use super::settled_page::SettledPage;
use super::slot::{Ledger, Slot};
use levee_proto::{Seq, Version, View};
use std::ops::Range;

/// Blocks are counted from the start of the page.
#[derive(Default)]
pub enum Page {
    #[default]
    Empty,
    Open(Box<OpenPage>),
    Settled(Box<SettledPage>),
}

impl Page {
    /// The entry of a block at a version.
    #[inline]
    pub fn get(&self, block: u32, version: Version) -> Slot {
        match self {
            Page::Empty => Slot::ABSENT,
            Page::Open(page) => page.get(block, version),
            Page::Settled(page) => page.get(block, version),
        }
    }

    /// Loads what a lookup of a block needs first into the processor's cache.
    #[inline]
    pub fn prefetch_entry(&self, block: u32) {
        match self {
            Page::Empty => {}
            Page::Open(page) => levee_buffer::prefetch(page.head(block)),
            Page::Settled(page) => page.prefetch(),
        }
    }

    /// Tells for each block of a range, in order, the entry that a view reads.
    #[inline]
    pub fn visible(&self, blocks: Range<u32>, view: &View, mut each: impl FnMut(u32, Slot)) {
        match self {
            Page::Empty => blocks.for_each(|block| each(block, Slot::ABSENT)),
            Page::Open(page) => blocks.for_each(|block| each(block, page.visible(block, view))),
            Page::Settled(page) => page.visible(blocks, view, each),
        }
    }

    /// All entries, by block, of each the newest first.
    pub fn entries(&self) -> Vec<(u32, Slot)> {
        match self {
            Page::Empty => Vec::new(),
            Page::Open(page) => {
                let mut entries = Vec::with_capacity(PAGE_SLOTS);
                page.entries().for_each(|entry| entries.push(entry));
                entries
            }
            Page::Settled(page) => {
                let mut entries = page.entries();
                // Stable: the newest stay first.
                entries.sort_by_key(|(block, _)| *block);
                entries
            }
        }
    }

    /// Whether a block may have more than one entry.
    pub fn has_older(&self) -> bool {
        match self {
            Page::Empty => false,
            Page::Open(page) => page.has_older(),
            Page::Settled(page) => page.has_older(),
        }
    }

    /// The largest version that any of its entries has.
    pub fn newest_version(&self) -> Option<Version> {
        match self {
            Page::Empty => None,
            Page::Open(page) => page.newest_version(),
            Page::Settled(page) => page.newest_version(),
        }
    }

    /// The largest seq that any of its entries has.
    pub fn max_seq(&self) -> Seq {
        match self.image() {
            Some(image) => image.summary.max_seq,
            None => self.entries().iter().map(|(_, slot)| slot.seq()).max().unwrap_or_default(),
        }
    }

    /// Bytes that its entries take in memory.
    #[inline]
    pub fn memory(&self) -> usize {
        match self {
            Page::Empty => 0,
            Page::Open(page) => page.memory(),
            Page::Settled(page) => page.memory(),
        }
    }

    #[inline]
    pub fn settled(&self) -> Option<&SettledPage> {
        if let Page::Settled(page) = self { Some(page) } else { None }
    }

    /// Where the log has its entries, apart from the changes, if it has.
    #[inline]
    pub fn image(&self) -> Option<&Image> {
        self.settled()?.image.as_ref()
    }

    /// Whether its entries are in the log alone.
    #[inline]
    pub fn is_stored(&self) -> bool {
        self.settled().is_some_and(SettledPage::is_stored)
    }

    pub fn is_open(&self) -> bool {
        matches!(self, Page::Open(_))
    }

    /// Replaces the entry `old` of a block at a version; `new` is of that version, or absent. `first`: the page's first
    /// block in the chunk.
    pub fn put(
        &mut self,
        first: u32,
        block: u32,
        version: Version,
        (old, new): (Slot, Slot),
        ledger: &mut impl Ledger,
    ) {
        let mut open = match self {
            Page::Open(page) => return page.put(block, version, new),
            Page::Empty => OpenPage::of(std::iter::empty()),
            Page::Settled(page) => {
                if page.put(first, block, old, new, ledger) {
                    return;
                }
                page.drop_image(ledger);
                let mut open = OpenPage::of(page.packed().entries());
                page.changes().iter().for_each(|(block, slot)| open.put(*block, slot.version, *slot));
                open
            }
        };
        open.put(block, version, new);
        *self = Page::Open(open);
    }

    /// Packs it, unless it was written since this was last tried.
    pub fn settle(&mut self) {
        if let Page::Open(page) = self
            && !page.was_used()
        {
            self.pack();
        }
    }

    pub fn pack(&mut self) {
        *self = match std::mem::take(self) {
            Page::Open(page) => page.pack().map_or(Page::Empty, |packed| Page::Settled(SettledPage::in_memory(packed))),
            other => other,
        };
    }
}

/// The smallest range that has all of these blocks.
pub fn span(blocks: impl Iterator<Item = u32>) -> Range<u32> {
    blocks.fold(0..0, |all, b| if all.is_empty() { b..b + 1 } else { all.start.min(b)..all.end.max(b + 1) })
}
