//! The source of pages: one region that is never freed, divided into an arena for each core. When an arena is used up,
//! its core allocates ordinary memory.
//!
//! The region is contiguous so that it is registered as a whole, with each `io_uring` and RDMA device. A gathered write
//! can name only one registered buffer, and its pieces may come from several cores.

use std::cell::Cell;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// What direct I/O wants buffers to be aligned to, bytes.
pub const PAGE: usize = 4096;
/// Pages of each size class. Data comes in powers of two, and a large piece has a page in front of it and one behind it
/// for the header and the tag of its frame.
pub(crate) const CLASSES: [usize; 10] = [1, 2, 4, 8 + 2, 16 + 2, 32 + 2, 64 + 2, 128 + 2, 256 + 2, 512 + 2];
/// Bytes of all arenas together.
const REGION: usize = 32 << 20;
/// Alignment of the region. A transparent huge page cannot span NUMA nodes.
const HUGE_PAGE: usize = 2 << 20;
/// Buffers of fewer pages, 16 KiB, are small.
const LEAST_LARGE: usize = 4;
/// At most one in this many pages becomes a small buffer. They never merge again, and large ones gain more.
const SMALL_SHARE: usize = 8;

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C, align(4096))]
pub(crate) struct Page([u8; PAGE]);

/// The smallest size class that holds `len` bytes, if any does.
#[inline]
pub(crate) fn class_of(len: usize) -> Option<usize> {
    CLASSES.iter().position(|pages| len <= pages * PAGE)
}

struct Region {
    start: usize,
    arenas: Vec<Mutex<Arena>>,
    /// The process has not called [`create_arenas`], so all threads share one arena.
    is_shared: bool,
}

/// The free pages of an arena.
struct Arena {
    /// Was never used.
    fresh: &'static mut [Page],
    /// Pages that may still become small buffers.
    small: usize,
    /// By size class.
    returned: [Vec<&'static mut [Page]>; CLASSES.len()],
}

static MEMORY: OnceLock<Region> = OnceLock::new();

thread_local! {
    static CORE: Cell<Option<usize>> = const { Cell::new(None) };
}

impl Region {
    fn new(arenas: usize, is_shared: bool) -> Region {
        // The allocator maps zeroed bytes without touching them, so they are on no NUMA node yet.
        let bytes = vec![0u8; REGION + HUGE_PAGE].leak();
        let padding = bytes.as_ptr().addr().wrapping_neg() % HUGE_PAGE;
        let pages = <[Page]>::mut_from_bytes(&mut bytes[padding..][..REGION]).expect("whole, aligned pages");
        let (start, each) = (pages.as_ptr().expose_provenance(), pages.len() / arenas);
        let arena = |fresh| Mutex::new(Arena { fresh, small: each / SMALL_SHARE, returned: Default::default() });
        Region { start, arenas: pages.chunks_exact_mut(each).take(arenas).map(arena).collect(), is_shared }
    }
}

/// Locks the arena of a core, or that of threads which are not cores.
fn lock(core: Option<usize>) -> Option<MutexGuard<'static, Arena>> {
    let region = MEMORY.get()?;
    let index = core.or(region.is_shared.then_some(0))?;
    Some(region.arenas[index].lock().unwrap_or_else(PoisonError::into_inner))
}

/// Creates an arena for each of `cores`. Panics if arenas exist already.
pub fn create_arenas(cores: usize) {
    assert!(MEMORY.set(Region::new(cores, false)).is_ok(), "arenas are created once, before their first use");
}

/// Writes to the unused pages of a core's arena, which places them on the calling thread's NUMA node.
pub fn prefault_arena(core: usize) {
    if let Some(mut arena) = lock(Some(core)) {
        arena.fresh.iter_mut().for_each(|page| page.0[0] = 0);
    }
}

/// Makes the calling thread the owner of a core's arena. Panics if there is no such arena.
pub fn use_arena(core: usize) {
    assert!(core < arena_count(), "core {core} has no arena");
    CORE.set(Some(core));
}

#[inline]
pub(crate) fn current_core() -> Option<usize> {
    CORE.get()
}

pub(crate) fn arena_count() -> usize {
    MEMORY.get().map_or(0, |region| region.arenas.len())
}

/// Address and length of the region that holds all arenas. If there are none, this creates one for all threads.
pub fn arena() -> (usize, usize) {
    (MEMORY.get_or_init(|| Region::new(1, true)).start, REGION)
}

/// Whether `memory` is in the region that [`arena`] returns.
pub fn is_in_arena(memory: &[u8]) -> bool {
    MEMORY.get().is_some_and(|region| (region.start..region.start + REGION).contains(&memory.as_ptr().addr()))
}

impl Arena {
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
pub(crate) struct Pages {
    memory: Memory,
    /// The core that allocated them.
    pub core: Option<usize>,
}

enum Memory {
    Own(Vec<Page>),
    OfArena(&'static mut [Page]),
}

impl Pages {
    /// At least `len` bytes.
    pub fn new(len: usize) -> Pages {
        let (class, core) = (class_of(len), current_core());
        let memory = match class.and_then(|class| lock(core)?.take(class)) {
            Some(pages) => Memory::OfArena(pages),
            None => Memory::Own(vec![Page([0; PAGE]); class.map_or(len.div_ceil(PAGE), |class| CLASSES[class])]),
        };
        Pages { memory, core }
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        match &self.memory {
            Memory::Own(pages) => pages.as_bytes(),
            Memory::OfArena(pages) => pages.as_bytes(),
        }
    }

    #[inline]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        match &mut self.memory {
            Memory::Own(pages) => pages.as_mut_bytes(),
            Memory::OfArena(pages) => pages.as_mut_bytes(),
        }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        if let Memory::OfArena(pages) = &mut self.memory
            && let Some(class) = class_of(pages.len() * PAGE)
            && let Some(mut arena) = lock(self.core)
        {
            arena.returned[class].push(std::mem::take(pages));
        }
    }
}
