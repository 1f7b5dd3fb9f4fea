//! The bytes of an image, wherever they come from, with errors that name it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::limits::{FREE_EXPANSION, MAX_EXPANSION};

/// Bytes of a known length.
pub trait Medium: Send + Sync {
    /// Reads a range that lies within the length.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// The first offset at `from` or after it that is not known to be in a hole.
    fn next_data(&self, from: u64) -> io::Result<Option<u64>> {
        Ok(Some(from))
    }

    /// Called after the last read. Fails if what was read is not the whole, unchanged content.
    fn finish(&self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// A path of this host. Only such an image may refer to files beside it.
    File,
    /// Readable at any offset, but without a directory.
    Random,
    /// The same, from an NBD server.
    Export,
    /// Readable only once and in order, except for its first bytes.
    Sequential,
}

#[derive(Clone)]
pub(crate) struct ReadFile {
    medium: Arc<dyn Medium>,
    /// Where it begins in the medium.
    start: u64,
    pub path: PathBuf,
    /// Bytes, when it was opened.
    pub len: u64,
    pub access: Access,
}

impl ReadFile {
    pub fn new(medium: impl Medium + 'static, path: PathBuf, len: u64, access: Access) -> ReadFile {
        ReadFile { medium: Arc::new(medium), start: 0, path, len, access }
    }

    /// A member of this archive.
    pub fn member(&self, name: &str, offset: u64, len: u64) -> Result<ReadFile> {
        self.require(offset, len, &format!("its member '{name}'"))?;
        let (medium, start) = (self.medium.clone(), self.start + offset);
        Ok(ReadFile { medium, start, path: self.path.join(name), len, access: Access::Random })
    }

    pub fn io(&self, what: &'static str, source: io::Error) -> Error {
        Error::Io { path: self.path.clone(), what, source }
    }

    pub fn unreadable(&self, source: io::Error) -> Error {
        self.io("cannot be read", source)
    }

    pub fn damaged<T>(&self, why: impl Into<String>) -> Result<T> {
        Err(Error::Damaged { path: self.path.clone(), why: why.into() })
    }

    pub fn refused<T>(&self, why: impl Into<String>) -> Result<T> {
        Err(Error::Refused { path: self.path.clone(), why: why.into() })
    }

    /// Fails unless the file has this range; `what` names it.
    pub fn require(&self, offset: u64, len: u64, what: &str) -> Result<()> {
        if offset.checked_add(len).is_some_and(|end| end <= self.len) {
            return Ok(());
        }
        self.damaged(format!(
            "{what} at {offset} reaches beyond the file's end at {}: is the file truncated?",
            self.len
        ))
    }

    pub fn require_random_access(&self, content: &str) -> Result<()> {
        if self.access != Access::Sequential {
            return Ok(());
        }
        self.refused(format!(
            "this is {content}, but a pipe or a server without range requests can supply only a raw disk: import it \
             from a file"
        ))
    }

    /// Keeps a small file from filling a cluster by surprise.
    pub fn check_expansion(&self, packed: u64, unpacked: u64) -> Result<()> {
        if unpacked <= packed.saturating_mul(MAX_EXPANSION).max(FREE_EXPANSION) {
            return Ok(());
        }
        self.refused(format!(
            "it unpacks to more than {MAX_EXPANSION} times its size, which no ordinary disk does: --allow-expansion \
             imports it anyway"
        ))
    }

    /// Reads `into.len()` bytes that must be there; `what` names them.
    pub fn read(&self, offset: u64, into: &mut [u8], what: &str) -> Result<()> {
        self.require(offset, into.len() as u64, what)?;
        self.read_some(offset, into).map(drop)
    }

    /// Reads what is there of `into.len()` bytes.
    pub fn read_some(&self, offset: u64, into: &mut [u8]) -> Result<usize> {
        let there = self.len.saturating_sub(offset).min(into.len() as u64) as usize;
        if there > 0 {
            self.medium.read_at(self.start + offset, &mut into[..there]).map_err(|e| self.unreadable(e))?;
        }
        Ok(there)
    }

    /// Where data begins, at `from` or after it.
    pub fn next_data(&self, from: u64) -> Result<Option<u64>> {
        if from >= self.len {
            return Ok(None);
        }
        let found = self.medium.next_data(self.start + from).map_err(|e| self.unreadable(e))?;
        Ok(found.map(|at| at.saturating_sub(self.start).max(from)).filter(|at| *at < self.len))
    }

    pub fn finish(&self) -> Result<()> {
        self.medium.finish().map_err(|e| self.unreadable(e))
    }
}
