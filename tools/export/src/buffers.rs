//! Reuses the data buffers of commands. The allocator would return large ones to the kernel, and each new one would
//! then cost a page fault for every 4 KiB.
//!
//! The process has one pool, because a block device's buffer is filled on one thread and released on another.

use crate::limits::{BLOCK, MAX_SPARE_BUFFERS, MAX_SPARE_BYTES, MAX_SPARE_LEN, MIN_CHARGE, SPARE_TIME};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

struct Pool {
    /// The oldest first.
    spare: VecDeque<Vec<u8>>,
    bytes: usize,
    /// A thread runs [`expire`].
    expires: bool,
    /// A buffer was recycled since its last pass.
    is_used: bool,
}

impl Pool {
    const fn new() -> Pool {
        Pool { spare: VecDeque::new(), bytes: 0, expires: false, is_used: false }
    }

    /// A buffer is never larger than what its request counts against a connection's budget.
    fn take(&mut self, len: usize) -> Option<Vec<u8>> {
        let suitable = len..=(2 * len).clamp(BLOCK as usize, len.max(MIN_CHARGE as usize));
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

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Empties the pool regularly, until no buffer is recycled any more.
fn expire() {
    loop {
        std::thread::sleep(SPARE_TIME);
        let mut pool = pool();
        let fresh = Pool { expires: pool.is_used, ..Pool::new() };
        let expired = std::mem::replace(&mut *pool, fresh);
        drop(pool);
        if !expired.is_used {
            return;
        }
        drop(expired);
        trim_heap();
    }
}

/// By itself, glibc returns only the top of its heap, so one live buffer there would keep the memory of a whole burst.
#[allow(unsafe_code)]
fn trim_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it releases only memory that has been freed.
    unsafe {
        nix::libc::malloc_trim(0);
    }
}

/// An empty buffer with room for `len` bytes.
pub(crate) fn take(len: usize) -> Vec<u8> {
    let spare = (1..=MAX_SPARE_LEN).contains(&len).then(|| pool().take(len)).flatten();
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
    if buffer.capacity() == 0 {
        return;
    }
    buffer.clear();
    let mut pool = pool();
    pool.is_used = true;
    if !std::mem::replace(&mut pool.expires, true) {
        // Without the thread, memory is only returned less readily.
        let _ = std::thread::Builder::new().name("buffers".into()).spawn(expire);
    }
    if buffer.capacity() <= MAX_SPARE_LEN {
        pool.keep(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_for_a_similar_length() {
        let mut pool = Pool::new();
        [4096, 128 << 10, 1 << 20].into_iter().for_each(|len| pool.keep(Vec::with_capacity(len)));
        let capacities = [8192, 512 << 10, 512, 512, 64 << 10].map(|len| pool.take(len).map(|it| it.capacity()));
        assert_eq!((capacities, pool.bytes), ([None, None, Some(4096), None, Some(128 << 10)], 1 << 20));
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
