//! Loop devices in place of the nodes' disk files.

use anyhow::{Context, Result, ensure};
use std::ffi::OsStr;
use std::fs::File;
use std::path::Path;
use std::process::Command;

/// Replaces the file at `path` with a link to a loop device over it, which has sectors of 4 KiB. The device goes away
/// when the returned file and those of the daemons are closed, even if this process is killed.
pub fn attach(path: &Path) -> Result<File> {
    let backing = path.with_extension("loop");
    std::fs::rename(path, &backing).with_context(|| format!("cannot rename {}", path.display()))?;
    let device = losetup(&["--find", "--show", "--sector-size", "4096", "--direct-io=on"], &backing)?;
    let held = File::open(&device);
    losetup(&["--detach"], &device)?;
    std::os::unix::fs::symlink(&device, path)?;
    Ok(held?)
}

fn losetup(options: &[&str], target: impl AsRef<OsStr>) -> Result<String> {
    let output = Command::new("losetup").args(options).arg(target).output().context("cannot run losetup")?;
    ensure!(output.status.success(), "losetup failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().into())
}
