//! CRC-32C of data blocks, with the widest vector instructions that the processor has.
//!
//! The crate `crc32c` is the portable path, and the reference in tests.

#[cfg(target_arch = "x86_64")]
mod x86;

/// Bytes of a block.
pub const BLOCK: usize = 4096;

/// The CRC-32C of `data`. Only a length of one block is vectorized.
pub fn checksum(data: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if data.len() == BLOCK
        && let Some(kernel) = x86::kernels::<BLOCK, false>().next()
    {
        // SAFETY: the source is one block, and this kernel does not use its target.
        return unsafe { kernel(data.as_ptr(), std::ptr::null_mut()) };
    }
    crc32c::crc32c(data)
}

/// Copies a block and returns the CRC-32C of the copy, even if another process changes the source meanwhile.
///
/// # Safety
/// `source` must be readable for [`BLOCK`] bytes, and must not overlap `target`.
pub unsafe fn copy_block(source: *const u8, target: &mut [u8; BLOCK]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if let Some(kernel) = x86::kernels::<BLOCK, true>().next() {
        // SAFETY: the caller guarantees the source, and the target is one block.
        return unsafe { kernel(source, target.as_mut_ptr()) };
    }
    // SAFETY: as above.
    unsafe { source.copy_to_nonoverlapping(target.as_mut_ptr(), BLOCK) };
    crc32c::crc32c(std::hint::black_box(target))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

    proptest! {
        #[test]
        fn all_paths_agree_with_the_reference(bytes in prop::collection::vec(any::<u8>(), BLOCK..BLOCK + 64)) {
            let block = &bytes[bytes.len() - BLOCK..];
            let expected = crc32c::crc32c(block);
            prop_assert_eq!((checksum(block), checksum(&bytes)), (expected, crc32c::crc32c(&bytes)));
            #[cfg(target_arch = "x86_64")]
            for kernel in x86::kernels::<BLOCK, true>() {
                let mut copy = [0; BLOCK];
                // SAFETY: both are one block.
                prop_assert_eq!(unsafe { kernel(block.as_ptr(), copy.as_mut_ptr()) }, expected);
                prop_assert_eq!(&copy[..], block);
            }
        }
    }

    #[test]
    fn the_checksum_matches_the_copy_while_the_source_changes() {
        let (source, is_over) = ([const { AtomicU8::new(0) }; BLOCK], AtomicBool::new(false));
        let matches = |_| {
            let mut copy = [0; BLOCK];
            // SAFETY: the source is one block.
            let crc = unsafe { copy_block(source.as_ptr().cast(), &mut copy) };
            crc == crc32c::crc32c(&copy)
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for byte in source.iter().step_by(61).cycle().take_while(|_| !is_over.load(Relaxed)) {
                    byte.fetch_add(1, Relaxed);
                }
            });
            let all_match = (0..20_000).all(matches);
            is_over.store(true, Relaxed);
            assert!(all_match);
        });
    }
}
