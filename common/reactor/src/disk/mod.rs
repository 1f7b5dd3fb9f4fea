//! The requests of one executor to one disk.
//!
//! A disk that hangs must not stop the executor, or take anything from another disk. So requests that may block run
//! in threads of this queue, and its outstanding requests and threads are bounded. Further requests wait here, in
//! order.

mod device;
mod request;
mod routes;
#[cfg(test)]
mod tests;
mod threads;

use crate::clock;
use crate::ring::{DiskOperation, Memory, Outcome, Ring, Scheduler};
use device::Backing;
use levee_buffer::{Buffer, Bytes, Callback};
use request::{Data, Request, Transfer};
use routes::{Class, Route, Routes, Time};
use slab::Slab;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::mpsc;
use std::time::Duration;
use threads::{Thread, Threads};

/// An open disk, on its way to an executor.
pub struct DiskFile {
    /// `None` only while it is dropped.
    file: Option<File>,
    backing: Option<Backing>,
}

impl DiskFile {
    /// This may block.
    pub fn new(file: File) -> io::Result<DiskFile> {
        Ok(DiskFile { backing: Some(Backing::of(&file)?), file: Some(file) })
    }

    fn file(&self) -> &File {
        self.file.as_ref().expect("it is open until it is dropped")
    }
}

/// Closing may wait for the disk, too.
impl Drop for DiskFile {
    fn drop(&mut self) {
        let file = self.file.take();
        // Without a thread, it is closed here.
        _ = std::thread::Builder::new().name("disk".into()).spawn(move || drop(file));
    }
}

/// Runs the requests to a disk. The file stays open until the last one has completed.
pub struct DiskQueue {
    ring: Rc<Ring>,
    file: DiskFile,
    state: RefCell<State>,
    /// Lists that earlier writes have used.
    spare_vectors: RefCell<Vec<Vec<libc::iovec>>>,
}

struct State {
    routes: Routes,
    threads: Threads,
    requests: Slab<Pending>,
    /// Keys of the requests that have not been started.
    waiting: VecDeque<usize>,
}

struct Pending {
    /// Of the ring's operation.
    number: usize,
    class: Class,
    len: usize,
    /// The timer tick in which a write was started; zero for other requests.
    tick: Duration,
    is_nowait: bool,
    /// `None`: a thread has it.
    request: Option<Request>,
    thread: Option<Thread>,
}

impl DiskQueue {
    pub fn new(mut file: DiskFile) -> io::Result<Rc<DiskQueue>> {
        let ring = Ring::of_executor()?;
        let routes = Routes::new(file.backing.take().expect("a file has one queue"));
        let state = State { routes, threads: Threads::new(&ring)?, requests: Slab::new(), waiting: VecDeque::new() };
        Ok(Rc::new(DiskQueue { ring, file, state: RefCell::new(state), spare_vectors: RefCell::default() }))
    }

    /// Reads into the whole buffer.
    pub async fn read(self: &Rc<Self>, pos: u64, buffer: Buffer) -> io::Result<Buffer> {
        whole_read(self.ring.wait_for(self.add_read(pos, buffer, None)).await, pos)
    }

    /// The same without a task: the ring's driver calls `done`.
    pub fn start_read(self: &Rc<Self>, pos: u64, buffer: Buffer, done: impl FnOnce(io::Result<Buffer>) + 'static) {
        self.add_read(pos, buffer, Some(Callback::new(move |outcome| done(whole_read(outcome, pos)))));
    }

    fn add_read(self: &Rc<Self>, pos: u64, mut buffer: Buffer, callback: Option<Callback<Outcome, 6>>) -> usize {
        let (len, is_registered) = (buffer.len(), self.ring.is_registered(&buffer));
        let transfer = Transfer { pos, len, data: Data::Into(buffer.as_mut_ptr()), is_registered };
        self.add(Class::Read, len, Request::Transfer(transfer), Memory::Target(buffer), callback)
    }

