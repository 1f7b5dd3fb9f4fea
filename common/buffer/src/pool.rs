//! Pools of unused pages, which keep their reference counts so that reuse needs no allocation.
//!
//! Each thread has a pool. Pages that a core allocated return to that core, whichever thread drops them: otherwise a
//! core that reads for another one would lose a buffer with every request. They return in batches, through the owner's
//! entry in [`RETURNED`], which it takes when its pool is empty.

use crate::arena::{CLASSES, PAGE, Pages, arena_count, class_of, current_core};
use std::cell::RefCell;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

/// Most memory that a pool keeps of each size class, bytes: 32 pieces of 128 KiB and their headers.
const MOST_KEPT: usize = 5 << 20;
/// A core returns the pages of other cores when it has collected this many bytes.
const RETURN_BATCH: usize = 128 << 10;

/// Unused pages by size class.
struct Pool([Vec<Arc<Pages>>; CLASSES.len()]);

/// Unused pages of other cores.
struct Foreign {
    pages: Vec<Arc<Pages>>,
    bytes: usize,
}

thread_local! {
    static KEPT: RefCell<Pool> = const { RefCell::new(Pool::new()) };
    static FOREIGN: RefCell<Foreign> = const { RefCell::new(Foreign { pages: Vec::new(), bytes: 0 }) };
}

/// Pages that other threads have returned, indexed by their core.
static RETURNED: LazyLock<Vec<Mutex<Pool>>> =
    LazyLock::new(|| (0..arena_count()).map(|_| Mutex::new(Pool::new())).collect());

fn returned(core: usize) -> MutexGuard<'static, Pool> {
    RETURNED[core].lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pool {
    const fn new() -> Pool {
        Pool([const { Vec::new() }; CLASSES.len()])
    }

    fn take(&mut self, class: usize) -> Option<Arc<Pages>> {
        if self.0[class].is_empty() {
            self.0[class].append(&mut returned(current_core()?).0[class]);
        }
        self.0[class].pop()
    }

    /// Frees the pages if the pool is full.
    fn put(&mut self, pages: Arc<Pages>) {
        if let Some(class) = class_of(pages.bytes().len())
            && (self.0[class].len() + 1) * CLASSES[class] * PAGE <= MOST_KEPT
        {
            self.0[class].push(pages);
        }
    }
}

impl Foreign {
    fn put(&mut self, pages: Arc<Pages>) {
        self.bytes += pages.bytes().len();
        self.pages.push(pages);
        // A thread that is not a core may never fill a batch.
        if self.bytes < RETURN_BATCH && current_core().is_some() {
            return;
        }
        self.bytes = 0;
        while let Some(core) = self.pages.first().and_then(|pages| pages.core) {
            let mut pool = returned(core);
            self.pages.extract_if(.., |pages| pages.core == Some(core)).for_each(|pages| pool.put(pages));
        }
    }
}

/// A share of some pages. The last one that is dropped puts them into a pool. If two threads drop the last two at the
/// same moment, neither does, and the pages go back to their arena or the allocator.
#[derive(Clone)]
pub(crate) struct Lease(Option<Arc<Pages>>);

impl Lease {
    /// The only share of at least `len` bytes of undefined content.
    pub fn new(len: usize) -> Lease {
        let kept = class_of(len).and_then(|class| KEPT.with_borrow_mut(|kept| kept.take(class)));
        Lease(Some(kept.unwrap_or_else(|| Arc::new(Pages::new(len)))))
    }

    #[inline]
    pub fn is_unique(&self) -> bool {
        self.0.as_ref().is_some_and(|pages| Arc::strong_count(pages) == 1)
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.0.as_deref().map_or(&[], Pages::bytes)
    }

    /// Panics unless this is the only share.
    #[inline]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        self.0.as_mut().and_then(Arc::get_mut).expect("shared pages are not changed").bytes_mut()
    }
}

impl Drop for Lease {
    #[inline]
    fn drop(&mut self) {
        if self.is_unique() {
            self.0.take().into_iter().for_each(keep);
        }
    }
}

fn keep(pages: Arc<Pages>) {
    // A thread that ends keeps nothing.
    let _ = match pages.core.is_none() || pages.core == current_core() {
        true => KEPT.try_with(|kept| kept.borrow_mut().put(pages)),
        false => FOREIGN.try_with(|foreign| foreign.borrow_mut().put(pages)),
    };
}
