//! Raw files: the disk's bytes as they are, with holes where nothing was ever written.

use std::fs::File;
use std::io::{ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{FallocateFlags, fallocate};

use crate::content::data_runs;
use crate::error::{Error, Result};
use crate::file::ReadFile;
use crate::limits::{MAX_SIZE, RAW_BLOCK, ZERO_PIECE};

pub(crate) struct RawImage {
    file: ReadFile,
}

impl RawImage {
    pub fn open(file: ReadFile) -> Result<RawImage> {
        if file.len > MAX_SIZE {
            return file.refused(format!("{} bytes are more than the largest volume has", file.len));
        }
        Ok(RawImage { file })
    }

    pub fn size(&self) -> u64 {
        self.file.len
    }

    pub fn next_data(&self, from: u64) -> Result<Option<u64>> {
        self.file.next_data(from)
    }

    pub fn read(&self, offset: u64, into: &mut [u8]) -> Result<()> {
        self.file.read(offset, into, "data")
    }
}

/// Writes a raw file; blocks of zeros become holes.
pub(crate) struct RawWriter {
    file: File,
    path: PathBuf,
}

impl RawWriter {
    pub fn create(file: File, path: &Path, size: u64) -> Result<RawWriter> {
        let writer = RawWriter { file, path: path.to_owned() };
        writer.file.set_len(size).map_err(|e| writer.failed(e))?;
        Ok(writer)
    }

    fn failed(&self, source: std::io::Error) -> Error {
        Error::Io { path: self.path.clone(), what: "cannot be written", source }
    }

    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        for run in data_runs(bytes, RAW_BLOCK) {
            let at = offset + run.start as u64;
            self.file.write_all_at(&bytes[run], at).map_err(|e| self.failed(e))?;
        }
        Ok(())
    }

    pub fn finish(self) -> Result<()> {
        self.file.sync_all().map_err(|e| self.failed(e))
    }
}

/// Writes every byte of a disk in order, to a pipe or over the old content of a block device.
pub(crate) struct StreamWriter {
    file: File,
    path: PathBuf,
    size: u64,
    position: u64,
    /// It is a block device that may be able to zero a range without being sent the zeros.
    can_unmap: bool,
}

impl StreamWriter {
    pub fn new(file: File, path: &Path, size: u64, is_device: bool) -> StreamWriter {
        StreamWriter { file, path: path.to_owned(), size, position: 0, can_unmap: is_device }
    }

    fn failed(&self, source: std::io::Error) -> Error {
        Error::Io { path: self.path.clone(), what: "cannot be written", source }
    }

    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.zero_until(offset).and_then(|()| self.file.write_all(bytes)).map_err(|e| self.failed(e))?;
        self.position += bytes.len() as u64;
        Ok(())
    }

    fn zero_until(&mut self, end: u64) -> std::io::Result<()> {
        if self.position >= end {
            return Ok(());
        }
        // On a block device this either makes the range read as zeros, or fails.
        let punch = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        self.can_unmap =
            self.can_unmap && fallocate(&self.file, punch, self.position as i64, (end - self.position) as i64).is_ok();
        if self.can_unmap {
            self.position = self.file.seek(SeekFrom::Start(end))?;
            return Ok(());
        }
        let zeros = vec![0; ZERO_PIECE];
        while self.position < end {
            let len = (end - self.position).min(ZERO_PIECE as u64);
            self.file.write_all(&zeros[..len as usize])?;
            self.position += len;
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<()> {
        self.zero_until(self.size).map_err(|e| self.failed(e))?;
        match self.file.sync_all() {
            // A pipe cannot be synced.
            Err(e) if e.kind() == ErrorKind::InvalidInput => Ok(()),
            synced => synced.map_err(|e| self.failed(e)),
        }
    }
}
