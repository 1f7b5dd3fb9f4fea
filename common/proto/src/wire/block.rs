//! Blocks on the wire: their entries, their checksums, and a digest over many.

use super::codes::BlockKind;
use crate::ids::{Seq, Version};
use crate::units::BLOCK_SIZE;
use smallvec::SmallVec;

/// The state of one block of a replica, 24 bytes on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockEntry {
    /// Index within the chunk.
    pub block: u32,
    pub kind: BlockKind,
    pub version: Version,
    pub seq: Seq,
    /// CRC-32C of the block's data; 0 unless `kind` is `Data`.
    pub crc: u32,
}

impl BlockEntry {
    /// The entry of a block that was never written.
    pub fn absent(block: u32) -> BlockEntry {
        BlockEntry { block, kind: BlockKind::Absent, version: Version(0), seq: Seq::ZERO, crc: 0 }
    }
}

/// Incremental digest over `(block, kind, version, seq, crc)` entries: a sum of 128-bit hashes, so
/// that entries can be added and taken away in any order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digest(pub u128);

impl Digest {
    /// Counts `e` in. Absent entries count nothing.
    #[inline]
    pub fn add(&mut self, e: &BlockEntry) {
        self.0 = self.0.wrapping_add(Self::hash(e));
    }

    /// Takes `e`, which was counted in, out again.
    #[inline]
    pub fn remove(&mut self, e: &BlockEntry) {
        self.0 = self.0.wrapping_sub(Self::hash(e));
    }

    #[inline]
    pub(super) fn hash(e: &BlockEntry) -> u128 {
        if e.kind == BlockKind::Absent {
            return 0;
        }
        let a = (u64::from(e.block) << 32) | u64::from(e.crc);
        let b = (u64::from(e.version.0) << 8) | u64::from(e.kind as u8);
        let half = |salt: u64| mix(mix(mix(a ^ salt) ^ b) ^ e.seq.0);
        (u128::from(half(0x9e37_79b9_7f4a_7c15)) << 64) | u128::from(half(0xd1b5_4a32_d192_ed03))
    }
}

/// Finaliser of SplitMix64 (Steele, Lea, Flood 2014): every input bit moves every output bit.
#[inline]
pub fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// CRC-32C of each block of a write, in order, as little-endian words. Up to 128 KiB they need no allocation.
#[derive(Debug, PartialEq, Eq)]
pub struct Crcs(pub(super) SmallVec<u8, 128>);

/// A derived one would copy byte by byte.
impl Clone for Crcs {
    #[inline]
    fn clone(&self) -> Crcs {
        Crcs::copy_of(&self.0)
    }
}

impl Crcs {
    /// Computes the checksums of whole blocks.
    pub fn of(data: &[u8]) -> Crcs {
        debug_assert_eq!(data.len() % BLOCK_SIZE, 0);
        let mut crcs = Crcs::none();
        crcs.extend_to(data);
        crcs
    }

    /// Adds the checksums of those whole blocks of `data` that have none yet.
    pub fn extend_to(&mut self, data: &[u8]) {
        for block in data.as_chunks::<BLOCK_SIZE>().0.iter().skip(self.len()) {
            self.push(levee_checksum::checksum(block));
        }
    }

    /// Adds the checksum of the next block.
    #[inline]
    pub fn push(&mut self, crc: u32) {
        self.0.extend_from_slice_copy(&crc.to_le_bytes());
    }

    /// No blocks of data.
    #[inline]
    pub fn none() -> Crcs {
        Crcs(SmallVec::new())
    }

    #[inline]
    pub(super) fn copy_of(words: &[u8]) -> Crcs {
        let mut crcs = Crcs::none();
        crcs.0.extend_from_slice_copy(words);
        crcs
    }

    /// Copies little-endian words; `None` if they are not whole.
    pub fn from_le_bytes(words: &[u8]) -> Option<Crcs> {
        words.len().is_multiple_of(4).then(|| Crcs::copy_of(words))
    }

    /// The little-endian words.
    #[inline]
    pub fn as_le_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Splits off the checksums of the first `n` blocks.
    pub fn split_to(&mut self, n: usize) -> Crcs {
        Crcs(self.0.drain(..n * 4).collect())
    }

    /// Number of blocks.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.len() / 4
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The checksums in block order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = u32> + '_ {
        self.0.as_chunks::<4>().0.iter().map(|word| u32::from_le_bytes(*word))
    }

    /// The checksum of the `i`th block.
    #[inline]
    pub fn get(&self, i: usize) -> u32 {
        let w = &self.0[i * 4..i * 4 + 4];
        u32::from_le_bytes([w[0], w[1], w[2], w[3]])
    }

    /// Whether `data` is exactly these blocks.
    pub fn verify(&self, data: &[u8]) -> bool {
        data.len() == self.len() * BLOCK_SIZE
            && data.as_chunks::<BLOCK_SIZE>().0.iter().zip(self.iter()).all(|(b, c)| levee_checksum::checksum(b) == c)
    }
}
