//! The short lists of a request, in memory that earlier requests had.

use crate::spare;
use smallvec::SmallVec;
use std::ops::{Deref, DerefMut};

/// Memory of a list that is still kept for another one, bytes.
const LARGEST_KEPT: usize = 32 << 10;

/// A list that holds `N` items inline. For more, [`List::push`] and [`Extend::extend`] take the memory of a list that
/// this thread has dropped. That is as large as any list of such items has been, up to 32 KiB.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct List<T: 'static, const N: usize = 1>(SmallVec<T, N>);

impl<T, const N: usize> List<T, N> {
    /// An empty list.
    pub const fn new() -> Self {
        List(SmallVec::new())
    }

    /// Appends an item.
    #[inline]
    pub fn push(&mut self, item: T) {
        if self.0.len() == N && !self.0.spilled() {
            self.spill();
        }
        self.0.push(item);
    }

    #[inline(never)]
    fn spill(&mut self) {
        let mut room = spare::take().unwrap_or_else(Vec::new);
        room.reserve(N + 1);
        room.extend(self.0.drain(..));
        self.0 = SmallVec::from_vec(room);
    }

    #[inline(never)]
    fn give_back(&mut self) {
        let mut room = std::mem::take(&mut self.0).into_vec();
        room.clear();
        if room.capacity() * size_of::<T>() <= LARGEST_KEPT {
            spare::keep(room);
        }
    }
}

impl<T, const N: usize> Drop for List<T, N> {
    #[inline]
    fn drop(&mut self) {
        if self.0.spilled() {
            self.give_back();
        }
    }
}

impl<T, const N: usize> Default for List<T, N> {
    fn default() -> Self {
        List::new()
    }
}

impl<T: Clone, const N: usize> Clone for List<T, N> {
    fn clone(&self) -> Self {
        self.iter().cloned().collect()
    }
}

impl<T, const N: usize> Deref for List<T, N> {
    type Target = SmallVec<T, N>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T, const N: usize> DerefMut for List<T, N> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<T, const N: usize> From<Vec<T>> for List<T, N> {
    fn from(items: Vec<T>) -> Self {
        List(items.into())
    }
}

impl<T> From<[T; 1]> for List<T> {
    fn from(only: [T; 1]) -> Self {
        List(SmallVec::inline(only))
    }
}

impl<T, const N: usize> Extend<T> for List<T, N> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push(item));
    }
}

impl<T, const N: usize> FromIterator<T> for List<T, N> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut list = List::new();
        list.extend(items);
        list
    }
}

impl<'a, T, const N: usize> IntoIterator for &'a List<T, N> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// The items of a [`List`], which is reversed so that they can be popped.
pub struct IntoIter<T: 'static, const N: usize>(List<T, N>);

impl<T, const N: usize> Iterator for IntoIter<T, N> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.0.pop()
    }
}

impl<T, const N: usize> IntoIterator for List<T, N> {
    type Item = T;
    type IntoIter = IntoIter<T, N>;

    fn into_iter(mut self) -> IntoIter<T, N> {
        self.reverse();
        IntoIter(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_has_the_memory_of_an_earlier_one_and_none_of_its_items() {
        let first: List<u32> = (0..100).collect();
        let place = first.as_ptr();
        assert!(first.into_iter().take(50).eq(0..50));
        let (one, many): (List<u32>, List<u32, 3>) = ([7].into(), (1..5).collect());
        assert_eq!((one.spilled(), many.as_ptr(), &many[..]), (false, place, &[1, 2, 3, 4][..]));
    }

    #[test]
    fn the_memory_of_a_long_list_is_not_kept() {
        drop(List::<u8>::from_iter([0; LARGEST_KEPT + 1]));
        assert_eq!(spare::take::<Vec<u8>>(), None);
    }
}
