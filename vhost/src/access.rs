//! Checked accesses to guest memory on the data path.
//!
//! Nearly every range lies in one region. The general accessors of `vm-memory` iterate over regions, which costs
//! several times as much, so they serve only the other ranges.

use levee_proto::BLOCK_SIZE;
use levee_xts::Xts;
use vm_memory::{
    ByteValued, Bytes, GuestAddress, GuestMemoryBackend, GuestMemoryRegion, VolatileMemory, VolatileSlice,
};

use crate::memory::GuestRegions;

/// Up to so many regions, a linear search is faster than a binary one.
const FEW_REGIONS: usize = 8;

/// The range, if it lies in one region.
#[inline(always)]
fn contiguous(mem: &GuestRegions, addr: GuestAddress, len: usize) -> Option<VolatileSlice<'_>> {
    let region = match mem.num_regions() {
        ..=FEW_REGIONS => mem.iter().find(|region| addr.0.wrapping_sub(region.start_addr().0) < region.len())?,
        _ => mem.find_region(addr)?,
    };
    let offset = usize::try_from(addr.0.checked_sub(region.start_addr().0)?).ok()?;
    if len > region.size().checked_sub(offset)? {
        return None;
    }
    // SAFETY: the range is inside the region's mapping, which lives as long as `mem` is borrowed.
    Some(unsafe { VolatileSlice::new(region.as_ptr().add(offset), len) })
}

#[inline]
pub(crate) fn contains(mem: &GuestRegions, addr: GuestAddress, len: usize) -> bool {
    contiguous(mem, addr, len).is_some() || (addr.0.checked_add(len as u64).is_some() && mem.check_range(addr, len))
}

#[inline]
pub(crate) fn load<T: ByteValued>(mem: &GuestRegions, addr: GuestAddress) -> Option<T> {
    match contiguous(mem, addr, size_of::<T>()) {
        Some(slice) => Some(slice.get_ref(0).ok()?.load()),
        None => mem.read_obj(addr).ok(),
    }
}

#[inline]
pub(crate) fn store<T: ByteValued>(mem: &GuestRegions, addr: GuestAddress, value: T) -> Option<()> {
    match contiguous(mem, addr, size_of::<T>()) {
        Some(slice) => slice.get_ref(0).ok().map(|place| place.store(value)),
        None => mem.write_obj(value, addr).ok(),
    }
}

#[inline]
pub(crate) fn read(mem: &GuestRegions, addr: GuestAddress, target: &mut [u8]) -> Option<()> {
    let Some(slice) = contiguous(mem, addr, target.len()) else { return mem.read_slice(target, addr).ok() };
    slice.copy_to(target);
    Some(())
}

#[inline]
pub(crate) fn write(mem: &GuestRegions, addr: GuestAddress, source: &[u8]) -> Option<()> {
    let Some(slice) = contiguous(mem, addr, source.len()) else { return mem.write_slice(source, addr).ok() };
    slice.copy_from(source);
    Some(())
}

/// Copies a block, and returns the checksum of the copy.
#[inline]
pub(crate) fn read_block(mem: &GuestRegions, addr: GuestAddress, target: &mut [u8; BLOCK_SIZE]) -> Option<u32> {
    let Some(slice) = contiguous(mem, addr, BLOCK_SIZE) else {
        return mem.read_slice(target, addr).ok().map(|()| levee_checksum::checksum(target));
    };
    // SAFETY: the slice is one block of guest memory, to which no reference such as `target` exists.
    Some(unsafe { levee_checksum::copy_block(slice.ptr_guard().as_ptr(), target) })
}

/// Copies a block, and encrypts it as the data unit `number`.
pub(crate) fn read_encrypted(
    mem: &GuestRegions,
    addr: GuestAddress,
    key: &Xts,
    number: u64,
    target: &mut [u8; BLOCK_SIZE],
) -> Option<()> {
    let Some(slice) = contiguous(mem, addr, BLOCK_SIZE) else {
        return mem.read_slice(target, addr).ok().map(|()| key.encrypt(number, target));
    };
    // SAFETY: the slice is one block of guest memory.
    unsafe { key.encrypt_from(number, slice.ptr_guard().as_ptr(), target) };
    Some(())
}

/// Writes the plaintext of the data unit `number`.
pub(crate) fn write_decrypted(
    mem: &GuestRegions,
    addr: GuestAddress,
    key: &Xts,
    number: u64,
    source: &[u8; BLOCK_SIZE],
) -> Option<()> {
    let Some(slice) = contiguous(mem, addr, BLOCK_SIZE) else {
        return mem.write_slice(&key.decrypted(number, source), addr).ok();
    };
    // SAFETY: the slice is one block of guest memory.
    unsafe { key.decrypt_to(number, source, slice.ptr_guard_mut().as_ptr()) };
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_may_span_adjacent_regions_but_no_hole() {
        let regions = [0, 0x2000, 0x5000].map(|start| (GuestAddress(start), 0x2000));
        let mem = GuestRegions::from_ranges(&regions).unwrap();
        let block: [u8; BLOCK_SIZE] = std::array::from_fn(|n| (n % 251) as u8);
        for addr in [1, 0x1000, 0x1001, 0x1ffd, 0x3000].map(GuestAddress) {
            let mut copy = [0; BLOCK_SIZE];
            assert!(contains(&mem, addr, BLOCK_SIZE));
            write(&mem, addr, &block).unwrap();
            assert_eq!((read_block(&mem, addr, &mut copy), copy), (Some(levee_checksum::checksum(&block)), block));
            store(&mem, addr, !addr.0).unwrap();
            assert_eq!(load(&mem, addr), Some(!addr.0));
        }
        for addr in [0x3ff9, 0x4000, 0x4fff, 0x6ff9, u64::MAX].map(GuestAddress) {
            assert!(!contains(&mem, addr, 8));
            assert_eq!((load::<u64>(&mem, addr), store(&mem, addr, 0u64)), (None, None));
            assert_eq!((read(&mem, addr, &mut [0; 8]), write(&mem, addr, &[0; 8])), (None, None));
            assert_eq!(read_block(&mem, addr, &mut [0; BLOCK_SIZE]), None);
        }
    }
}
