//! Which pages of a replica are in which state. On a large disk, looking at a page itself misses the processor's cache.

use super::limits::PAGE_SLOTS;
use super::page::Page;
use super::settled_page::SettledPage;
use levee_proto::BLOCKS_PER_CHUNK;
use std::ops::Range;

/// Pages of a replica.
pub const PAGES: usize = BLOCKS_PER_CHUNK as usize / PAGE_SLOTS;
const _: () = assert!(PAGES <= u64::BITS as usize);

/// Page numbers, which it yields in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PageSet(u64);

#[derive(Debug, Default, PartialEq, Eq)]
pub struct PageSets {
    pub open: PageSet,
    /// Settled, and to be written to the log.
    pub unstored: PageSet,
    /// Both in the log and in memory.
    pub cached: PageSet,
    /// In the log alone.
    pub stored: PageSet,
}

impl PageSets {
    #[inline]
    pub fn update(&mut self, number: usize, page: &Page) {
        self.open.set(number, page.is_open());
        self.unstored.set(number, page.settled().is_some_and(SettledPage::is_unstored));
        self.cached.set(number, page.image().is_some() && !page.is_stored());
        self.stored.set(number, page.is_stored());
    }
}

impl PageSet {
    fn set(&mut self, number: usize, is_member: bool) {
        self.0 = self.0 & !(1 << number) | u64::from(is_member) << number;
    }

    /// The members from the page of `blocks.start` on that begin below `blocks.end`.
    #[inline]
    pub fn within(self, blocks: Range<u32>) -> PageSet {
        let from = |page: u32| u64::MAX.checked_shl(page).unwrap_or(0);
        PageSet(self.0 & from(blocks.start / PAGE_SLOTS as u32) & !from(blocks.end.div_ceil(PAGE_SLOTS as u32)))
    }
}

impl Iterator for PageSet {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let lowest = self.0.trailing_zeros() as usize;
        self.0 &= self.0.checked_sub(1)?;
        Some(lowest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_selects_the_pages_that_it_touches() {
        let within = |blocks| PageSet(0b1011 | 1 << 63).within(blocks).collect::<Vec<_>>();
        assert_eq!(within(0..BLOCKS_PER_CHUNK), [0, 1, 3, 63]);
        assert_eq!(within(255..257), [0, 1]);
        assert_eq!(within(256..768), [1]);
        assert_eq!(within(BLOCKS_PER_CHUNK - 1..u32::MAX), [63]);
        assert!(within(0..0).is_empty() && within(BLOCKS_PER_CHUNK..u32::MAX).is_empty());
    }
}
