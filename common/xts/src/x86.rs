//! One pass over a data unit with AES-NI or VAES. The tweaks are computed while the AES units are busy.

use crate::portable::{POLYNOMIAL, UNIT_SIZE, fill_tweaks};
use std::arch::x86_64::*;

const ROUNDS: usize = 14;
/// Vectors in flight, which hide the latency of a round.
const VECTORS: usize = 8;

type RoundKeys = [__m128i; ROUNDS + 1];

/// Exists only if the processor has the instructions that it uses.
pub struct Cipher {
    encryption: RoundKeys,
    decryption: RoundKeys,
    uses_vaes: bool,
}

impl Cipher {
    /// The variants that this processor can run, the fastest first.
    pub fn supported(key: &[u8; 32]) -> impl Iterator<Item = Cipher> {
        let has_aes =
            is_x86_feature_detected!("aes") && is_x86_feature_detected!("avx") && is_x86_feature_detected!("pclmulqdq");
        let has_vaes = is_x86_feature_detected!("vaes")
            && is_x86_feature_detected!("vpclmulqdq")
            && is_x86_feature_detected!("avx2");
        let variants = [true, false].into_iter().filter(move |uses_vaes| has_aes && (has_vaes || !uses_vaes));
        // SAFETY: the processor has AES-NI.
        variants.map(|uses_vaes| unsafe { Cipher::new(key, uses_vaes) })
    }

    /// The key expansion of FIPS 197, 5.2 and 5.3.5.
    #[target_feature(enable = "aes")]
    fn new(key: &[u8; 32], uses_vaes: bool) -> Cipher {
        let mut keys = [_mm_setzero_si128(); ROUNDS + 1];
        // SAFETY: any bytes are a valid vector.
        keys[..2].copy_from_slice(&unsafe { std::mem::transmute::<[u8; 32], [__m128i; 2]>(*key) });
        for round in 2..=ROUNDS {
            let substituted = _mm_aeskeygenassist_si128::<0>(keys[round - 1]);
            let word = match round % 2 {
                0 => _mm_xor_si128(_mm_shuffle_epi32::<0xff>(substituted), _mm_set1_epi32(1 << (round / 2 - 1))),
                _ => _mm_shuffle_epi32::<0xaa>(substituted),
            };
            let pairs = _mm_xor_si128(keys[round - 2], _mm_bslli_si128::<4>(keys[round - 2]));
            keys[round] = _mm_xor_si128(word, _mm_xor_si128(pairs, _mm_bslli_si128::<8>(pairs)));
        }
        let mut decryption = keys;
        decryption.reverse();
        decryption[1..ROUNDS].iter_mut().for_each(|key| *key = _mm_aesimc_si128(*key));
        Cipher { encryption: keys, decryption, uses_vaes }
    }

    /// # Safety
    /// Both pointers must be valid for [`UNIT_SIZE`] bytes. They may be equal.
    pub unsafe fn copy<const ENCRYPT: bool>(&self, first_tweak: u128, source: *const u8, target: *mut u8) {
        let keys = if ENCRYPT { &self.encryption } else { &self.decryption };
        // SAFETY: `supported` has checked the features, and the caller guarantees the pointers.
        unsafe {
            match self.uses_vaes {
                true => with_vaes::<ENCRYPT>(keys, first_tweak, source, target),
                false => with_aes_ni::<ENCRYPT>(keys, first_tweak, source, target),
            }
        }
    }
}

