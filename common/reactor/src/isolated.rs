//! Threads for work that may wait for a disk for ever.
//!
//! Such a thread cannot be killed. If it shared the process's descriptor table, as the workers of an io_uring do, a
//! dead daemon would keep its sockets and locks, and its successor could not start. So each has a table of its own.
//!
//! Leaving a table closes copies of some of its descriptors, and closing a FUSE file waits for its server. So one
//! thread leaves the shared table before any disk is open, and starts all others.

use nix::errno::Errno;
use nix::sys::signal::SigSet;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, mpsc};
use std::time::Duration;

/// Before a thread or a descriptor is requested again.
const RETRY: Duration = Duration::from_millis(10);
const STACK: usize = 1 << 20;

/// Its argument says whether the thread has its own table.
type Work = Box<dyn FnOnce(bool) + Send>;

static STARTER: LazyLock<mpsc::Sender<Work>> = LazyLock::new(|| {
    let ((sender, queue), (ready, is_ready)) = (mpsc::channel::<Work>(), mpsc::channel::<()>());
    start_thread("disk-threads", move || {
        // Signal handlers write to descriptors of the shared table.
        let is_isolated = SigSet::all().thread_block().is_ok() && copy_of(libc::STDERR_FILENO).is_ok() && unshare();
        drop(ready);
        for work in queue.iter() {
            start_thread("disk-io", move || {
                while is_isolated && !unshare() {
                    std::thread::sleep(RETRY);
                }
                work(is_isolated);
            });
        }
    });
    _ = is_ready.recv();
    sender
});

/// To be called before any disk is opened.
pub fn prepare_isolation() {
    LazyLock::force(&STARTER);
}

/// Runs `work` in an isolated thread. No descriptor may pass into or out of it, and it must not wake a task.
pub fn isolated<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> mpsc::Receiver<T> {
    let (sender, result) = mpsc::sync_channel(1);
    start(move |_| drop(sender.send(work())));
    result
}

/// The same for work that needs descriptors of the shared table. These must be open when it begins; it gets the numbers
/// that they have in its thread. Where a system call filter forbids the isolation, they are the same.
pub(crate) fn isolated_with<const N: usize>(shared: [RawFd; N], work: impl FnOnce([RawFd; N]) + Send + 'static) {
    start(move |is_isolated| {
        let copies = is_isolated.then(|| shared.map(|number| retry(|| copy_of(number))));
        work(copies.as_ref().map_or(shared, |copies| copies.each_ref().map(AsRawFd::as_raw_fd)));
    });
}

fn start(work: impl FnOnce(bool) + Send + 'static) {
    STARTER.send(Box::new(work)).expect("that thread never ends");
}

/// Waits while the process is at its limit of threads.
fn start_thread(name: &str, work: impl FnOnce() + Send + 'static) {
    let work = Arc::new(Mutex::new(Some(work)));
    retry(|| {
        let work = work.clone();
        let run = move || {
            let work = work.lock().unwrap_or_else(PoisonError::into_inner).take();
            work.into_iter().for_each(|work| work());
        };
        std::thread::Builder::new().name(name.into()).stack_size(STACK).spawn(run)
    });
}

fn retry<T, E>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(_) => std::thread::sleep(RETRY),
        }
    }
}

/// Gives this thread a descriptor table with only the standard streams.
fn unshare() -> bool {
    // SAFETY: this thread owns no descriptor, and uses none of its former table afterwards.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_UNSHARE) == 0 }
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
