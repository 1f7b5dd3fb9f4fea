//! What the kernel does for the tasks of an executor, over an `io_uring` of ours.
//!
//! A buffer belongs to the kernel from the submission to the completion, whether anybody still waits or not: until then
//! the ring holds it, and the open file.

use crate::clock;
use crate::signal::Signal;
use io_uring::{IoUring, Probe, opcode, squeue, types};
use levee_buffer::{Buffer, Bytes, Callback, arena, is_in_arena};
use nix::errno::Errno;
use nix::sys::eventfd::EventFd;
use slab::Slab;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Operations that are submitted at once; more cost more system calls.
const ENTRIES: u32 = 256;
/// A disk often completes its whole queue at once. The first reads reach the guest, which refills the queue, while the
/// others are still being verified and copied.
const CALLBACKS_PER_ROUND: usize = 8;
/// Length of an eventfd's counter.
const COUNTER_LEN: usize = 8;
/// Of what nobody waits for.
const NOBODY: u64 = u64::MAX;
/// Of the write of [`Ring::try_count`].
const COUNTING: u64 = u64::MAX - 1;

/// The `io_uring` of an executor.
pub struct Ring {
    uring: RefCell<IoUring>,
    operations: RefCell<Slab<Operation>>,
    /// Not handed over yet.
    queued: RefCell<VecDeque<squeue::Entry>>,
    /// Reads that have completed, and whose callbacks the driver has yet to run.
    finished: RefCell<VecDeque<(usize, i32)>>,
    /// Operations on disks that read and have not completed.
    reads: Cell<usize>,
    /// The arena is registered, as buffer 0.
    has_arena: Cell<bool>,
    /// The kernel can gather a write from registered memory, as Linux can since 6.15.
    gathers_registered: bool,
    /// Lists that earlier writes have used.
    spare_vectors: RefCell<Vec<Vec<libc::iovec>>>,
    /// The eventfd of [`Ring::try_count`], kept open until the kernel has answered.
    counting: Cell<Option<Arc<OwnedFd>>>,
    /// The kernel's answer.
    count_result: Cell<Option<i32>>,
    /// An operation has ended since the driver last asked.
    has_completed: Cell<bool>,
    /// Something was asked for, or has completed while the driver slept.
    pub(crate) work: Signal,
    #[cfg(test)]
    system_calls: Cell<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    DiskRead,
    DiskWrite,
    /// It ends when something happens, if ever: so it is taken back when nobody waits for it any more.
    Event,
}

struct Operation {
    kind: Kind,
    /// Kept open until the kernel is done with it.
    _file: Rc<OwnedFd>,
    memory: Memory,
    state: State,
}

/// What the kernel uses until an operation has completed.
#[derive(Default)]
enum Memory {
    #[default]
    None,
    /// It is read into.
    Target(Buffer),
    /// The pieces are written, and the vectors point to them.
    Source { _pieces: Rc<Vec<Bytes>>, vectors: Vec<libc::iovec> },
}

/// The kernel's result, and the operation's memory.
type Outcome = io::Result<(u32, Memory)>;

enum State {
    Waiting(Option<Waker>),
    /// A read that no task waits for.
    Callback(Callback<Outcome, 6>),
    /// Nobody waits for it any more.
    Left,
    Done(i32),
}

impl Ring {
    /// `event` is signalled when something has completed, while the ring's driver [sleeps](Self::sleep).
    pub(crate) fn new(event: &EventFd) -> io::Result<Ring> {
        let mut uring = IoUring::builder().dontfork().build(ENTRIES)?;
        if !uring.params().is_feature_ext_arg() {
            return Err(io::Error::other("the kernel's io_uring is too old: Linux 5.11 is needed"));
        }
        uring.submitter().register_eventfd(event.as_raw_fd())?;
        uring.completion().disable_eventfd();
        let mut probe = Probe::new();
        uring.submitter().register_probe(&mut probe)?;
        Ok(Ring {
            gathers_registered: probe.is_supported(opcode::WritevFixed::CODE),
            spare_vectors: RefCell::default(),
            uring: RefCell::new(uring),
            operations: RefCell::default(),
            queued: RefCell::default(),
            finished: RefCell::default(),
            reads: Cell::default(),
            has_arena: Cell::default(),
            counting: Cell::default(),
            count_result: Cell::default(),
            has_completed: Cell::default(),
            work: Signal::default(),
            #[cfg(test)]
            system_calls: Cell::default(),
        })
    }

    /// Registers the [`arena`], which saves pinning pages for each read and write. It counts as locked memory,
    /// once per ring. If this fails, everything works as before.
    pub fn register_buffers(&self) -> io::Result<()> {
        let (start, iov_len) = arena();
        let arena = libc::iovec { iov_base: std::ptr::with_exposed_provenance_mut(start), iov_len };
        // SAFETY: the arena is never freed.
        unsafe { self.uring.borrow().submitter().register_buffers(&[arena]) }?;
        self.has_arena.set(true);
        Ok(())
    }

