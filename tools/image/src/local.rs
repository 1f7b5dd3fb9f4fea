//! Files and block devices of this host, which are opened only if nobody else uses them.
//!
//! QEMU announces its use of an image with shared locks on single bytes. The same locks are held here, so that no
//! guest can start on an image while it is copied.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, OpenOptionsExt};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::unistd::{Whence, lseek};

use crate::error::{Error, Result};
use crate::file::{Access, Medium, ReadFile};

/// The bytes that QEMU locks while it writes to an image, and while it lets nobody else write.
const WRITES: i64 = 101;
const FORBIDS_WRITES: i64 = 201;

struct Local {
    file: File,
    opened: Metadata,
}

impl Medium for Local {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, offset)
    }

    fn next_data(&self, from: u64) -> io::Result<Option<u64>> {
        match lseek(&self.file, from as i64, Whence::SeekData) {
            Ok(at) => Ok(Some(at as u64)),
            Err(Errno::ENXIO) => Ok(None),
            // Not every file system and device knows its holes.
            Err(Errno::EINVAL | Errno::EOPNOTSUPP) => Ok(Some(from)),
            Err(e) => Err(e.into()),
        }
    }

    /// Detects writers that take no locks.
    fn finish(&self) -> io::Result<()> {
        let (now, opened) = (self.file.metadata()?, &self.opened);
        if opened.is_file() && (now.len(), now.modified()?) != (opened.len(), opened.modified()?) {
            return Err(io::Error::other("it has changed during the import: stop what writes to it"));
        }
        Ok(())
    }
}

fn failed(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Io { path: path.to_owned(), what, source }
}

fn refused<T>(path: &Path, why: impl Into<String>) -> Result<T> {
    Err(Error::Refused { path: path.to_owned(), why: why.into() })
}

pub(crate) fn open(path: &Path) -> Result<ReadFile> {
    from_file(open_unused(path, false)?, path)
}

pub(crate) fn from_file(mut file: File, path: &Path) -> Result<ReadFile> {
    let opened = file.metadata().map_err(failed(path, "has no size"))?;
    // The metadata of a block device has no size.
    let len = file.seek(SeekFrom::End(0)).map_err(failed(path, "has no size"))?;
    Ok(ReadFile::new(Local { file, opened }, path.to_owned(), len, Access::File))
}

/// Opens a block device that is to be overwritten with a disk of `size` bytes.
pub fn open_device(path: &Path, size: u64) -> Result<File> {
    let mut file = open_unused(path, true)?;
    let len = file.seek(SeekFrom::End(0)).map_err(failed(path, "has no size"))?;
    if len < size {
        return refused(path, format!("the device is too small: it has {len} bytes, and the disk {size}"));
    }
    file.rewind().map_err(failed(path, "cannot be written"))?;
    Ok(file)
}

pub(crate) fn open_unused(path: &Path, write: bool) -> Result<File> {
    let kind = std::fs::metadata(path).map_err(failed(path, "cannot be opened"))?.file_type();
    if !kind.is_file() && !kind.is_block_device() {
        return refused(path, "this is not a file with an image");
    }
    let flags = if kind.is_block_device() { libc::O_EXCL } else { 0 };
    let file = match OpenOptions::new().read(true).write(write).custom_flags(flags).open(path) {
        Err(e) if e.kind() == io::ErrorKind::ResourceBusy => {
            return refused(path, "the device is in use: unmount it, or stop what holds it, such as LVM or RAID");
        }
        opened => opened.map_err(failed(path, "cannot be opened"))?,
    };
    if !claim(&file, write) {
        return refused(path, "it is in use: another process has locked it; shut its guest down first");
    }
    match writable_loop_device(path) {
        Some(device) => refused(path, format!("it is in use by /dev/{device}: unmount and detach that first")),
        None => Ok(file),
    }
}

/// Takes the locks first and tests afterwards, as QEMU does, so that at least one of two processes sees the other.
fn claim(file: &File, write: bool) -> bool {
    let lock = |kind: i32, l_start, l_len| libc::flock {
        l_type: kind as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start,
        l_len,
        l_pid: 0,
    };
    let conflicts = |mut wanted: libc::flock| {
        fcntl(file, FcntlArg::F_OFD_GETLK(&mut wanted)).is_ok() && i32::from(wanted.l_type) != libc::F_UNLCK
    };
    let (held, tested): (&[i64], &[i64]) =
        if write { (&[WRITES, FORBIDS_WRITES], &[WRITES, FORBIDS_WRITES]) } else { (&[FORBIDS_WRITES], &[WRITES]) };
    for byte in held {
        // Some file systems have no locks. A conflict is found below.
        let _ = fcntl(file, FcntlArg::F_OFD_SETLK(&lock(libc::F_RDLCK, *byte, 1)));
    }
    // Other programs, such as virtlockd, take exclusive locks.
    !conflicts(lock(libc::F_RDLCK, 0, 0)) && !tested.iter().any(|byte| conflicts(lock(libc::F_WRLCK, *byte, 1)))
}

/// Compares names, because the file of another loop device may be on a file system that hangs.
fn writable_loop_device(path: &Path) -> Option<String> {
    let real = std::fs::canonicalize(path).ok()?;
    let found = std::fs::read_dir("/sys/block").ok()?.flatten().find(|device| {
        let attribute = |name| std::fs::read_to_string(device.path().join(name)).unwrap_or_default();
        Path::new(attribute("loop/backing_file").trim_end_matches('\n')) == real && attribute("ro") == "0\n"
    });
    Some(found?.file_name().to_string_lossy().into_owned())
}
