//! A disk under watch: how long its operations take, and when it is taken out of service.
//!
//! Everything that a shard does to its disk passes here. The first write or sync that fails, too many places that
//! cannot be read within some time, or a decision from outside ([`Watch::fail`]: an operation does not complete) end it
//! for good: from then on every operation fails at once, those that are outstanding too. The operations themselves
//! cannot be taken back. They are run to their end, and until the last one has ended nobody may open the same place
//! again: a late write would land in the successor's log.

use super::timeout::frozen_time;
use levee_buffer::{Bytes, Callback};
use levee_core::load::Totals;
use levee_core::ports::{Disk, Runtime, is_no_space};
use levee_proto::BLOCK_SIZE;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// So many blocks may fail to be read within this time before the disk is taken out of service. Single ones do on a
/// disk that is otherwise good: those are replaced from another copy.
pub(super) const MAX_BAD_PLACES: usize = 64;
pub(super) const BAD_PLACES_PERIOD: Duration = Duration::from_secs(3600);

/// What is known of a disk's operations. A cheap handle.
#[derive(Clone, Default)]
pub struct Watch(Rc<State>);

#[derive(Default)]
struct State {
    failed: RefCell<Option<Rc<str>>>,
    operations: RefCell<Slots>,
    /// When the timeouts of the operations were last checked.
    checked: Cell<Duration>,
    read_errors: Cell<u32>,
    is_discarding: Cell<bool>,
    /// Blocks that could not be read, and when last.
    bad_places: RefCell<BTreeMap<u64, Duration>>,
    totals: Cell<Totals>,
}

/// Outstanding operations by number, and numbers to use again.
#[derive(Default)]
struct Slots {
    all: Vec<Option<Operation>>,
    free: Vec<usize>,
}

struct Operation {
    since: Duration,
    waker: Option<Waker>,
    /// Of a read that no task waits for.
    callback: Option<ReadCallback>,
}

type ReadCallback = Callback<io::Result<Bytes>, 28>;

impl Watch {
    /// Why the disk was taken out of service, if it was.
    pub fn failed(&self) -> Option<Rc<str>> {
        self.0.failed.borrow().clone()
    }

    /// Gives the disk up. The first reason stands.
    pub fn fail(&self, why: &str) {
        if self.0.failed.borrow().is_some() {
            return;
        }
        *self.0.failed.borrow_mut() = Some(why.into());
        let (wakers, callbacks): (Vec<_>, Vec<_>) = {
            let mut slots = self.0.operations.borrow_mut();
            slots.all.iter_mut().flatten().map(|op| (op.waker.take(), op.callback.take())).unzip()
        };
        wakers.into_iter().flatten().for_each(Waker::wake);
        callbacks.into_iter().flatten().for_each(|callback| callback.call(Err(given_up(why))));
    }

    /// Whether an operation has not ended: also after the disk was taken out of service.
    pub fn is_busy(&self) -> bool {
        self.0.operations.borrow().all.iter().any(Option::is_some)
    }

    /// `now`: by the clock that the operations' beginnings were noted by; only [`Watched`] knows which.
    fn oldest(&self, now: Duration) -> Duration {
        let slots = self.0.operations.borrow();
        let ages = slots.all.iter().flatten().map(|op| now.saturating_sub(op.since));
        ages.max().unwrap_or_default()
    }

    /// Whether a discard has not completed. A shard has one at a time.
    pub fn is_discarding(&self) -> bool {
        self.0.is_discarding.get()
    }

    /// Reads that failed.
    pub fn read_errors(&self) -> u32 {
        self.0.read_errors.get()
    }

    /// What it has read and written.
    pub fn totals(&self) -> Totals {
        self.0.totals.get()
    }

    fn count(&self, add: impl FnOnce(&mut Totals)) {
        let mut totals = self.0.totals.get();
        add(&mut totals);
        self.0.totals.set(totals);
    }

    #[inline]
    fn begin(&self, since: Duration, callback: Option<ReadCallback>) -> usize {
        let slots = &mut *self.0.operations.borrow_mut();
        let operation = Some(Operation { since, waker: None, callback });
        match slots.free.pop() {
            Some(slot) => {
                slots.all[slot] = operation;
                slot
            }
            None => {
                slots.all.push(operation);
                slots.all.len() - 1
            }
        }
    }

    #[inline]
    fn end(&self, slot: usize) -> Option<ReadCallback> {
        let slots = &mut *self.0.operations.borrow_mut();
        slots.free.push(slot);
        slots.all[slot].take()?.callback
    }

    fn wake_later(&self, slot: usize, cx: &Context<'_>) {
        if let Some(op) = &mut self.0.operations.borrow_mut().all[slot]
            && op.waker.as_ref().is_none_or(|w| !w.will_wake(cx.waker()))
        {
            op.waker = Some(cx.waker().clone());
        }
    }

    fn count_read<T>(&self, read: &io::Result<T>, pos: u64, len: usize, rt: &impl Runtime) {
        match read {
            Ok(_) => self.count(|t| t.read(len as u64)),
            Err(e) if self.failed().is_none() => self.read_failed(e, pos, len, rt.now()),
            Err(_) => {}
        }
    }

