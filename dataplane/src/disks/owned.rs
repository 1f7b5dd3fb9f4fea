//! Disks before any executor runs: locking them, and reading what they are.

use super::lock::{self, DiskLock};
use super::{block_device, exclusive, partition};
use anyhow::{Context, Result, ensure};
use futures_lite::future::block_on;
use levee_core::ports::Disk;
use levee_core::store::{self, FormatError, Superblock};
use levee_proto::units::show_size;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::path::Path;
use std::time::Duration;
use tracing::warn;
use uuid::Uuid;

/// A disk that this process has to itself.
pub struct OwnedDisk {
    pub superblock: Superblock,
    /// What others know the lock by.
    pub lock_name: String,
    lock: DiskLock,
    _claim: Option<File>,
}

/// Why a disk cannot be used.
pub struct Unusable {
    /// Nothing is wrong with the disk: another daemon has it, or a newer Levee wrote it. It must not be reported as
    /// failed, so the daemon does not start.
    pub is_intact: bool,
    /// It is locked, but by no running daemon of this release: writes of a killed one may hang on it.
    pub may_hang: bool,
    pub why: anyhow::Error,
}

impl From<anyhow::Error> for Unusable {
    fn from(why: anyhow::Error) -> Self {
        Unusable { is_intact: why.downcast_ref().is_some_and(FormatError::is_newer), may_hang: false, why }
    }
}

impl OwnedDisk {
    /// Locks a formatted disk and reads its superblock. One that somebody still has is waited for, for so long.
    pub fn open(path: &Path, patience: Duration) -> Result<OwnedDisk, Unusable> {
        let show = path.display();
        check_kind(path)?;
        let file = OpenOptions::new().read(true).write(true).open(path).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound if path.starts_with("/dev") => {
                anyhow::anyhow!("there is no disk {show}: is the device connected?")
            }
            io::ErrorKind::NotFound => {
                let word = levee_file::quoted(path);
                anyhow::anyhow!("there is no disk {show}: make it with `levee-stored format {word} --size 100G`")
            }
            _ => anyhow::anyhow!("cannot open disk {show}: {e}"),
        })?;
        let in_use = |why| Unusable { is_intact: true, may_hang: false, why };
        let same = file.try_clone().with_context(|| unusable(path))?;
        let lock = lock::take_disk(same, path, patience)
            .map_err(|why| Unusable { may_hang: !lock::has_live_owner(&file), ..in_use(why) })?;
        // After a reboot the path may name a mounted device. That is a missing disk, not one that is in use.
        let found = block_on(store::read_superblock(&PlainDisk::of(&lock)?));
        if let Err(FormatError::NotLevee) = found
            && let Some(advice) = partition::advice_on_lost_tables(&lock, path)
        {
            return Err(anyhow::anyhow!("{}: {advice}", unusable(path)).into());
        }
        found.with_context(|| unusable(path))?;
        let claim = exclusive::claim(&lock, path, patience).map_err(in_use)?;
        Ok(Self::read(lock, claim, path)?)
    }

    fn read(lock: DiskLock, claim: Option<File>, path: &Path) -> Result<OwnedDisk> {
        let show = path.display();
        let disk = PlainDisk::of(&lock)?;
        let (superblock, bad) = block_on(store::mend_superblock(&disk)).with_context(|| unusable(path))?;
        if let Some(bad) = bad {
            let mended = bad.stays.map_or("it was rewritten".into(), |e| format!("it cannot be rewritten: {e}"));
            warn!("disk {show}: its superblock at byte {} was bad ({}); {mended}", bad.pos, bad.why);
        }
        let actual = partition::size_of(&lock)? - disk.start;
        ensure!(
            actual >= superblock.size,
            "disk {show} has {} but was formatted with {}: it was truncated; restore the complete disk",
            show_size(actual),
            show_size(superblock.size)
        );
        match partition::mend_table(&lock, superblock.size) {
            Ok(false) => {}
            Ok(true) => warn!("disk {show}: its partition table was incomplete; it was rewritten"),
            Err(e) => warn!("disk {show}: its partition table is incomplete, and cannot be rewritten: {e:#}"),
        }
        let lock_name = lock::name(&lock)?;
        Ok(OwnedDisk { superblock, lock_name, lock, _claim: claim })
    }

    /// Bytes that the disk could have on its file or device.
    fn room(&self) -> io::Result<u64> {
        let total = partition::size_of(&self.lock)?;
        Ok(if partition::start_of(&self.lock)? == 0 { total } else { partition::len_within(total) })
    }

    /// Tells the operator if the disk could grow.
    pub fn warn_of_unused_space(&self, path: &Path) {
        if let Some(room) = self.room().ok().filter(|room| matches!(self.superblock.grown(*room), Ok(Some(_)))) {
            let (show, used, word) = (path.display(), show_size(self.superblock.size), levee_file::quoted(path));
            warn!(
                "disk {show} has {}, of which only {used} are used: stop the daemon and run `levee-stored grow {word}`",
                show_size(room)
            );
        }
    }

    /// Takes all space of the file or device. A file is first enlarged to `size`.
    pub fn grow(&mut self, size: Option<u64>) -> Result<()> {
        let (total, start) = (partition::size_of(&self.lock)?, partition::start_of(&self.lock)?);
        if let Some(size) = size {
            ensure!(
                self.lock.metadata()?.is_file() && start == 0,
                "--size is only for files without a partition table: enlarge it first, and leave --size out"
            );
            ensure!(size >= total, "it has {}, and cannot shrink", show_size(total));
        }
        let Some(grown) = self.superblock.grown(size.map_or_else(|| self.room(), Ok)?)? else { return Ok(()) };
        if let Some(size) = size {
            self.lock.set_len(size)?;
        }
        if start > 0 {
            partition::replace_table(&self.lock, grown.size).context("cannot enlarge its partition")?;
        }
        self.lock.sync_all()?;
        block_on(store::grow(&PlainDisk::at(&self.lock, start)?, &grown))?;
        if start > 0 {
            block_device::reread_partitions(&self.lock);
        }
        self.superblock = grown;
        Ok(())
    }

    pub fn uuid(&self) -> Uuid {
        Uuid::from_bytes(self.superblock.disk_uuid)
    }

    /// Makes the disk a member's of the cluster. Idempotent; a disk of another cluster is refused.
    pub fn claim(
        &mut self,
        path: &Path,
        cluster: Uuid,
        node: levee_proto::NodeId,
        disk: levee_proto::DiskId,
    ) -> Result<()> {
        let plain = PlainDisk::of(&self.lock)?;
        let claim = store::claim(&plain, &self.superblock, *cluster.as_bytes(), disk, node);
        self.superblock =
            block_on(claim).with_context(|| format!("disk {} cannot join the cluster", path.display()))?;
        Ok(())
    }
}

