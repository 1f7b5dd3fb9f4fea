//! A disk over direct I/O.

use super::memory::MemoryDisk;
use crate::disks::lock;
use levee_buffer::{Buffer, Bytes};
use levee_core::ports::{Disk, allocate_by_writing};
use levee_proto::BLOCK_SIZE;
use levee_reactor::{Ring, turn};
use std::fs::OpenOptions;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::rc::Rc;

/// Enough for 32 of the smallest batches. More would lengthen the slowest writes: 1 MiB doubled their 99th percentile.
const ZEROS_AHEAD: usize = 256 << 10;

/// A file or block device, opened by one executor. Each executor opens its own.
pub struct DirectDisk {
    file: Rc<OwnedFd>,
    ring: Rc<Ring>,
    /// A file whose space is allocated as it is used.
    is_sparse: bool,
    memory: Option<MemoryDisk>,
}

impl DirectDisk {
    /// Opens a formatted disk. The open file holds the disk's lock: see [`lock`].
    pub async fn open(path: &Path) -> io::Result<DirectDisk> {
        let path = path.to_path_buf();
        // A device that hangs should not stop the executor.
        let opened = glommio::executor().spawn_blocking(move || {
            let is_mapped = MemoryDisk::is_wanted(&path)?;
            if is_mapped {
                tracing::warn!("{} is a disk in memory, for benchmarks only", path.display());
            }
            // Older kernels refuse direct I/O on tmpfs.
            let flags = if is_mapped { 0 } else { libc::O_DIRECT };
            let file = OpenOptions::new().read(true).write(true).custom_flags(flags).open(path)?;
            lock::join(&file)?;
            let memory = is_mapped.then(|| MemoryDisk::map(&file)).transpose()?;
            let is_sparse = file.metadata()?.is_file() && !is_mapped;
            io::Result::Ok((file, is_sparse, memory))
        });
        let (file, is_sparse, memory) = opened.await?;
        let disk = DirectDisk { file: Rc::new(file.into()), ring: Ring::of_executor()?, is_sparse, memory };
        // One of the two superblocks may be lost.
        let copies = [disk.read(0, BLOCK_SIZE).await, disk.read(BLOCK_SIZE as u64, BLOCK_SIZE).await];
        if copies.iter().flatten().all(|block| block.iter().all(|b| *b == 0)) {
            let failed = copies.into_iter().find_map(Result::err);
            return Err(failed.unwrap_or_else(|| io::Error::other("direct reads of the disk return nothing")));
        }
        Ok(disk)
    }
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
        match self.ring.allocate(&self.file, pos, len).await {
            // Not every file system can.
            Err(e) if e.kind() == io::ErrorKind::Unsupported => allocate_by_writing(self, pos, len).await,
            done => done,
        }
    }

    async fn write_gathered(&self, pos: u64, pieces: Rc<Vec<Bytes>>, durable: bool) -> io::Result<()> {
        let Some(memory) = &self.memory else { return self.ring.write(&self.file, pos, pieces, durable).await };
        // Callers rely on I/O to let other tasks run.
        turn().await;
        memory.write(pos, &pieces)
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<Buffer> {
        let Some(memory) = &self.memory else { return self.ring.read(&self.file, pos, Buffer::new(len)).await };
        turn().await;
        memory.read(pos, len)
    }

    fn start_read<F: FnOnce(io::Result<Bytes>) + 'static>(&self, pos: u64, len: usize, done: F) -> Result<(), F> {
        let done = move |read: io::Result<Buffer>| done(read.map(Bytes::from));
        match &self.memory {
            None => self.ring.start_read(&self.file, pos, Buffer::new(len), done),
            Some(memory) => done(memory.read(pos, len)),
        }
        Ok(())
    }

    async fn sync(&self) -> io::Result<()> {
        self.ring.sync(&self.file).await
    }
}
