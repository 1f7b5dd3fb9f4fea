//! Sums over replicas that are kept while they change.

use std::ops::{AddAssign, SubAssign};

/// What is in a replica, or in all of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Entries, of all versions.
    pub entries: u64,
    /// Those with data.
    pub data_entries: u64,
    /// Pages that are open.
    pub open_pages: u64,
    /// Bytes that these take, which are a part of `memory`.
    pub open_memory: u64,
    /// Bytes that the changes of settled pages take, likewise.
    pub change_memory: u64,
    /// Pages whose entries are in the log alone.
    pub stored_pages: u64,
    /// Blocks of the log that have entries of pages.
    pub image_blocks: u64,
    /// Bytes that entries take in memory.
    pub memory: u64,
    /// Blocks of data that are in no count of live blocks yet, as their entries have not been read since the start.
    pub uncounted: u64,
}

impl AddAssign for Counts {
    #[inline]
    fn add_assign(&mut self, other: Counts) {
        self.entries += other.entries;
        self.data_entries += other.data_entries;
        self.open_pages += other.open_pages;
        self.open_memory += other.open_memory;
        self.change_memory += other.change_memory;
        self.stored_pages += other.stored_pages;
        self.image_blocks += other.image_blocks;
        self.memory += other.memory;
        self.uncounted += other.uncounted;
    }
}

impl SubAssign for Counts {
    #[inline]
    fn sub_assign(&mut self, other: Counts) {
        self.entries -= other.entries;
        self.data_entries -= other.data_entries;
        self.open_pages -= other.open_pages;
        self.open_memory -= other.open_memory;
        self.change_memory -= other.change_memory;
        self.stored_pages -= other.stored_pages;
        self.image_blocks -= other.image_blocks;
        self.memory -= other.memory;
        self.uncounted -= other.uncounted;
    }
}
