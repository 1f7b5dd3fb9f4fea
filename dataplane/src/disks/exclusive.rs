//! Claims a block device with `O_EXCL`, so that mount, mkfs, LVM and other daemons refuse it as busy.
//!
//! Unlike the [lock](super::lock), the claim belongs to the device, whichever device node it is opened through. It
//! does not cover writes of a killed predecessor, so both are needed.

use anyhow::{Result, bail};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};
use tracing::warn;

const RETRY: Duration = Duration::from_millis(20);
pub const BUSY: &str = "is in use by another daemon, or is mounted, swapped to, or part of another device";

/// The claim lasts while the returned file is open. Regular files have none.
pub fn claim(disk: &File, path: &Path, patience: Duration) -> Result<Option<File>> {
    let (metadata, show) = (disk.metadata()?, path.display());
    if !metadata.file_type().is_block_device() {
        return Ok(None);
    }
    // Earlier releases served such a device, so an upgrade must not stop at it.
    if let Some(holder) = holder_of(metadata.rdev()) {
        warn!("disk {show} is part of /dev/{holder}, so it cannot be claimed: configure that device instead");
        return Ok(None);
    }
    // The path may lead to another device by now.
    let same = format!("/proc/self/fd/{}", disk.as_raw_fd());
    let begun = Instant::now();
    loop {
        match OpenOptions::new().read(true).custom_flags(libc::O_EXCL).open(&same) {
            Err(e) if e.kind() != io::ErrorKind::ResourceBusy => {
                warn!("cannot claim disk {show}, so other programs can overwrite it: {e}");
                return Ok(None);
            }
            Err(_) if begun.elapsed() < patience => std::thread::sleep(RETRY),
            Err(_) => bail!("{show} {BUSY}"),
            Ok(claim) => return Ok(Some(claim)),
        }
    }
}

/// The name of a device that is built on this one, such as a multipath map.
fn holder_of(device: u64) -> Option<String> {
    let holders = format!("/sys/dev/block/{}:{}/holders", libc::major(device), libc::minor(device));
    Some(std::fs::read_dir(holders).ok()?.next()?.ok()?.file_name().to_string_lossy().into_owned())
}
