//! The files of a repository, wherever they are.
//!
//! A store may fail any request, also after carrying it out. Requests for a named file see all earlier writes. Listings
//! may be late or incomplete, so nothing is deleted on their word alone: see `catalog.rs`.

mod aws_settings;
mod connect;
mod directory;
mod remote;
mod s3;

pub use connect::connect;

use anyhow::Result;
use bytes::Bytes;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;

/// Files are written here, and renamed when they are complete.
pub const UNNAMED: &str = ".unnamed/";
/// The file that marks a repository.
pub const DESCRIPTION: &str = "levee.json";
pub const DESCRIPTION_COPY: &str = "levee.json.copy";

pub type Call<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

pub type Progress<'a> = &'a (dyn Fn(&[u8]) + Sync);

/// What to read of a file.
#[derive(Clone, Debug)]
pub enum Extent {
    /// All of it. Of a file above this size, only enough to show that.
    UpTo(usize),
    /// The result is shorter if the file is.
    Range(Range<u64>),
}

#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub len: u64,
    /// By the store's clock.
    pub modified_ms: Option<u64>,
}

/// The retention of an object under S3 Object Lock.
#[derive(Clone, Copy, Debug)]
pub struct Retained {
    /// Otherwise the mode is governance.
    pub is_compliance: bool,
    pub until_ms: u64,
}

/// The current version of a file in a versioned bucket. Times are by the store's clock.
#[derive(Clone, Debug)]
pub struct Version {
    pub id: Option<String>,
    pub retained: Option<Retained>,
    pub has_legal_hold: bool,
    pub written_ms: u64,
    pub now_ms: u64,
}

impl Version {
    pub fn is_locked(&self) -> bool {
        self.has_legal_hold || self.retained.is_some_and(|retained| retained.until_ms > self.now_ms)
    }

    /// From its upload to the end of its retention.
    pub fn period(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.retained?.until_ms.saturating_sub(self.written_ms)))
    }
}

/// A file or subdirectory in a listing.
#[derive(Clone, Debug)]
pub struct Entry {
    pub name: String,
    pub len: u64,
}

pub trait Store: Send + Sync {
    /// `None`: there is no such file.
    fn read<'a>(&'a self, path: &'a str, extent: Extent) -> Call<'a, Option<Vec<u8>>>;

    /// Like [`Store::read`], but may show what has arrived so far to `progress`. After a retry, that begins anew.
    fn read_gradually<'a>(
        &'a self,
        path: &'a str,
        extent: Extent,
        _progress: Progress<'a>,
    ) -> Call<'a, Option<Vec<u8>>> {
        self.read(path, extent)
    }

    fn stat<'a>(&'a self, path: &'a str) -> Call<'a, Option<Stat>>;

    /// Creates or replaces a file atomically.
    fn write<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()>;

    /// Writes a file unless it exists. Only reading it tells which: a retry may find the file of its own first attempt.
    /// Where the store has no conditional writes, the last of two simultaneous writers wins.
    fn create<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()>;

    /// `directory` ends with a slash, or is empty for the root.
    fn list<'a>(&'a self, directory: &'a str) -> Call<'a, Vec<Entry>>;

    /// Missing files are no error.
    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()>;

    /// Makes earlier changes durable.
    fn sync(&self) -> Call<'_, ()>;

    /// Whether an unmounted disk can break the rule that requests see all earlier writes.
    fn is_file_system(&self) -> bool {
        true
    }

    /// Whether a response so far has shown that deleted and replaced files stay as old versions.
    fn keeps_versions(&self) -> bool {
        false
    }

    /// `None`: there is no such file, or the store keeps no versions.
    fn version<'a>(&'a self, _path: &'a str) -> Call<'a, Option<Version>> {
        Box::pin(async { Ok(None) })
    }

    /// Sets the retention of a version.
    fn retain<'a>(&'a self, _path: &'a str, _version: &'a Version, _retained: Retained) -> Call<'a, ()> {
        Box::pin(async { anyhow::bail!("the store has no Object Lock") })
    }
}

/// A file is lost: unlike after other errors, a retry will not help.
#[derive(Debug)]
pub struct Damaged {
    pub file: String,
    /// Completes a sentence about the file.
    pub how: &'static str,
}

impl Damaged {
    pub fn caused(error: &anyhow::Error) -> bool {
        error.is::<Damaged>()
    }
}

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file, self.how)
    }
}

impl std::error::Error for Damaged {}

/// The store has rejected a request for good, such as an upload beyond its quota. It has had no effect.
#[derive(Debug)]
pub struct Rejected(pub String);

impl std::fmt::Display for Rejected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Rejected {}
