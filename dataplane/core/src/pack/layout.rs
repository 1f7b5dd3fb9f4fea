//! Where the bytes of a pack's stream are in its fragments.

use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK};
use std::ops::Range;

const BLOCK: u32 = BLOCK_SIZE as u32;
pub const CELL_BLOCKS: u32 = 64;
pub const CELL: u32 = CELL_BLOCKS * BLOCK;
/// A fragment's first block is the header, and its last block records the pack's version.
const MAX_STRIPES: u32 = (BLOCKS_PER_CHUNK - 2) / CELL_BLOCKS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of data fragments.
    pub data: u32,
    /// Bytes of the stream.
    pub len: u32,
}

/// A part of the stream that lies in one cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub fragment: u8,
    /// The fragment's blocks that contain it.
    pub blocks: Range<u32>,
    /// Its bytes within these blocks.
    pub bytes: Range<usize>,
}

impl Layout {
    /// The longest stream that fits.
    pub fn max_len(data: u32) -> u32 {
        MAX_STRIPES * CELL * data
    }

    /// The size of the cells of the stripe that begins at this byte. The last stripe has smaller ones, so that a small
    /// pack is not padded to whole cells.
    pub fn cell_at(self, start: u32) -> u32 {
        (self.len - start).div_ceil(self.data).next_multiple_of(BLOCK).min(CELL)
    }

    /// Blocks of each fragment, the header included.
    pub fn fragment_blocks(self) -> u32 {
        let whole = self.len / (CELL * self.data);
        1 + whole * CELL_BLOCKS + self.cell_at(whole * CELL * self.data) / BLOCK
    }

    /// # Panics
    /// If the range reaches beyond the stream.
    pub fn pieces(self, range: Range<u32>) -> impl Iterator<Item = Piece> {
        assert!(range.end <= self.len, "{range:?} is beyond the stream");
        let mut at = range.start;
        std::iter::from_fn(move || {
            let stripe = (at < range.end).then(|| at / (CELL * self.data))?;
            let start = stripe * CELL * self.data;
            let cell = self.cell_at(start);
            let (fragment, within) = ((at - start) / cell, (at - start) % cell);
            let len = (cell - within).min(range.end - at);
            at += len;
            let (first, skip) = (1 + stripe * CELL_BLOCKS + within / BLOCK, within % BLOCK);
            let blocks = first..first + (skip + len).div_ceil(BLOCK);
            Some(Piece { fragment: fragment as u8, blocks, bytes: skip as usize..(skip + len) as usize })
        })
    }
}