    fn is_registered(&self, memory: &[u8]) -> bool {
        self.has_arena.get() && is_in_arena(memory)
    }

    /// Reads into the whole buffer.
    pub async fn read(self: &Rc<Self>, file: &Rc<OwnedFd>, pos: u64, mut buffer: Buffer) -> io::Result<Buffer> {
        let entry = self.read_entry(file, pos, &mut buffer);
        whole_read(self.start(entry, file, Memory::Target(buffer), Kind::DiskRead).await, pos)
    }

    /// The same without a task: the ring's driver calls `done`.
    pub fn start_read(
        &self,
        file: &Rc<OwnedFd>,
        pos: u64,
        mut buffer: Buffer,
        done: impl FnOnce(io::Result<Buffer>) + 'static,
    ) {
        let entry = self.read_entry(file, pos, &mut buffer);
        let state = State::Callback(Callback::new(move |outcome| done(whole_read(outcome, pos))));
        self.add(entry, Operation { kind: Kind::DiskRead, _file: file.clone(), memory: Memory::Target(buffer), state });
    }

    fn read_entry(&self, file: &OwnedFd, pos: u64, buffer: &mut [u8]) -> squeue::Entry {
        let (fd, len) = (types::Fd(file.as_raw_fd()), buffer.len());
        match self.is_registered(buffer) {
            true => opcode::ReadFixed::new(fd, buffer.as_mut_ptr(), len as u32, 0).offset(pos).build(),
            false => opcode::Read::new(fd, buffer.as_mut_ptr(), len as u32).offset(pos).build(),
        }
    }

