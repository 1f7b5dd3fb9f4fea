//! A disk in memory, for benchmarks that measure Levee without the kernel's I/O path.

use levee_buffer::{Buffer, Bytes};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use std::fs::File;
use std::io;
use std::path::Path;
use vm_memory::{FileOffset, MmapRegion, VolatileMemory, VolatileSlice};

/// Set to 1, it maps the disks that are files on tmpfs. Other disks are never mapped, so it costs no durability.
const SWITCH: &str = "LEVEE_MEMORY_DISKS";

pub struct MemoryDisk(MmapRegion);

impl MemoryDisk {
    pub fn is_wanted(path: &Path) -> io::Result<bool> {
        let is_enabled = std::env::var_os(SWITCH).is_some_and(|value| value == "1");
        // Device nodes are on tmpfs, too.
        Ok(is_enabled && path.is_file() && statfs(path)?.filesystem_type() == TMPFS_MAGIC)
    }

    pub fn map(file: &File) -> io::Result<MemoryDisk> {
        let metadata = file.metadata()?;
        // An access to a hole in a full file system would raise SIGBUS.
        nix::fcntl::posix_fallocate(file, 0, metadata.len() as libc::off_t)?;
        let (protection, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_POPULATE);
        let region =
            MmapRegion::build(Some(FileOffset::new(file.try_clone()?, 0)), metadata.len() as usize, protection, flags);
        region.map(MemoryDisk).map_err(io::Error::other)
    }

    fn range(&self, pos: u64, len: usize) -> io::Result<VolatileSlice<'_>> {
        self.0.get_slice(pos as usize, len).map_err(|e| io::Error::new(io::ErrorKind::UnexpectedEof, e))
    }

    pub fn read(&self, pos: u64, len: usize) -> io::Result<Buffer> {
        let mut buffer = Buffer::new(len);
        self.range(pos, len)?.copy_to(&mut buffer[..]);
        Ok(buffer)
    }

    pub fn write(&self, mut pos: u64, pieces: &[Bytes]) -> io::Result<()> {
        for piece in pieces {
            self.range(pos, piece.len())?.copy_from(&piece[..]);
            pos += piece.len() as u64;
        }
        Ok(())
    }
}
