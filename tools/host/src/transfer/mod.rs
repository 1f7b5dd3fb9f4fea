//! Moves a disk between a volume and a file, or a backup, through the socket at which the volume is served.
//!
//! The volume is used as a virtual machine uses it, with many large requests in flight; a thread of its own reads or
//! writes the file meanwhile. Nothing of the disk passes through a meta server.
//!
//! All of this blocks. It ends early when its [`Job`] is cancelled, with whatever was done until then.

mod changes;
mod device;
mod drain;
mod fill;
mod overwrite;
mod part;
mod pieces;
mod read;
mod space;
pub mod stream;

pub use changes::read_changes;
pub use device::{Device, Refused, Socket};
pub use drain::drain;
pub use fill::{compare, fill};
pub use overwrite::{Difference, Overwrite};
pub use part::PartFile;
pub use pieces::write_pieces;
pub use read::read_ranges;
pub use space::{Grants, Paused};

use crate::progress::{Progress, Update};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// One transfer, as seen from outside of it.
#[derive(Clone)]
pub struct Job {
    pub progress: Progress,
    /// What is done to what, for the progress.
    pub title: String,
    pub cancelled: Arc<AtomicBool>,
    durable: Arc<AtomicU64>,
}

impl Job {
    pub fn new(progress: Progress, title: impl Into<String>) -> Job {
        Job { progress, title: title.into(), cancelled: Arc::default(), durable: Arc::default() }
    }

    /// Reports that the volume is served, and how many bytes are to be moved.
    pub fn begin(&self, total: u64) {
        self.progress.report(Update::Status(self.title.clone()));
        self.progress.report(Update::Total(total));
    }

    pub fn cancel(&self) {
        self.cancelled.store(true, Ordering::Relaxed);
    }

    /// The offset up to which a received stream is known to be complete and durable.
    pub fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    fn set_durable(&self, offset: u64) {
        self.durable.store(offset, Ordering::Release);
    }

    fn check(&self) -> anyhow::Result<()> {
        match self.cancelled.load(Ordering::Relaxed) {
            true => anyhow::bail!("interrupted"),
            false => Ok(()),
        }
    }
}

/// What was moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moved {
    /// Bytes of the disk.
    pub size: u64,
    /// Bytes in blocks of 4 KiB that were not zero.
    pub data: u64,
    /// CRC-32C of the whole disk.
    pub checksum: u32,
}
