//! A systematic Reed-Solomon code over GF(2^8), for 2 to 8 data fragments and 1 to 3 parity fragments.
//!
//! Parity fragment i is the sum of 2^(i·j) × data fragment j. These bytes are stored, so the formula must never
//! change. They equal ISA-L's output with `gf_gen_rs_matrix`. Any k fragments determine all others. This matrix does
//! not guarantee that for codes of every size, so the tests try every choice.
//!
//! Nothing here allocates, and the output does not depend on the processor.

mod field;
mod kernel;
mod matrix;

use matrix::{MAX_DATA, MAX_PARITY, Row, Solution};

/// A code with k data fragments at positions `0..k`, and p parity fragments at positions `k..k + p`.
///
/// It restores missing fragments, but does not detect damaged ones.
#[derive(Clone, Debug)]
pub struct Code {
    data: usize,
    parity: usize,
}

impl Code {
    /// Returns `None` unless there are 2 to 8 data fragments and 1 to 3 parity fragments.
    pub fn new(data: usize, parity: usize) -> Option<Code> {
        ((2..=MAX_DATA).contains(&data) && (1..=MAX_PARITY).contains(&parity)).then_some(Code { data, parity })
    }

    /// The number of data fragments, k.
    pub fn data(&self) -> usize {
        self.data
    }

    /// The number of parity fragments, p.
    pub fn parity(&self) -> usize {
        self.parity
    }

    /// Overwrites the parity fragments. Fragments may have any length and alignment.
    ///
    /// # Panics
    /// Unless there are k data fragments and p parity fragments, all of one length.
    pub fn encode(&self, data: &[&[u8]], parity: &mut [&mut [u8]]) {
        assert_eq!((data.len(), parity.len()), (self.data, self.parity), "wrong number of fragments");
        kernel::combine(&matrix::PARITY[..self.parity], data, parity);
    }

    /// Overwrites each `wanted` fragment, data or parity, with the contents of its position. Both lists may be in any
    /// order, and a known position may be wanted too.
    ///
    /// # Panics
    /// Unless exactly k distinct positions are known, all positions are below k + p, and all fragments have one length.
    pub fn reconstruct(&self, known: &[(usize, &[u8])], wanted: &mut [(usize, &mut [u8])]) {
        assert_eq!(known.len(), self.data, "wrong number of fragments");
        let mut positions = [0; MAX_DATA];
        let mut inputs: [&[u8]; MAX_DATA] = Default::default();
        for (n, &(position, fragment)) in known.iter().enumerate() {
            self.check(position);
            assert!(!positions[..n].contains(&position), "position {position} is known twice");
            assert_eq!(fragment.len(), known[0].1.len(), "fragments differ in length");
            (positions[n], inputs[n]) = (position, fragment);
        }
        let solution = Solution::new(&positions[..self.data]);
        // At most p fragments are missing, so they take one pass over the inputs.
        for group in wanted.chunks_mut(MAX_PARITY) {
            let count = group.len();
            let mut rows = [Row::default(); MAX_PARITY];
            let mut outputs: [&mut [u8]; MAX_PARITY] = Default::default();
            for (n, (position, fragment)) in group.iter_mut().enumerate() {
                self.check(*position);
                (rows[n], outputs[n]) = (solution.row(*position), fragment);
            }
            kernel::combine(&rows[..count], &inputs[..self.data], &mut outputs[..count]);
        }
    }

    fn check(&self, position: usize) {
        assert!(position < self.data + self.parity, "position {position} is out of range");
    }
}
