//! Hands a vhost-user socket to a pod, without showing it the sockets of other volumes.
//!
//! A restarted storage daemon creates a new socket, which a bind mount of the file would not follow. So the pod gets a
//! directory with a hard link, and the driver renews the link. The directory is beside the socket, because hard links
//! cannot cross mounts.

use anyhow::{Context, Result};
use levee_file::if_exists;
use nix::libc::{O_DIRECTORY, O_NOFOLLOW};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

const LINK: &str = "disk.sock";

/// Orders the renewal of links with the calls that create and remove them.
static LINKING: Mutex<()> = Mutex::new(());

fn directory(socket: &Path) -> PathBuf {
    socket.with_extension("csi")
}

/// Returns the directory for the pod.
pub fn share(socket: &Path, owner: u32) -> Result<PathBuf> {
    let directory = directory(socket);
    let create = || {
        fs::create_dir_all(&directory)?;
        let opened = fs::File::options().read(true).custom_flags(O_DIRECTORY | O_NOFOLLOW).open(&directory)?;
        opened.set_permissions(PermissionsExt::from_mode(0o755))?;
        link(socket, owner)
    };
    create().with_context(|| format!("cannot link to the socket {}", socket.display()))?;
    Ok(directory)
}

pub fn unshare(socket: &Path) -> Result<()> {
    let (_turn, directory) = (LINKING.lock(), directory(socket));
    if_exists(fs::remove_dir_all(&directory)).with_context(|| format!("cannot remove {}", directory.display()))?;
    Ok(())
}

fn link(socket: &Path, owner: u32) -> io::Result<()> {
    let (_turn, link) = (LINKING.lock(), directory(socket).join(LINK));
    let current = socket.symlink_metadata()?;
    if !current.file_type().is_socket() {
        return Err(io::Error::other("it is not a socket"));
    }
    if !link.symlink_metadata().is_ok_and(|linked| linked.ino() == current.ino()) {
        if_exists(fs::remove_file(&link))?;
        fs::hard_link(socket, &link)?;
    }
    if current.uid() == owner { Ok(()) } else { lchown(&link, Some(owner), None) }
}

/// Does nothing while the socket or the directory is missing.
pub fn renew(socket: &Path, owner: u32) -> Result<()> {
    if_exists(link(socket, owner)).map(drop).with_context(|| format!("cannot renew the link to {}", socket.display()))
}
