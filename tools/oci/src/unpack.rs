//! Builds the file system of an image in a temporary file.

use crate::blob::{Checked, Digest};
use crate::layer;
use crate::layout::Image;
use crate::limits::{BUFFER, MAX_TURNOVER};
use anyhow::{Context, Result, ensure};
use levee_mount::{FileSystem, Scratch, run};
use levee_proto::units::show_size;
use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{chdir, chroot, fchdir, geteuid, syncfs};
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// At the top of the file system are the image's files, its configuration, and directories on which runtimes mount.
pub const ROOTFS: &str = "rootfs";
pub const CONFIG: &str = "image.json";
pub const MOUNT_POINTS: &str = "mount-points";

pub fn unpack(image: &Image, size: u64) -> Result<Scratch> {
    ensure!(geteuid().is_root(), "only root can unpack container images: use sudo");
    let scratch = Scratch::new(FileSystem::Ext4, size)?;
    let top = mount_detached(&scratch.path())?;
    let filled = std::thread::scope(|scope| scope.spawn(|| within(&top, || fill(image, size))).join());
    let filled = filled.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    syncfs(&top).context("cannot write the temporary file: set TMPDIR to a directory with more space")?;
    let cause = filled.as_ref().err().and_then(|error| error.downcast_ref::<io::Error>()).map(io::Error::kind);
    ensure!(cause != Some(ErrorKind::StorageFull), "it does not fit into {}: raise --size", show_size(size));
    filled?;
    drop(top);
    // This erases the data of deleted files.
    run(Command::new("e2fsck").args(["-fp", "-E", "discard"]).arg(scratch.path()))?;
    Ok(scratch)
}

/// The mount has no path, and ends when the returned directory is closed, even if this process is killed.
fn mount_detached(file: &Path) -> Result<File> {
    let dir = tempfile::tempdir()?;
    let options = ["--no-canonicalize", "-t", "ext4", "-o", "loop,nodev,nosuid,noexec"];
    run(Command::new("mount").args(options).arg(file).arg(dir.path()))?;
    let top = File::open(dir.path());
    umount2(dir.path(), MntFlags::MNT_DETACH)?;
    Ok(top?)
}

/// Gives the calling thread, and no other, another root directory for a while.
fn within(root: &File, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let enter = |dir| fchdir(dir).and_then(|()| chroot(".")).context("cannot change the root directory");
    let outside = File::open("/")?;
    unshare(CloneFlags::CLONE_FS)?;
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    enter(root)?;
    // A thread that just ended would keep the mount busy for a moment after it was joined.
    work().and(enter(&outside))
}

fn fill(image: &Image, size: u64) -> Result<()> {
    // Where a clone is mounted, the host's users must not reach the image's set-user-ID programs.
    fs::set_permissions("/", Permissions::from_mode(0o700))?;
    fs::write(CONFIG, &image.config)?;
    for name in ["dev", "proc", "sys"] {
        fs::create_dir_all(Path::new(MOUNT_POINTS).join(name))?;
    }
    fs::create_dir(ROOTFS)?;
    chroot(ROOTFS).and_then(|()| chdir("/"))?;
    let mut room = size.saturating_mul(MAX_TURNOVER);
    for (descriptor, diff_id) in &image.layers {
        let mut blob = image.layout.blob(descriptor)?;
        ensure!(descriptor.size <= room, io::Error::from(ErrorKind::StorageFull));
        let applied = apply(&mut blob, diff_id, &mut room);
        // Damage is the better explanation of any other error.
        blob.finish()?;
        applied.with_context(|| format!("layer {}", descriptor.digest.text))?;
    }
    Ok(())
}

fn apply(blob: impl Read, diff_id: &Digest, room: &mut u64) -> Result<()> {
    let mut blob = BufReader::with_capacity(BUFFER, blob);
    let plain: Box<dyn Read> = match blob.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(blob)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Box::new(zstd::Decoder::with_buffer(blob)?)
        }
        _ => Box::new(blob),
    };
    let mut bounded = plain.take(*room);
    let mut tar = Checked::new(&mut bounded, diff_id);
    let applied = layer::apply(BufReader::with_capacity(BUFFER, &mut tar)).and_then(|()| tar.finish());
    *room = bounded.limit();
    ensure!(*room > 0, io::Error::from(ErrorKind::StorageFull));
    applied
}
