//! Kernels for SSSE3, AVX2 and AVX-512BW. Their byte shuffles work within 16 bytes, so tables are repeated.

use super::vector::{self, Kernel, Vector};
use crate::matrix::Row;
use std::arch::x86_64::*;
use std::convert::identity;

/// The kernels that this processor can run, the widest first.
pub fn kernels() -> impl Iterator<Item = Kernel> {
    let all = [
        is_x86_feature_detected!("avx512bw").then_some(Kernel { width: size_of::<__m512i>(), combine: avx512 }),
        is_x86_feature_detected!("avx2").then_some(Kernel { width: size_of::<__m256i>(), combine: avx2 }),
        is_x86_feature_detected!("ssse3").then_some(Kernel { width: size_of::<__m128i>(), combine: ssse3 }),
    ];
    all.into_iter().flatten()
}

macro_rules! kernel {
    (
        $name:ident, $feature:literal, $vector:ty, $unroll:literal,
        $xor:ident, $and:ident, $shift:ident, $shuffle:ident, $fill:ident, $repeat:ident
    ) => {
        #[target_feature(enable = $feature)]
        unsafe fn $name(rows: &[Row], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
            // SAFETY: the caller guarantees the instruction set and the lengths.
            unsafe { vector::combine::<$vector, $unroll>(rows, inputs, outputs) }
        }

        impl Vector for $vector {
            #[inline]
            #[target_feature(enable = $feature)]
            unsafe fn xor(self, other: Self) -> Self {
                $xor(self, other)
            }

            #[inline]
            #[target_feature(enable = $feature)]
            unsafe fn split(self) -> (Self, Self) {
                ($and(self, $fill(15)), $and($shift::<4>(self), $fill(15)))
            }

            #[inline]
            #[target_feature(enable = $feature)]
            unsafe fn look_up(self, table: &[u8; 16]) -> Self {
                // SAFETY: the table has 16 bytes.
                $shuffle($repeat(unsafe { _mm_loadu_si128(table.as_ptr().cast()) }), self)
            }
        }
    };
}

// The unroll factors leave room in the registers for the sums of three outputs.
kernel!(
    avx512,
    "avx512bw",
    __m512i,
    4,
    _mm512_xor_si512,
    _mm512_and_si512,
    _mm512_srli_epi16,
    _mm512_shuffle_epi8,
    _mm512_set1_epi8,
    _mm512_broadcast_i32x4
);
kernel!(
    avx2,
    "avx2",
    __m256i,
    2,
    _mm256_xor_si256,
    _mm256_and_si256,
    _mm256_srli_epi16,
    _mm256_shuffle_epi8,
    _mm256_set1_epi8,
    _mm256_broadcastsi128_si256
);
kernel!(
    ssse3,
    "ssse3",
    __m128i,
    2,
    _mm_xor_si128,
    _mm_and_si128,
    _mm_srli_epi16,
    _mm_shuffle_epi8,
    _mm_set1_epi8,
    identity
);
