//! The mounts that this process sees.

use anyhow::{Context, Result};
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

#[derive(Debug)]
pub struct Entry {
    /// The device number of the file system.
    pub device: u64,
    /// The part of the file system that is mounted.
    pub root: PathBuf,
    pub target: PathBuf,
    pub read_only: bool,
    pub file_system: String,
    pub source: String,
}

pub fn entries() -> Result<Vec<Entry>> {
    let table = fs::read("/proc/self/mountinfo").context("cannot read the mount table")?;
    Ok(table.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// The topmost mount at a path.
pub fn at(target: &Path) -> Result<Option<Entry>> {
    // The root of a file system whose device has failed may not be accessible.
    let by_parent = || Some(target.parent()?.canonicalize().ok()?.join(target.file_name()?));
    let target = target.canonicalize().ok().or_else(by_parent);
    Ok(entries()?.into_iter().rfind(|entry| Some(&entry.target) == target.as_ref()))
}

/// Does nothing if nothing is mounted there.
pub fn unmount(target: &Path) -> Result<()> {
    let Some(entry) = at(target)? else { return Ok(()) };
    nix::mount::umount(&entry.target).with_context(|| format!("cannot unmount {}", target.display()))
}

/// Drops the copies that other mount namespaces have of a mount that was at this path. A container that starts with a
/// directory above it gets such a copy, which keeps the device busy. The kernel drops them with their mount point, so
/// that is replaced, unless it has content.
pub fn drop_copies(target: &Path) -> Result<()> {
    let is_empty = fs::read_dir(target).is_ok_and(|mut entries| entries.next().is_none());
    let Some(parent) = target.parent().filter(|_| is_empty) else { return Ok(()) };
    let twin =
        parent.join(format!(".levee-{}", std::process::id())).with_extension(target.metadata()?.ino().to_string());
    // This keeps the owner, the mode, ACLs and security labels. If it fails, the caller finds the device busy.
    let copied = Command::new("cp").args(["--archive", "--no-target-directory"]).arg(target).arg(&twin).output();
    if !copied.is_ok_and(|done| done.status.success()) || fs::rename(&twin, target).is_err() {
        let _ = fs::remove_dir(twin);
    }
    Ok(())
}

fn parse(line: &[u8]) -> Option<Entry> {
    let fields: Vec<_> = line.split(|byte| *byte == b' ').collect();
    let [_, _, device, root, target, options, .., file_system, source, _] = fields[..] else { return None };
    let (major, minor) = str::from_utf8(device).ok()?.split_once(':')?;
    Some(Entry {
        device: nix::sys::stat::makedev(major.parse().ok()?, minor.parse().ok()?),
        root: unescape(root).into(),
        target: unescape(target).into(),
        read_only: options.starts_with(b"ro"),
        file_system: String::from_utf8_lossy(file_system).into(),
        source: unescape(source).to_string_lossy().into(),
    })
}

/// The kernel writes white space and backslashes as a backslash with three octal digits.
fn unescape(field: &[u8]) -> OsString {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut plain = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        plain.extend(u8::from_str_radix(&String::from_utf8_lossy(digits), 8));
        plain.extend(rest);
    }
    OsString::from_vec(plain)
}
