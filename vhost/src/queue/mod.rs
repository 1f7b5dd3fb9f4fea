//! Serves one queue on an executor.
//!
//! Two tasks per running queue: one takes batches of requests from the ring and starts them, one completes and
//! publishes them. The publisher runs behind the completions of the same turn of the executor, so that they share one
//! update of the ring and at most one signal. Most requests need nothing else (`batch`); the others get a task (`job`).
//!
//! While that pays ([`Polling`]) the ring is looked at every turn and the guest is asked not to kick. Else the queue
//! asks for kicks and sleeps until one comes.
//!
//! Every request that was taken is published exactly once, with three exceptions, in which it stays marked as in
//! flight for the next daemon: the disk answered [`IoError::Stopped`], the connection was lost and the drain time ran
//! out, or the ring broke.
//!
//! Guest and front end decide how much a queue has to do; how much of the executor it gets is decided by
//! [`crate::fair`].
//!
//! No request outlives its queue: when the connection is lost, what waits for memory is not begun any more, and when
//! the queue ends, what the disk still has is dropped, which is to keep it from having any effect that it has not had
//! yet.

mod batch;
mod job;

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use glommio::timer::sleep;
use levee_buffer::Bytes;
use levee_proto::BLOCK_SIZE;
use levee_proto::wire::Crcs;
use levee_reactor::{Signal, spawn_local, turn};
use levee_xts::Units;
use slab::Slab;
use virtio_bindings::bindings::virtio_blk::{VIRTIO_BLK_S_IOERR, VIRTIO_BLK_S_OK};
use vm_memory::GuestAddress;

use crate::access;
use crate::call::CallError;
use crate::cancel::Cancel;
use crate::control::{Control, Pace, Start};
use crate::copy;
use crate::device::{Arrival, BlockDevice, CompletionQueue, IoError};
use crate::fair::{Cost, Share};
use crate::kick::Kick;
use crate::limits::{DRAIN_PAUSE, PIECE_LEN};
use crate::log::limited;
use crate::memory::GuestRegions;
use crate::polling::Polling;
use crate::request::{Operation, Piece, Refusal, Request};
use crate::ring::{Batch, Broken, Completion, Ring};
use crate::shared::Shared;

/// Runs a queue until its control says otherwise or its ring breaks.
pub(crate) async fn run<D: BlockDevice>(
    mut start: Start,
    reactor: Rc<levee_reactor::Ring>,
    device: Rc<D>,
    share: Rc<Share>,
    pace: Pace,
) {
    let (kick, ended) = (Kick::new(start.kick.take(), reactor.clone()), start.ended.clone());
    device.front_end_started(*start.shared.identity());
    if start.has_arrived {
        device.guest_arrived();
    }
    let queue = Rc::new(Queue::new(start, reactor, device, share, pace.poll));
    let publisher = spawn_local(queue.clone().publish_as_completed());
    if let Err(broken) = queue.serve(kick).await {
        queue.break_off(&broken);
    }
    queue.share.overdraw_during(queue.drain(pace.drain)).await;
    queue.end();
    queue.cancel().await;
    publisher.await;
    // Only fails if the thread that started the queue no longer waits.
    let _ = ended.send(());
}

/// The status of [`IoError::NoSpace`]. virtio-blk has none.
const STATUS_NO_SPACE: u32 = 0x80;

/// A request that the disk has accepted for its fast path.
struct Started {
    head: u16,
    request: Request,
    cost: Cost,
    /// For [`BlockDevice::release`].
    token: usize,
    arrival: Arrival,
    begun: Duration,
}

struct Queue<D: BlockDevice> {
    name: String,
    ring: Ring,
    reactor: Rc<levee_reactor::Ring>,
    size: usize,
    control: Arc<Control>,
    shared: Arc<Shared>,
    device: Rc<D>,
    read_only: bool,
    /// Requests taken and neither completed nor left to the next daemon.
    outstanding: Cell<usize>,
    share: Rc<Share>,
    completed: RefCell<Vec<Completion>>,
    publish: Signal,
    admitted: Rc<Signal>,
    polling: Polling,
    /// Guest memory and ring are no longer touched: broken, or left to the next connection.
    detached: Cell<bool>,
    ended: Cell<bool>,
    cancel: Cancel,
    /// By the tag of their completion.
    started: RefCell<Slab<Started>>,
    completions: CompletionQueue<D>,
}

