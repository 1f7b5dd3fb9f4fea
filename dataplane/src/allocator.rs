//! The daemon's memory allocator: mimalloc, counted, so that an allocation that creeps into the data path is noticed.

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

/// A thread adds to the common count in steps, so that cores do not contend for it.
const STEP: u64 = 64;

static ALL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static OWN: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Counts the calling thread's allocations from now on.
pub fn count_this_thread() {
    OWN.set(Some(0));
}

/// Allocations of the threads that are counted.
pub fn allocations() -> u64 {
    ALL.load(Ordering::Relaxed)
}

fn counted(memory: *mut u8) -> *mut u8 {
    OWN.set(OWN.get().map(|own| own + 1));
    if OWN.get().is_some_and(|own| own.is_multiple_of(STEP)) {
        ALL.fetch_add(STEP, Ordering::Relaxed);
    }
    memory
}

/// The global allocator of `levee-stored`.
pub struct Allocator;

// SAFETY: every call is passed on unchanged, and counting does not allocate.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        counted(unsafe { MiMalloc.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        counted(unsafe { MiMalloc.alloc_zeroed(layout) })
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as the caller promises.
        counted(unsafe { MiMalloc.realloc(memory, layout, size) })
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: as the caller promises.
        unsafe { MiMalloc.dealloc(memory, layout) }
    }
}
