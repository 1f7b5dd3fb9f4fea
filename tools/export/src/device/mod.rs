//! Block devices of this host, served by threads of this process.
//!
//! A device outlives a process that is killed: its requests fail, but its number is not reused, so a name never leads
//! to another volume. Each device carries a mark of its owner, by which any process can remove it safely.
//!
//! The serving process never opens its own device. If it were killed, closing the device would wait for writes that
//! nobody serves any more.

mod fuse_file;
mod kernel_nbd;
mod loop_device;
#[allow(unsafe_code)]
mod ublk;
#[allow(unsafe_code)]
mod ublk_queue;

use crate::disk::Disk;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

pub use ublk_queue::become_io_flusher;

/// The kernel's driver of a device.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Backend {
    Ublk,
    Nbd,
    Loop,
}

impl Backend {
    /// The best one that the kernel has, or the `wanted` one if it has that.
    pub fn choose(wanted: Option<Backend>) -> Result<Backend> {
        let backend = wanted.unwrap_or_else(Backend::best);
        backend.probe().map(|()| backend)
    }

    /// A device that can grow while it is mounted is worth more than a faster one.
    fn best() -> Backend {
        match Backend::Ublk.probe() {
            Ok(()) if ublk::can_grow() => Backend::Ublk,
            _ if Backend::Nbd.probe().is_ok() => Backend::Nbd,
            Ok(()) => Backend::Ublk,
            Err(_) => Backend::Loop,
        }
    }

    fn probe(self) -> Result<()> {
        let (module, probe): (_, fn() -> Result<()>) = match self {
            Backend::Ublk => ("ublk_drv", ublk::probe),
            Backend::Nbd => ("nbd", kernel_nbd::probe),
            Backend::Loop => ("fuse", loop_device::probe),
        };
        let load = |_| {
            // The second probe tells whether this has helped.
            let _ = std::process::Command::new("modprobe").arg(module).output();
            probe()
        };
        probe().or_else(load).with_context(|| format!("the kernel's driver {module} is missing or not usable"))
    }
}

/// A block device. All its methods block.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Device {
    pub backend: Backend,
    number: u32,
    /// The id of the process that created it.
    pub owner: u32,
    /// Where the file behind a loop device is mounted.
    file: PathBuf,
}

impl Device {
    pub fn create(backend: Backend, disk: &Disk, file: PathBuf) -> Result<Device> {
        let owner = std::process::id();
        let number = match backend {
            Backend::Ublk => ublk::create(disk, owner),
            Backend::Nbd => kernel_nbd::create(disk, owner),
            Backend::Loop => loop_device::create(disk, &file),
        };
        Ok(Device { backend, number: number.context("cannot create a block device")?, owner, file })
    }

    pub fn path(&self) -> String {
        let driver = match self.backend {
            Backend::Ublk => "ublkb",
            Backend::Nbd => "nbd",
            Backend::Loop => "loop",
        };
        format!("/dev/{driver}{}", self.number)
    }

    /// Makes udev apply its rules to the device again. In a container, which has no udev, this may be refused.
    pub fn announce(&self) {
        let _ = std::fs::write(self.path().replace("/dev/", "/sys/block/") + "/uevent", "change");
    }

    pub fn grow(&self, size: u64) -> Result<()> {
        match self.backend {
            Backend::Ublk => ublk::grow(self.number, size),
            Backend::Nbd => kernel_nbd::grow(self.number, self.owner, size),
            Backend::Loop => loop_device::grow(self.number, &self.file),
        }
    }

    /// Does nothing if the device is gone, or has become somebody else's.
    pub fn remove(&self) -> Result<()> {
        let removed = match self.backend {
            Backend::Ublk => ublk::remove(self.number, self.owner),
            Backend::Nbd => kernel_nbd::remove(self.number, self.owner),
            Backend::Loop => loop_device::remove(self.number, &self.file),
        };
        removed.with_context(|| format!("cannot remove {}", self.path()))
    }
}
