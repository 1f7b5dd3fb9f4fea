//! Which chunks have changed since the [census](super::census) last examined them.

use std::cell::RefCell;

/// Positions in the volume. Each write adds one, so that has to be cheap.
#[derive(Default)]
pub struct Changes(RefCell<Bits>);

#[derive(Default)]
struct Bits {
    words: Vec<u64>,
    /// The words that are not zero.
    used: Vec<u32>,
}

impl Bits {
    #[cold]
    fn start_word(&mut self, index: u32) {
        let word = index as usize / 64;
        self.words.resize(self.words.len().max(word + 1), 0);
        self.words[word] = 1 << (index % 64);
        self.used.push(index / 64);
    }
}

impl Changes {
    #[inline]
    pub fn insert(&self, index: u32) {
        let bits = &mut *self.0.borrow_mut();
        match bits.words.get_mut(index as usize / 64) {
            Some(word) if *word != 0 => *word |= 1 << (index % 64),
            _ => bits.start_word(index),
        }
    }

    /// Removes and returns all of them.
    pub fn take(&self) -> Vec<u32> {
        let Bits { words, used } = &mut *self.0.borrow_mut();
        used.drain(..).flat_map(|word| bits(word, std::mem::take(&mut words[word as usize]))).collect()
    }
}

/// The positions in one word of a bitmap.
pub(super) fn bits(word: u32, bits: u64) -> impl Iterator<Item = u32> {
    let rests = std::iter::successors(Some(bits), |rest| Some(rest & rest.wrapping_sub(1)));
    rests.take_while(|rest| *rest != 0).map(move |rest| word * 64 + rest.trailing_zeros())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_taken_once() {
        let changes = Changes::default();
        [700, 3, 64, 63, 3].into_iter().for_each(|index| changes.insert(index));
        assert_eq!(changes.take(), [700, 3, 63, 64]);
        changes.insert(3);
        assert_eq!((changes.take(), changes.take()), (vec![3], vec![]));
    }
}
