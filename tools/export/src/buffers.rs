//! Reuses the data buffers of commands. The allocator would return large ones to the kernel, and each new one would then
//! cost a page fault for every 4 KiB.
//!
//! The process has one pool, because a block device's buffer is filled on one thread and released on another.

use crate::limits::{BLOCK, MAX_SPARE_BUFFERS, MAX_SPARE_BYTES, MAX_SPARE_LEN};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

struct Pool {
    /// The oldest first.
    spare: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl Pool {
    const fn new() -> Pool {
        Pool { spare: VecDeque::new(), bytes: 0 }
    }

    /// A small command gets no large buffer, because the budgets of connections count lengths.
    fn take(&mut self, len: usize) -> Option<Vec<u8>> {
        let suitable = len..=2 * len.max(BLOCK as usize);
        let index = self.spare.iter().rposition(|buffer| suitable.contains(&buffer.capacity()))?;
        self.spare.remove(index).inspect(|buffer| self.bytes -= buffer.capacity())
    }

    /// Drops the oldest buffers when it is full, so that it adapts to another request size.
    fn keep(&mut self, buffer: Vec<u8>) {
        self.bytes += buffer.capacity();
        self.spare.push_back(buffer);
        while (self.bytes > MAX_SPARE_BYTES || self.spare.len() > MAX_SPARE_BUFFERS)
            && let Some(oldest) = self.spare.pop_front()
        {
            self.bytes -= oldest.capacity();
        }
    }
}

/// The pool, if it keeps buffers of this length.
fn pool_for(len: usize) -> Option<MutexGuard<'static, Pool>> {
    (1..=MAX_SPARE_LEN).contains(&len).then(|| POOL.lock().unwrap_or_else(PoisonError::into_inner))
}

/// An empty buffer with room for `len` bytes.
pub(crate) fn take(len: usize) -> Vec<u8> {
    let spare = pool_for(len).and_then(|mut pool| pool.take(len));
    spare.unwrap_or_else(|| Vec::with_capacity(len))
}

pub(crate) fn copy_of(data: &[u8]) -> Vec<u8> {
    let mut buffer = take(data.len());
    buffer.extend_from_slice(data);
    buffer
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
    if let Some(mut pool) = pool_for(buffer.capacity()) {
        buffer.clear();
        pool.keep(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_for_a_similar_length() {
        let mut pool = Pool::new();
        [4096, 128 << 10].into_iter().for_each(|len| pool.keep(Vec::with_capacity(len)));
        let capacities = [8192, 129 << 10, 512, 512, 64 << 10].map(|len| pool.take(len).map(|it| it.capacity()));
        assert_eq!((capacities, pool.bytes), ([None, None, Some(4096), None, Some(128 << 10)], 0));
    }

    #[test]
    fn a_buffer_shows_no_earlier_data() {
        for len in [0, 512, MAX_SPARE_LEN, MAX_SPARE_LEN + 1] {
            recycle(vec![7; len]);
            assert_eq!(zeroed(len), vec![0; len]);
            recycle(vec![7; len]);
            assert_eq!(copy_of(&vec![8; len]), vec![8; len]);
        }
    }

    #[test]
    fn the_pool_is_bounded_and_adapts_to_another_length() {
        let mut pool = Pool::new();
        for (len, count) in [(MAX_SPARE_LEN, MAX_SPARE_BYTES / MAX_SPARE_LEN), (512, MAX_SPARE_BUFFERS)].repeat(2) {
            (0..2 * MAX_SPARE_BUFFERS).for_each(|_| pool.keep(Vec::with_capacity(len)));
            assert_eq!(pool.spare.iter().map(Vec::capacity).collect::<Vec<_>>(), vec![len; count]);
            assert_eq!(pool.bytes, count * len);
        }
    }
}
