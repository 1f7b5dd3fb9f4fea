//! What a device needs of the disk behind it.

use std::future::Future;
use std::time::Duration;

use levee_buffer::Bytes;
use levee_ports::Completions;
use levee_proto::api::FrontEndId;
use levee_proto::wire::Crcs;
use levee_xts::{ReadData, Units};

use crate::identity::LastWriter;

/// Takes the results of a disk's fast path: the data of a read, and the trace.
pub type CompletionQueue<D> = Completions<(ReadData, <D as BlockDevice>::Trace)>;

/// Why a request did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoError {
    /// The request failed; the guest sees an I/O error.
    Failed,
    /// A write has found no space. Only Levee's own front ends understand its status.
    NoSpace,
    /// The disk is shutting down or fenced. The request is *not* completed: it stays in flight, and
    /// the next daemon that the front end connects to takes it up again.
    Stopped,
}

/// When a request came from the guest, by [`BlockDevice::now`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Arrival {
    /// The ring was looked at.
    pub seen: Duration,
    /// Its batch was taken from the ring, and checked.
    pub taken: Duration,
}

/// A read or write that was answered, and when it came how far, by [`BlockDevice::now`].
#[derive(Clone, Copy, Debug)]
pub struct Answered {
    pub is_write: bool,
    /// Bytes.
    pub offset: u64,
    /// Bytes, at most [`PIECE_LEN`](crate::limits::PIECE_LEN): what is longer is answered in pieces.
    pub len: usize,
    pub arrival: Arrival,
    /// It was the volume's turn.
    pub begun: Duration,
    /// The disk had done with it. It may be the same as `done`.
    pub returned: Duration,
    /// The guest has its data.
    pub done: Duration,
}

/// The disk behind a device, used on the executor that serves it.
///
/// Offsets and lengths are bytes, multiples of [`SECTOR_SIZE`](crate::limits::SECTOR_SIZE), inside
/// [`BlockDevice::capacity`] and bounded by [`crate::limits`] (data by
/// [`PIECE_LEN`](crate::limits::PIECE_LEN)); this crate has checked them.
///
/// Each method is called and polled once before the next request is begun, reads and writes each in the order the
/// guest submitted them: an implementation takes a request's place in its write order before its first
/// await. Many requests are in flight at once, and complete in any order; those that the guest submitted without
/// waiting for one another have no order, so what is waiting for memory may be overtaken by another kind.
///
/// A future that is dropped belongs to a guest whose connection has ended: what it has not begun yet is not to happen
/// any more, and what it has begun comes, in the order, before whatever is asked for later.
pub trait BlockDevice: 'static {
    /// What the disk notes of a read or write on its way, for [`BlockDevice::answered`].
    type Trace: Default;

    /// Bytes, a multiple of the sector size. May grow; see [`ServerHandle::resized`](crate::ServerHandle::resized).
    fn capacity(&self) -> u64;

    /// Whether it cannot be changed. The guest is told so; and its writes, discards and zeroes fail before they get
    /// here, whether it cares or not.
    fn is_read_only(&self) -> bool {
        false
    }

    /// The serial number the guest sees; cut at 20 bytes.
    fn id(&self) -> String;

    /// Which disk this is, and which of its contents: a guest that left one and finds another is not served, because it
    /// would go on with what it remembers of the one it left.
    fn content(&self) -> u128 {
        0
    }

    /// A front end that reconnects is not served if this shows that another one has written meanwhile.
    fn last_writer(&self) -> LastWriter {
        LastWriter::default()
    }

    /// Requests come from this front end from now on. Called for each queue that it starts.
    fn front_end_started(&self, _front_end: FrontEndId) {}

    /// A guest continues here that another QEMU has stopped in good order. Called for each queue that it has used.
    fn guest_arrived(&self) {}

    /// A clock that never goes back.
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    /// A cheaper [`BlockDevice::now`], which may repeat the last reading.
    fn recently(&self) -> Duration {
        self.now()
    }

    /// A hint that reads or writes at these offsets follow.
    fn prefetch(&self, _offsets: impl Iterator<Item = u64> + Clone) {}

    /// Offers a read to the fast path, which needs no future. A disk that accepts it returns a token for
    /// [`BlockDevice::release`], and completes `tag` in `queue`. If it declines, or the completion has no result,
    /// [`BlockDevice::read`] is called.
    fn start_read(&self, _offset: u64, _len: usize, _queue: &CompletionQueue<Self>, _tag: usize) -> Option<usize> {
        None
    }

    /// The same for a write, which takes its place in the order now. If `copy` gives no data, the disk must decline.
    /// `copy` encrypts with the units that it is given, which are only for whole blocks. A completion without a result
    /// means [`IoError::Stopped`].
    fn start_write(
        &self,
        _offset: u64,
        _len: usize,
        _copy: impl FnOnce(Option<Units>) -> Option<(Bytes, Option<Crcs>)>,
        _queue: &CompletionQueue<Self>,
        _tag: usize,
    ) -> Option<usize> {
        None
    }

    /// Called once for each token, when its request has completed or its queue has ended.
    fn release(&self, _token: usize) {}

    /// Reads `len` bytes: parts that together are exactly that long.
    fn read(&self, offset: u64, len: usize, trace: &Self::Trace) -> impl Future<Output = Result<ReadData, IoError>>;

    /// Whether the checksums of writes should be computed while their data is copied from the guest.
    fn wants_checksums(&self) -> bool {
        false
    }

    /// Writes `data`. It comes with checksums if they are wanted and it consists of whole, aligned blocks.
    fn write(
        &self,
        offset: u64,
        data: Bytes,
        crcs: Option<Crcs>,
        trace: &Self::Trace,
    ) -> impl Future<Output = Result<(), IoError>>;

    /// Hears of each read and write that has succeeded.
    fn answered(&self, _request: &Answered, _trace: &Self::Trace) {}

    /// The guest no longer needs what is in the range. A hint: unaligned edges may be kept.
    fn discard(&self, offset: u64, len: u64) -> impl Future<Output = Result<(), IoError>>;

    /// Makes the range read as zeroes; with `unmap` its space may be given back.
    fn write_zeroes(&self, offset: u64, len: u64, unmap: bool) -> impl Future<Output = Result<(), IoError>>;

    /// Makes every write completed before this call durable.
    fn flush(&self) -> impl Future<Output = Result<(), IoError>>;
}
