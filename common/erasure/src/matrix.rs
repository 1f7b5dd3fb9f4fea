//! The factors by which known fragments are multiplied to obtain other fragments.

use crate::field::{self, Products};

pub const MAX_DATA: usize = 8;
pub const MAX_PARITY: usize = 3;

/// One factor for each input fragment. Entries beyond the number of inputs are ignored.
pub type Row = [u8; MAX_DATA];

/// The parity fragments in terms of the data fragments. Smaller codes use the first rows and columns.
pub const PARITY: [Row; MAX_PARITY] = {
    let mut rows = [[0; MAX_DATA]; MAX_PARITY];
    let mut n = 0;
    while n < MAX_PARITY * MAX_DATA {
        let (i, j) = (n / MAX_DATA, n % MAX_DATA);
        rows[i][j] = field::power_of_two(i * j);
        n += 1;
    }
    rows
};

/// The data fragments in terms of k known fragments.
pub struct Solution {
    rows: [Row; MAX_DATA],
    data: usize,
}

impl Solution {
    /// Solves for the k distinct positions in `known`.
    ///
    /// It starts from the data fragments as inputs. Each known parity fragment then replaces one missing data
    /// fragment, so the work depends on the number of erasures, and no k × k matrix is inverted.
    pub fn new(known: &[usize]) -> Solution {
        let data = known.len();
        let mut missing = (0..data).filter(|position| !known.contains(position));
        let mut solution = Solution { rows: Default::default(), data };
        for (input, &position) in known.iter().enumerate() {
            let initial = if position < data { position } else { missing.next().expect("positions are distinct") };
            solution.rows[initial][input] = 1;
        }
        for (input, &position) in known.iter().enumerate().filter(|(_, position)| **position >= data) {
            solution.replace(input, position);
        }
        solution
    }

    /// The factors that yield the fragment at `position`.
    pub fn row(&self, position: usize) -> Row {
        let Some(parity) = position.checked_sub(self.data) else { return self.rows[position] };
        let mut sum = Row::default();
        for (row, factor) in self.rows[..self.data].iter().zip(PARITY[parity]) {
            add_multiple(&mut sum, factor, row);
        }
        sum
    }

    /// Makes the fragment at `position` the input number `input`.
    fn replace(&mut self, input: usize, position: usize) {
        // Solve the new equation for the old input. Any k fragments are independent, so its factor is not 0.
        let mut equation = self.row(position);
        let factor = std::mem::replace(&mut equation[input], 1);
        let mut old_input = Row::default();
        add_multiple(&mut old_input, field::inverse(factor), &equation);
        for row in &mut self.rows[..self.data] {
            let factor = std::mem::take(&mut row[input]);
            if factor != 0 {
                add_multiple(row, factor, &old_input);
            }
        }
    }
}

fn add_multiple(sum: &mut Row, factor: u8, row: &Row) {
    let products = Products::of(factor);
    for (sum, &entry) in sum.iter_mut().zip(row) {
        *sum ^= products.times(entry);
    }
}
