//! The supported file systems, and their tools.

use crate::program::{Failure, probe, run, run_accepting};
use anyhow::{Context, Result};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::str::FromStr;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum FileSystem {
    #[default]
    Ext4,
    Xfs,
}

impl FromStr for FileSystem {
    type Err = String;

    fn from_str(name: &str) -> Result<FileSystem, String> {
        let found = [FileSystem::Ext4, FileSystem::Xfs].into_iter().find(|known| known.name() == name);
        found.ok_or_else(|| format!("'{name}' is not a supported file system: only ext4 and xfs are"))
    }
}

impl FileSystem {
    pub fn name(self) -> &'static str {
        match self {
            FileSystem::Ext4 => "ext4",
            FileSystem::Xfs => "xfs",
        }
    }

    /// `None` does not mean that the device is blank: its content may be unknown, damaged or unreadable.
    pub(crate) fn on(device: &Path) -> Result<Option<FileSystem>> {
        let found = probe(device, "TYPE", None)?.map(|name| name.parse()).transpose();
        Ok(found.map_err(|detail| Failure::new("conflict", detail))?)
    }

    pub(crate) fn grow_mounted(self, device: &Path, target: &Path) -> Result<()> {
        match self {
            FileSystem::Ext4 => run(Command::new("resize2fs").arg(device)).map(drop),
            FileSystem::Xfs => run(Command::new("xfs_growfs").arg(target)).map(drop),
        }
    }
}

/// Repairs what is safe to repair without asking. Unless `thorough`, this only replays the journal of a clean ext4.
pub(crate) fn check_ext4(device: &Path, thorough: bool) -> Result<()> {
    const REPAIRED: i32 = 1;
    run_accepting(Command::new("e2fsck").arg("-p").args(thorough.then_some("-f")).arg(device), &[0, REPAIRED]).map(drop)
}

/// A new file system in a sparse file. The file has no name, so that a killed process leaves nothing behind.
pub struct Scratch(pub(crate) File);

impl Scratch {
    pub fn new(file_system: FileSystem, size: u64) -> Result<Scratch> {
        // /tmp is often in memory.
        let dir = std::env::var_os("TMPDIR").unwrap_or("/var/tmp".into());
        let file = tempfile::tempfile_in(&dir).and_then(|file| file.set_len(size).map(|()| file));
        let scratch = Scratch(file.with_context(|| {
            format!("cannot create a sparse file of {size} bytes in {} (TMPDIR selects the directory)", dir.display())
        })?);
        // Writes of less than a block of the volume would need a read first.
        let options: &[_] = match file_system {
            FileSystem::Ext4 => &["-b", "4096", "-m", "0", "-E", "lazy_journal_init=1"],
            FileSystem::Xfs => &["-s", "size=4096"],
        };
        run(Command::new(format!("mkfs.{}", file_system.name())).arg("-q").args(options).arg(scratch.path()))?;
        Ok(scratch)
    }

    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd()).into()
    }
}
