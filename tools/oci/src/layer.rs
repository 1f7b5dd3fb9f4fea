//! Applies a layer to the root directory of the calling thread, which must be confined to the image.

use crate::archive::{self, Field, Member, rooted};
use crate::limits::{MAX_DEPTH, MAX_PATH_MEMORY, PATH_OVERHEAD};
use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{AtFlags, CWD, Mode, Timespec, Timestamps, XattrFlags, lsetxattr, mkfifoat, utimensat};
use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use tar::EntryType;

const WHITEOUT: &[u8] = b".wh.";
/// What follows [`WHITEOUT`] in the name that hides the whole content of its directory.
const OPAQUE: &[u8] = b".wh..opq";

#[derive(Default)]
struct Layer {
    /// What this layer contains, by paths without symbolic links. Its whiteouts spare these, in whatever order.
    own: HashMap<PathBuf, Own>,
    memory: usize,
}

#[derive(Default)]
struct Own {
    /// Set at the end, since every new file changes that of its directory.
    mtime: Option<i64>,
    /// Nothing of lower layers is left below it. This keeps repeated whiteouts from taking quadratic time.
    is_opaque: bool,
    /// It was left out, and so are hard links to it.
    is_device: bool,
}

pub fn apply<R: Read>(tar: R) -> Result<()> {
    let mut layer = Layer::default();
    let skip = |tar: &mut R, len| io::copy(&mut tar.take(len), &mut io::sink());
    archive::for_each(tar, skip, |member| {
        let path = member.path()?;
        layer.add(&path, member).with_context(|| format!("cannot unpack {path:?}"))
    })?;
    // AUFS keeps its own files below such names. They were unpacked only for the hard links that lead there.
    let is_bookkeeping = |path: &&PathBuf| path.file_name().is_some_and(|name| name.as_bytes().starts_with(WHITEOUT));
    for path in layer.own.keys().filter(is_bookkeeping) {
        remove(path).or_else(|error| if error.kind() == ErrorKind::NotADirectory { Ok(()) } else { Err(error) })?;
    }
    for (path, own) in &layer.own {
        if let Some(tv_sec) = own.mtime.filter(|_| path.symlink_metadata().is_ok()) {
            let time = Timespec { tv_sec, tv_nsec: 0 };
            let times = Timestamps { last_access: time, last_modification: time };
            utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        }
    }
    Ok(())
}

impl Layer {
    fn add(&mut self, path: &Path, member: &mut Member<impl Read>) -> Result<()> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            ensure!(member.kind().is_dir(), "the root must be a directory");
            return set_attributes(path, member);
        };
        if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT) {
            return self.white_out(parent, hidden);
        }
        fs::create_dir_all(parent).context("its parent is not a directory of the image")?;
        let path = parent.canonicalize()?.join(name);
        ensure!(path.components().count() <= MAX_DEPTH, "it is more than {MAX_DEPTH} directories deep");
        let is_device = match member.kind() {
            EntryType::Link => self.own.get(&rooted(&member.link()?)?).is_some_and(|target| target.is_device),
            kind => kind.is_character_special() || kind.is_block_special(),
        };
        // Runtimes provide devices. Those of an image could give access to the host's disks.
        if is_device {
            remove(&path)?
        } else {
            create(&path, member)?
        }
        let own = self.remember(&path)?;
        (own.mtime, own.is_device) = (Some(member.number(Field::Mtime)?), is_device);
        Ok(())
    }

    fn remember(&mut self, path: &Path) -> Result<&mut Own> {
        for path in path.ancestors() {
            if self.own.contains_key(path) {
                break;
            }
            self.memory += path.as_os_str().len() + PATH_OVERHEAD;
            self.own.insert(path.into(), Own::default());
        }
        ensure!(self.memory <= MAX_PATH_MEMORY, "the layer has too many files");
        Ok(self.own.entry(path.into()).or_default())
    }

    fn white_out(&mut self, dir: &Path, name: &[u8]) -> Result<()> {
        ensure!(!matches!(name, b"" | b"." | b".."), "this whiteout names no file");
        // Some tools list the former content of a directory that the layer has replaced with a file or a link.
        if !dir.is_dir() || dir.ancestors().any(|path| self.own.contains_key(path) && path.is_symlink()) {
            return Ok(());
        }
        let dir = dir.canonicalize()?;
        self.remember(&dir)?;
        Ok(self.remove_lower(&if name == OPAQUE { dir } else { dir.join(OsStr::from_bytes(name)) })?)
    }

    fn remove_lower(&mut self, path: &Path) -> io::Result<()> {
        let Some(own) = self.own.get_mut(path) else { return remove(path) };
        if !std::mem::replace(&mut own.is_opaque, true) && is_directory(path) {
            fs::read_dir(path)?.try_for_each(|child| self.remove_lower(&child?.path()))?;
        }
        Ok(())
    }
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_dir())
}

fn remove(path: &Path) -> io::Result<()> {
    match if is_directory(path) { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn create(path: &Path, member: &mut Member<impl Read>) -> Result<()> {
    let kind = member.kind();
    if !(kind.is_dir() && is_directory(path)) {
        remove(path)?;
    }
    match kind {
        EntryType::Directory => fs::create_dir_all(path)?,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            member.copy_to(&mut File::create_new(path)?)?
        }
        EntryType::Symlink => symlink(member.link()?, path)?,
        EntryType::Fifo => mkfifoat(CWD, path, Mode::empty())?,
        EntryType::Link => {
            return fs::hard_link(rooted(&member.link()?)?, path).context("it must link to a file of the image");
        }
        _ => bail!("its type {kind:?} is not supported"),
    }
    set_attributes(path, member)
}

/// The owner comes first, because changing it clears the set-user-ID bit and the capabilities.
fn set_attributes(path: &Path, member: &Member<impl Read>) -> Result<()> {
    let id = |key, field| {
        // To the kernel, the highest id means "unchanged", which would be root.
        let id = u32::try_from(member.number(field)?).ok().filter(|id| *id != u32::MAX);
        id.with_context(|| format!("its {key} is out of range"))
    };
    lchown(path, Some(id("uid", Field::Uid)?), Some(id("gid", Field::Gid)?))?;
    if member.kind().is_symlink() {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(member.number(Field::Mode)? as u32 & 0o7777))?;
    for (key, value) in &member.records {
        if let Some(name) = key.strip_prefix("SCHILY.xattr.").filter(|name| is_kept(name)) {
            lsetxattr(path, name, value, XattrFlags::empty()).with_context(|| format!("cannot set {name:?}"))?;
        }
    }
    Ok(())
}

/// Other extended attributes would instruct overlayfs or the host's security modules.
fn is_kept(attribute: &str) -> bool {
    matches!(attribute, "security.capability" | "system.posix_acl_access" | "system.posix_acl_default")
        || attribute.starts_with("user.") && !attribute.starts_with("user.overlay.")
}
