//! Which extents are worth rewriting in the order of their blocks.
//!
//! An extent qualifies when its second fragmented read is seen. A single pass causes no writes. Each replica costs at
//! most two bitmaps of 64 bytes, so a scan of any length is remembered.

use super::limits::EXTENT_BLOCKS;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId};
use std::collections::BTreeMap;
use std::ops::Range;

/// A bit for each extent of a chunk.
type Bitmap = [u64; (BLOCKS_PER_CHUNK / EXTENT_BLOCKS / u64::BITS) as usize];

/// Invariant: no bitmap is empty.
#[derive(Default)]
struct Extents(BTreeMap<ChunkId, Bitmap>);

/// The word of an extent in a bitmap, and its mask.
fn position(number: u32) -> (usize, u64) {
    ((number / u64::BITS) as usize, 1 << (number % u64::BITS))
}

impl Extents {
    fn insert(&mut self, chunk: ChunkId, number: u32) {
        let (word, mask) = position(number);
        self.0.entry(chunk).or_default()[word] |= mask;
    }

    /// Returns whether the extent was in the set.
    fn remove(&mut self, chunk: ChunkId, number: u32) -> bool {
        let (word, mask) = position(number);
        let Some(bitmap) = self.0.get_mut(&chunk).filter(|bitmap| bitmap[word] & mask != 0) else { return false };
        bitmap[word] &= !mask;
        if *bitmap == Bitmap::default() {
            self.0.remove(&chunk);
        }
        true
    }

    fn first(&self) -> Option<(ChunkId, u32)> {
        let (chunk, bitmap) = self.0.first_key_value()?;
        let (word, bits) = (0..).zip(bitmap).find(|(_, bits)| **bits != 0)?;
        Some((*chunk, word * u64::BITS + bits.trailing_zeros()))
    }
}

#[derive(Default)]
pub struct Fragmented {
    seen: Extents,
    due: Extents,
}

impl Fragmented {
    /// Notes a fragmented read. It counts for the extents that begin within it, so a pass counts once for each.
    pub fn note(&mut self, chunk: ChunkId, blocks: Range<u32>) {
        for number in blocks.start.div_ceil(EXTENT_BLOCKS)..blocks.end.div_ceil(EXTENT_BLOCKS) {
            let next = if self.seen.remove(chunk, number) { &mut self.due } else { &mut self.seen };
            next.insert(chunk, number);
        }
    }

    /// The replica was deleted.
    pub fn forget(&mut self, chunk: ChunkId) {
        self.seen.0.remove(&chunk);
        self.due.0.remove(&chunk);
    }

    pub fn has_due(&self) -> bool {
        !self.due.0.is_empty()
    }

    pub fn take_due(&mut self) -> Option<(ChunkId, Range<u32>)> {
        let (chunk, number) = self.due.first()?;
        self.due.remove(chunk, number);
        Some((chunk, number * EXTENT_BLOCKS..(number + 1) * EXTENT_BLOCKS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_scans_of_100_gib_make_every_extent_due() {
        let firsts = || (0..BLOCKS_PER_CHUNK).step_by(EXTENT_BLOCKS as usize);
        let scan = || (0..1600).flat_map(|chunk| firsts().map(move |at| (ChunkId(chunk), at..at + EXTENT_BLOCKS)));
        let mut fragmented = Fragmented::default();
        for is_second in [false, true] {
            scan().for_each(|(chunk, blocks)| fragmented.note(chunk, blocks));
            assert_eq!(fragmented.has_due(), is_second);
        }
        assert!(std::iter::from_fn(|| fragmented.take_due()).eq(scan()));
    }
}
