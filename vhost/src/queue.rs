//! Serves one queue on an executor.
//!
//! Two tasks per running queue: one takes requests from the ring and starts each as a small task of its own, one
//! publishes completions. The publisher runs behind the tasks that completed in the same turn of the executor, so
//! that they share one update of the ring and at most one signal.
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

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use glommio::timer::sleep;
use levee_ports::Spares;
use levee_proto::BLOCK_SIZE;
use levee_proto::wire::Crcs;
use levee_reactor::{Signal, spawn_local, turn};
use virtio_bindings::bindings::virtio_blk::{VIRTIO_BLK_S_IOERR, VIRTIO_BLK_S_OK};
use vm_memory::{Bytes as _, GuestAddress, GuestAddressSpace};

use crate::call::CallError;
use crate::cancel::Cancel;
use crate::control::{Control, Pace, Start};
use crate::device::{Answered, Arrival, BlockDevice, IoError};
use crate::fair::{Cost, Share, Work};
use crate::kick::Kick;
use crate::limits::{DRAIN_PAUSE, PIECE_LEN};
use crate::log::limited;
use crate::memory::GuestRegions;
use crate::polling::Polling;
use crate::request::{self, Operation, Piece, Refusal, Request};
use crate::ring::{Batch, Broken, Completion, Ring, Taken};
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
    // They refer to the queue, and would keep it and the guest's memory alive.
    queue.spare_jobs.clear();
    publisher.await;
    // Only fails if the thread that started the queue no longer waits.
    let _ = ended.send(());
}

struct Queue<D> {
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
    polling: Polling,
    /// Guest memory and ring are no longer touched: broken, or left to the next connection.
    detached: Cell<bool>,
    ended: Cell<bool>,
    cancel: Cancel,
    spare_jobs: Spares<Job<D>>,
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
            polling: Polling::new(poll),
            detached: Cell::new(false),
            ended: Cell::new(false),
            cancel: Cancel::default(),
            spare_jobs: Spares::default(),
        }
    }

    async fn serve(self: &Rc<Self>, kick: Kick) -> Result<(), Broken> {
        let mut batch = Batch::default();
        self.resume(&mut batch).await?;
        self.ring.disable_kicks()?;
        // It outlasts kicks, because each new wait for another thread allocates and locks.
        let mut changed = pin!(self.control.changed());
        while self.is_serving() {
            if let Some(pause) = self.share.pause() {
                sleep(pause).await;
            }
            if self.control.take_signal() {
                self.ring.signal(&self.reactor)?;
            }
            let (in_flight, seen) = (self.outstanding.get(), self.device.now());
            self.ring.take(self.size.saturating_sub(in_flight), self.device.capacity(), &mut batch)?;
            if !batch.taken.is_empty() {
                self.polling.came(in_flight > 0);
                self.start_all(&mut batch, seen);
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
                match self.share.pause() {
                    Some(pause) => sleep(pause).await,
                    None => turn().await,
                }
            }
        }
        Ok(())
    }

    /// Starts every request in order, and publishes what was completed at once.
    fn start_all(self: &Rc<Self>, batch: &mut Batch, seen: Duration) {
        self.share.charge(batch.taken.len(), batch.descriptors);
        let arrival = Arrival { seen, taken: self.device.now() };
        for Taken { head, request } in batch.drain() {
            match request {
                Ok(request) if self.read_only && request.is_change() => {
                    self.refuse(head, &request.refused("the disk is read-only"));
                }
                Ok(request) => self.start(head, request, arrival),
                Err(refusal) => self.refuse(head, &refusal),
            }
        }
        self.publish_completed();
    }

    fn start(self: &Rc<Self>, head: u16, request: Request, arrival: Arrival) {
        self.outstanding.set(self.outstanding.get() + 1);
        self.share.submit(Job::new(self, head, request, arrival));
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
    fn ended(&self, job: &Job<D>, outcome: Outcome) {
        self.outstanding.set(self.outstanding.get() - 1);
        self.polling.answered();
        let (status, data_len) = match outcome {
            Ok(len) => (VIRTIO_BLK_S_OK, len),
            Err(IoError::Failed) => (VIRTIO_BLK_S_IOERR, 0),
            Err(IoError::Stopped) if self.ring.breakage.is_broken() => return self.break_off(&Broken::Memory),
            Err(IoError::Stopped) => return,
        };
        if status != VIRTIO_BLK_S_OK {
            limited!(self.shared.log, warn, queue = %self.name, operation = ?job.operation, "request failed");
        }
        self.complete(job.head, Some(job.status_at), status as u8, data_len);
        self.publish.set();
    }

    fn refuse(&self, head: u16, refusal: &Refusal) {
        limited!(self.shared.log, warn, queue = %self.name, head, "request refused: {}", refusal.why);
        self.complete(head, refusal.status_at, refusal.status, 0);
    }

    fn complete(&self, head: u16, status_at: Option<GuestAddress>, status: u8, data_len: u32) {
        if self.detached.get() {
            return;
        }
        let answered = status_at.is_some_and(|at| self.ring.memory.memory().write_obj(status, at).is_ok());
        if let Some(at) = status_at.filter(|_| answered) {
            self.ring.dirty.mark(at, 1);
        }
        let written = if answered { data_len + 1 } else { 0 };
        self.completed.borrow_mut().push(Completion { head, written });
    }

    async fn publish_as_completed(self: Rc<Self>) {
        while !self.ended.get() {
            self.publish.wait().await;
            self.publish_completed();
        }
    }

    fn publish_completed(self: &Rc<Self>) {
        let mut completed = self.completed.borrow_mut();
        if completed.is_empty() || self.detached.get() {
            return;
        }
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
        self.cancel.cancel();
        while self.outstanding.get() > 0 {
            sleep(DRAIN_PAUSE).await;
        }
    }
}

