//! Reuses the data buffers of small commands. Each thread keeps its own.

use crate::limits::{MAX_SPARE_BUFFERS, MAX_SPARE_LEN};
use std::cell::RefCell;

thread_local! {
    static SPARE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// An empty buffer with room for `len` bytes.
pub(crate) fn take(len: usize) -> Vec<u8> {
    let spare = (1..=MAX_SPARE_LEN).contains(&len).then(|| SPARE.with_borrow_mut(Vec::pop)).flatten();
    spare.filter(|buffer| buffer.capacity() >= len).unwrap_or_else(|| Vec::with_capacity(len))
}

/// A buffer of `len` zeros. A large one gets fresh pages, which need not be cleared.
pub fn zeroed(len: usize) -> Vec<u8> {
    if len > MAX_SPARE_LEN {
        return vec![0; len];
    }
    let mut buffer = take(len);
    buffer.resize(len, 0);
    buffer
}

/// Keeps a buffer for reuse, or frees it.
pub fn recycle(mut buffer: Vec<u8>) {
    SPARE.with_borrow_mut(|spare| {
        if (1..=MAX_SPARE_LEN).contains(&buffer.capacity()) && spare.len() < MAX_SPARE_BUFFERS {
            buffer.clear();
            spare.push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_buffer_is_empty_and_large_enough() {
        recycle(vec![7; 4096]);
        let reused = take(512);
        assert_eq!((reused.len(), reused.capacity()), (0, 4096));
        recycle(reused);
        assert!(take(8192).capacity() >= 8192);
    }

    #[test]
    fn a_zeroed_buffer_shows_no_earlier_data() {
        for len in [0, 512, MAX_SPARE_LEN + 1] {
            recycle(vec![7; 4096]);
            assert_eq!(zeroed(len), vec![0; len]);
        }
    }

    #[test]
    fn the_kept_memory_is_bounded() {
        recycle(vec![0; MAX_SPARE_LEN + 1]);
        (0..2 * MAX_SPARE_BUFFERS).for_each(|_| recycle(vec![0; MAX_SPARE_LEN]));
        let kept: usize = SPARE.with_borrow(|spare| spare.iter().map(Vec::capacity).sum());
        assert_eq!(kept, MAX_SPARE_BUFFERS * MAX_SPARE_LEN);
    }
}
