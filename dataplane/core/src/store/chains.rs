//! The entries of one replica: for each block a chain, at most one entry per version, newest first.
//!
//! The newest entry of each block is its *head*. Which one that is follows from the versions alone: what changes an
//! entry names its block and version, and need not know where in the chain it is.
//!
//! Invariant: the ledger hears of every change; digest, counts and the largest seq are right after each. They include
//! pages whose entries are in the log alone.

use super::counts::Counts;
use super::image::{Image, Summary};
use super::limits::PAGE_SLOTS;
use super::packed::Packed;
use super::page::Page;
use super::page_sets::{PAGES, PageSet, PageSets};
use super::settled_page::{Change, SettledPage};
use super::slot::{Ledger, Place, Slot, is_data};
use levee_buffer::prefetch;
use levee_proto::wire::Digest;
use levee_proto::{BLOCKS_PER_CHUNK, Seq, Version, View};
use std::cell::Cell;
use std::ops::Range;

pub struct Chains {
    pages: Vec<Page>,
    sets: PageSets,
    counts: Counts,
    digest: Digest,
    /// `None`: to be found by looking, as the entry that had it is gone.
    max_seq: Cell<Option<Seq>>,
}

/// What a listing consists of.
pub enum Listed<'a> {
    Entry(u32, Slot),
    /// All entries of the page that begins with this block: those in the log, and the changes since.
    Image(u32, &'a Image, &'a [Change]),
}

impl Default for Chains {
    fn default() -> Chains {
        let max_seq = Cell::new(Some(Seq::ZERO));
        let (pages, sets, counts, digest) = Default::default();
        Chains { pages, sets, counts, digest, max_seq }
    }
}

impl Chains {
    pub fn digest(&self) -> Digest {
        self.digest
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    pub fn max_seq(&self) -> Seq {
        self.max_seq.get().unwrap_or_else(|| {
            let max = self.pages.iter().map(Page::max_seq).max().unwrap_or_default();
            self.max_seq.set(Some(max));
            max
        })
    }

    /// The largest version that any entry has.
    pub fn newest_version(&self) -> Option<Version> {
        self.pages.iter().filter_map(Page::newest_version).max()
    }

    /// Whether a block may have more than one entry.
    pub fn has_older(&self) -> bool {
        self.pages.iter().any(Page::has_older)
    }

    /// The page of a block, and the block's position in it.
    #[inline]
    pub fn page_of(&self, block: u32) -> Option<(&Page, u32)> {
        let (page, at) = locate(block);
        Some((self.pages.get(page)?, at))
    }

    /// The entry of a block at a version.
    #[inline]
    pub fn get(&self, block: u32, version: Version) -> Slot {
        self.page_of(block).map_or(Slot::ABSENT, |(page, at)| page.get(at, version))
    }

    /// Tells for each block of a range, in order, the entry that a view reads.
    #[inline]
    pub fn visible(&self, blocks: Range<u32>, view: &View, mut each: impl FnMut(u32, Slot)) {
        let mut next = blocks.start;
        while next < blocks.end {
            let (page, at) = locate(next);
            let (first, count) = (next - at, (PAGE_SLOTS as u32 - at).min(blocks.end - next));
            let page = self.pages.get(page).unwrap_or(&Page::Empty);
            page.visible(at..at + count, view, |at, slot| each(first + at, slot));
            next += count;
        }
    }

    /// All entries, by block, of each the newest first.
    pub fn all(&self) -> impl Iterator<Item = (u32, Slot)> + '_ {
        self.pages_from(0).flat_map(|(first, page)| entries(first, page))
    }

