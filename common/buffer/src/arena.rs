//! Where pages come from: an [`arena`] that is there for good, so that it is registered once, with `io_uring` and with
//! RDMA devices. When it is used up, they are ordinary memory.

use std::sync::{Mutex, OnceLock, PoisonError};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// What direct I/O wants buffers to be aligned to, bytes.
pub const PAGE: usize = 4096;
/// Pages of each size class. Data comes in powers of two, and a large piece has a page in front of it and one behind it
/// for the header and the tag of its frame.
pub(crate) const CLASSES: [usize; 10] = [1, 2, 4, 8 + 2, 16 + 2, 32 + 2, 64 + 2, 128 + 2, 256 + 2, 512 + 2];
/// Bytes of the arena.
const ARENA: usize = 32 << 20;
/// Buffers of fewer pages, 16 KiB, are small.
const LEAST_LARGE: usize = 4;
/// Most pages of the arena that become small buffers. They never merge again, and large ones gain more from it.
const SMALL_PAGES: usize = ARENA / PAGE / 8;

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C, align(4096))]
pub(crate) struct Page([u8; PAGE]);

/// The smallest size class that holds `len` bytes, if any does.
#[inline]
pub(crate) fn class_of(len: usize) -> Option<usize> {
    CLASSES.iter().position(|pages| len <= pages * PAGE)
}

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
    /// By size class.
    returned: [Vec<&'static mut [Page]>; CLASSES.len()],
}

static SHARED: OnceLock<Arena> = OnceLock::new();

/// Address and length of the memory that buffers come from, from now on and as long as there is
/// some. It is made when it is first asked for, and stays where it is.
pub fn arena() -> (usize, usize) {
    let make = || {
        let fresh = vec![Page([0; PAGE]); ARENA / PAGE].leak();
        let start = fresh.as_ptr().expose_provenance();
        Arena { start, free: Mutex::new(Free { fresh, small: SMALL_PAGES, returned: Default::default() }) }
    };
    (SHARED.get_or_init(make).start, ARENA)
}

/// Whether `memory` is a part of the [`arena`].
pub fn is_in_arena(memory: &[u8]) -> bool {
    SHARED.get().is_some_and(|arena| (arena.start..arena.start + ARENA).contains(&memory.as_ptr().addr()))
}

impl Free {
    fn take(&mut self, class: usize) -> Option<&'static mut [Page]> {
        if let Some(pages) = self.returned[class].pop() {
            return Some(pages);
        }
        let count = CLASSES[class];
        if self.fresh.len() < count {
            return None;
        }
        if count < LEAST_LARGE {
            self.small = self.small.checked_sub(count)?;
        }
        let (pages, rest) = std::mem::take(&mut self.fresh).split_at_mut(count);
        self.fresh = rest;
        Some(pages)
    }
}

/// The pages of a size class, or more than any class has.
pub(crate) enum Pages {
    Own(Vec<Page>),
    OfArena(&'static mut [Page]),
}

impl Pages {
    /// At least `len` bytes.
    pub fn new(len: usize) -> Pages {
        let class = class_of(len);
        if let Some(class) = class
            && let Some(arena) = SHARED.get()
            && let Some(pages) = arena.free.lock().unwrap_or_else(PoisonError::into_inner).take(class)
        {
            return Pages::OfArena(pages);
        }
        Pages::Own(vec![Page([0; PAGE]); class.map_or(len.div_ceil(PAGE), |class| CLASSES[class])])
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Pages::Own(pages) => pages.as_bytes(),
            Pages::OfArena(pages) => pages.as_bytes(),
        }
    }

    #[inline]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        match self {
            Pages::Own(pages) => pages.as_mut_bytes(),
            Pages::OfArena(pages) => pages.as_mut_bytes(),
        }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        if let Pages::OfArena(pages) = self
            && let Some(class) = class_of(pages.len() * PAGE)
            && let Some(arena) = SHARED.get()
        {
            arena.free.lock().unwrap_or_else(PoisonError::into_inner).returned[class].push(std::mem::take(pages));
        }
    }
}