/// Defines the same function for each width of vectors. `$blocks` is the number of AES blocks in one.
macro_rules! kernel {
    ($name:ident, $features:literal, $vector:ty, $blocks:literal, $broadcast:path, $xor:ident,
     [$left:ident, $right:ident, $multiply:ident], [$enc:ident, $enc_last:ident, $dec:ident, $dec_last:ident]) => {
        #[target_feature(enable = $features)]
        unsafe fn $name<const ENCRYPT: bool>(keys: &RoundKeys, first_tweak: u128, source: *const u8, target: *mut u8) {
            type Step = [u8; 16 * $blocks * VECTORS];
            let (mut bytes, polynomial): (Step, _) = ([0; _], $broadcast(_mm_set1_epi64x(POLYNOMIAL.into())));
            fill_tweaks(first_tweak, &mut bytes);
            // SAFETY: any bytes are valid vectors.
            let mut tweaks = unsafe { std::mem::transmute::<Step, [$vector; VECTORS]>(bytes) };
            for at in (0..UNIT_SIZE).step_by(size_of::<Step>()) {
                // SAFETY: as above, and the step lies in the unit.
                let mut states = unsafe { source.add(at).cast::<[$vector; VECTORS]>().read_unaligned() };
                for (state, tweak) in states.iter_mut().zip(&tweaks) {
                    *state = $xor(*state, $xor(*tweak, $broadcast(keys[0])));
                }
                // Once this loop is unrolled, the compiler no longer interleaves all vectors.
                for key in std::hint::black_box(&keys[1..ROUNDS]) {
                    for state in &mut states {
                        *state = if ENCRYPT { $enc(*state, $broadcast(*key)) } else { $dec(*state, $broadcast(*key)) };
                    }
                }
                for (state, tweak) in states.iter_mut().zip(&mut tweaks) {
                    let key = $xor(*tweak, $broadcast(keys[ROUNDS]));
                    *state = if ENCRYPT { $enc_last(*state, key) } else { $dec_last(*state, key) };
                    // Eight vectors further on, a tweak has been shifted by whole bytes.
                    let overflow = $right::<{ 16 - $blocks }>(*tweak);
                    *tweak = $xor($left::<$blocks>(*tweak), $multiply::<0>(overflow, polynomial));
                }
                // SAFETY: the step lies in the unit.
                unsafe { target.add(at).cast::<[$vector; VECTORS]>().write_unaligned(states) };
            }
        }
    };
}

kernel! {
    with_aes_ni, "aes,avx,pclmulqdq", __m128i, 1, std::convert::identity, _mm_xor_si128,
    [_mm_bslli_si128, _mm_bsrli_si128, _mm_clmulepi64_si128],
    [_mm_aesenc_si128, _mm_aesenclast_si128, _mm_aesdec_si128, _mm_aesdeclast_si128]
}

kernel! {
    with_vaes, "avx2,vaes,vpclmulqdq", __m256i, 2, _mm256_broadcastsi128_si256, _mm256_xor_si256,
    [_mm256_bslli_epi128, _mm256_bsrli_epi128, _mm256_clmulepi64_epi128],
    [_mm256_aesenc_epi128, _mm256_aesenclast_epi128, _mm256_aesdec_epi128, _mm256_aesdeclast_epi128]
}

#[cfg(test)]
mod tests {
    use super::*;
    use aes::cipher::KeyInit;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_variant_agrees_with_the_portable_code(key: [u8; 32], tweak: u128, pattern: [u8; 31]) {
            let plain: [u8; UNIT_SIZE] = std::array::from_fn(|at| pattern[at % pattern.len()]);
            let (reference, mut expected) = (aes::Aes256::new(&key.into()), plain);
            crate::portable::apply::<true>(&reference, tweak, &mut expected);
            for cipher in Cipher::supported(&key) {
                let mut unit = [0; UNIT_SIZE];
                // SAFETY: both are one unit.
                unsafe { cipher.copy::<true>(tweak, plain.as_ptr(), unit.as_mut_ptr()) };
                prop_assert_eq!(unit, expected);
                let in_place = unit.as_mut_ptr();
                // SAFETY: as above.
                unsafe { cipher.copy::<false>(tweak, in_place, in_place) };
                prop_assert_eq!(unit, plain);
            }
            crate::portable::apply::<false>(&reference, tweak, &mut expected);
            prop_assert_eq!(expected, plain);
        }
    }
}