    /// Those of the blocks from `from` on that have a larger seq than `above`.
    pub fn newer(&self, from: u32, above: Seq) -> impl Iterator<Item = (u32, Slot)> + '_ {
        let pages =
            self.pages_from(from).filter(move |(_, page)| page.image().is_none_or(|image| image.has_newer(above)));
        let entries = pages.flat_map(|(first, page)| entries(first, page)).skip_while(move |(block, _)| *block < from);
        entries.filter(move |(_, slot)| slot.seq() > above)
    }

    /// The entries from version `version` of block `block` on, in that order; for pages that the log has, only where.
    pub fn list(&self, block: u32, version: Version) -> impl Iterator<Item = Listed<'_>> + '_ {
        let is_before = move |(b, s): &(u32, Slot)| *b < block || (*b == block && s.version > version);
        self.pages_from(block).flat_map(move |(first, page)| {
            let there =
                page.settled().and_then(|page| Some(Listed::Image(first, page.image.as_ref()?, page.changes())));
            let here = if there.is_none() { entries(first, page) } else { Vec::new() };
            let here = here.into_iter().skip_while(is_before).map(|(block, slot)| Listed::Entry(block, slot));
            there.into_iter().chain(here)
        })
    }

    /// Loads what a [list](Chains::list) needs of settled pages into the processor's cache.
    pub fn prefetch_list(&self) {
        let settled = self.pages.iter().filter_map(Page::settled);
        settled.clone().for_each(prefetch);
        settled.for_each(|page| prefetch(page.changes()));
    }

    /// Goes through the blocks of a range that have entries, with those, the newest first, until `each` says that it is
    /// enough. `with_older`: blocks that have only one may be left out.
    pub fn walk(&self, blocks: Range<u32>, with_older: bool, mut each: impl FnMut(u32, &[(u32, Slot)]) -> bool) {
        let pages = self.pages_from(blocks.start).take_while(|(first, _)| *first < blocks.end);
        for (first, page) in pages.filter(|(_, page)| !with_older || page.has_older()) {
            let entries = entries(first, page);
            let chains = entries.chunk_by(|(a, _), (b, _)| a == b).filter(|chain| blocks.contains(&chain[0].0));
            for chain in chains {
                if !each(chain[0].0, chain) {
                    return;
                }
            }
        }
    }

    /// The pages from that of a block on, each with its first block.
    fn pages_from(&self, block: u32) -> impl Iterator<Item = (u32, &Page)> + '_ {
        let (from, _) = locate(block);
        self.pages.iter().enumerate().skip(from).map(|(number, page)| (first_of(number), page))
    }

    /// Replaces the entry of a block at a version; `new` is of that version, or absent.
    pub fn put(&mut self, block: u32, version: Version, new: Slot, ledger: &mut impl Ledger) {
        self.update(block, version, ledger, |_| Some(new));
    }

    /// The same, with one lookup, if `decide` returns a replacement for the current entry.
    #[inline]
    pub fn update(
        &mut self,
        block: u32,
        version: Version,
        ledger: &mut impl Ledger,
        decide: impl FnOnce(Slot) -> Option<Slot>,
    ) {
        let ((page, at), old) = (locate(block), self.get(block, version));
        let Some(new) = decide(old) else { return };
        match self.pages.get_mut(page) {
            Some(Page::Open(page)) => {
                let before = page.memory() as u64;
                page.put(at, version, new);
                for count in [&mut self.counts.memory, &mut self.counts.open_memory] {
                    *count = *count + page.memory() as u64 - before;
                }
            }
            _ => self.change(page, |page| page.put(block - at, at, version, (old, new), ledger)),
        }
        self.account(block, old, new, ledger);
    }

    /// Makes a change to a page, and keeps all counts right but those of its entries. Most scattered writes come here.
    #[inline]
    fn change<T>(&mut self, number: usize, change: impl FnOnce(&mut Page) -> T) -> T {
        if self.pages.len() <= number {
            self.pages.resize_with(if number == 0 { 1 } else { PAGES }, Page::default);
        }
        let page = &mut self.pages[number];
        self.counts -= counts(page);
        let result = change(page);
        self.counts += counts(page);
        self.sets.update(number, page);
        result
    }

    fn change_settled(&mut self, first: u32, change: impl FnOnce(&mut SettledPage)) {
        self.change(locate(first).0, |page| {
            if let Page::Settled(page) = page {
                change(page);
            }
        });
    }

    fn settled(&self, first: u32) -> Option<&SettledPage> {
        self.pages.get(locate(first).0)?.settled()
    }

    fn change_all(&mut self, set: PageSet, change: impl Fn(&mut Page)) {
        set.filter_map(|number| self.pages[number].settled()).for_each(prefetch);
        set.for_each(|number| self.change(number, &change));
    }

    /// One entry became another: keeps digest, counts and ledger right.
    fn account(&mut self, block: u32, old: Slot, new: Slot, ledger: &mut impl Ledger) {
        ledger.change(old.place, new.place);
        self.digest.remove(&old.entry(block));
        self.digest.add(&new.entry(block));
        let count = |n: &mut u64, was: bool, is: bool| *n = *n + u64::from(is) - u64::from(was);
        count(&mut self.counts.entries, old.place != Place::ABSENT, new.place != Place::ABSENT);
        count(&mut self.counts.data_entries, is_data(old), is_data(new));
        match self.max_seq.get() {
            Some(max) if new.seq() >= max => self.max_seq.set(Some(new.seq())),
            Some(max) if old.seq() == max => self.max_seq.set(None),
            _ => {}
        }
    }

    /// Packs the pages that were not written since this was last tried.
    pub fn settle(&mut self) {
        self.change_all(self.sets.open, Page::settle);
    }

    /// Packs all pages.
    pub fn pack(&mut self) {
        self.change_all(self.sets.open, Page::pack);
    }

    /// Leaves to the log what it has.
    pub fn evict(&mut self) {
        let evict = |page: &mut Page| {
            if let Page::Settled(page) = page {
                page.evict();
            }
        };
        self.change_all(self.sets.cached, evict);
    }

    /// The same for the page that begins with a block.
    pub fn evict_at(&mut self, first: u32) {
        if self.settled(first).is_some() {
            self.change_settled(first, SettledPage::evict);
        }
    }

    /// Whether entries of these blocks are in the log alone.
    pub fn are_stored(&self, blocks: Range<u32>) -> bool {
        self.sets.stored.within(blocks).next().is_some()
    }

    /// Pages of a range whose entries are in the log alone: their first blocks, and where they are.
    pub fn stored(&self, blocks: Range<u32>) -> impl Iterator<Item = (u32, &Image)> + '_ {
        self.sets.stored.within(blocks).filter_map(|number| Some((first_of(number), self.pages[number].image()?)))
    }

    /// The first blocks of the settled pages that the log does not have yet.
    pub fn unstored(&self) -> impl Iterator<Item = u32> + '_ {
        self.sets.unstored.map(first_of)
    }

    /// Prepares the page that begins with a block for the log, if it is one of these.
    pub fn merge_unstored(&mut self, first: u32) {
        if self.unstored_at(first).is_some() {
            self.change_settled(first, SettledPage::merge);
        }
    }

    /// The packed entries of such a page.
    pub fn unstored_at(&self, first: u32) -> Option<&Packed> {
        self.settled(first).filter(|page| page.is_unstored()).map(SettledPage::packed)
    }

    /// The log has entries from `at` on. If they are those of the page, it remembers that.
    pub fn note_image(&mut self, first: u32, (len, crc): (u32, u32), at: u32, ledger: &mut impl Ledger) {
        let Some(page) = self.settled(first) else { return };
        let image = match page.image {
            Some(image) if image.is_same(len, crc) => {
                image.retire(ledger);
                Image { at, ..image }
            }
            _ if page.is_stored() => return,
            _ => {
                let (entries, has_changes) = (page.entries(), !page.changes().is_empty());
                let summary = Summary::of(entries.iter().map(|(block, slot)| (first + block, *slot)), page.has_older());
                // It may have changed while the record was written. A replay meets the record before the merge.
                let is_base = is_of(page.packed(), len, crc) && (!has_changes || ledger.keeps_changed_images());
                let is_merged = || has_changes && is_of(&Packed::new(&entries), len, crc);
                if !is_base && !is_merged() {
                    return;
                }
                self.change_settled(first, |page| {
                    page.drop_image(ledger);
                    if !is_base {
                        page.merge();
                    }
                });
                Image { at, len, crc, counted: true, summary }
            }
        };
        image.blocks().for_each(|place| ledger.change(Place::ABSENT, place));
        self.change_settled(first, |page| page.image = Some(image));
    }

    /// Pages whose entries the log has: their first blocks, and where.
    pub fn images(&self) -> impl Iterator<Item = (u32, &Image)> + '_ {
        self.pages_from(0).filter_map(|(first, page)| Some((first, page.image()?)))
    }

    /// Where the log has the entries of the page that begins with a block.
    pub fn image(&self, first: u32) -> Option<&Image> {
        self.pages.get(locate(first).0)?.image()
    }

    /// What the log has of a page in memory is not to be relied on any more.
    pub fn drop_image(&mut self, first: u32, ledger: &mut impl Ledger) {
        if self.settled(first).is_some_and(|page| !page.is_stored()) {
            self.change_settled(first, |page| page.drop_image(ledger));
        }
    }

    /// The entries of a page were read from the log, if that is still where they are.
    pub fn bring_back(&mut self, first: u32, image: &Image, read: Packed, ledger: &mut impl Ledger) {
        if self.stored(first..first + 1).any(|(_, now)| now == image) {
            self.change_settled(first, |page| {
                page.bring_back(read);
                if !image.counted {
                    page.entries().iter().for_each(|(_, slot)| ledger.change(Place::ABSENT, slot.place));
                    page.image = Some(Image { counted: true, ..*image });
                }
            });
        }
    }

    /// The entries of a page cannot be read any more, if that is still where they are. Whether they were abandoned.
    /// Nobody knows what they referred to, and it still counts as live.
    pub fn give_up(&mut self, first: u32, image: &Image, ledger: &mut impl Ledger) -> bool {
        let is_lost = self.stored(first..first + 1).any(|(_, now)| now == image);
        if is_lost {
            self.forget(first, ledger);
        }
        is_lost
    }

    /// Takes a page from a checkpoint that says where the log has it; other entries of it are forgotten.
    pub fn restore(&mut self, first: u32, image: Image, changes: &[Change], ledger: &mut impl Ledger) {
        self.forget(first, ledger);
        image.blocks().for_each(|place| ledger.change(Place::ABSENT, place));
        self.digest.0 = self.digest.0.wrapping_add(image.summary.digest.0);
        self.counts.entries += u64::from(image.summary.entries);
        self.counts.data_entries += u64::from(image.summary.data_entries);
        self.max_seq.set(None);
        self.change(locate(first).0, |page| *page = Page::Settled(SettledPage::in_log(image, changes)));
    }

    fn forget(&mut self, first: u32, ledger: &mut impl Ledger) {
        let Some(page) = self.pages.get(locate(first).0) else { return };
        let gone = match page.image() {
            Some(image) => {
                image.retire(ledger);
                image.summary
            }
            None => Summary::of(entries(first, page).into_iter(), false),
        };
        if !page.is_stored() {
            page.entries().iter().for_each(|(_, slot)| ledger.change(slot.place, Place::ABSENT));
        }
        self.digest.0 = self.digest.0.wrapping_sub(gone.digest.0);
        self.counts.entries -= u64::from(gone.entries);
        self.counts.data_entries -= u64::from(gone.data_entries);
        self.max_seq.set(None);
        self.change(locate(first).0, |page| *page = Page::Empty);
    }

    /// Tells the ledger of everything, as if it had just come to be.
    pub fn declare(&self, ledger: &mut impl Ledger) {
        for page in &self.pages {
            page.image().into_iter().flat_map(Image::blocks).for_each(|place| ledger.change(Place::ABSENT, place));
            if !page.is_stored() {
                page.entries().iter().for_each(|(_, slot)| ledger.change(Place::ABSENT, slot.place));
            }
        }
    }

    /// The same. What refers to data and is in the log alone is told when it has been read.
    pub fn declare_anew(&mut self, ledger: &mut impl Ledger) {
        self.change_all(self.sets.stored, |page| {
            if let Page::Settled(page) = page {
                page.image.iter_mut().for_each(|image| image.counted = false);
            }
        });
        self.declare(ledger);
    }

    /// Forgets all entries.
    pub fn clear(&mut self, ledger: &mut impl Ledger) {
        (0..BLOCKS_PER_CHUNK).step_by(PAGE_SLOTS).for_each(|first| self.forget(first, ledger));
        *self = Chains::default();
    }
}

