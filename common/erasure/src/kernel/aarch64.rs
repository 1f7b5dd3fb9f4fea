//! The kernel for NEON.

use super::vector::{self, Kernel, Vector};
use crate::matrix::Row;
use std::arch::aarch64::{uint8x16_t, vandq_u8, vdupq_n_u8, veorq_u8, vld1q_u8, vqtbl1q_u8, vshrq_n_u8};

/// The kernels that this processor can run.
pub fn kernels() -> impl Iterator<Item = Kernel> {
    let kernel = Kernel { width: size_of::<uint8x16_t>(), combine: neon };
    std::arch::is_aarch64_feature_detected!("neon").then_some(kernel).into_iter()
}

#[target_feature(enable = "neon")]
unsafe fn neon(rows: &[Row], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    // SAFETY: the caller guarantees the instruction set and the lengths.
    unsafe { vector::combine::<uint8x16_t, 4>(rows, inputs, outputs) }
}

impl Vector for uint8x16_t {
    #[inline]
    #[target_feature(enable = "neon")]
    unsafe fn xor(self, other: Self) -> Self {
        veorq_u8(self, other)
    }

    #[inline]
    #[target_feature(enable = "neon")]
    unsafe fn split(self) -> (Self, Self) {
        (vandq_u8(self, vdupq_n_u8(15)), vshrq_n_u8::<4>(self))
    }

    #[inline]
    #[target_feature(enable = "neon")]
    unsafe fn look_up(self, table: &[u8; 16]) -> Self {
        // SAFETY: the table has 16 bytes.
        vqtbl1q_u8(unsafe { vld1q_u8(table.as_ptr()) }, self)
    }
}