    /// Writes up to 1,024 pieces, one after the other; `durable`: they are when this returns.
    pub async fn write(self: &Rc<Self>, pos: u64, pieces: Rc<Vec<Bytes>>, durable: bool) -> io::Result<()> {
        let len = pieces.iter().map(|piece| piece.len()).sum::<usize>();
        let is_registered = (pieces.len() == 1 || self.ring.gathers_registered())
            && pieces.iter().all(|piece| self.ring.is_registered(piece));
        let mut vectors = self.spare_vectors.borrow_mut().pop().unwrap_or_default();
        let vector = |piece: &Bytes| libc::iovec { iov_base: piece.as_ptr().cast_mut().cast(), iov_len: piece.len() };
        vectors.clear();
        vectors.extend(pieces.iter().map(vector));
        let data = Data::From { vectors: vectors.as_ptr(), count: vectors.len() as u32, durable };
        let request = Request::Transfer(Transfer { pos, len, data, is_registered });
        let number = self.add(Class::Write, len, request, Memory::Source { _pieces: pieces, vectors }, None);
        let (done, memory) = self.ring.wait_for(number).await?;
        if let Memory::Source { vectors, .. } = memory {
            self.spare_vectors.borrow_mut().push(vectors);
        }
        match done as usize == len {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::WriteZero, format!("wrote {done} of {len} bytes at {pos}"))),
        }
    }

    /// Makes what was written durable.
    pub async fn sync(self: &Rc<Self>) -> io::Result<()> {
        self.call(|file, _| file.sync_data(), 0..0).await
    }

    /// Runs a blocking function in a thread of this queue. It must use no other descriptor than that of its argument.
    pub async fn call<T: Send + 'static>(
        self: &Rc<Self>,
        function: fn(&File, Range<u64>) -> io::Result<T>,
        range: Range<u64>,
    ) -> io::Result<T> {
        let (sender, result) = mpsc::sync_channel(1);
        let request = Request::Call(Box::new(move |file| drop(sender.send(function(file, range)))));
        self.ring.wait_for(self.add(Class::Blocking, 0, request, Memory::None, None)).await?;
        result.try_recv().map_err(io::Error::other)?
    }

    fn add(
        self: &Rc<Self>,
        class: Class,
        len: usize,
        request: Request,
        memory: Memory,
        callback: Option<Callback<Outcome, 6>>,
    ) -> usize {
        let state = &mut *self.state.borrow_mut();
        let key = state.requests.vacant_key();
        let operation = DiskOperation { scheduler: self.clone(), key, is_read: class == Class::Read };
        let number = self.ring.add_disk_operation(operation, memory, callback);
        let (tick, is_nowait, thread) = Default::default();
        state.requests.insert(Pending { number, class, len, tick, is_nowait, request: Some(request), thread });
        state.waiting.push_back(key);
        self.start_waiting(state);
        number
    }

    fn start_waiting(&self, state: &mut State) {
        while let Some(&key) = state.waiting.front() {
            let pending = &mut state.requests[key];
            if pending.class == Class::Write {
                pending.tick = clock::tick();
            }
            let now = Time { exact: clock::recently(), tick: pending.tick };
            let Some(route) = state.routes.begin(pending.class, pending.len, now) else { return };
            if let (Route::Ring, Some(Request::Transfer(transfer))) = (route, &pending.request) {
                pending.is_nowait = state.routes.supports_nowait();
                self.ring.start(pending.number, transfer.entry(self.file.file(), pending.is_nowait));
            } else {
                let thread = pending.thread.insert(state.threads.take(self.file.file()));
                thread.start(pending.number, pending.request.take().expect("it has not been started"));
            }
            state.waiting.pop_front();
        }
    }
}

impl Scheduler for DiskQueue {
    fn completed(&self, key: usize, result: i32) -> bool {
        let (state, now) = (&mut *self.state.borrow_mut(), clock::last_polled());
        let pending = &mut state.requests[key];
        let route = if pending.request.is_some() { Route::Ring } else { Route::Thread };
        state.routes.end(route, pending.len);
        // A thread repeats a transfer that ends early, and finds out whether that was the end of the disk.
        let is_short = route == Route::Ring && (0..pending.len as i32).contains(&result);
        let would_block = std::mem::take(&mut pending.is_nowait) && [libc::EAGAIN, libc::EOPNOTSUPP].contains(&-result);
        let is_refused = is_short || would_block;
        if is_refused {
            match -result {
                libc::EOPNOTSUPP => state.routes.give_up_nowait(),
                _ => pending.class = Class::Blocking,
            }
            state.waiting.push_front(key);
        } else {
            // A call may have been served from the file system's cache.
            if pending.len > 0 {
                state.routes.responded(now);
            }
            if !pending.tick.is_zero() {
                state.routes.wrote(pending.tick, now);
            }
            if let Some(thread) = state.requests.remove(key).thread {
                state.threads.give_back(thread, now);
            }
        }
        self.start_waiting(state);
        !is_refused
    }
}

fn whole_read(outcome: Outcome, pos: u64) -> io::Result<Buffer> {
    let (done, Memory::Target(buffer)) = outcome? else { unreachable!("a read has a target") };
    match buffer.len() {
        len if len == done as usize => Ok(buffer),
        len => Err(io::Error::new(io::ErrorKind::UnexpectedEof, format!("read {done} of {len} bytes at {pos}"))),
    }
}
