//! A disk over direct I/O.

use super::memory::MemoryDisk;
use crate::disks::{block_device, extents, lock, partition};
use levee_buffer::{Buffer, Bytes};
use levee_core::ports::{Disk, allocate_by_writing};
use levee_proto::BLOCK_SIZE;
use levee_reactor::{DiskFile, DiskQueue, turn};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::rc::Rc;

/// Enough for 32 of the smallest batches. More would lengthen the slowest writes: 1 MiB doubled their 99th percentile.
const ZEROS_AHEAD: usize = 256 << 10;
/// Bytes at each end of a device that hold a partition table.
const TABLE_LEN: usize = 24 << 10;

/// A file or block device, opened by one executor. Each executor opens its own.
pub struct DirectDisk {
    queue: Rc<DiskQueue>,
    /// Where the Levee disk begins in the file.
    start: u64,
    /// Of the file, bytes.
    size: u64,
    /// A file whose space is allocated as it is used.
    is_sparse: bool,
    discards: bool,
    memory: Option<MemoryDisk>,
}

impl DirectDisk {
    /// Opens a formatted disk. The open file holds the disk's lock: see [`lock`].
    pub async fn open(path: &Path) -> io::Result<DirectDisk> {
        let path = path.to_path_buf();
        let opened = in_thread(move || {
            let is_mapped = MemoryDisk::is_wanted(&path)?;
            if is_mapped {
                tracing::warn!("{} is a disk in memory, for benchmarks only", path.display());
            }
            // Older kernels refuse direct I/O on tmpfs.
            let flags = if is_mapped { 0 } else { libc::O_DIRECT };
            let file = OpenOptions::new().read(true).write(true).custom_flags(flags).open(&path)?;
            // A read that updates the access time waits for the journal. Only the file's owner may turn that off.
            _ = fcntl(&file, FcntlArg::F_SETFL(OFlag::from_bits_retain(flags) | OFlag::O_NOATIME));
            lock::join(&file)?;
            let memory = is_mapped.then(|| MemoryDisk::map(&file)).transpose()?;
            let is_sparse = file.metadata()?.is_file() && !is_mapped;
            let size = partition::size_of(&file)?;
            Ok((DiskFile::new(file)?, partition::start_of(&File::open(&path)?)?, size, is_sparse, memory))
        });
        let (file, start, size, is_sparse, memory) = opened.await?;
        let disk = DirectDisk { queue: DiskQueue::new(file)?, start, size, is_sparse, discards: false, memory };
        // One of the two superblocks may be lost.
        let copies = [disk.read(0, BLOCK_SIZE).await, disk.read(BLOCK_SIZE as u64, BLOCK_SIZE).await];
        if copies.iter().flatten().all(|block| block.iter().all(|b| *b == 0)) {
            let failed = copies.into_iter().find_map(Result::err);
            return Err(failed.unwrap_or_else(|| io::Error::other("direct reads of the disk return nothing")));
        }
        Ok(disk)
    }

    /// Whether both partition tables were erased, so that the next start would not find the disk.
    pub async fn has_lost_table(&self) -> io::Result<bool> {
        if self.start == 0 {
            return Ok(false);
        }
        let mut ends = Vec::new();
        for pos in [0, self.size - TABLE_LEN as u64] {
            ends.push((pos, self.queue.read(pos, Buffer::new(TABLE_LEN)).await?));
        }
        let has = |pos: u64, expected: &[u8]| {
            let mut found = ends.iter().filter_map(|(start, bytes)| bytes.get(pos.checked_sub(*start)? as usize..));
            found.any(|bytes| bytes.starts_with(expected))
        };
        Ok(levee_format::partition::find_start(self.size, has) != self.start)
    }

    fn range(&self, pos: u64, len: usize) -> Range<u64> {
        self.start + pos..self.start + pos + len as u64
    }

    pub fn with_discards(self, discards: bool) -> DirectDisk {
        DirectDisk { discards: discards && self.memory.is_none(), ..self }
    }
}

/// On the executor's single blocking thread, a disk that hangs would hold up the others.
async fn in_thread<T: Send + 'static>(call: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let (done, result) = async_channel::bounded(1);
    std::thread::Builder::new().name("disk".into()).spawn(move || drop(done.try_send(call())))?;
    result.recv().await.map_err(io::Error::other)?
}

impl Disk for DirectDisk {
    type WriteBuf = Buffer;
    type ReadBuf = Buffer;

    fn is_thin(&self) -> bool {
        self.is_sparse
    }

    fn needs_allocation(&self) -> bool {
        self.is_sparse
    }

    fn zeros_ahead(&self) -> usize {
        ZEROS_AHEAD
    }

    fn alloc(&self, len: usize) -> Buffer {
        Buffer::new(len)
    }

    async fn write(&self, pos: u64, buf: Buffer) -> io::Result<()> {
        self.write_gathered(pos, Rc::new(vec![buf.into()]), false).await
    }

    async fn allocate(&self, pos: u64, len: usize) -> io::Result<()> {
        match self.queue.call(block_device::allocate, self.range(pos, len)).await {
            // Not every file system can.
            Err(e) if e.kind() == io::ErrorKind::Unsupported => allocate_by_writing(self, pos, len).await,
            done => done,
        }
    }

    async fn allocated(&self, range: Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let start = self.start;
        let parts = self.queue.call(extents::allocated, start + range.start..start + range.end).await?;
        Ok(parts.into_iter().map(|part| part.start - start..part.end - start).collect())
    }

    async fn write_gathered(&self, pos: u64, pieces: Rc<Vec<Bytes>>, durable: bool) -> io::Result<()> {
        let pos = self.start + pos;
        let Some(memory) = &self.memory else { return self.queue.write(pos, pieces, durable).await };
        // Callers rely on I/O to let other tasks run.
        turn().await;
        memory.write(pos, &pieces)
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<Buffer> {
        let pos = self.start + pos;
        let Some(memory) = &self.memory else { return self.queue.read(pos, Buffer::new(len)).await };
        turn().await;
        memory.read(pos, len)
    }

    fn start_read<F: FnOnce(io::Result<Bytes>) + 'static>(&self, pos: u64, len: usize, done: F) -> Result<(), F> {
        let done = move |read: io::Result<Buffer>| done(read.map(Bytes::from));
        let pos = self.start + pos;
        match &self.memory {
            None => self.queue.start_read(pos, Buffer::new(len), done),
            Some(memory) => done(memory.read(pos, len)),
        }
        Ok(())
    }

    fn can_discard(&self) -> bool {
        self.discards
    }

    async fn discard(&self, pos: u64, len: usize) -> io::Result<()> {
        self.queue.call(block_device::discard, self.range(pos, len)).await
    }

    async fn sync(&self) -> io::Result<()> {
        self.queue.sync().await
    }
}
