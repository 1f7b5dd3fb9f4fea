//! A repository in a local or mounted directory.
//!
//! New files get the owner and permissions of `levee.json`. So a repository is private from the start, a `chmod -R` or
//! `chown -R` lasts, and root leaves no files that the usual user cannot read.

use super::{Call, DESCRIPTION, DESCRIPTION_COPY, Damaged, Entry, Extent, Stat, Store, UNNAMED};
use anyhow::{Context, anyhow};
use bytes::Bytes;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, RenameFlags, renameat2};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use uuid::Uuid;

pub struct Directory(Arc<Root>);

struct Root {
    path: PathBuf,
    /// A request has seen the description, so a directory without one is a bare mount point.
    is_initialized: AtomicBool,
}

impl Root {
    /// Runs a request with a path that stays on the checked file system, even if that is unmounted meanwhile.
    fn pinned<T>(&self, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let handle = if_found(File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(&self.path))?;
        let pinned = handle.as_ref().map(|handle| PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd())));
        let root = pinned.as_ref().filter(|path| path.exists()).unwrap_or(&self.path);
        let was_initialized = self.is_initialized.load(Relaxed);
        // Either is enough, since the other may be on a bad sector.
        if [DESCRIPTION, DESCRIPTION_COPY].iter().any(|name| root.join(name).exists()) {
            self.is_initialized.store(true, Relaxed);
        } else if was_initialized {
            return Err(io::Error::other(format!("the repository's {DESCRIPTION} is not accessible: is it mounted?")));
        }
        work(root)
    }
}

impl Directory {
    pub fn new(path: PathBuf) -> Directory {
        Directory(Arc::new(Root { path, is_initialized: AtomicBool::new(false) }))
    }

    fn run<T: Send + 'static>(
        &self,
        path: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Call<'static, T> {
        let (root, path) = (self.0.clone(), path.to_string());
        let work = move || {
            root.pinned(|root| work(root, &root.join(&path)))
                .with_context(|| root.path.join(&path).display().to_string())
        };
        Box::pin(async move { tokio::task::spawn_blocking(work).await? })
    }
}

impl Store for Directory {
    fn read<'a>(&'a self, path: &'a str, extent: Extent) -> Call<'a, Option<Vec<u8>>> {
        let call = self.run(path, move |_, path| if_found(read(path, extent)));
        Box::pin(async move {
            call.await.map_err(|error| {
                let code = error.downcast_ref().and_then(io::Error::raw_os_error).map(Errno::from_raw);
                let is_lost = matches!(code, Some(Errno::EIO | Errno::EUCLEAN | Errno::EBADMSG));
                let file = self.0.path.join(path).display().to_string();
                if is_lost { anyhow!(Damaged { file, how: "cannot be read (I/O error)" }) } else { error }
            })
        })
    }

    fn stat<'a>(&'a self, path: &'a str) -> Call<'a, Option<Stat>> {
        self.run(path, |_, path| {
            let stat = |found: fs::Metadata| Stat {
                len: found.len(),
                modified_ms: found.modified().ok().map(crate::host::unix_ms),
            };
            Ok(if_found(fs::metadata(path))?.map(stat))
        })
    }

    fn write<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        self.run(path, move |root, path| put(root, path, &bytes, |from, to| fs::rename(from, to)))
    }

    fn create<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        self.run(path, move |root, path| put(root, path, &bytes, rename_unless_taken))
    }

    fn list<'a>(&'a self, directory: &'a str) -> Call<'a, Vec<Entry>> {
        // With its slash, the path would never name a link itself.
        self.run(directory.trim_end_matches('/'), |_, path| list(path))
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
        let paths = paths.to_vec();
        self.run("", move |root, _| {
            paths.iter().try_for_each(|path| if_found(fs::remove_file(root.join(path))).map(drop))
        })
    }

    fn sync(&self) -> Call<'_, ()> {
        self.run("", |root, _| Ok(nix::unistd::syncfs(File::open(root)?)?))
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn read(path: &Path, extent: Extent) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let range = match extent {
        Extent::UpTo(most) => 0..most as u64 + 1,
        Extent::Range(range) => range,
    };
    let len = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
    file.seek(SeekFrom::Start(range.start))?;
    let mut bytes = Vec::with_capacity(len as usize);
    file.take(range.end - range.start).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn list(path: &Path) -> io::Result<Vec<Entry>> {
    let Some(entries) = if_found(fs::read_dir(path))? else {
        let is_link = if_found(fs::symlink_metadata(path))?.is_some_and(|found| found.is_symlink());
        return if is_link {
            Err(io::Error::other("the link's target is missing: is it mounted?"))
        } else {
            Ok(vec![])
        };
    };
    let mut found = vec![];
    for entry in entries {
        let entry = entry?;
        // One bad inode must not hide the other files. Reading it reports the error.
        let len = entry.metadata().map_or(0, |metadata| metadata.len());
        found.push(Entry { name: entry.file_name().to_string_lossy().into(), len });
    }
    Ok(found)
}

/// The owner and permissions of new files.
struct Access {
    user: u32,
    group: u32,
    mode: u32,
}

impl Access {
    fn of(root: &Path) -> io::Result<Access> {
        let (model, mask) = match if_found(fs::metadata(root.join(DESCRIPTION)))? {
            Some(description) => (description, 0o666),
            None => (fs::metadata(root)?, 0o660),
        };
        Ok(Access { user: model.uid(), group: model.gid(), mode: model.mode() & mask | 0o600 })
    }

    /// Failures are ignored: only root can give files away, and some file systems have no permissions.
    fn give(&self, file: &File, mode: u32) {
        let _ = fchown(file, Some(self.user), Some(self.group)).or_else(|_| fchown(file, None, Some(self.group)));
        let _ = file.set_permissions(Permissions::from_mode(mode));
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
            Ok(()) => File::open(path).map(|directory| self.give(&directory, self.mode | (self.mode & 0o444) >> 2)),
        }
    }
}

fn put(root: &Path, path: &Path, bytes: &[u8], name: fn(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
    // Only `init` creates the root.
    if path.ends_with(DESCRIPTION) && !root.exists() {
        fs::create_dir_all(root.parent().unwrap_or(root))?;
        DirBuilder::new().mode(0o700).create(root)?;
    }
    let access = Access::of(root)?;
    access.create_directory(&root.join(UNNAMED))?;
    access.create_directory(path.parent().unwrap_or(root))?;
    let unnamed = root.join(UNNAMED).join(Uuid::new_v4().to_string());
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&unnamed)?;
    access.give(&file, access.mode);
    let outcome = file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| name(&unnamed, path));
    let _ = fs::remove_file(&unnamed);
    outcome
}

/// NFS has links but no exclusive rename; some file systems have neither.
fn rename_unless_taken(from: &Path, to: &Path) -> io::Result<()> {
    let renamed = renameat2(AT_FDCWD, from, AT_FDCWD, to, RenameFlags::RENAME_NOREPLACE);
    let is_taken = renamed.or_else(|_| fs::hard_link(from, to)).is_ok() || to.try_exists()?;
    if is_taken { Ok(()) } else { fs::rename(from, to) }
}
