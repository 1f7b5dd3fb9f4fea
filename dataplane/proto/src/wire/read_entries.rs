//! The list of entries that answers a read, in memory that earlier reads had.

use super::block::BlockEntry;
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

/// Entries of the largest piece of a guest's request, 128 KiB. Only lists with room for exactly so many are kept.
const ROOM: usize = 32;
/// Most lists that a thread keeps.
const MOST_KEPT: usize = 256;

thread_local! {
    static KEPT: RefCell<Vec<Vec<BlockEntry>>> = const { RefCell::new(Vec::new()) };
}

/// The entries that answer a read. Up to 128 KiB they need no allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadEntries(Vec<BlockEntry>);

impl Default for ReadEntries {
    fn default() -> ReadEntries {
        ReadEntries(KEPT.with_borrow_mut(Vec::pop).unwrap_or_else(|| Vec::with_capacity(ROOM)))
    }
}

impl Drop for ReadEntries {
    fn drop(&mut self) {
        if self.0.capacity() == ROOM {
            self.0.clear();
            // A thread that ends keeps nothing.
            let _ = KEPT.try_with(|kept| {
                let kept = &mut *kept.borrow_mut();
                if kept.len() < MOST_KEPT {
                    kept.push(std::mem::take(&mut self.0));
                }
            });
        }
    }
}

impl Deref for ReadEntries {
    type Target = Vec<BlockEntry>;

    fn deref(&self) -> &Vec<BlockEntry> {
        &self.0
    }
}

impl DerefMut for ReadEntries {
    fn deref_mut(&mut self) -> &mut Vec<BlockEntry> {
        &mut self.0
    }
}

impl From<Vec<BlockEntry>> for ReadEntries {
    fn from(entries: Vec<BlockEntry>) -> ReadEntries {
        ReadEntries(entries)
    }
}

impl FromIterator<BlockEntry> for ReadEntries {
    fn from_iter<I: IntoIterator<Item = BlockEntry>>(entries: I) -> ReadEntries {
        let mut all = ReadEntries::default();
        all.extend(entries);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_is_used_again_is_empty() {
        let first: ReadEntries = (0..ROOM as u32).map(BlockEntry::absent).collect();
        let place = first.as_ptr();
        drop(first);
        let second = ReadEntries::default();
        assert_eq!((second.as_ptr(), second.len()), (place, 0));
    }
}