    /// Writes all pieces, one after the other; `durable`: they are when this returns. There may be up to 1,024.
    pub async fn write(
        self: &Rc<Self>,
        file: &Rc<OwnedFd>,
        pos: u64,
        pieces: Rc<Vec<Bytes>>,
        durable: bool,
    ) -> io::Result<()> {
        let (fd, len) = (types::Fd(file.as_raw_fd()), pieces.iter().map(|piece| piece.len()).sum::<usize>());
        let flags = if durable { libc::RWF_DSYNC } else { 0 };
        let is_registered = pieces.iter().all(|piece| self.is_registered(piece));
        let mut vectors = self.spare_vectors.borrow_mut().pop().unwrap_or_default();
        let vector = |piece: &Bytes| libc::iovec { iov_base: piece.as_ptr().cast_mut().cast(), iov_len: piece.len() };
        vectors.clear();
        vectors.extend(pieces.iter().map(vector));
        let (first, count) = (vectors.as_ptr(), vectors.len() as u32);
        let entry = match &pieces[..] {
            [one] if is_registered => {
                opcode::WriteFixed::new(fd, one.as_ptr(), len as u32, 0).offset(pos).rw_flags(flags).build()
            }
            _ if is_registered && self.gathers_registered => {
                opcode::WritevFixed::new(fd, first, count, 0).offset(pos).rw_flags(flags).build()
            }
            _ => opcode::Writev::new(fd, first, count).offset(pos).rw_flags(flags).build(),
        };
        let (done, memory) =
            self.start(entry, file, Memory::Source { _pieces: pieces, vectors }, Kind::DiskWrite).await?;
        if let Memory::Source { vectors, .. } = memory {
            self.spare_vectors.borrow_mut().push(vectors);
        }
        match done as usize == len {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::WriteZero, format!("wrote {done} of {len} bytes at {pos}"))),
        }
    }

    /// Makes what was written durable.
    pub async fn sync(self: &Rc<Self>, file: &Rc<OwnedFd>) -> io::Result<()> {
        let fd = types::Fd(file.as_raw_fd());
        let entry = opcode::Fsync::new(fd).flags(types::FsyncFlags::DATASYNC).build();
        self.start(entry, file, Memory::None, Kind::DiskWrite).await.map(|_| ())
    }

    /// Has the file system give a file room for `len` bytes.
    pub async fn allocate(self: &Rc<Self>, file: &Rc<OwnedFd>, pos: u64, len: usize) -> io::Result<()> {
        let entry = opcode::Fallocate::new(types::Fd(file.as_raw_fd()), len as u64).offset(pos).build();
        self.start(entry, file, Memory::None, Kind::DiskWrite).await.map(|_| ())
    }

    /// Waits until a socket can be read (`writable`: written) without waiting, or has ended.
    pub async fn ready(self: &Rc<Self>, socket: &Rc<OwnedFd>, writable: bool) -> io::Result<()> {
        let events = if writable { libc::POLLOUT } else { libc::POLLIN };
        let entry = opcode::PollAdd::new(types::Fd(socket.as_raw_fd()), events as u32).build();
        self.start(entry, socket, Memory::None, Kind::Event).await.map(|_| ())
    }

    /// Waits for an eventfd's counter and takes it back to zero.
    pub async fn counted(self: &Rc<Self>, event: &Rc<OwnedFd>) -> io::Result<()> {
        let mut counter = Buffer::new(COUNTER_LEN);
        let entry = opcode::Read::new(types::Fd(event.as_raw_fd()), counter.as_mut_ptr(), COUNTER_LEN as u32).build();
        match self.start(entry, event, Memory::Target(counter), Kind::Event).await?.0 as usize {
            COUNTER_LEN => Ok(()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Adds one to an eventfd's counter before it returns, with the system call that also hands over whatever else was
    /// asked for. Unlike `write`, it does not wait if the descriptor is a blocking one.
    ///
    /// # Errors
    ///
    /// `EAGAIN` if the counter is full or the descriptor is a blocking one; old kernels always refuse. `EBUSY` if the
    /// kernel has not answered yet, and may still count. `EINTR` if the descriptor was made to block during the call,
    /// and a signal ended the wait.
    pub fn try_count(&self, event: &Arc<OwnedFd>) -> Result<(), Errno> {
        static ONE: [u8; COUNTER_LEN] = 1u64.to_ne_bytes();
        if let Some(unanswered) = self.counting.replace(Some(event.clone())) {
            self.counting.set(Some(unanswered));
            return Err(Errno::EBUSY);
        }
        self.count_result.set(None);
        let write = opcode::Write::new(types::Fd(event.as_raw_fd()), ONE.as_ptr(), COUNTER_LEN as u32);
        // It comes first, because a disk's doorbell takes microseconds.
        self.queued.borrow_mut().push_front(write.rw_flags(libc::RWF_NOWAIT).build().user_data(COUNTING));
        if self.submit().is_err() {
            self.work.set();
        }
        self.end_completed();
        if self.has_completed.get() {
            // The tasks that were woken may run before the driver does.
            clock::polled_now();
        }
        match self.count_result.get() {
            Some(0..) => Ok(()),
            Some(error) => Err(Errno::from_raw(-error)),
            None => Err(Errno::EBUSY),
        }
    }

    fn start(self: &Rc<Self>, entry: squeue::Entry, file: &Rc<OwnedFd>, memory: Memory, kind: Kind) -> Started {
        let operation = Operation { kind, _file: file.clone(), memory, state: State::Waiting(None) };
        Started { ring: self.clone(), number: self.add(entry, operation) }
    }

    fn add(&self, entry: squeue::Entry, operation: Operation) -> usize {
        self.reads.set(self.reads.get() + usize::from(operation.kind == Kind::DiskRead));
        let number = self.operations.borrow_mut().insert(operation);
        self.queue(entry.user_data(number as u64));
        number
    }

    fn queue(&self, entry: squeue::Entry) {
        self.queued.borrow_mut().push_back(entry);
        self.work.set();
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.borrow().is_empty()
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.reads.get() > 0
    }

    /// Hands over what was asked for.
    pub(crate) fn submit(&self) -> io::Result<()> {
        let uring = &mut *self.uring.borrow_mut();
        while !self.fill(&mut uring.submission()) {
            uring.submit()?;
        }
        let room = uring.submission();
        let is_needed = !room.is_empty() || room.cq_overflow();
        drop(room);
        if !is_needed {
            return Ok(());
        }
        #[cfg(test)]
        self.system_calls.set(self.system_calls.get() + 1);
        uring.submit().map(|_| ())
    }

    /// Hands over what was asked for, and stops the thread until something completes, or for `time`.
    pub(crate) fn submit_and_wait(&self, time: Duration) -> io::Result<()> {
        let uring = &mut *self.uring.borrow_mut();
        while !self.fill(&mut uring.submission()) {
            uring.submit()?;
        }
        #[cfg(test)]
        self.system_calls.set(self.system_calls.get() + 1);
        let time = types::Timespec::from(time);
        let waited = uring.submitter().submit_with_args(1, &types::SubmitArgs::new().timespec(&time));
        match waited.map_err(|e| (Errno::from_raw(e.raw_os_error().unwrap_or(0)), e)) {
            Ok(_) | Err((Errno::ETIME | Errno::EINTR, _)) => Ok(()),
            Err((_, e)) => Err(e),
        }
    }

    /// Moves what was asked for to where the kernel takes it from; whether there was room for all.
    fn fill(&self, room: &mut squeue::SubmissionQueue) -> bool {
        let queued = &mut *self.queued.borrow_mut();
        while let Some(entry) = queued.front() {
            // SAFETY: memory and file are in `operations` or `counting`, or are static, until the operation has
            // completed. Buffers and vectors stay where they are when their owner is moved.
            if unsafe { room.push(entry) }.is_err() {
                return false;
            }
            queued.pop_front();
        }
        true
    }

    /// Ends what has completed; whether anything has since the last call.
    pub(crate) fn reap(&self) -> bool {
        self.end_completed();
        self.has_completed.take()
    }

    /// Only the driver runs callbacks: a caller of [`Ring::try_count`] may hold borrows that they need.
    pub(crate) fn run_callbacks(&self) {
        // A long backlog shrinks faster, so that a neighbour's read does not wait behind it for many turns.
        let count = CALLBACKS_PER_ROUND.max(self.finished.borrow().len() / 4);
        for _ in 0..count {
            let Some((number, result)) = self.finished.borrow_mut().pop_front() else { return };
            let Operation { state, memory, .. } = self.operations.borrow_mut().remove(number);
            let State::Callback(callback) = state else { unreachable!("only these are listed") };
            callback.call(outcome(result, memory));
        }
        if !self.finished.borrow().is_empty() {
            self.has_completed.set(true);
        }
    }

    fn end_completed(&self) {
        loop {
            let Some(done) = self.uring.borrow_mut().completion().next() else { return };
            match done.user_data() {
                NOBODY => {}
                COUNTING => {
                    self.counting.set(None);
                    self.count_result.set(Some(done.result()));
                }
                number => {
                    self.has_completed.set(true);
                    self.end(number as usize, done.result()).into_iter().for_each(Waker::wake);
                }
            }
        }
    }

    /// An operation has completed: whom to wake.
    fn end(&self, number: usize, result: i32) -> Option<Waker> {
        let operations = &mut *self.operations.borrow_mut();
        let operation = &mut operations[number];
        self.reads.set(self.reads.get() - usize::from(operation.kind == Kind::DiskRead));
        if matches!(operation.state, State::Callback(_)) {
            self.finished.borrow_mut().push_back((number, result));
            self.work.set();
            return None;
        }
        match std::mem::replace(&mut operation.state, State::Done(result)) {
            State::Waiting(waker) => waker,
            _ => {
                drop(operations.remove(number));
                None
            }
        }
    }

    pub(crate) fn has_completions(&self) -> bool {
        !self.uring.borrow_mut().completion().is_empty()
    }

    /// Waits in glommio's reactor. Meanwhile, a completion sets [`Ring::work`] too, which has to end `wait`.
    pub(crate) async fn sleep(&self, wait: impl Future<Output = ()>) {
        self.work.clear();
        self.uring.borrow_mut().completion().enable_eventfd();
        // What completed before was not told.
        if !self.has_completions() {
            wait.await;
        }
        self.uring.borrow_mut().completion().disable_eventfd();
    }
}

fn outcome(result: i32, memory: Memory) -> Outcome {
    u32::try_from(result).map(|n| (n, memory)).map_err(|_| io::Error::from_raw_os_error(-result))
}

fn whole_read(outcome: Outcome, pos: u64) -> io::Result<Buffer> {
    let (done, Memory::Target(buffer)) = outcome? else { unreachable!("a read has a target") };
    match buffer.len() {
        len if len == done as usize => Ok(buffer),
        len => Err(io::Error::new(io::ErrorKind::UnexpectedEof, format!("read {done} of {len} bytes at {pos}"))),
    }
}

/// Memory that the kernel may still use is never freed.
impl Drop for Ring {
    fn drop(&mut self) {
        let mut operations = self.operations.take();
        operations.retain(|_, operation| {
            !matches!((&operation.memory, &operation.state), (Memory::None, _) | (_, State::Done(_)))
        });
        std::mem::forget(operations);
    }
}

/// An operation under way: what the kernel answers, and its memory.
struct Started {
    ring: Rc<Ring>,
    number: usize,
}

impl Future for Started {
    type Output = Outcome;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut operations = self.ring.operations.borrow_mut();
        let operation = &mut operations[self.number];
        match &mut operation.state {
            State::Done(result) => Poll::Ready(outcome(*result, std::mem::take(&mut operation.memory))),
            state => {
                *state = State::Waiting(Some(cx.waker().clone()));
                Poll::Pending
            }
        }
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        let mut operations = self.ring.operations.borrow_mut();
        let operation = &mut operations[self.number];
        if matches!(operation.state, State::Done(_)) {
            return drop(operations.remove(self.number));
        }
        operation.state = State::Left;
        if operation.kind == Kind::Event {
            self.ring.queue(opcode::AsyncCancel::new(self.number as u64).build().user_data(NOBODY));
        }
    }
}

#[cfg(test)]
#[path = "ring_tests.rs"]
mod tests;
