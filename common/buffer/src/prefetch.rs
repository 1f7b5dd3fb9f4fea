//! Hints for the processor's cache.
#![allow(unsafe_code)]

const CACHE_LINE: usize = 64;

/// Starts to load a value into the cache, without waiting for it. Pointers in the value are not followed.
#[inline(always)]
pub fn prefetch<T: ?Sized>(value: &T) {
    let (start, len) = (std::ptr::from_ref(value).cast::<u8>(), size_of_val(value));
    // The count does not depend on the address, so the loop is unrolled for a sized value.
    for line in 0..len.div_ceil(CACHE_LINE) {
        prefetch_line(start.wrapping_add(line * CACHE_LINE));
    }
    if len > 0 {
        prefetch_line(start.wrapping_add(len - 1));
    }
}

#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn prefetch_line(address: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has the instruction, and it has no visible effect at any address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) };
}

#[cfg(not(target_arch = "x86_64"))]
fn prefetch_line(_address: *const u8) {}