    /// A bad block is replaced from another copy. Only where many go bad in a short time is it the disk: one that is
    /// read again and again, because no other copy is there, is still one. Longer reads that fail are made again block
    /// by block.
    fn read_failed(&self, e: &io::Error, pos: u64, len: usize, now: Duration) {
        self.0.read_errors.set(self.0.read_errors.get().saturating_add(1));
        if e.kind() == io::ErrorKind::UnexpectedEof {
            return self.fail(&format!("it has become smaller: {e}"));
        }
        if len > BLOCK_SIZE {
            return;
        }
        let bad = {
            let places = &mut *self.0.bad_places.borrow_mut();
            places.retain(|_, at| *at + BAD_PLACES_PERIOD > now);
            places.insert(pos, now);
            places.len()
        };
        if bad >= MAX_BAD_PLACES {
            let minutes = BAD_PLACES_PERIOD.as_secs() / 60;
            self.fail(&format!("{bad} blocks could not be read within {minutes} minutes, the last one with: {e}"));
        }
    }
}

/// A disk that a [`Watch`] watches. Clones are handles to the same one.
pub struct Watched<D: Disk, R: Runtime> {
    disk: Rc<D>,
    rt: R,
    watch: Watch,
}

impl<D: Disk, R: Runtime> Clone for Watched<D, R> {
    fn clone(&self) -> Self {
        Watched { disk: self.disk.clone(), rt: self.rt.clone(), watch: self.watch.clone() }
    }
}

impl<D: Disk, R: Runtime> Watched<D, R> {
    pub fn new(disk: D, rt: R) -> Self {
        Watched { disk: Rc::new(disk), rt, watch: Watch::default() }
    }

    /// The disk itself, for requests that are not watched.
    pub fn unwatched(&self) -> &D {
        &self.disk
    }

    pub fn watch(&self) -> &Watch {
        &self.watch
    }

    /// Age of the oldest operation that has not ended.
    pub fn oldest(&self) -> Duration {
        self.watch.oldest(self.rt.now())
    }

    /// Whether an operation has exceeded `timeout`. The caller checks this once per `CHECK_INTERVAL`.
    pub fn has_stalled(&self, timeout: Duration) -> bool {
        let (state, now) = (&self.watch.0, self.rt.now());
        let frozen = frozen_time(now.saturating_sub(state.checked.replace(now)));
        for operation in state.operations.borrow_mut().all.iter_mut().flatten() {
            operation.since = now.min(operation.since + frozen);
        }
        self.oldest() >= timeout
    }

    /// Finds out whether the disk still answers, and reaches to `pos`. A file that was cut short would grow again with
    /// the next write, and a disk that nobody uses would hang unnoticed.
    pub async fn probe(&self, pos: u64) {
        if let Err(e) = self.uncounted().read(pos, BLOCK_SIZE).await
            && e.kind() == io::ErrorKind::UnexpectedEof
        {
            self.watch.read_failed(&e, pos, BLOCK_SIZE, self.rt.now());
        }
    }

    /// A view of the disk whose reads are timed, but count neither as load nor as errors.
    pub fn uncounted(&self) -> impl Disk + use<D, R> {
        Uncounted(self.clone())
    }

    /// Runs an operation on the disk; `Err` at once if it is taken out of service.
    async fn run<T: 'static>(&self, operation: impl Future<Output = io::Result<T>> + 'static) -> io::Result<T> {
        self.alive()?;
        let slot = self.watch.begin(self.rt.recently(), None);
        let (watch, rt) = (self.watch.clone(), self.rt.clone());
        Outstanding { operation: Some(Box::pin(operation)), slot, watch, rt }.await
    }

    fn alive(&self) -> io::Result<()> {
        match self.watch.failed() {
            Some(why) => Err(given_up(&why)),
            None => Ok(()),
        }
    }

    /// `len`: bytes that were written.
    fn written<T>(&self, result: io::Result<T>, len: usize) -> io::Result<T> {
        match &result {
            Ok(_) => self.watch.count(|t| t.write(len as u64)),
            // Nothing is wrong with the disk: it is what lies below that is full.
            Err(e) if is_no_space(e) => return result,
            Err(_) => {}
        }
        self.or_fail(result, "writing to")
    }

    fn or_fail<T>(&self, result: io::Result<T>, what: &str) -> io::Result<T> {
        if let Err(e) = &result {
            self.watch.fail(&format!("{what} it failed: {e}"));
        }
        result
    }
}

struct Uncounted<D: Disk, R: Runtime>(Watched<D, R>);

impl<D: Disk, R: Runtime> Disk for Uncounted<D, R> {
    type WriteBuf = D::WriteBuf;
    type ReadBuf = D::ReadBuf;

    fn alloc(&self, len: usize) -> D::WriteBuf {
        self.0.alloc(len)
    }

