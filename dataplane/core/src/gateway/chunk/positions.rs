//! A sorted set of chunk indexes, small whether it is dense or sparse.

use super::changes::bits;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

#[derive(Clone, Default)]
pub struct Positions {
    /// The words of a bitmap that are not zero.
    words: BTreeMap<u32, u64>,
    len: u32,
}

impl Positions {
    pub const EMPTY: Positions = Positions { words: BTreeMap::new(), len: 0 };

    pub fn len(&self) -> u32 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn insert(&mut self, index: u32) {
        let (word, bit) = (self.words.entry(index / 64).or_default(), 1 << (index % 64));
        self.len += u32::from(*word & bit == 0);
        *word |= bit;
    }

    pub fn remove(&mut self, index: u32) {
        let (Entry::Occupied(mut word), bit) = (self.words.entry(index / 64), 1 << (index % 64)) else { return };
        self.len -= u32::from(word.get() & bit != 0);
        *word.get_mut() &= !bit;
        if *word.get() == 0 {
            word.remove();
        }
    }

    pub fn set(&mut self, index: u32, is_member: bool) {
        if is_member { self.insert(index) } else { self.remove(index) }
    }

    pub fn pop_first(&mut self) -> Option<u32> {
        let first = self.iter().next()?;
        self.remove(first);
        Some(first)
    }

    pub fn add_all(&mut self, other: &Positions) {
        for (number, bits) in &other.words {
            let word = self.words.entry(*number).or_default();
            self.len += (bits & !*word).count_ones();
            *word |= bits;
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.words.iter().flat_map(|(number, word)| bits(*number, *word))
    }

    /// All of them, starting at `start` and wrapping around.
    pub fn cycle_from(&self, start: u32) -> impl Iterator<Item = u32> {
        let later = self.words.range(start / 64..).flat_map(|(number, word)| bits(*number, *word));
        later.filter(move |index| *index >= start).chain(self.iter().take_while(move |index| *index < start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn it_is_a_set(changes in prop::collection::vec((0..200u32, any::<bool>()), 0..300), start in 0..200u32) {
            let (mut set, mut model) = (Positions::default(), BTreeSet::new());
            for (index, is_member) in changes {
                set.set(index, is_member);
                if is_member { model.insert(index) } else { model.remove(&index) };
            }
            let cycle: Vec<u32> = model.range(start..).chain(model.range(..start)).copied().collect();
            prop_assert_eq!(set.cycle_from(start).collect::<Vec<_>>(), cycle);
            let before = set.clone();
            prop_assert_eq!(set.pop_first(), model.first().copied());
            set.add_all(&before);
            prop_assert_eq!((set.len() as usize, set.iter().collect::<BTreeSet<_>>()), (model.len(), model));
        }
    }
}
