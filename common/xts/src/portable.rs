//! The mode on top of the crate `aes`, for any processor.
//!
//! A whole data unit goes through AES in one call, because AES instructions are fast only when many are in flight.

use aes::Aes256;
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt};

pub const UNIT_SIZE: usize = 4096;
/// The field's polynomial without its leading term: x^7 + x^2 + x + 1.
pub const POLYNOMIAL: u8 = 0x87;

/// Fills `tweaks` with consecutive ones.
#[inline]
pub fn fill_tweaks(mut tweak: u128, tweaks: &mut [u8]) {
    for bytes in tweaks.as_chunks_mut().0 {
        *bytes = tweak.to_le_bytes();
        // This multiplies by x without a branch on the secret top bit.
        tweak = (tweak << 1) ^ ((tweak.cast_signed() >> 127).cast_unsigned() & u128::from(POLYNOMIAL));
    }
}

#[inline(never)]
pub fn apply<const ENCRYPT: bool>(key: &Aes256, first_tweak: u128, unit: &mut [u8; UNIT_SIZE]) {
    let mut tweaks = [0; UNIT_SIZE];
    fill_tweaks(first_tweak, &mut tweaks);
    xor(unit, &tweaks);
    let blocks = aes::Block::cast_slice_from_core_mut(unit.as_chunks_mut().0);
    match ENCRYPT {
        true => key.encrypt_blocks(blocks),
        false => key.decrypt_blocks(blocks),
    }
    xor(unit, &tweaks);
}

fn xor(unit: &mut [u8; UNIT_SIZE], tweaks: &[u8; UNIT_SIZE]) {
    unit.iter_mut().zip(tweaks).for_each(|(byte, tweak)| *byte ^= tweak);
}
