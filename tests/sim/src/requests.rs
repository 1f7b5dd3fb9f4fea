//! The requests that guests make.

use levee_proto::BLOCK_SIZE;
use levee_testing::{SECTOR, TestRng, ZERO};
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Blocks that most requests are about, at the start of the first two chunks: few, so that requests collide.
const HOT: u64 = 5;
/// Where the second chunk begins.
const SECOND_CHUNK: u64 = 1 << 20;
/// Where the second group of chunks begins.
const SECOND_GROUP: u64 = 1 << 28;
/// Blocks of the first chunk that are now and then written or read many at a time.
const WIDE: Range<u64> = 16..120;
/// One discard in so many is about all that is written of a chunk: it is given back then.
const EMPTYING: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
    Zero,
    Discard,
}

#[derive(Clone, Debug)]
pub struct Op {
    pub kind: Kind,
    /// Bytes, whole sectors.
    pub range: Range<u64>,
    pub stamp: u64,
}

impl Op {
    pub fn draw(rng: &mut TestRng, size: u64) -> Op {
        let kind = match rng.below(20) {
            0..7 => Kind::Read,
            7..17 => Kind::Write,
            17 | 18 => Kind::Zero,
            _ => Kind::Discard,
        };
        let range = match kind {
            Kind::Discard if rng.one_in(EMPTYING) => all_of_a_chunk(rng, size),
            _ => some_range(rng, size),
        };
        let stamp = if kind == Kind::Write { rng.next_u64() | 1 } else { ZERO };
        Op { kind, range, stamp }
    }

    /// What it changes, sectors.
    pub fn sectors(&self) -> Range<u64> {
        let size = SECTOR as u64;
        match self.kind {
            // Only whole blocks are discarded.
            Kind::Discard => {
                let (first, last) = (self.range.start.div_ceil(BLOCK), self.range.end / BLOCK);
                first * BLOCK / size..last.max(first) * BLOCK / size
            }
            _ => self.range.start / size..self.range.end / size,
        }
    }
}

fn some_chunk(rng: &mut TestRng, size: u64) -> u64 {
    match rng.below(16) {
        0 if size > SECOND_GROUP => SECOND_GROUP,
        n => n % 2 * SECOND_CHUNK,
    }
}

fn all_of_a_chunk(rng: &mut TestRng, size: u64) -> Range<u64> {
    let base = some_chunk(rng, size);
    base..base + SECOND_CHUNK
}

/// Mostly one block; sometimes some sectors, sometimes many blocks.
fn some_range(rng: &mut TestRng, size: u64) -> Range<u64> {
    let base = some_chunk(rng, size);
    let hot = HOT * BLOCK;
    match rng.below(60) {
        0 => {
            let (a, b) = (rng.between(WIDE.start, WIDE.end - 1), rng.between(WIDE.start, WIDE.end - 1));
            a.min(b) * BLOCK..(a.max(b) + 1) * BLOCK
        }
        // Across two chunks.
        1 => SECOND_CHUNK - rng.between(1, 8) * SECTOR as u64..SECOND_CHUNK + rng.between(1, 8) * SECTOR as u64,
        2..14 => {
            let at = rng.below(hot / SECTOR as u64) * SECTOR as u64;
            let len = (rng.between(1, 20) * SECTOR as u64).min(hot - at);
            base + at..base + at + len
        }
        14..20 => {
            let (a, b) = (rng.below(HOT), rng.below(HOT));
            base + a.min(b) * BLOCK..base + (a.max(b) + 1) * BLOCK
        }
        _ => {
            let at = base + rng.below(HOT) * BLOCK;
            at..at + BLOCK
        }
    }
}
