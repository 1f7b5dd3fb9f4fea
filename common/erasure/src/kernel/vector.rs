//! The loop that all vector kernels share.
//!
//! It reads each input once, keeps the sums of all outputs in registers, and writes each output once. Everything here
//! must be inlined, since only the kernel that calls it is compiled for the instruction set.

use crate::field::Products;
use crate::matrix::{MAX_DATA, Row};

type Combine = unsafe fn(&[Row], &[&[u8]], &mut [&mut [u8]]);

/// An instance of [`combine`] for one instruction set.
pub struct Kernel {
    /// Bytes of a vector.
    pub width: usize,
    pub combine: Combine,
}

/// A register of bytes, for which all bit patterns are valid.
///
/// # Safety
/// The methods require a processor with the instruction set of the implementation.
pub trait Vector: Copy {
    unsafe fn xor(self, other: Self) -> Self;
    /// The low and the high four bits of each byte.
    unsafe fn split(self) -> (Self, Self);
    /// Replaces each byte, which is below 16, with that entry of the table.
    unsafe fn look_up(self, table: &[u8; 16]) -> Self;
}

/// Overwrites output i with the sum of `rows[i][j]` × input j, in steps of `UNROLL` vectors.
///
/// # Safety
/// The processor must support `V`. All inputs and outputs must have one length of at least one vector.
#[inline(always)]
pub unsafe fn combine<V: Vector, const UNROLL: usize>(rows: &[Row], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    // SAFETY: the caller's guarantees are passed on.
    unsafe {
        match outputs.len() {
            1 => Pass::<1>::new(rows, inputs, outputs).run::<V, UNROLL>(),
            2 => Pass::<2>::new(rows, inputs, outputs).run::<V, UNROLL>(),
            3 => Pass::<3>::new(rows, inputs, outputs).run::<V, UNROLL>(),
            count => unreachable!("{count} outputs in one pass"),
        }
    }
}

/// The operands for a constant number of outputs, so that loops over them are unrolled.
struct Pass<'a, const OUTPUTS: usize> {
    inputs: &'a [&'a [u8]],
    /// Indexed by input, then by output.
    products: [[&'static Products; OUTPUTS]; MAX_DATA],
    outputs: [*mut u8; OUTPUTS],
}

impl<'a, const OUTPUTS: usize> Pass<'a, OUTPUTS> {
    #[inline(always)]
    fn new(rows: &[Row], inputs: &'a [&'a [u8]], outputs: &'a mut [&mut [u8]]) -> Self {
        let products = std::array::from_fn(|j| std::array::from_fn(|i| Products::of(rows[i][j])));
        Pass { inputs, products, outputs: std::array::from_fn(|i| outputs[i].as_mut_ptr()) }
    }

    /// # Safety
    /// As for [`combine`].
    #[inline(always)]
    unsafe fn run<V: Vector, const UNROLL: usize>(&self) {
        let (len, width) = (self.inputs[0].len(), size_of::<V>());
        let steps = len / (UNROLL * width);
        for step in 0..steps {
            // SAFETY: whole steps end within the fragments.
            unsafe { self.step::<V, UNROLL>(step * UNROLL * width) };
        }
        // The last vector may overlap the one before it. That is harmless, since outputs depend only on inputs.
        for at in (steps * UNROLL * width..len).step_by(width) {
            // SAFETY: the fragments hold at least one vector, and this one ends within them.
            unsafe { self.step::<V, 1>(at.min(len - width)) };
        }
    }

    /// # Safety
    /// The processor must support `V`, and all fragments must have `COUNT` vectors from offset `at`.
    #[inline(always)]
    unsafe fn step<V: Vector, const COUNT: usize>(&self, at: usize) {
        // SAFETY: the caller guarantees instructions and bounds. Any bytes are valid vectors, accesses are unaligned,
        // and the outputs are borrowed exclusively.
        unsafe {
            let mut sums = [[std::mem::zeroed::<V>(); COUNT]; OUTPUTS];
            for (input, products) in self.inputs.iter().zip(&self.products) {
                for n in 0..COUNT {
                    let (low, high) = input.as_ptr().add(at).cast::<V>().add(n).read_unaligned().split();
                    for (sum, products) in sums.iter_mut().zip(products) {
                        sum[n] = sum[n].xor(low.look_up(&products.low)).xor(high.look_up(&products.high));
                    }
                }
            }
            for (output, sum) in self.outputs.iter().zip(sums) {
                output.add(at).cast::<[V; COUNT]>().write_unaligned(sum);
            }
        }
    }
}
