//! What a disk's file is stored on.

use nix::sys::statfs::{EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, fstatfs};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// Assumed for a device that reports no queue length, such as a logical volume.
const DEFAULT_QUEUE_LEN: usize = 128;

/// By device number.
static QUEUES: Mutex<BTreeMap<u64, Arc<DeviceQueue>>> = Mutex::new(BTreeMap::new());

pub(super) enum Backing {
    Device,
    /// A file on ext4 or XFS.
    LocalFile(Arc<DeviceQueue>),
    OtherFile,
}

impl Backing {
    pub fn of(file: &File) -> io::Result<Backing> {
        let metadata = file.metadata()?;
        if metadata.file_type().is_block_device() {
            return Ok(Backing::Device);
        }
        match [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC].contains(&fstatfs(file)?.filesystem_type()) {
            true => Ok(Backing::LocalFile(DeviceQueue::of(metadata.dev()))),
            false => Ok(Backing::OtherFile),
        }
    }
}

/// The requests that this process has in the queue of the device below a file system.
pub(super) struct DeviceQueue {
    outstanding: AtomicUsize,
    /// Half of the queue. The rest is for the journal, other programs, and cores that check at the same moment.
    budget: AtomicUsize,
}

impl DeviceQueue {
    pub fn new(len: usize) -> DeviceQueue {
        DeviceQueue { outstanding: AtomicUsize::new(0), budget: AtomicUsize::new(len / 2) }
    }

    fn of(device: u64) -> Arc<DeviceQueue> {
        let directory = format!("/sys/dev/block/{}:{}", libc::major(device), libc::minor(device));
        let read = |queue: &str| std::fs::read_to_string(format!("{directory}/{queue}/nr_requests")).ok();
        // A partition has no queue of its own.
        let len = read("queue").or_else(|| read("../queue")).and_then(|text| text.trim().parse().ok());
        let len = len.filter(|len| *len > 0).unwrap_or(DEFAULT_QUEUE_LEN);
        let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = queues.entry(device).or_insert_with(|| Arc::new(DeviceQueue::new(len)));
        // The number may belong to another device by now.
        queue.budget.store(len / 2, Ordering::Relaxed);
        queue.clone()
    }

    pub fn has_room(&self, requests: usize) -> bool {
        self.outstanding.load(Ordering::Relaxed) + requests <= self.budget.load(Ordering::Relaxed)
    }

    pub fn add(&self, requests: usize) {
        self.outstanding.fetch_add(requests, Ordering::Relaxed);
    }

    pub fn remove(&self, requests: usize) {
        self.outstanding.fetch_sub(requests, Ordering::Relaxed);
    }
}
