//! Pages that a thread uses again, together with their reference counts.

use crate::arena::{CLASSES, PAGE, Pages, class_of};
use std::cell::RefCell;
use std::sync::Arc;

/// Most memory that a thread keeps of each size class, bytes: 32 pieces of 128 KiB and their headers.
const MOST_KEPT: usize = 5 << 20;

thread_local! {
    /// What nobody uses, by size class.
    static KEPT: RefCell<[Vec<Arc<Pages>>; CLASSES.len()]> =
        const { RefCell::new([const { Vec::new() }; CLASSES.len()]) };
}

/// A share of some pages. The last one that is dropped keeps them for its thread. If two threads drop the last two at
/// the same moment, neither does, and the pages go back to where they came from.
#[derive(Clone)]
pub(crate) struct Lease(Option<Arc<Pages>>);

impl Lease {
    /// The only share of at least `len` bytes of undefined content.
    pub fn new(len: usize) -> Lease {
        let kept = class_of(len).and_then(|class| KEPT.with_borrow_mut(|kept| kept[class].pop()));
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
    let Some(class) = class_of(pages.bytes().len()) else { return };
    // A thread that ends keeps nothing.
    let _ = KEPT.try_with(|kept| {
        let kept = &mut kept.borrow_mut()[class];
        if (kept.len() + 1) * CLASSES[class] * PAGE <= MOST_KEPT {
            kept.push(pages);
        }
    });
}
