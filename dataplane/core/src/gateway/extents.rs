//! The blocks that the bytes of a request lie in.

use levee_proto::units::{BLOCK_SIZE, Extent};
use levee_xts::ReadData;
use std::ops::Range;

pub const BLOCK: u32 = BLOCK_SIZE as u32;

/// Whether an extent is whole blocks.
pub fn is_aligned(e: &Extent) -> bool {
    e.offset.is_multiple_of(BLOCK) && e.len.is_multiple_of(BLOCK)
}

/// What an extent has of its first block, if that is not all; its whole blocks; and what it has of its last one.
pub fn parts_of(e: Extent) -> impl Iterator<Item = Extent> {
    let end = e.offset + e.len;
    let first_whole = e.offset.next_multiple_of(BLOCK).min(end);
    let whole = first_whole..(end / BLOCK * BLOCK).max(first_whole);
    let parts = [e.offset..whole.start, whole.clone(), whole.end..end].into_iter().filter(|part| !part.is_empty());
    parts.map(move |part| Extent { offset: part.start, len: part.end - part.start, ..e })
}

/// The blocks that an extent touches.
pub fn blocks_of(e: &Extent) -> Range<u32> {
    e.offset / BLOCK..(e.offset + e.len).div_ceil(BLOCK)
}

/// An extent's part of the data of the blocks that it touches.
#[inline]
pub fn trim_to(e: &Extent, blocks: ReadData) -> ReadData {
    if is_aligned(e) {
        return blocks;
    }
    let mut plain = blocks.into_plain();
    if !crate::mutant!("a partial read starts at its block") {
        plain.advance((e.offset % BLOCK) as usize);
    }
    plain.truncate(e.len as usize);
    plain.into()
}
