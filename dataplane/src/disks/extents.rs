//! Asks the file system which parts of a file have space (FIEMAP). `SEEK_DATA` would skip those not written yet.

use nix::{ioctl_readwrite_bad, request_code_readwrite};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

/// Extents in one request.
const BATCH: usize = 256;

/// `struct fiemap` of `linux/fiemap.h`.
#[repr(C)]
#[derive(Default)]
struct Header {
    start: u64,
    length: u64,
    _flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    _reserved: u32,
}

/// `struct fiemap_extent`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Extent {
    logical: u64,
    _physical: u64,
    length: u64,
    _rest: [u64; 4],
}

#[repr(C)]
struct Request {
    header: Header,
    extents: [Extent; BATCH],
}

mod ioctl {
    use super::*;
    ioctl_readwrite_bad!(fiemap, request_code_readwrite!(b'f', 11, size_of::<Header>()), libc::c_void);
}

/// The parts of `range` that have space, in ascending order.
pub fn allocated(file: &File, range: Range<u64>) -> io::Result<Vec<Range<u64>>> {
    let (mut all, mut start) = (Vec::new(), range.start);
    while start < range.end {
        let header = Header { start, length: range.end - start, extent_count: BATCH as u32, ..Header::default() };
        let mut request = Request { header, extents: [Extent::default(); BATCH] };
        // SAFETY: the kernel writes the header, and at most `extent_count` extents behind it.
        unsafe { ioctl::fiemap(file.as_raw_fd(), (&raw mut request).cast()) }?;
        let before = start;
        for extent in request.extents.iter().take(request.header.mapped_extents as usize) {
            let end = extent.logical.saturating_add(extent.length).clamp(start, range.end);
            all.extend(Some(extent.logical.max(start)..end).filter(|part| !part.is_empty()));
            start = end;
        }
        if start == before {
            break;
        }
    }
    Ok(all)
}
