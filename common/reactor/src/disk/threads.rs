//! Threads that run the requests of one disk that may block.
//!
//! A thread that waits for a hung disk cannot be killed. If it shared the process's descriptor table, as the workers
//! of an io_uring do, a killed daemon would keep its sockets and locks, and its successor could not start. So each
//! thread has a table of its own, with only the disk and an eventfd.

use super::request::Request;
use crate::ring::Ring;
use crate::turn::spawn;
use nix::errno::Errno;
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::signal::SigSet;
use std::cell::Cell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

/// A thread ends after this time without a request, unless it is the last one.
const IDLE: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(10);
const STACK: usize = 256 << 10;

thread_local! {
    static RESULTS: Cell<Option<&'static Results>> = const { Cell::new(None) };
}

/// Carries results to an executor. It is never freed, because a thread may outlive the executor.
struct Results {
    /// By the number of the ring's operation.
    done: Mutex<Vec<(usize, i32)>>,
    event: EventFd,
}

impl Results {
    fn of_executor(ring: &Rc<Ring>) -> io::Result<&'static Results> {
        if let Some(results) = RESULTS.get() {
            return Ok(results);
        }
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC)?;
        let (ring, readable) = (ring.clone(), Rc::new(event.as_fd().try_clone_to_owned()?));
        let results = &*Box::leak(Box::new(Results { done: Mutex::default(), event }));
        RESULTS.set(Some(results));
        spawn(async move {
            let mut done = Vec::new();
            loop {
                if ring.counted(&readable).await.is_err() {
                    glommio::timer::sleep(RETRY).await;
                }
                std::mem::swap(&mut done, &mut results.done());
                done.drain(..).for_each(|(number, result)| ring.complete(number, result));
            }
        });
        Ok(results)
    }

    fn done(&self) -> MutexGuard<'_, Vec<(usize, i32)>> {
        self.done.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the executor has to be woken.
    fn push(&self, number: usize, result: i32) -> bool {
        let mut done = self.done();
        done.push((number, result));
        done.len() == 1
    }
}

/// The thread ends when this is dropped.
pub(super) struct Thread(mpsc::SyncSender<(usize, Request)>);

/// The idle threads of one disk.
pub(super) struct Threads {
    results: &'static Results,
    /// With the time of its last completion, the most recent last.
    idle: VecDeque<(Thread, Duration)>,
}

impl Threads {
    pub fn new(ring: &Rc<Ring>) -> io::Result<Threads> {
        Ok(Threads { results: Results::of_executor(ring)?, idle: VecDeque::new() })
    }

    /// An idle thread, or a new one. `file` must stay open until the thread has completed a request.
    pub fn take(&mut self, file: &File) -> io::Result<Thread> {
        if let Some((thread, _)) = self.idle.pop_back() {
            return Ok(thread);
        }
        let ((sender, requests), results, file) = (mpsc::sync_channel(1), self.results, file.as_raw_fd());
        std::thread::Builder::new()
            .name("disk-io".into())
            .stack_size(STACK)
            .spawn(move || serve(&requests, file, results))?;
        Ok(Thread(sender))
    }

    pub fn give_back(&mut self, thread: Thread, now: Duration) {
        while self.idle.front().is_some_and(|(_, since)| *since + IDLE < now) {
            self.idle.pop_front();
        }
        self.idle.push_back((thread, now));
    }

    /// Completes an operation with an error, but not inside the caller.
    pub fn fail(&self, number: usize, error: &io::Error) {
        if self.results.push(number, -error.raw_os_error().unwrap_or(libc::EIO)) {
            // It fails only if the counter is full, which wakes the reader too.
            _ = self.results.event.write(1);
        }
    }
}

impl Thread {
    pub fn start(&self, number: usize, request: Request) {
        self.0.try_send((number, request)).expect("the thread is idle");
    }
}

fn serve(requests: &mpsc::Receiver<(usize, Request)>, file: RawFd, results: &Results) {
    let shared = [file, results.event.as_raw_fd()];
    let private = unshare_all_but(shared);
    let numbers = private.as_ref().map_or(shared, |private| private.each_ref().map(AsRawFd::as_raw_fd));
    // SAFETY: private descriptors stay open until this function returns. Of the shared ones, the eventfd is never
    // closed, and the disk not while it has a request.
    let [file, event] = numbers.map(|number| ManuallyDrop::new(unsafe { File::from_raw_fd(number) }));
    while let Ok((number, request)) = requests.recv() {
        if results.push(number, request.run(&file)) {
            _ = (&*event).write(&1u64.to_ne_bytes());
        }
    }
}

/// Gives this thread a descriptor table with the standard streams and copies of `keep`. `None`: a system call filter
/// forbids it, and the table stays shared.
fn unshare_all_but(keep: [RawFd; 2]) -> Option<[OwnedFd; 2]> {
    // Signal handlers write to descriptors of the shared table.
    SigSet::all().thread_block().ok()?;
    drop(copy_of(keep[1]).ok()?);
    // SAFETY: this thread owns no descriptor, and uses none of the shared table afterwards.
    let unshared = unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_UNSHARE) };
    Errno::result(unshared).ok()?;
    Some(keep.map(|number| {
        loop {
            match copy_of(number) {
                Ok(copy) => break copy,
                // It has just worked, so the kernel is short of memory.
                Err(_) => std::thread::sleep(RETRY),
            }
        }
    }))
}

/// Copies a descriptor of the process's main thread.
fn copy_of(number: RawFd) -> Result<OwnedFd, Errno> {
    // SAFETY: both calls read only their arguments, and return a new descriptor.
    unsafe {
        let own = |result: libc::c_long| Errno::result(result).map(|number| OwnedFd::from_raw_fd(number as RawFd));
        let process = own(libc::syscall(libc::SYS_pidfd_open, libc::getpid(), 0))?;
        own(libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), number, 0))
    }
}