/// Data and status of a request that was carried out: bytes written to the guest.
type Outcome = Result<u32, IoError>;

/// A request that was taken from the ring and is neither completed nor left to the next daemon.
struct Job<D> {
    queue: Rc<Queue<D>>,
    head: u16,
    status_at: GuestAddress,
    /// As the guest asked for it.
    operation: Operation,
    arrival: Arrival,
    /// What has not begun.
    rest: RefCell<Option<Piece>>,
    /// Pieces that the disk has.
    running: Cell<usize>,
    has_begun: Cell<bool>,
    outcome: Cell<Outcome>,
}

impl<D: BlockDevice> Job<D> {
    fn new(queue: &Rc<Queue<D>>, head: u16, request: Request, arrival: Arrival) -> Rc<Self> {
        let Request { piece, status_at } = request;
        let operation = piece.operation;
        let (rest, running, outcome) = (RefCell::new(Some(piece)), Cell::new(0), Cell::new(Ok(0)));
        queue.spare_jobs.make(Job {
            queue: queue.clone(),
            head,
            status_at,
            operation,
            arrival,
            rest,
            running,
            has_begun: Cell::new(false),
            outcome,
        })
    }

    /// Notes how a piece, or the wish to begin one, has ended; answers the request if it was the last.
    fn ended(&self, outcome: Outcome) {
        let all = match (self.outcome.get(), outcome) {
            (Ok(before), Ok(more)) => Ok(before + more),
            // What is not completed goes to the next daemon, whatever else has happened to it.
            (Err(IoError::Stopped), _) | (_, Err(IoError::Stopped)) => Err(IoError::Stopped),
            (Err(IoError::Failed), _) | (_, Err(IoError::Failed)) => Err(IoError::Failed),
        };
        self.outcome.set(all);
        if all.is_err() {
            self.rest.take();
        }
        if self.is_over() {
            self.queue.ended(self, all);
        }
    }

    fn is_over(&self) -> bool {
        self.running.get() == 0 && self.rest.borrow().is_none()
    }
}

impl<D: BlockDevice> Work for Job<D> {
    fn cost(&self) -> Option<Cost> {
        self.rest.borrow().as_ref().and_then(|rest| rest.cost(PIECE_LEN))
    }

    fn has_begun(&self) -> bool {
        self.has_begun.get()
    }

