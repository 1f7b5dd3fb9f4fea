//! Memory for direct I/O: aligned, and used again.
//!
//! Buffers come from an [`arena`] that is there for good, so that it is registered once, with `io_uring` and with RDMA
//! devices. When it is used up, they are ordinary memory.

use bytes::Bytes;
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, OnceLock, PoisonError};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// What direct I/O wants buffers to be aligned to, and multiples of.
const PAGE: usize = 4096;
/// Largest buffer that is kept, as a power of two of pages: 2 MiB.
const LARGEST: usize = 9;
/// Most memory that a thread keeps of each size, bytes.
const MOST_KEPT: usize = 4 << 20;

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C, align(4096))]
struct Page([u8; PAGE]);

/// Bytes of the arena.
const ARENA: usize = 32 << 20;
/// Buffers below this power of two of pages, 16 KiB, are small.
const LEAST_LARGE: usize = 2;
/// Most pages of the arena that become small buffers. They never merge again, and large ones gain more from it.
const SMALL_PAGES: usize = ARENA / PAGE / 8;

/// Memory of the process for buffers of all threads.
struct Arena {
    start: usize,
    free: Mutex<Free>,
}

/// The parts of the arena that no thread has.
struct Free {
    /// Was never used.
    fresh: &'static mut [Page],
    /// Pages that may still become small buffers.
    small: usize,
    /// By size.
    returned: [Vec<&'static mut [Page]>; LARGEST + 1],
}

static SHARED: OnceLock<Arena> = OnceLock::new();

/// Address and length of the memory that buffers come from, from now on and as long as there is
/// some. It is made when it is first asked for, and stays where it is.
pub fn arena() -> (usize, usize) {
    let make = || {
        let fresh = vec![Page([0; PAGE]); ARENA / PAGE].leak();
        let start = fresh.as_ptr().expose_provenance();
        Arena {
            start,
            free: Mutex::new(Free { fresh, small: SMALL_PAGES, returned: [const { Vec::new() }; LARGEST + 1] }),
        }
    };
    (SHARED.get_or_init(make).start, ARENA)
}

impl Free {
    fn take(&mut self, class: usize) -> Option<&'static mut [Page]> {
        if let Some(pages) = self.returned[class].pop() {
            return Some(pages);
        }
        if self.fresh.len() < 1 << class {
            return None;
        }
        if class < LEAST_LARGE {
            self.small = self.small.checked_sub(1 << class)?;
        }
        let (pages, rest) = std::mem::take(&mut self.fresh).split_at_mut(1 << class);
        self.fresh = rest;
        Some(pages)
    }
}

/// A power of two of pages, if they are no more than are kept.
enum Pages {
    Own(Vec<Page>),
    OfArena(&'static mut [Page]),
}

impl Pages {
    fn new(count: usize) -> Pages {
        let class = count.trailing_zeros() as usize;
        if class <= LARGEST
            && let Some(arena) = SHARED.get()
            && let Some(pages) = arena.free.lock().unwrap_or_else(PoisonError::into_inner).take(class)
        {
            return Pages::OfArena(pages);
        }
        Pages::Own(vec![Page([0; PAGE]); count])
    }
}

impl Deref for Pages {
    type Target = [Page];

    fn deref(&self) -> &[Page] {
        match self {
            Pages::Own(pages) => pages,
            Pages::OfArena(pages) => pages,
        }
    }
}

impl DerefMut for Pages {
    fn deref_mut(&mut self) -> &mut [Page] {
        match self {
            Pages::Own(pages) => pages,
            Pages::OfArena(pages) => pages,
        }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        if let Pages::OfArena(pages) = self
            && let Some(arena) = SHARED.get()
        {
            let pages = std::mem::take(pages);
            let class = pages.len().trailing_zeros() as usize;
            arena.free.lock().unwrap_or_else(PoisonError::into_inner).returned[class].push(pages);
        }
    }
}

thread_local! {
    /// What nobody uses, by size.
    static KEPT: RefCell<[Vec<Pages>; LARGEST + 1]> = const { RefCell::new([const { Vec::new() }; LARGEST + 1]) };
}

/// A buffer of whole pages. When it is dropped, its memory is kept for others of the thread.
pub struct Buffer {
    pages: Pages,
    len: usize,
}

/// The power of two of pages that holds `len` bytes.
fn class(len: usize) -> usize {
    len.div_ceil(PAGE).next_power_of_two().trailing_zeros() as usize
}

impl Buffer {
    /// A buffer of `len` bytes, of undefined content.
    pub fn new(len: usize) -> Buffer {
        let class = class(len);
        let kept = KEPT.with_borrow_mut(|kept| kept.get_mut(class).and_then(Vec::pop));
        Buffer { pages: kept.unwrap_or_else(|| Pages::new(1 << class)), len }
    }

    pub(crate) fn is_of_arena(&self) -> bool {
        matches!(self.pages, Pages::OfArena(_))
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.pages.as_bytes()[..self.len]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.pages.as_mut_bytes()[..self.len]
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<Buffer> for Bytes {
    fn from(buffer: Buffer) -> Bytes {
        Bytes::from_owner(buffer)
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let pages = std::mem::replace(&mut self.pages, Pages::Own(Vec::new()));
        let size = pages.len() * PAGE;
        // A thread that ends keeps nothing.
        let _ = KEPT.try_with(|kept| {
            if let Some(kept) = kept.borrow_mut().get_mut(class(size))
                && (kept.len() + 1) * size <= MOST_KEPT
            {
                kept.push(pages);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_aligned_and_used_again() {
        let mut first = Buffer::new(3 * PAGE);
        assert_eq!((first.len(), first.as_ptr() as usize % PAGE), (3 * PAGE, 0));
        first.fill(7);
        let at = first.as_ptr();
        drop(Bytes::from(first).slice(PAGE..));
        let second = Buffer::new(4 * PAGE);
        assert_eq!((second.len(), second.as_ptr()), (4 * PAGE, at));
        // From now on they come from the arena, and go back to it, also from other threads.
        let (start, len) = arena();
        let is_there = |buffer: &Buffer| (start..start + len).contains(&buffer.as_ptr().addr());
        let place = |class: usize| Buffer::new(PAGE << class).as_ptr();
        assert!(is_there(&Buffer::new(PAGE)) && is_there(&Buffer::new(PAGE << 5)));
        let small: Vec<Buffer> = (0..=SMALL_PAGES).map(|_| Buffer::new(PAGE)).collect();
        assert!(!small.iter().all(is_there));
        let there = std::thread::spawn(move || place(LARGEST).addr()).join().expect("ends");
        assert_eq!(place(LARGEST).addr(), there);
        let all: Vec<Buffer> = (0..2 * ARENA / (PAGE << LARGEST)).map(|_| Buffer::new(PAGE << LARGEST)).collect();
        assert!(is_there(&all[0]) && !all.last().is_none_or(is_there));
        // One that is larger than any that is kept.
        let large = Buffer::new((PAGE << LARGEST) + PAGE);
        assert!(large.iter().all(|byte| *byte == 0));
    }
}
