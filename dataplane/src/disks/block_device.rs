//! Requests to the kernel about a disk's device or file: allocation, discards, and the partition table.

use nix::fcntl::{FallocateFlags, fallocate};
use nix::{ioctl_none, ioctl_read_bad, ioctl_write_ptr_bad, request_code_none};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileTypeExt;

ioctl_none!(blkrrpart, 0x12, 95);
ioctl_read_bad!(blksszget, request_code_none!(0x12, 104), libc::c_int);
ioctl_write_ptr_bad!(blkdiscard, request_code_none!(0x12, 119), [u64; 2]);

/// Has the file system allocate a range of a file.
pub fn allocate(file: &File, range: Range<u64>) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), range.start as libc::off_t, (range.end - range.start) as libc::off_t)?)
}

/// Discards a range of a device, or punches a hole in a file. This blocks, on some devices for seconds.
pub fn discard(disk: &File, range: Range<u64>) -> io::Result<()> {
    let (pos, len) = (range.start, range.end - range.start);
    if disk.metadata()?.file_type().is_block_device() {
        // SAFETY: the kernel only reads the range.
        unsafe { blkdiscard(disk.as_raw_fd(), &[pos, len]) }?;
        return Ok(());
    }
    let mode = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    Ok(fallocate(disk, mode, pos as libc::off_t, len as libc::off_t)?)
}

/// The logical sector size in bytes.
pub fn sector_size(device: &File) -> io::Result<u64> {
    let mut size = 0;
    // SAFETY: the kernel writes one int.
    unsafe { blksszget(device.as_raw_fd(), &mut size) }?;
    Ok(size as u64)
}

/// Has the kernel show the new partitions. Devices that cannot have any refuse, which does no harm.
pub fn reread_partitions(device: &File) {
    // SAFETY: it takes no argument.
    let _ = unsafe { blkrrpart(device.as_raw_fd()) };
}
