//! Loads the index entries that a batch changes into the processor's cache.
//!
//! Random writes miss the cache once each. In a short loop these misses overlap, unlike while records are applied.

use super::index::Index;
use super::queue::Item;
use super::record::Record;
use std::hint::black_box;

/// More than a processor keeps in flight.
const AT_ONCE: usize = 32;

pub fn prefetch(index: &Index, items: &[Item]) {
    for items in items.chunks(AT_ONCE).filter(|items| items.len() > 1) {
        let mut places = [None; AT_ONCE];
        for (place, item) in places.iter_mut().zip(items) {
            if let Record::Write { chunk, block, .. } = item.record {
                *place = index.get(chunk).and_then(|replica| replica.chains.page_of(block));
            }
        }
        let heads = places.iter().flatten().filter_map(|(page, block)| page.open_head(*block));
        black_box(heads.fold(0, |sum, head| sum ^ head.crc));
    }
}
