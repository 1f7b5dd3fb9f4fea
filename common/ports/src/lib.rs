//! What the core asks of the world: disks, time, tasks. The daemon implements these over glommio,
//! tests and the simulator in memory, so that the very code that ships is the code that is simulated.
//!
//! Everything here is single-threaded: a core's objects live on one executor, whose tasks wait for each other with
//! [`sync`].
#![forbid(unsafe_code)]

mod completions;
mod spares;
pub mod sync;

pub use completions::{Completer, Completion, Completions};
pub use spares::Spares;

use levee_buffer::Bytes;
use levee_proto::BLOCK_SIZE;
use std::future::Future;
use std::io::{self, Write};
use std::ops::{Deref, DerefMut, Range};
use std::rc::Rc;
use std::time::Duration;

/// One disk as seen by one shard: positioned, unbuffered, asynchronous I/O.
///
/// Positions and lengths are bytes and multiples of [`BLOCK_SIZE`].
pub trait Disk: 'static {
    /// An aligned buffer to write from.
    type WriteBuf: DerefMut<Target = [u8]>;
    /// What a read returns; as long as was asked for. Shared without being copied.
    type ReadBuf: Deref<Target = [u8]> + Into<Bytes>;

    /// A buffer of `len` bytes of undefined content.
    fn alloc(&self, len: usize) -> Self::WriteBuf;

    /// Writes the whole buffer. Durable only after a later [`Disk::sync`]. A write that [lacks space](is_no_space) may
    /// have been done in part; the disk is sound then, and the same may be written again.
    fn write(&self, pos: u64, buf: Self::WriteBuf) -> impl Future<Output = io::Result<()>>;

    /// Reads `len` bytes. Fails if they reach beyond the end, or if any of them cannot be read; reading block by block
    /// finds out which.
    fn read(&self, pos: u64, len: usize) -> impl Future<Output = io::Result<Self::ReadBuf>>;

    /// A range of what was read. A simulated disk produces only these bytes: recovery ignores most of what it reads.
    fn part(buf: &mut Self::ReadBuf, range: Range<usize>) -> &[u8] {
        &buf[range]
    }

    /// Like [`Disk::read`], without a task: `done` gets the result, possibly inside this call. A disk that only has
    /// futures returns `done` unused.
    fn start_read<F: FnOnce(io::Result<Bytes>) + 'static>(&self, _pos: u64, _len: usize, done: F) -> Result<(), F> {
        Err(done)
    }

    /// Writes zeros; like [`Disk::write`].
    fn write_zeros(&self, pos: u64, len: usize) -> impl Future<Output = io::Result<()>> {
        async move {
            let mut buf = self.alloc(len);
            buf.fill(0);
            self.write(pos, buf).await
        }
    }

    /// Reserves space below the disk. What it reads as afterwards is undefined.
    fn allocate(&self, pos: u64, len: usize) -> impl Future<Output = io::Result<()>> {
        allocate_by_writing(self, pos, len)
    }

    /// The parts of `range` whose space is reserved, written or not, in ascending order.
    fn allocated(&self, _range: Range<u64>) -> impl Future<Output = io::Result<Vec<Range<u64>>>> {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }

    /// Bytes of zeros that a small write into freshly allocated space should carry behind it; a multiple of the block
    /// size. A file system has to update its metadata at the first write to each place, and so does that once for many.
    fn zeros_ahead(&self) -> usize {
        0
    }

    /// Whether the disk as a whole has failed: an error of a read then says nothing of what was to be read.
    fn has_failed(&self) -> bool {
        false
    }

    /// Whether what lies below may run out of room for what was never written: see [`is_no_space`].
    fn is_thin(&self) -> bool {
        false
    }

    /// Whether space has to be [allocated](Disk::allocate) before its first use, as in a file.
    fn needs_allocation(&self) -> bool {
        true
    }

    /// Whether [`Disk::discard`] is worth trying.
    fn can_discard(&self) -> bool {
        false
    }

    /// Tells the disk that the bytes are not needed. What they read as afterwards is undefined, and they may have to be
    /// [allocated](Disk::allocate) again. An error says nothing about the disk's health.
    fn discard(&self, _pos: u64, _len: usize) -> impl Future<Output = io::Result<()>> {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }

    /// Makes every completed write durable on the medium.
    fn sync(&self) -> impl Future<Output = io::Result<()>>;

    /// Writes `pieces` one after the other, like one buffer given to [`Disk::write`]. Each is
    /// [aligned](Bytes::is_aligned) and consists of whole blocks, so a device can take them from where they are.
    /// `durable`: they are on the medium when this returns, which some devices do in the same operation.
    fn write_gathered(&self, pos: u64, pieces: Rc<Vec<Bytes>>, durable: bool) -> impl Future<Output = io::Result<()>> {
        async move {
            assert!(pieces.iter().all(|piece| piece.is_aligned() && piece.len().is_multiple_of(BLOCK_SIZE)));
            let mut buf = self.alloc(pieces.iter().map(|piece| piece.len()).sum());
            pieces.iter().try_fold(&mut buf[..], |mut rest, piece| rest.write_all(piece).map(|()| rest))?;
            self.write(pos, buf).await?;
            if durable { self.sync().await } else { Ok(()) }
        }
    }
}

/// Allocates space where only writing does that.
pub async fn allocate_by_writing<D: Disk + ?Sized>(disk: &D, pos: u64, len: usize) -> io::Result<()> {
    const STEP: usize = 1 << 20;
    for done in (0..len).step_by(STEP) {
        disk.write_zeros(pos + done as u64, STEP.min(len - done)).await?;
    }
    Ok(())
}

/// Whether an operation failed because what lies below the disk has no more room: a file in a file system that is full,
/// or a thinly provisioned device.
pub fn is_no_space(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Time and tasks of one executor.
pub trait Runtime: Clone + 'static {
    /// Time since some fixed moment; never goes back.
    fn now(&self) -> Duration;

    /// A cheaper [`Runtime::now`] that may repeat an earlier answer, but none from before the calling task last waited.
    fn recently(&self) -> Duration {
        self.now()
    }

    /// When the executor last looked for completed I/O. It costs nothing, and is only good for timing I/O that the
    /// calling task has just waited for: otherwise it may be long ago.
    fn last_polled(&self) -> Duration {
        self.now()
    }

    /// Completes after `time`. Background work that has nothing to wait for ends each slice with a
    /// short sleep, so that foreground I/O is not starved.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;

    /// Waits for a response from another thread, and sees it at once even if the executor is busy.
    fn promptly<T>(&self, response: impl Future<Output = T>) -> impl Future<Output = T> {
        response
    }

    /// Runs `task` to its end on this executor. It may be polled before this returns: hold no borrow.
    fn spawn(&self, task: impl Future<Output = ()> + 'static);
}
