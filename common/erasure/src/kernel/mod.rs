//! Multiplies fragments by a matrix, with the widest vector instructions that the processor has.

#[cfg(target_arch = "aarch64")]
mod aarch64;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod vector;
#[cfg(target_arch = "x86_64")]
mod x86;

#[cfg(target_arch = "aarch64")]
use aarch64::kernels;
#[cfg(target_arch = "x86_64")]
use x86::kernels;

use crate::field::Products;
use crate::matrix::Row;

/// Overwrites output i with the sum of `rows[i][j]` × input j.
pub fn combine(rows: &[Row], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    let len = inputs[0].len();
    let mut lengths = inputs.iter().map(|input| input.len()).chain(outputs.iter().map(|output| output.len()));
    assert!(lengths.all(|other| other == len), "fragments differ in length");
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    if let Some(kernel) = kernels().find(|kernel| kernel.width <= len) {
        // SAFETY: the processor can run the kernel, and all fragments have one length of at least its width.
        return unsafe { (kernel.combine)(rows, inputs, outputs) };
    }
    portable(rows, inputs, outputs);
}

/// For other processors and for fragments shorter than a vector. It is also the reference in tests.
fn portable(rows: &[Row], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    for (row, output) in rows.iter().zip(outputs) {
        output.fill(0);
        for (&factor, input) in row.iter().zip(inputs) {
            let products = Products::of(factor);
            output.iter_mut().zip(*input).for_each(|(sum, &byte)| *sum ^= products.times(byte));
        }
    }
}

#[cfg(test)]
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod tests {
    use super::*;
    use crate::matrix::{MAX_DATA, MAX_PARITY, PARITY};

    /// Bytes around each output, which a kernel must not change.
    const MARGIN: usize = 64;

    /// Compares all kernels with the portable code. `shift` varies the data and each fragment's alignment.
    fn compare(rows: &[Row], count: usize, len: usize, shift: usize) {
        let byte = |n: usize| ((n as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 29) as u8;
        let skip = |fragment: usize| (shift + fragment * 7) % 64;
        // Each input ends with its allocation, so that a memory checker detects reads beyond it.
        let buffers: Vec<Vec<_>> =
            (0..count).map(|j| (0..skip(j) + len).map(|at| byte(at + j * 5003 + shift)).collect()).collect();
        let inputs: Vec<_> = buffers.iter().map(|buffer| &buffer[buffer.len() - len..]).collect();
        let run = |combine: &dyn Fn(&mut [&mut [u8]])| {
            let mut buffers: Vec<_> = (0..rows.len()).map(|i| vec![0xa5; skip(count + i) + len + 2 * MARGIN]).collect();
            let outputs = buffers.iter_mut().enumerate().map(|(i, all)| &mut all[MARGIN + skip(count + i)..][..len]);
            combine(&mut outputs.collect::<Vec<_>>());
            buffers
        };
        let expected = run(&|outputs| portable(rows, &inputs, outputs));
        for kernel in kernels().filter(|kernel| kernel.width <= len) {
            // SAFETY: the processor can run the kernel, and all fragments have one length of at least its width.
            let actual = run(&|outputs| unsafe { (kernel.combine)(rows, &inputs, outputs) });
            assert!(actual == expected, "width {}: {count} inputs of {len} bytes, rows {rows:?}", kernel.width);
        }
    }

    #[test]
    fn kernels_agree_at_all_lengths_and_alignments() {
        for (count, outputs) in (2..=MAX_DATA).flat_map(|count| (1..=MAX_PARITY).map(move |outputs| (count, outputs))) {
            for len in (0..600).chain([4095, 4096, 4097]) {
                compare(&PARITY[..outputs], count, len, len * 3 + count);
            }
            (0..64).for_each(|shift| compare(&PARITY[MAX_PARITY - outputs..], count, 333, shift));
        }
    }

    #[test]
    fn kernels_agree_for_all_factors() {
        for first in 0..256 {
            let rows: [Row; MAX_PARITY] = std::array::from_fn(|i| std::array::from_fn(|j| (first + i * 8 + j) as u8));
            (1..=MAX_PARITY).for_each(|outputs| compare(&rows[..outputs], MAX_DATA, 1001, first));
        }
    }
}
