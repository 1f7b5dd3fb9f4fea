//! A page that is not being written: packed entries, in memory or in the log or both, and the few changes since.
//!
//! A change does not rewrite the page. Changes collect in memory and in checkpoints, and are merged in bulk, so
//! scattered writes to a full disk cost a small share of a page each.
//!
//! Invariant: no change removes an entry or lowers its seq. So the image's summary, which includes the changes, stays
//! exact without the other entries.

use super::image::Image;
use super::limits::{MAX_IMAGE, max_page_changes};
use super::packed::{Packed, order};
use super::slot::{Ledger, Place, Slot};
use levee_proto::{Version, View};
use std::ops::Range;

/// A block of the page, and its entry at one version.
pub type Change = (u32, Slot);

/// The list of changes grows by so many at a time.
const GROWTH: usize = 4;

/// Blocks are counted from the start of the page. At least one of `packed` and `image` is there.
pub struct SettledPage {
    packed: Option<Packed>,
    pub image: Option<Image>,
    changes: Vec<Change>,
}

impl SettledPage {
    pub fn in_memory(packed: Packed) -> Box<SettledPage> {
        Box::new(SettledPage { packed: Some(packed), image: None, changes: Vec::new() })
    }

    pub fn in_log(image: Image, changes: &[Change]) -> Box<SettledPage> {
        Box::new(SettledPage { packed: None, image: Some(image), changes: changes.to_vec() })
    }

    /// Whether only the log has its packed entries.
    pub fn is_stored(&self) -> bool {
        self.packed.is_none()
    }

    /// No answer would be right without the entries: what is in the log is unknown here, not absent.
    #[inline]
    pub fn packed(&self) -> &Packed {
        self.packed.as_ref().expect("entries that are in the log alone are read before they are looked at")
    }

    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Loads what any lookup needs into the processor's cache.
    #[inline]
    pub fn prefetch(&self) {
        levee_buffer::prefetch(self.changes());
        self.packed.iter().for_each(Packed::prefetch);
    }

    #[inline]
    fn find_change(&self, block: u32, version: Version) -> Option<usize> {
        self.changes.iter().position(|(at, slot)| *at == block && slot.version == version)
    }

    #[inline]
    pub fn get(&self, block: u32, version: Version) -> Slot {
        self.find_change(block, version).map_or_else(|| self.packed().get(block, version), |at| self.changes[at].1)
    }

    /// The entry of a block that a view reads, given the one that it reads among the packed entries.
    #[inline]
    fn with_changes(&self, block: u32, view: &View, packed: Slot) -> Slot {
        let changes = self.changes.iter().filter(|(at, slot)| *at == block && view.sees(slot.version));
        changes.fold(packed, |newest, (_, slot)| if slot.version >= newest.version { *slot } else { newest })
    }

    /// Tells for each block of a range, in order, the entry that a view reads.
    #[inline]
    pub fn visible(&self, blocks: Range<u32>, view: &View, mut each: impl FnMut(u32, Slot)) {
        self.prefetch();
        self.packed().visible(blocks, view, |block, slot| each(block, self.with_changes(block, view, slot)));
    }

    /// All entries, by version, the newest first, then by block.
    pub fn entries(&self) -> Vec<(u32, Slot)> {
        let key = |(block, slot): &Change| order(*block, slot.version);
        let mut changes = self.changes.clone();
        changes.sort_unstable_by_key(key);
        let (mut changes, mut all) = (changes.into_iter().peekable(), Vec::with_capacity(super::limits::PAGE_SLOTS));
        self.packed().entries().for_each(|entry| {
            all.extend(std::iter::from_fn(|| changes.next_if(|change| key(change) < key(&entry))));
            all.push(changes.next_if(|change| key(change) == key(&entry)).unwrap_or(entry));
        });
        all.extend(changes);
        all
    }

    /// Whether its entries have several versions.
    pub fn has_older(&self) -> bool {
        let differs = |(_, slot): &Change| Some(slot.version) != self.packed().newest_version();
        self.image
            .map_or_else(|| self.packed().has_versions() || self.changes.iter().any(differs), |it| it.summary.has_older)
    }

    pub fn newest_version(&self) -> Option<Version> {
        match &self.image {
            Some(image) => Some(image.summary.newest_version),
            None => self.changes.iter().map(|(_, slot)| slot.version).chain(self.packed().newest_version()).max(),
        }
    }

    /// Bytes that its entries take in memory.
    #[inline]
    pub fn memory(&self) -> usize {
        self.packed.as_ref().map_or(0, Packed::memory) + self.change_memory()
    }

    pub fn change_memory(&self) -> usize {
        self.changes.capacity() * size_of::<Change>()
    }

    /// Replaces the entry `old` of a block. Returns false if the page has to be opened for that, because it is busy or
    /// this is no possible change. `first`: the page's first block in the chunk.
    pub fn put(&mut self, first: u32, block: u32, old: Slot, new: Slot, ledger: &mut impl Ledger) -> bool {
        if new.place == Place::ABSENT || new.seq() < old.seq() {
            return false;
        }
        if self.changes.len() >= max_page_changes() {
            // It is busy if it fills up twice before it is written to the log, or by a single write.
            if self.image.is_none() || self.changes[0].1.seq() == new.seq() {
                return false;
            }
            self.drop_image(ledger);
            self.merge();
        } else if !ledger.keeps_changed_images() {
            self.drop_image(ledger);
        }
        match self.find_change(block, new.version) {
            Some(at) => self.changes[at].1 = new,
            None => {
                self.changes.reserve_exact(if self.changes.len() == self.changes.capacity() { GROWTH } else { 0 });
                self.changes.push((block, new));
            }
        }
        if let Some(image) = self.image.as_mut().filter(|_| !crate::mutant!("a page's summary omits its changes")) {
            crate::reached!("page changed without being rewritten");
            image.summary.replace(first + block, old, new);
        }
        true
    }

    /// Forgets where the log has its entries, which must be in memory.
    pub fn drop_image(&mut self, ledger: &mut impl Ledger) {
        assert!(!self.is_stored());
        self.image.take().inspect(|image| image.retire(ledger));
    }

    /// Packs the changes with the other entries. It must have no image.
    pub fn merge(&mut self) {
        assert!(self.image.is_none());
        if !self.changes.is_empty() {
            (self.packed, self.changes) = (Some(Packed::new(&self.entries())), Vec::new());
        }
    }

    /// Whether the log does not have it, but may.
    #[inline]
    pub fn is_unstored(&self) -> bool {
        self.image.is_none() && self.packed().bytes().len() <= MAX_IMAGE
    }

    /// Leaves its packed entries to the log, if that has them.
    pub fn evict(&mut self) {
        if self.image.is_some() {
            self.packed = None;
        }
    }

    /// Its packed entries were read from the log.
    pub fn bring_back(&mut self, packed: Packed) {
        self.packed = Some(packed);
    }
}