/// Waits until the disk at `path` responds, with whatever result. The thread that may hang meanwhile holds nothing
/// else, and the caller can be killed.
pub(super) fn until_responsive(path: &Path) {
    let path = path.to_owned();
    let probe = move || -> Result<()> {
        check_kind(&path)?;
        let file = File::open(&path)?;
        drop(block_on(store::read_superblock(&PlainDisk::of(&file)?)));
        Ok(file.sync_data()?)
    };
    drop(levee_reactor::isolated(probe).recv());
}

fn unusable(path: &Path) -> String {
    format!("disk {} cannot be used", path.display())
}

/// Opening something else, such as a watchdog or a pipe, may have an effect of its own.
fn check_kind(path: &Path) -> Result<()> {
    let is_disk = |m: std::fs::Metadata| m.is_file() || m.file_type().is_block_device();
    let fits = std::fs::metadata(path).map(is_disk).unwrap_or(true);
    ensure!(fits, "{} is neither a file nor a block device", path.display());
    Ok(())
}

/// Blocking I/O: for the few reads and writes before the executors start.
pub(super) struct PlainDisk {
    file: File,
    /// Where the Levee disk begins in the file.
    start: u64,
}

impl PlainDisk {
    pub fn of(file: &File) -> Result<PlainDisk> {
        PlainDisk::at(file, partition::start_of(file)?)
    }

    pub fn at(file: &File, start: u64) -> Result<PlainDisk> {
        Ok(PlainDisk { file: file.try_clone()?, start })
    }
}

impl Disk for PlainDisk {
    type WriteBuf = Vec<u8>;
    type ReadBuf = Vec<u8>;

    fn alloc(&self, len: usize) -> Vec<u8> {
        vec![0; len]
    }

    async fn write(&self, pos: u64, buf: Vec<u8>) -> io::Result<()> {
        self.file.write_all_at(&buf, self.start + pos)
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut buf = vec![0; len];
        self.file.read_exact_at(&mut buf, self.start + pos)?;
        Ok(buf)
    }

    async fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}
