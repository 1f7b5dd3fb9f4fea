//! Multiplies shards by a matrix.

use crate::field::Products;
use crate::matrix::Row;

/// Overwrites output i with the sum of `rows[i][j]` × input j.
pub fn combine(rows: &[Row], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    let len = inputs[0].len();
    let mut lengths = inputs.iter().map(|shard| shard.len()).chain(outputs.iter().map(|shard| shard.len()));
    assert!(lengths.all(|other| other == len), "shards differ in length");
    for (row, output) in rows.iter().zip(outputs) {
        output.fill(0);
        for (&factor, input) in row.iter().zip(inputs) {
            let products = Products::of(factor);
            output.iter_mut().zip(*input).for_each(|(sum, &byte)| *sum ^= products.times(byte));
        }
    }
}
