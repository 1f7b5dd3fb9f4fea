//! Which blocks a full cache admits: those that a second volume reads.
//!
//! A guest caches its own reads. So one volume's stream or random reads would only cost copies and evict other blocks.

use super::content::Source;
use levee_proto::VolumeId;
use std::ops::Range;

/// The recent misses. A collision only admits a block early or late.
pub(super) struct Misses(Box<[Miss]>);

#[derive(Clone, Copy, Default)]
struct Miss {
    /// Of its source.
    fingerprint: u16,
    block: u16,
    reader: u32,
}

impl Misses {
    pub fn new(blocks: usize) -> Misses {
        Misses(vec![Miss::default(); blocks.next_power_of_two()].into())
    }

    /// Returns whether another volume has missed the first block. If not, it notes this miss.
    pub fn is_shared(&mut self, source: Source, blocks: Range<u32>, reader: VolumeId) -> bool {
        let (hash, slot) = self.slots(source, blocks.start);
        let (fingerprint, reader, last) = ((hash >> 16) as u16 | 1, reader.0 as u32, self.0[slot(blocks.start)]);
        if (last.fingerprint, u32::from(last.block)) == (fingerprint, blocks.start) && last.reader != reader {
            return true;
        }
        blocks.for_each(|block| self.0[slot(block)] = Miss { fingerprint, block: block as u16, reader });
        false
    }

    /// The blocks were admitted. Otherwise one old miss would admit them again after each eviction.
    pub fn forget(&mut self, source: Source, blocks: Range<u32>) {
        let (_, slot) = self.slots(source, blocks.start);
        blocks.for_each(|block| self.0[slot(block)] = Miss::default());
    }

    /// The hash of a block's stripe unit, and the slot of each block in that unit.
    fn slots(&self, source: Source, block: u32) -> (u64, impl Fn(u32) -> usize + use<>) {
        let (hash, mask) = (source.hash_at(block), self.0.len() - 1);
        (hash, move |block| ((hash >> 32) as usize + block as usize) & mask)
    }
}