impl<D: BlockDevice> Queue<D> {
    fn new(start: Start, reactor: Rc<levee_reactor::Ring>, device: Rc<D>, share: Rc<Share>, poll: Duration) -> Self {
        let Start { name, ring, control, shared, .. } = start;
        Queue {
            name,
            size: ring.size(),
            ring,
            reactor,
            control,
            shared,
            read_only: device.is_read_only(),
            device,
            outstanding: Cell::new(0),
            share,
            completed: RefCell::default(),
            publish: Signal::default(),
            admitted: Rc::default(),
            polling: Polling::new(poll),
            detached: Cell::new(false),
            ended: Cell::new(false),
            cancel: Cancel::default(),
            started: RefCell::default(),
            completions: Default::default(),
        }
    }

    async fn serve(self: &Rc<Self>, kick: Kick) -> Result<(), Broken> {
        let mut batch = Batch::default();
        self.resume(&mut batch).await?;
        self.ring.disable_kicks()?;
        // It outlasts kicks, because each new wait for another thread allocates and locks.
        let mut changed = pin!(self.control.changed());
        while self.is_serving() {
            if self.control.take_signal() {
                self.ring.signal(&self.reactor)?;
            }
            // An idle queue does not line up.
            if self.share.is_open() {
                self.take(&mut batch)?;
            } else if self.ring.has_requests()? {
                self.share.until_admitted(&self.admitted).await;
                if !self.is_serving() {
                    break;
                }
                self.take(&mut batch)?;
            }
            if self.polling.goes_on(self.outstanding.get() > 0) {
                turn().await;
            } else if self.ring.enable_kicks()? {
                // More came meanwhile; what was started gets a turn first.
                self.ring.disable_kicks()?;
                turn().await;
            } else {
                let told = async {
                    changed.as_mut().await;
                    changed.set(self.control.changed());
                    Ok(())
                };
                or(kick.wait(), told).await.map_err(|e| Broken::Kick(e.to_string()))?;
                self.ring.disable_kicks()?;
            }
        }
        self.ring.check_memory()
    }

    fn take(self: &Rc<Self>, batch: &mut Batch) -> Result<(), Broken> {
        let (in_flight, seen) = (self.outstanding.get(), self.device.now());
        self.ring.take(self.size.saturating_sub(in_flight), self.device.capacity(), batch)?;
        if !batch.taken.is_empty() {
            self.polling.came(in_flight > 0);
            self.start_all(batch, seen);
        }
        Ok(())
    }

    /// Starts what was in flight when the last connection, or daemon, ended.
    async fn resume(self: &Rc<Self>, batch: &mut Batch) -> Result<(), Broken> {
        let heads = self.ring.resume()?;
        if !heads.is_empty() {
            limited!(self.shared.log, info, queue = %self.name, requests = heads.len(), "resuming requests in flight");
        }
        let mut heads = heads.into_iter();
        while heads.len() > 0 {
            self.ring.read_resumed(&mut heads, self.device.capacity(), batch);
            self.start_all(batch, self.device.now());
            if heads.len() > 0 {
                turn().await;
                self.share.until_admitted(&self.admitted).await;
            }
        }
        Ok(())
    }

    fn is_serving(&self) -> bool {
        self.control.is_running() && !self.is_detached()
    }

    /// Whether guest memory is no longer to be touched.
    fn is_detached(&self) -> bool {
        self.detached.get() || self.ring.breakage.is_broken()
    }

    /// Whether nobody will see what is begun now.
    fn is_left(&self) -> bool {
        self.control.state() >= Control::ABANDON || self.is_detached()
    }

    /// The disk has done with a request.
    #[inline]
    fn ended(&self, mem: &GuestRegions, head: u16, status_at: GuestAddress, operation: &Operation, outcome: Outcome) {
        self.outstanding.set(self.outstanding.get() - 1);
        let (status, data_len) = match outcome {
            Ok(len) => (VIRTIO_BLK_S_OK, len),
            Err(IoError::Failed) => (VIRTIO_BLK_S_IOERR, 0),
            Err(IoError::NoSpace) => (STATUS_NO_SPACE, 0),
            Err(IoError::Stopped) if self.ring.breakage.is_broken() => return self.break_off(&Broken::Memory),
            Err(IoError::Stopped) => return,
        };
        if status != VIRTIO_BLK_S_OK {
            limited!(self.shared.log, warn, queue = %self.name, ?operation, "request failed");
        }
        self.complete(mem, head, Some(status_at), status as u8, data_len);
    }

