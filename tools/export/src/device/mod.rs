//! Block devices of this host, served by threads of this process.
//!
//! A device outlives a process that is killed, and its number is not reused, so a name never leads to another volume.
//! The requests of ublk and NBD devices then wait for another process; those of loop devices fail. Each device carries
//! a mark of its owner, by which any process can recover or remove it safely.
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
use crate::limits::{DEVICE_REQUEST, NBD_RESEND_TIME, RECOVERY_RETRY, RECOVERY_TIME, SECTOR};
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Instant;

pub use ublk_queue::become_io_flusher;

/// The kernel's driver of a device.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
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
        let device = Device { backend, number: number.context("cannot create a block device")?, owner, file };
        // Where sysfs is read-only, large requests are split more often, and an NBD device resumes later.
        let _ = std::fs::write(device.in_sysfs("queue/max_sectors_kb"), (DEVICE_REQUEST >> 10).to_string());
        if matches!(backend, Backend::Nbd) {
            let _ = std::fs::write(device.in_sysfs("queue/io_timeout"), NBD_RESEND_TIME.as_millis().to_string());
        }
        Ok(device)
    }

    pub fn path(&self) -> String {
        let driver = match self.backend {
            Backend::Ublk => "ublkb",
            Backend::Nbd => "nbd",
            Backend::Loop => "loop",
        };
        format!("/dev/{driver}{}", self.number)
    }

    /// Whether its requests can wait for another process.
    pub fn is_recoverable(&self) -> bool {
        !matches!(self.backend, Backend::Loop)
    }

    /// Whether it exists, and is still its owner's.
    pub fn exists(&self) -> bool {
        match self.backend {
            Backend::Ublk => ublk::exists(self.number, self.owner),
            Backend::Nbd => kernel_nbd::exists(self.number, self.owner),
            Backend::Loop => loop_device::exists(self.number, &self.file),
        }
    }

    /// Serves the device of a dead process. The kernel sends the unfinished requests again.
    pub fn recover(&self, disk: &Disk) -> Result<()> {
        let deadline = Instant::now() + RECOVERY_TIME;
        let attempt = || match self.backend {
            Backend::Ublk => ublk::recover(disk, self.number, self.owner),
            Backend::Nbd => kernel_nbd::recover(disk, self.number, self.owner),
            Backend::Loop => bail!("a loop device ends with its process"),
        };
        while !attempt().with_context(|| format!("cannot recover {}", self.path()))? {
            ensure!(Instant::now() < deadline, "the kernel does not release {} from its last process", self.path());
            std::thread::sleep(RECOVERY_RETRY);
        }
        Ok(())
    }

    /// Makes all its requests fail for good, once no process serves it. Its number stays taken.
    pub fn fail(&self) -> Result<()> {
        let failed = match self.backend {
            _ if !self.exists() => Ok(()),
            Backend::Ublk => ublk::stop(self.number),
            Backend::Nbd => kernel_nbd::fail(self.number, self.owner),
            Backend::Loop => Ok(()),
        };
        failed.with_context(|| format!("cannot stop {}", self.path()))
    }

    /// Bytes, as the kernel knows them.
    pub fn size(&self) -> Option<u64> {
        let sectors: u64 = std::fs::read_to_string(self.in_sysfs("size")).ok()?.trim().parse().ok()?;
        sectors.checked_mul(SECTOR)
    }

    fn in_sysfs(&self, name: &str) -> String {
        format!("{}/{name}", self.path().replace("/dev/", "/sys/block/"))
    }

    /// Makes udev apply its rules to the device again. In a container, which has no udev, this may be refused.
    pub fn announce(&self) {
        let _ = std::fs::write(self.in_sysfs("uevent"), "change");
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