    async fn write(&self, pos: u64, buf: D::WriteBuf) -> io::Result<()> {
        self.0.write(pos, buf).await
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<D::ReadBuf> {
        let disk = self.0.disk.clone();
        self.0.run(async move { disk.read(pos, len).await }).await
    }

    async fn sync(&self) -> io::Result<()> {
        self.0.sync().await
    }
}

fn given_up(why: &str) -> io::Error {
    io::Error::other(format!("the disk is out of service: {why}"))
}

/// An operation on its way. If the disk is taken out of service meanwhile, it goes on by itself.
struct Outstanding<F: Future + Unpin + 'static, R: Runtime> {
    operation: Option<F>,
    slot: usize,
    watch: Watch,
    rt: R,
}

/// Nothing in it is pinned in place.
impl<F: Future + Unpin + 'static, R: Runtime> Unpin for Outstanding<F, R> {}

impl<T, F: Future<Output = io::Result<T>> + Unpin + 'static, R: Runtime> Future for Outstanding<F, R> {
    type Output = io::Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        let this = &mut *self;
        let Some(operation) = &mut this.operation else { return Poll::Ready(Err(given_up("polled again"))) };
        if let Poll::Ready(result) = Pin::new(operation).poll(cx) {
            this.operation = None;
            this.watch.end(this.slot);
            return Poll::Ready(result);
        }
        if let Some(why) = this.watch.failed() {
            this.leave();
            return Poll::Ready(Err(given_up(&why)));
        }
        this.watch.wake_later(this.slot, cx);
        Poll::Pending
    }
}

impl<F: Future + Unpin + 'static, R: Runtime> Outstanding<F, R> {
    /// Lets the operation run to its end with nobody waiting for it.
    fn leave(&mut self) {
        let Some(operation) = self.operation.take() else { return };
        let (watch, slot) = (self.watch.clone(), self.slot);
        self.rt.spawn(async move {
            let _ = operation.await;
            watch.end(slot);
        });
    }
}

impl<D: Disk, R: Runtime> Disk for Watched<D, R> {
    type WriteBuf = D::WriteBuf;
    type ReadBuf = D::ReadBuf;

    fn alloc(&self, len: usize) -> D::WriteBuf {
        self.disk.alloc(len)
    }

    fn is_thin(&self) -> bool {
        self.disk.is_thin()
    }

    fn zeros_ahead(&self) -> usize {
        self.disk.zeros_ahead()
    }

    fn needs_allocation(&self) -> bool {
        self.disk.needs_allocation()
    }

    async fn write(&self, pos: u64, buf: D::WriteBuf) -> io::Result<()> {
        let (disk, len) = (self.disk.clone(), buf.len());
        let written = self.run(async move { disk.write(pos, buf).await }).await;
        self.written(written, len)
    }

    async fn allocate(&self, pos: u64, len: usize) -> io::Result<()> {
        let disk = self.disk.clone();
        let allocated = self.run(async move { disk.allocate(pos, len).await }).await;
        self.written(allocated, 0)
    }

    async fn allocated(&self, range: Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let disk = self.disk.clone();
        self.run(async move { disk.allocated(range).await }).await
    }

    async fn write_gathered(&self, pos: u64, pieces: Rc<Vec<Bytes>>, durable: bool) -> io::Result<()> {
        let (disk, len) = (self.disk.clone(), pieces.iter().map(|piece| piece.len()).sum());
        let written = self.run(async move { disk.write_gathered(pos, pieces, durable).await }).await;
        self.written(written, len)
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<D::ReadBuf> {
        let disk = self.disk.clone();
        let read = self.run(async move { disk.read(pos, len).await }).await;
        self.watch.count_read(&read, pos, len, &self.rt);
        read
    }

    fn start_read<F: FnOnce(io::Result<Bytes>) + 'static>(&self, pos: u64, len: usize, done: F) -> Result<(), F> {
        if let Err(e) = self.alive() {
            done(Err(e));
            return Ok(());
        }
        let slot = self.watch.begin(self.rt.recently(), Some(Callback::new(done)));
        let (watch, rt) = (self.watch.clone(), self.rt.clone());
        let finish = move |read| {
            // Without a callback, the disk was taken out of service, and the read has failed already.
            if let Some(callback) = watch.end(slot) {
                watch.count_read(&read, pos, len, &rt);
                callback.call(read);
            }
        };
        if let Err(finish) = self.disk.start_read(pos, len, finish) {
            let disk = self.disk.clone();
            self.rt.spawn(async move { finish(disk.read(pos, len).await.map(Into::into)) });
        }
        Ok(())
    }

    fn can_discard(&self) -> bool {
        self.disk.can_discard()
    }

    async fn discard(&self, pos: u64, len: usize) -> io::Result<()> {
        let disk = self.disk.clone();
        self.watch.0.is_discarding.set(true);
        let discarded = self.run(async move { disk.discard(pos, len).await }).await;
        self.watch.0.is_discarding.set(false);
        discarded
    }

    fn has_failed(&self) -> bool {
        self.watch.failed().is_some()
    }

    async fn sync(&self) -> io::Result<()> {
        let disk = self.disk.clone();
        let synced = self.run(async move { disk.sync().await }).await;
        self.or_fail(synced, "syncing")
    }
}
