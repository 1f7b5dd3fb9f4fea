//! The simulator's allocator: a thread-local stack of free blocks for each size, in front of mimalloc.
//!
//! Mimalloc reuses a freed block only after all others of its page, when it has left the processor's cache. A stack
//! reuses it at once. A thread that ends leaks its stacks, which suits a program with one thread per core.

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

/// The alignment of cached blocks, and the distance between their sizes.
const STEP: usize = 16;
const CLASSES: usize = 1024;
/// Blocks in each stack, at most.
const DEPTH: usize = 64;

/// Each block begins with the address of the next.
#[derive(Clone, Copy)]
struct Stack {
    top: *mut u8,
    len: usize,
}

thread_local! {
    static STACKS: [Cell<Stack>; CLASSES] =
        const { [const { Cell::new(Stack { top: std::ptr::null_mut(), len: 0 }) }; CLASSES] };
}

/// The index of the stack for a layout, and the layout of all its blocks.
fn class_of(layout: Layout) -> Option<(usize, Layout)> {
    let padded = layout.align_to(STEP).ok()?.pad_to_align();
    let class = padded.size() / STEP;
    (class < CLASSES && padded.align() == STEP).then_some((class, padded))
}

pub struct Allocator;

// SAFETY: a block is reused only within its class, whose padded layout it was allocated with.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        let Some((class, padded)) = class_of(layout) else { return unsafe { MiMalloc.alloc(layout) } };
        STACKS.with(|stacks| match stacks[class].get() {
            // SAFETY: the padded size is no smaller than the caller's, which is not zero.
            Stack { len: 0, .. } => unsafe { MiMalloc.alloc(padded) },
            Stack { top, len } => {
                // SAFETY: `dealloc` has written the link.
                stacks[class].set(Stack { top: unsafe { top.cast::<*mut u8>().read() }, len: len - 1 });
                top
            }
        })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as the caller promises.
        let Some((class, padded)) = class_of(layout) else { return unsafe { MiMalloc.dealloc(block, layout) } };
        STACKS.with(|stacks| match stacks[class].get() {
            // SAFETY: `alloc` got the block with this layout.
            Stack { len: DEPTH, .. } => unsafe { MiMalloc.dealloc(block, padded) },
            Stack { top, len } => {
                // SAFETY: the block is unused, and has at least `STEP` bytes with that alignment.
                unsafe { block.cast::<*mut u8>().write(top) };
                stacks[class].set(Stack { top: block, len: len + 1 });
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_blocks_are_aligned_and_do_not_overlap() {
        #[repr(align(64))]
        struct Wide(#[expect(dead_code)] u8);
        for size in [1, STEP, STEP + 1, 64, (CLASSES - 1) * STEP - 1, (CLASSES - 1) * STEP, CLASSES * STEP] {
            let blocks: Vec<_> = (0..2 * DEPTH as u8).map(|n| (n, vec![n; size], Box::new(Wide(n)))).collect();
            for (n, bytes, wide) in std::hint::black_box(&blocks) {
                assert!(bytes.iter().all(|byte| byte == n) && (&raw const **wide).is_aligned());
            }
        }
    }
}
