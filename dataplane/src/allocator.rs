//! The daemon's memory allocator: mimalloc, counted, so that an allocation that creeps into the data path is noticed.
//!
//! mimalloc takes more than a megabyte for each thread, and each volume has a thread that allocates next to nothing. So
//! only the threads that ask for it use mimalloc, and the others share the C library's allocator.

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ffi::c_void;
use std::sync::atomic::{AtomicU64, Ordering};

/// A thread adds to the common count in steps, so that cores do not contend for it.
const STEP: u64 = 64;

static ALL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static OWN: Cell<Option<u64>> = const { Cell::new(None) };
    static IS_BUSY: Cell<bool> = const { Cell::new(false) };
}

unsafe extern "C" {
    /// Takes any address.
    safe fn mi_is_in_heap_region(memory: *const c_void) -> bool;
}

/// The calling thread allocates from mimalloc from now on.
pub fn use_mimalloc() {
    IS_BUSY.set(true);
}

fn is_mimallocs(memory: *mut u8) -> bool {
    mi_is_in_heap_region(memory.cast())
}

/// Counts the calling thread's allocations from now on.
pub fn count_this_thread() {
    use_mimalloc();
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

// SAFETY: every call is passed on unchanged, memory returns to the allocator that it came from, and counting does not
// allocate.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        counted(unsafe { if IS_BUSY.get() { MiMalloc.alloc(layout) } else { System.alloc(layout) } })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        counted(unsafe { if IS_BUSY.get() { MiMalloc.alloc_zeroed(layout) } else { System.alloc_zeroed(layout) } })
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as the caller promises.
        counted(unsafe {
            if is_mimallocs(memory) {
                MiMalloc.realloc(memory, layout, size)
            } else {
                System.realloc(memory, layout, size)
            }
        })
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: as the caller promises.
        unsafe { if is_mimallocs(memory) { MiMalloc.dealloc(memory, layout) } else { System.dealloc(memory, layout) } }
    }
}
