//! Memory that its one owner fills.

use crate::pool::Lease;
use std::ops::{Deref, DerefMut};

/// A buffer that begins at a page, and takes at least one. When it is dropped, its memory returns to a pool.
pub struct Buffer {
    pub(crate) pages: Lease,
    pub(crate) len: usize,
}

impl Buffer {
    /// A buffer of `len` bytes. They may still be those of another request, so all have to be overwritten.
    pub fn new(len: usize) -> Buffer {
        Buffer { pages: Lease::new(len), len }
    }

    /// A buffer of `len` zeros.
    pub fn zeroed(len: usize) -> Buffer {
        let mut buffer = Buffer::new(len);
        buffer.fill(0);
        buffer
    }

    /// A copy of `pieces`, one after the other.
    pub fn concat(pieces: &[impl Deref<Target = [u8]>]) -> Buffer {
        let mut buffer = Buffer::new(pieces.iter().map(|piece| piece.len()).sum());
        let mut rest = &mut buffer[..];
        for piece in pieces {
            let (place, behind) = rest.split_at_mut(piece.len());
            place.copy_from_slice(piece);
            rest = behind;
        }
        buffer
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.pages.bytes()[..self.len]
    }
}

impl DerefMut for Buffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.pages.bytes_mut()[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arena::CLASSES;
    use crate::{Bytes, PAGE, arena, is_in_arena};

    #[test]
    fn buffers_are_aligned_and_used_again() {
        let mut first = Buffer::new(3 * PAGE);
        assert_eq!((first.len(), first.as_ptr().addr() % PAGE), (3 * PAGE, 0));
        first.fill(7);
        let at = first.as_ptr();
        let part = Bytes::from(first).slice(PAGE..);
        let beside = Buffer::zeroed(3 * PAGE);
        assert!(beside.as_ptr() != at && part.iter().all(|byte| *byte == 7));
        drop(part);
        let second = Buffer::zeroed(4 * PAGE);
        assert_eq!((second.as_ptr(), &second[..]), (at, &[0; 4 * PAGE][..]));
    }

    #[test]
    fn buffers_come_from_the_arena_while_it_lasts_and_go_back_to_it() {
        let (_, len) = arena();
        let largest = CLASSES[CLASSES.len() - 1] * PAGE;
        let place = move || Buffer::new(largest).as_ptr().addr();
        assert_eq!(std::thread::spawn(place).join().expect("ends"), place());
        for (size, count) in [(PAGE, len / PAGE / 4), (largest, len / largest + 1)] {
            let all: Vec<Buffer> = (0..count).map(|_| Buffer::new(size)).collect();
            assert!(is_in_arena(&all[0]) && !is_in_arena(&all[count - 1]));
        }
        assert_eq!(Buffer::zeroed(largest + 1).len(), largest + 1);
    }
}