/// The page of a block, and where in it the block is.
fn locate(block: u32) -> (usize, u32) {
    (block as usize / PAGE_SLOTS, block % PAGE_SLOTS as u32)
}

fn first_of(page: usize) -> u32 {
    (page * PAGE_SLOTS) as u32
}

fn entries(first: u32, page: &Page) -> Vec<(u32, Slot)> {
    let mut entries = page.entries();
    entries.iter_mut().for_each(|(block, _)| *block += first);
    entries
}

/// What a page counts, but for its entries, which are counted one by one.
#[inline(always)]
fn counts(page: &Page) -> Counts {
    let uncounted = page.image().filter(|image| !image.counted).map_or(0, |image| image.summary.data_entries);
    Counts {
        open_pages: u64::from(page.is_open()),
        open_memory: if page.is_open() { page.memory() as u64 } else { 0 },
        memory: page.memory() as u64,
        uncounted: u64::from(uncounted),
        stored_pages: u64::from(page.is_stored()),
        change_memory: page.settled().map_or(0, SettledPage::change_memory) as u64,
        image_blocks: page.image().map_or(0, |image| u64::from(image.block_count())),
        ..Counts::default()
    }
}

fn is_of(entries: &Packed, len: u32, crc: u32) -> bool {
    entries.bytes().len() == len as usize && crc32c::crc32c(entries.bytes()) == crc
}

#[cfg(test)]
#[path = "chains_tests.rs"]
mod tests;
