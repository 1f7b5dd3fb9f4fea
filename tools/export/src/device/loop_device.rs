//! A loop device over a FUSE file, for kernels that have nothing better. The file's path is the owner's mark.

use super::fuse_file::DiskFile;
use crate::disk::Disk;
use anyhow::{Context, Result, ensure};
use fuser::{Config, MountOption, Session};
use nix::mount::{MntFlags, umount2};
use std::fs::File;
use std::path::Path;
use std::process::Command;

pub fn probe() -> Result<()> {
    File::open("/dev/fuse").map(drop).context("cannot open /dev/fuse")
}

pub fn create(disk: &Disk, file: &Path) -> Result<u32> {
    // A process that was killed before it had a device may have left its mount.
    unmount(file);
    set_up(disk, file).inspect_err(|_| unmount(file))
}

fn set_up(disk: &Disk, file: &Path) -> Result<u32> {
    let path = file.to_string_lossy();
    let mut config = Config::default();
    config.mount_options = vec![MountOption::FSName("levee".into()), MountOption::NoAtime];
    File::create_new(file).with_context(|| format!("cannot create {path}"))?;
    let session =
        Session::new(DiskFile(disk.clone()), file, &config).with_context(|| format!("cannot mount {path}"))?;
    std::thread::Builder::new().name("fuse".into()).spawn(|| session.run())?;
    refresh_size(file)?;
    let mut args = vec!["--find", "--show", "--direct-io=on", "--sector-size=512", "--partscan", &path];
    args.extend(disk.is_read_only().then_some("--read-only"));
    let device = losetup(&args)?;
    let number = device.trim().strip_prefix("/dev/loop").and_then(|number| number.parse().ok());
    number.with_context(|| format!("losetup printed '{device}' instead of a device"))
}

pub fn grow(number: u32, file: &Path) -> Result<()> {
    refresh_size(file)?;
    losetup(&["--set-capacity", &format!("/dev/loop{number}")]).map(drop)
}

pub fn exists(number: u32, file: &Path) -> bool {
    let backing = std::fs::read_to_string(format!("/sys/block/loop{number}/loop/backing_file"));
    // The path is `/` once the file's mount is detached, as when the mount namespace of a killed process ends.
    backing.is_ok_and(|backing| [file, Path::new("/")].contains(&Path::new(backing.trim_end())))
}

pub fn remove(number: u32, file: &Path) -> Result<()> {
    if exists(number, file) {
        losetup(&["--detach", &format!("/dev/loop{number}")])?;
    }
    unmount(file);
    Ok(())
}

/// The loop driver takes the size that the kernel has seen last.
fn refresh_size(file: &Path) -> Result<()> {
    file.metadata().map(drop).with_context(|| format!("cannot read the size of {}", file.display()))
}

/// Either step fails if there is nothing to undo.
fn unmount(file: &Path) {
    let _ = umount2(file, MntFlags::MNT_DETACH);
    let _ = std::fs::remove_file(file);
}

fn losetup(args: &[&str]) -> Result<String> {
    let output = Command::new("losetup").args(args).output().context("cannot run losetup, a part of util-linux")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into())
}
