//! AES-256-XTS (IEEE 1619) with one block of 4 KiB as the data unit. Decision 33 gives the reasons.
//!
//! A whole block goes through AES in one call, with the tweaks applied before and after, because the processor's AES
//! instructions are fast only when many of them are in flight. Nothing public is generic, so that this code is
//! optimized with this crate, whoever calls it.

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes256, Aes256Enc};
use levee_proto::api::DataKey;
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK};

/// Bytes that AES encrypts at a time.
const WORD: usize = 16;
/// The field's polynomial without its leading term: x^7 + x^2 + x + 1.
const POLYNOMIAL: u128 = 0x87;

/// The number of the data unit at a place in a volume. It is part of the disk format.
pub fn unit(chunk_index: u32, block: u32) -> u64 {
    u64::from(chunk_index) * u64::from(BLOCKS_PER_CHUNK) + u64::from(block)
}

/// The expanded key of one volume.
pub struct Xts {
    data: Aes256,
    tweak: Aes256Enc,
}

impl Xts {
    pub fn new(key: &DataKey) -> Xts {
        Xts { data: Aes256::new(&key.data.into()), tweak: Aes256Enc::new(&key.tweak.into()) }
    }

    /// Encrypts whole blocks, of which the first is the data unit `first`.
    pub fn encrypt(&self, first: u64, blocks: &mut [u8]) {
        self.apply(first, blocks, |words| self.data.encrypt_blocks(words));
    }

    /// The inverse of [`Xts::encrypt`].
    pub fn decrypt(&self, first: u64, blocks: &mut [u8]) {
        self.apply(first, blocks, |words| self.data.decrypt_blocks(words));
    }

    fn apply(&self, first: u64, blocks: &mut [u8], cipher: impl Fn(&mut [aes::Block])) {
        let (blocks, rest) = blocks.as_chunks_mut::<BLOCK_SIZE>();
        assert!(rest.is_empty(), "only whole blocks are encrypted");
        let mut tweaks = [0; BLOCK_SIZE];
        for (unit, block) in (first..).zip(blocks) {
            self.fill_tweaks(unit, &mut tweaks);
            xor(block, &tweaks);
            cipher(aes::Block::cast_slice_from_core_mut(block.as_chunks_mut::<WORD>().0));
            xor(block, &tweaks);
        }
    }

    fn fill_tweaks(&self, unit: u64, tweaks: &mut [u8; BLOCK_SIZE]) {
        let mut first = aes::Block::from(u128::from(unit).to_le_bytes());
        self.tweak.encrypt_block(&mut first);
        let mut tweak = u128::from_le_bytes(first.into());
        for word in tweaks.as_chunks_mut::<WORD>().0 {
            *word = tweak.to_le_bytes();
            // This multiplies by x without a branch on the secret top bit.
            tweak = (tweak << 1) ^ ((tweak.cast_signed() >> 127).cast_unsigned() & POLYNOMIAL);
        }
    }
}

fn xor(block: &mut [u8; BLOCK_SIZE], tweaks: &[u8; BLOCK_SIZE]) {
    block.iter_mut().zip(tweaks).for_each(|(byte, tweak)| *byte ^= tweak);
}