    fn begin(self: Rc<Self>) {
        let Some(mut piece) = self.rest.take() else { return };
        self.has_begun.set(true);
        let cost = piece.cost(PIECE_LEN);
        self.rest.replace(piece.split_off(PIECE_LEN));
        self.running.set(self.running.get() + 1);
        levee_reactor::spawn(async move {
            let queue = self.queue.clone();
            let outcome = {
                let work = pin!(queue.carry_out(&piece, self.arrival));
                queue.cancel.unless_cancelled(work).await
            };
            self.running.set(self.running.get() - 1);
            self.ended(outcome.unwrap_or(Err(IoError::Stopped)));
            if let Some(cost) = cost {
                queue.share.release(cost);
            }
            // A job that did not have to wait is still in its lane.
            if self.is_over() {
                queue.spare_jobs.keep_shared(self);
            }
        });
    }

    fn is_left(&self) -> bool {
        self.queue.is_left()
    }

    fn forget(&self) {
        // One whose last piece has failed is only waiting to be taken out.
        if self.rest.borrow().is_some() {
            self.ended(Err(IoError::Stopped));
        }
    }
}

impl<D: BlockDevice> Queue<D> {
    async fn carry_out(&self, piece: &Piece, arrival: Arrival) -> Outcome {
        match piece.operation {
            Operation::Read { len: 0, .. } | Operation::Write { len: 0, .. } => Ok(0),
            Operation::Discard { len: 0, .. } | Operation::WriteZeroes { len: 0, .. } => Ok(0),
            Operation::Read { offset, len } => self.read(piece, offset, len, arrival).await,
            Operation::Write { offset, len } => self.write(piece, offset, len, arrival).await,
            Operation::Flush => self.device.flush().await.map(|()| 0),
            Operation::Discard { offset, len } => self.device.discard(offset, len).await.map(|()| 0),
            Operation::WriteZeroes { offset, len, unmap } => {
                self.device.write_zeroes(offset, len, unmap).await.map(|()| 0)
            }
            Operation::GetId => {
                self.copy_to_guest(piece, |mem| request::scatter_serial(mem, &piece.data, &self.device.id()))
            }
        }
    }

    async fn read(&self, piece: &Piece, offset: u64, len: usize, arrival: Arrival) -> Outcome {
        let (begun, trace) = (self.device.now(), D::Trace::default());
        let data = self.device.read(offset, len, &trace).await?;
        // Reading the clock would add a noticeable share to the copy of a single block.
        let returned = (len > BLOCK_SIZE).then(|| self.device.now());
        let copied =
            self.copy_to_guest(piece, |mem| request::scatter(mem, &piece.data, data.iter().map(|part| &part[..])))?;
        let done = self.device.now();
        let returned = returned.unwrap_or(done);
        self.device.answered(&Answered { is_write: false, offset, len, arrival, begun, returned, done }, &trace);
        Ok(copied)
    }

    async fn write(&self, piece: &Piece, offset: u64, len: usize, arrival: Arrival) -> Outcome {
        let (begun, trace) = (self.device.now(), D::Trace::default());
        let is_whole = offset.is_multiple_of(BLOCK_SIZE as u64) && len.is_multiple_of(BLOCK_SIZE);
        let mut crcs = (is_whole && self.device.wants_checksums()).then(Crcs::none);
        let data =
            request::gather(&self.ring.memory.memory(), &piece.data, len, crcs.as_mut()).ok_or(IoError::Failed)?;
        if self.ring.breakage.is_broken() {
            return Err(IoError::Stopped);
        }
        self.device.write(offset, data, crcs, &trace).await?;
        let done = self.device.now();
        self.device.answered(&Answered { is_write: true, offset, len, arrival, begun, returned: done, done }, &trace);
        Ok(0)
    }

    /// Copies into guest memory, unless it belongs to somebody else by now.
    fn copy_to_guest(&self, piece: &Piece, copy: impl FnOnce(&GuestRegions) -> Option<u32>) -> Outcome {
        if self.is_detached() {
            return Err(IoError::Stopped);
        }
        let copied = copy(&self.ring.memory.memory());
        // A buffer may be far larger than the serial number that it is given.
        let most = copied.map_or(PIECE_LEN, u64::from);
        piece.data.iter().for_each(|segment| self.ring.dirty.mark(segment.addr, most.min(segment.len.into())));
        copied.ok_or(IoError::Failed)
    }
}