    /// Copies the data of a write, with its checksums if the disk can use them.
    #[inline]
    fn copy_from_guest(
        &self,
        mem: &GuestRegions,
        piece: &Piece,
        offset: u64,
        len: usize,
        units: Option<&Units>,
    ) -> Result<(Bytes, Option<Crcs>), IoError> {
        let is_whole = offset.is_multiple_of(BLOCK_SIZE as u64) && len.is_multiple_of(BLOCK_SIZE);
        let copied = match units.is_some() || (is_whole && self.device.wants_checksums()) {
            true => copy::gather_blocks(mem, &piece.data, len, units).map(|(data, crcs)| (data, Some(crcs))),
            false => copy::gather(mem, &piece.data, len).map(|data| (data, None)),
        };
        let copied = copied.ok_or(IoError::Failed)?;
        if self.ring.breakage.is_broken() { Err(IoError::Stopped) } else { Ok(copied) }
    }

    /// Copies into guest memory, unless it belongs to somebody else by now.
    fn copy_to_guest(&self, piece: &Piece, copy: impl FnOnce() -> Option<u32>) -> Outcome {
        if self.is_detached() {
            return Err(IoError::Stopped);
        }
        let copied = copy();
        // A buffer may be far larger than the serial number that it is given.
        let most = copied.map_or(PIECE_LEN, u64::from);
        piece.data.iter().for_each(|segment| self.ring.dirty.mark(segment.addr, most.min(segment.len.into())));
        copied.ok_or(IoError::Failed)
    }

    fn refuse(&self, mem: &GuestRegions, head: u16, refusal: &Refusal) {
        limited!(self.shared.log, warn, queue = %self.name, head, "request refused: {}", refusal.why);
        self.complete(mem, head, refusal.status_at, refusal.status, 0);
    }

    fn complete(&self, mem: &GuestRegions, head: u16, status_at: Option<GuestAddress>, status: u8, data_len: u32) {
        if self.detached.get() {
            return;
        }
        let answered = status_at.is_some_and(|at| access::store(mem, at, status).is_some());
        if let Some(at) = status_at.filter(|_| answered) {
            self.ring.dirty.mark(at, 1);
        }
        let written = if answered { data_len + 1 } else { 0 };
        self.completed.borrow_mut().push(Completion { head, written });
    }

    async fn publish_as_completed(self: Rc<Self>) {
        let mut results = Vec::new();
        while !self.ended.get() {
            or(self.publish.wait(), self.completions.ready()).await;
            self.completions.take(&mut results);
            self.complete_all(&mut results);
            self.publish_completed();
        }
    }

    fn publish_completed(self: &Rc<Self>) {
        let mut completed = self.completed.borrow_mut();
        if completed.is_empty() || self.detached.get() {
            return;
        }
        self.polling.answered();
        let published = self.ring.publish(&completed, &self.reactor);
        completed.clear();
        drop(completed);
        if let Err(broken) = published {
            self.break_off(&broken);
        }
    }

    fn break_off(&self, broken: &Broken) {
        if self.detached.replace(true) {
            return;
        }
        if broken.ends_connection() {
            limited!(self.shared.log, error, queue = %self.name, "the connection is ended: {broken}");
            self.shared.end_connection(matches!(broken, Broken::Call(CallError::Blocked)));
        } else {
            limited!(
                self.shared.log, error, queue = %self.name,
                "queue stopped: {broken}; reset the device in the guest to use it again"
            );
        }
    }

    /// Waits until nothing is in flight; once abandoned, no longer than `time`.
    async fn drain(self: &Rc<Self>, time: Duration) {
        let mut abandoned_at = None;
        while self.outstanding.get() > 0 {
            if self.is_left() {
                self.share.forget_left();
                let since = *abandoned_at.get_or_insert_with(Instant::now);
                let time = if self.control.state() == Control::LEAVE { Duration::ZERO } else { time };
                if since.elapsed() >= time && self.outstanding.get() > 0 {
                    let requests = self.outstanding.get();
                    limited!(self.shared.log, info, queue = %self.name, requests, "requests stay in flight for the \
                     next start");
                    break;
                }
            }
            sleep(DRAIN_PAUSE).await;
        }
        self.publish_completed();
    }

    /// From here on nobody sees what becomes of requests that are still at the disk.
    fn end(&self) {
        self.detached.set(true);
        self.ended.set(true);
        self.publish.set();
    }

    /// Has the disk drop what it still has. The next connection's requests begin when that is done.
    async fn cancel(&self) {
        self.share.forget_left();
        self.abandon_started();
        self.cancel.cancel();
        while self.outstanding.get() > 0 {
            sleep(DRAIN_PAUSE).await;
        }
    }
}

/// Data and status of a request that was carried out: bytes written to the guest.
type Outcome = Result<u32, IoError>;
