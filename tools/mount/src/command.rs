//! Runs `mount` for a device, with the steps that belong before and after it.

use crate::file_system::{FileSystem, check_ext4};
use crate::program::run;
use crate::table;
use anyhow::Result;
use std::path::Path;
use std::process::Command;

#[derive(Clone, Copy)]
pub struct MountCommand<'a> {
    pub file_system: FileSystem,
    pub device: &'a Path,
    pub target: &'a Path,
    pub flags: &'a [String],
    pub read_only: bool,
    /// The device is read-only, so the journal cannot be replayed.
    pub norecovery: bool,
}

impl MountCommand<'_> {
    pub fn run(&self) -> Result<()> {
        let mut mount = Command::new("mount");
        mount.args(["-t", self.file_system.name()]).args(self.flags.iter().flat_map(|flag| ["-o", flag]));
        // Clones have the same UUID.
        mount.args((self.file_system == FileSystem::Xfs).then_some("-onouuid"));
        mount.args(self.norecovery.then_some("-onorecovery"));
        run(mount.arg(if self.read_only { "--read-only" } else { "--read-write" }).arg(self.device).arg(self.target))
            .map(drop)
    }

    /// The kernel adds a mount only with the access of the file system's first one. It can be changed afterwards, but
    /// that does not propagate. So it is done at `staging`, where only root can go. Read-only mounts stay so.
    pub fn run_beside_others(&self, staging: &Path) -> Result<()> {
        let Err(error) = self.run() else { return Ok(()) };
        if self.norecovery {
            return Err(error);
        }
        // A killed process may have left it.
        table::unmount(staging)?;
        std::fs::create_dir_all(staging)?;
        let change = if self.read_only { "-oremount,bind,ro" } else { "-oremount,rw" };
        let mounted = MountCommand { read_only: !self.read_only, target: staging, ..*self }
            .run()
            .map_err(|_| error)
            .and_then(|()| run(Command::new("mount").arg(change).arg(staging)))
            .and_then(|_| run(Command::new("mount").arg("--bind").arg(staging).arg(self.target)));
        table::unmount(staging)?;
        std::fs::remove_dir(staging)?;
        mounted.map(drop)
    }

    /// Returns why the file system could not be grown, which is no reason to leave it unmounted. Growing it while it is
    /// mounted is preferred, because only that is journaled. For ext4 it needs `CAP_SYS_RESOURCE`.
    pub fn run_checked_and_grown(&self) -> Result<Option<String>> {
        let is_ext4 = self.file_system == FileSystem::Ext4;
        if is_ext4 {
            check_ext4(self.device, false)?;
        }
        self.run()?;
        let mut grown = self.file_system.grow_mounted(self.device, self.target);
        let lacks_capability = grown.as_ref().is_err_and(|error| error.to_string().contains("Permission denied"));
        if is_ext4 && lacks_capability && table::unmount(self.target).is_ok() {
            check_ext4(self.device, true)?;
            grown = run(Command::new("resize2fs").arg(self.device)).map(drop);
            if grown.is_err() {
                // It may have failed half-way.
                check_ext4(self.device, true)?;
            }
            self.run()?;
        }
        Ok(grown.err().map(|error| format!("{error:#}").split_whitespace().collect::<Vec<_>>().join(" ")))
    }
}
