//! Threads that run the requests of one disk that may block.

use super::request::Request;
use crate::isolated::isolated_with;
use crate::ring::Ring;
use crate::turn::spawn;
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::cell::Cell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, RawFd};
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

/// A thread ends after this time without a request, unless it is the last one.
const IDLE: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(10);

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
    pub fn take(&mut self, file: &File) -> Thread {
        if let Some((thread, _)) = self.idle.pop_back() {
            return thread;
        }
        let ((sender, requests), results) = (mpsc::sync_channel(1), self.results);
        isolated_with([file.as_raw_fd(), results.event.as_raw_fd()], move |numbers| serve(&requests, numbers, results));
        Thread(sender)
    }

    pub fn give_back(&mut self, thread: Thread, now: Duration) {
        while self.idle.front().is_some_and(|(_, since)| *since + IDLE < now) {
            self.idle.pop_front();
        }
        self.idle.push_back((thread, now));
    }
}

impl Thread {
    pub fn start(&self, number: usize, request: Request) {
        self.0.try_send((number, request)).expect("the thread is idle");
    }
}

fn serve(requests: &mpsc::Receiver<(usize, Request)>, numbers: [RawFd; 2], results: &Results) {
    // SAFETY: copies stay open until this function returns. Of the shared descriptors, the eventfd is never closed, and
    // the disk not while it has a request.
    let [file, event] = numbers.map(|number| ManuallyDrop::new(unsafe { File::from_raw_fd(number) }));
    while let Ok((number, request)) = requests.recv() {
        if results.push(number, request.run(&file)) {
            _ = (&*event).write(&1u64.to_ne_bytes());
        }
    }
}
