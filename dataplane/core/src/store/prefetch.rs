//! Loads the index entries that a batch changes into the processor's cache.
//!
//! Each step from a replica to an entry misses the cache when writes are scattered. Taken for a whole batch at once,
//! the misses of a step overlap.

use super::index::Index;
use super::page::Page;
use super::queue::Item;
use super::record::Record;
use levee_buffer::prefetch;

/// More than a processor keeps in flight.
const AT_ONCE: usize = 32;
/// An index of this size stays in the processor's cache under load.
const MAX_CACHED_BYTES: u64 = 1 << 20;

/// Loads what tells where the entries are.
pub fn pages(index: &Index, items: &[Item]) {
    for_pages(index, items, |_, _| {});
}

/// Loads the entries, too, if they are in memory.
pub fn entries(index: &Index, items: &[Item]) {
    for_pages(index, items, Page::prefetch_entry);
}

fn for_pages(index: &Index, items: &[Item], then: impl Fn(&Page, u32)) {
    if index.memory() <= MAX_CACHED_BYTES {
        return;
    }
    for items in items.chunks(AT_ONCE).filter(|items| items.len() > 1) {
        let mut places = [None; AT_ONCE];
        for (place, item) in places.iter_mut().zip(items) {
            if let Record::Write { chunk, block, .. } = item.record {
                *place = index.get(chunk).and_then(|replica| replica.chains.page_of(block));
                place.inspect(|(page, _)| prefetch::<Page>(page));
            }
        }
        places.iter().flatten().filter_map(|(page, _)| page.settled()).for_each(prefetch);
        places.iter().flatten().for_each(|(page, block)| then(page, *block));
    }
}
