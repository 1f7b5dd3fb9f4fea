//! What is known of a page whose entries are in the log, without reading them.

use super::limits::{BLOCK, PAGE_SLOTS};
use super::slot::{Ledger, Place, Slot, is_data};
use levee_buffer::List;
use levee_proto::wire::Digest;
use levee_proto::{ChunkId, Seq, Version};

/// Where the log has a page's entries, packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Image {
    /// The first of the blocks that they take.
    pub at: u32,
    /// Bytes.
    pub len: u32,
    /// Of these bytes.
    pub crc: u32,
    /// The blocks that its entries refer to are counted as live. After a start they are not, until it was read.
    pub counted: bool,
    pub summary: Summary,
}

/// A page whose entries are in the log alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredPage {
    pub chunk: ChunkId,
    /// Its first block.
    pub first: u32,
    pub image: Image,
}

impl StoredPage {
    /// The block behind the page.
    pub fn end(&self) -> u32 {
        self.first + PAGE_SLOTS as u32
    }

    /// The same pages, none of them twice.
    pub fn each_once(pages: impl IntoIterator<Item = StoredPage>) -> List<StoredPage> {
        let mut pages: List<_> = pages.into_iter().collect();
        pages.sort_unstable_by_key(|page| (page.chunk, page.first));
        pages.dedup();
        pages
    }
}

/// What all entries of a page have in common, including its changes since it was written to the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub entries: u32,
    pub data_entries: u32,
    pub newest_version: Version,
    /// A block may have more than one entry.
    pub has_older: bool,
    pub max_seq: Seq,
    pub digest: Digest,
}

impl Image {
    /// The blocks that it takes.
    pub fn blocks(&self) -> impl Iterator<Item = Place> + use<> {
        (self.at..self.at + self.block_count()).map(Place)
    }

    pub fn block_count(&self) -> u32 {
        self.len.div_ceil(BLOCK as u32)
    }

    /// Whether any of its entries has a larger seq.
    pub fn has_newer(&self, above: Seq) -> bool {
        self.summary.max_seq > above
    }

    /// Whether it has the same entries as an image of this length and CRC.
    pub fn is_same(&self, len: u32, crc: u32) -> bool {
        (self.len, self.crc) == (len, crc)
    }

    /// It is not the page's any more.
    pub fn retire(&self, ledger: &mut impl Ledger) {
        self.blocks().for_each(|place| ledger.retire(place));
    }
}

impl Summary {
    /// Of entries, each with its block in the chunk.
    pub fn of(entries: impl Iterator<Item = (u32, Slot)>, has_older: bool) -> Summary {
        let mut all = Summary { has_older, ..Summary::default() };
        entries.for_each(|(block, slot)| {
            all.entries += 1;
            all.data_entries += u32::from(is_data(slot));
            all.newest_version = all.newest_version.max(slot.version);
            all.max_seq = all.max_seq.max(slot.seq());
            all.digest.add(&slot.entry(block));
        });
        all
    }

    /// An entry is added, or replaced by one whose seq is no lower.
    pub fn replace(&mut self, block: u32, old: Slot, new: Slot) {
        self.entries += u32::from(old.place == Place::ABSENT);
        self.data_entries = self.data_entries + u32::from(is_data(new)) - u32::from(is_data(old));
        self.has_older |= new.version != self.newest_version;
        self.newest_version = self.newest_version.max(new.version);
        self.max_seq = self.max_seq.max(new.seq());
        self.digest.remove(&old.entry(block));
        self.digest.add(&new.entry(block));
    }
}
