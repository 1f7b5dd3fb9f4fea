//! The entries of 256 blocks: open while they are being written, packed afterwards, and in the log alone when memory is
//! short. Whoever looks at those of a page that is only there has to bring it back first: see `pages`.

use super::image::Image;
use super::limits::{MAX_IMAGE, PAGE_SLOTS};
use super::open_page::OpenPage;
use super::packed::Packed;
use super::slot::{Ledger, Place, Slot};
use levee_buffer::List;
use levee_proto::{Seq, Version, View};
use std::ops::Range;

/// Blocks are counted from the start of the page.
#[derive(Default)]
pub enum Page {
    #[default]
    Empty,
    Open(Box<OpenPage>),
    /// The log may have the same entries.
    Packed(Packed, Option<Box<Image>>),
    /// Only the log has the entries.
    Stored(Box<Image>),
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

    /// The newest entry of a block, if the page is open.
    #[inline]
    pub fn open_head(&self, block: u32) -> Option<&Slot> {
        if let Page::Open(page) = self { Some(page.head(block)) } else { None }
    }

    /// Tells for each block of a range, in order, the entry that a view reads.
    #[inline]
    pub fn visible(&self, blocks: Range<u32>, view: &View, mut each: impl FnMut(u32, Slot)) {
        match self {
            Page::Empty => blocks.for_each(|block| each(block, Slot::ABSENT)),
            Page::Open(page) => blocks.for_each(|block| each(block, page.visible(block, view))),
            Page::Packed(page, _) if blocks.len() == 1 => each(blocks.start, page.visible(blocks.start, view)),
            Page::Packed(page, _) => {
                let mut found: List<_> = blocks.clone().map(|_| Slot::ABSENT).collect();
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
        let mut entries = Vec::with_capacity(if matches!(self, Page::Empty) { 0 } else { PAGE_SLOTS });
        match self {
            Page::Empty => {}
            Page::Open(page) => page.entries().for_each(|entry| entries.push(entry)),
            Page::Packed(page, _) => {
                page.entries().for_each(|entry| entries.push(entry));
                // Stable: the newest stay first.
                entries.sort_by_key(|(block, _)| *block);
            }
            Page::Stored(_) => not_read(),
        }
        entries
    }

    /// Whether a block may have more than one entry.
    pub fn has_older(&self) -> bool {
        match self {
            Page::Empty => false,
            Page::Open(page) => page.has_older(),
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
            Page::Open(page) => page.newest_version(),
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
            Page::Packed(page, _) => page.memory(),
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
        match self {
            Page::Open(page) => return page.put(block, version, new),
            Page::Packed(page, image) if page.is_editable() => {
                *image = None;
                let old = page.put(block, version, new);
                if page.bytes().is_empty() {
                    *self = Page::Empty;
                }
                return old;
            }
            Page::Packed(page, _) => *self = Page::Open(OpenPage::of(page.entries())),
            Page::Empty => *self = Page::Open(OpenPage::of(std::iter::empty())),
            Page::Stored(_) => not_read(),
        }
        self.put(block, version, new, ledger)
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
            Page::Open(page) => page.pack().map_or(Page::Empty, |entries| Page::Packed(entries, None)),
            other => other,
        };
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
        *self = match std::mem::take(self) {
            Page::Stored(image) => Page::Packed(entries, Some(image)),
            other => other,
        };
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
