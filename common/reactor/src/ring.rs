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
pub(crate) const ENTRIES: u32 = 256;
/// A disk often completes its whole queue at once. The first reads reach the guest, which refills the queue, while the
/// others are still being verified and copied.
pub(crate) const CALLBACKS_PER_ROUND: usize = 8;
/// Workers of the kernel for disks: enough that several hung ones leave some to the others. They start on demand.
const MAX_WORKERS: u32 = 1024;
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
    /// The eventfd of [`Ring::try_count`], kept open until the kernel has answered.
    counting: Cell<Option<Arc<OwnedFd>>>,
    /// The kernel's answer.
    count_result: Cell<Option<i32>>,
    /// An operation has ended since the driver last asked.
    has_completed: Cell<bool>,
    /// Something was asked for, or has completed while the driver slept.
    pub(crate) work: Signal,
    #[cfg(test)]
    pub(crate) system_calls: Cell<u64>,
}

/// Starts the operations on one disk, here or elsewhere.
pub(crate) trait Scheduler {
    /// Returns whether this is the operation's result. If not, the scheduler starts it again.
    fn completed(&self, key: usize, result: i32) -> bool;
}

pub(crate) struct DiskOperation {
    /// It keeps the file open.
    pub scheduler: Rc<dyn Scheduler>,
    pub key: usize,
    pub is_read: bool,
}

enum Kind {
    Disk(DiskOperation),
    /// It ends when something happens, if ever: so it is taken back when nobody waits for it any more.
    Event {
        _file: Rc<OwnedFd>,
    },
}

struct Operation {
    kind: Kind,
    memory: Memory,
    state: State,
}

/// What the kernel uses until an operation has completed.
#[derive(Default)]
pub(crate) enum Memory {
    #[default]
    None,
    /// It is read into.
    Target(Buffer),
    /// The pieces are written, and the vectors point to them.
    Source { _pieces: Rc<Vec<Bytes>>, vectors: Vec<libc::iovec> },
}

/// The kernel's result, and the operation's memory.
pub(crate) type Outcome = io::Result<(u32, Memory)>;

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
        // Linux knows this since 5.15.
        _ = uring.submitter().register_iowq_max_workers(&mut [MAX_WORKERS, 0]);
        let mut probe = Probe::new();
        uring.submitter().register_probe(&mut probe)?;
        Ok(Ring {
            gathers_registered: probe.is_supported(opcode::WritevFixed::CODE),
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

    pub(crate) fn is_registered(&self, memory: &[u8]) -> bool {
        self.has_arena.get() && is_in_arena(memory)
    }

    pub(crate) fn gathers_registered(&self) -> bool {
        self.gathers_registered
    }

    /// Holds an operation's memory until it has completed, and returns its number. Without a callback, the caller
    /// has to [wait for it](Self::wait_for).
    #[inline]
    pub(crate) fn add_disk_operation(
        &self,
        operation: DiskOperation,
        memory: Memory,
        callback: Option<Callback<Outcome, 6>>,
    ) -> usize {
        self.reads.set(self.reads.get() + usize::from(operation.is_read));
        let state = callback.map_or(State::Waiting(None), State::Callback);
        self.operations.borrow_mut().insert(Operation { kind: Kind::Disk(operation), memory, state })
    }

    pub(crate) fn wait_for(self: &Rc<Self>, number: usize) -> impl Future<Output = Outcome> + use<> {
        Started { ring: self.clone(), number }
    }

    /// Waits until a socket can be read (`writable`: written) without waiting, or has ended.
    pub async fn ready(self: &Rc<Self>, socket: &Rc<OwnedFd>, writable: bool) -> io::Result<()> {
        let events = if writable { libc::POLLOUT } else { libc::POLLIN };
        let entry = opcode::PollAdd::new(types::Fd(socket.as_raw_fd()), events as u32).build();
        self.start_event(entry, socket, Memory::None).await.map(|_| ())
    }

    /// Waits for an eventfd's counter and takes it back to zero.
    pub async fn counted(self: &Rc<Self>, event: &Rc<OwnedFd>) -> io::Result<()> {
        let mut counter = Buffer::new(COUNTER_LEN);
        let entry = opcode::Read::new(types::Fd(event.as_raw_fd()), counter.as_mut_ptr(), COUNTER_LEN as u32).build();
        match self.start_event(entry, event, Memory::Target(counter)).await?.0 as usize {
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

    fn start_event(self: &Rc<Self>, entry: squeue::Entry, file: &Rc<OwnedFd>, memory: Memory) -> Started {
        let operation = Operation { kind: Kind::Event { _file: file.clone() }, memory, state: State::Waiting(None) };
        let number = self.operations.borrow_mut().insert(operation);
        self.start(number, entry);
        Started { ring: self.clone(), number }
    }

    /// The entry may point only to memory and files that the operation holds.
    #[inline]
    pub(crate) fn start(&self, number: usize, entry: squeue::Entry) {
        self.queue(entry.user_data(number as u64));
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
                number => self.complete(number as usize, done.result()),
            }
        }
    }

    /// The kernel or a thread has returned an operation's result.
    pub(crate) fn complete(&self, number: usize, result: i32) {
        self.has_completed.set(true);
        self.end(number, result).into_iter().for_each(Waker::wake);
    }

    /// An operation has completed: whom to wake.
    fn end(&self, number: usize, result: i32) -> Option<Waker> {
        let operations = &mut *self.operations.borrow_mut();
        let operation = &mut operations[number];
        if let Kind::Disk(DiskOperation { scheduler, key, is_read }) = &operation.kind {
            if !scheduler.completed(*key, result) {
                return None;
            }
            self.reads.set(self.reads.get() - usize::from(*is_read));
        }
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

/// Memory and files that the kernel may still use are never freed.
impl Drop for Ring {
    fn drop(&mut self) {
        let mut operations = self.operations.take();
        operations.retain(|_, operation| {
            let holds_nothing = matches!((&operation.kind, &operation.memory), (Kind::Event { .. }, Memory::None));
            !holds_nothing && !matches!(operation.state, State::Done(_))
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
        if matches!(operation.kind, Kind::Event { .. }) {
            self.ring.queue(opcode::AsyncCancel::new(self.number as u64).build().user_data(NOBODY));
        }
    }
}

#[cfg(test)]
#[path = "ring_tests.rs"]
mod tests;
