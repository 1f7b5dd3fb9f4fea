//! The thread that serves the one queue of a ublk device.
//!
//! Each tag has a descriptor and a buffer. They are the kernel's from the submission of a fetch to its completion, and
//! ours from then until the result is committed, which is also the next fetch.

use crate::buffers;
use crate::disk::Disk;
use crate::job::{Command, Kind, Outcome};
use crate::limits::SECTOR;
use anyhow::{Context, Result, ensure};
use bytes::BufMut;
use io_uring::opcode::{PollAdd, UringCmd16};
use io_uring::{IoUring, squeue::Entry, types::Fd};
use nix::errno::Errno;
use nix::libc;
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::ptr::NonNull;
use std::sync::{Arc, mpsc};
use tracing::error;

const FETCH: u32 = nix::request_code_readwrite!(b'u', 0x20, 16) as u32;
const COMMIT_AND_FETCH: u32 = nix::request_code_readwrite!(b'u', 0x21, 16) as u32;
const OP_READ: u8 = 0;
const OP_WRITE: u8 = 1;
const OP_DISCARD: u8 = 3;
const OP_WRITE_ZEROES: u8 = 5;
const F_NO_UNMAP: u32 = 1 << 15;
const ABORTED: i32 = -libc::ENODEV;
const PR_SET_IO_FLUSHER: i32 = 57;
/// The user data of the poll for results; that of a fetch is its tag.
const BELL: u64 = u64::MAX;

/// `ublksrv_io_desc`.
#[repr(C)]
struct Descriptor {
    operation_and_flags: u32,
    sectors: u32,
    first_sector: u64,
    address: u64,
}

/// A tag, the bytes of data in its request, and how that has ended.
type Finished = (u16, usize, Outcome);

struct Queue {
    ring: IoUring,
    file: File,
    descriptors: NonNull<Descriptor>,
    buffers: Vec<&'static mut [u8]>,
    bell: Arc<EventFd>,
}

/// Keeps the allocations of this thread, and of those that it starts, from waiting for writes to their own device.
pub fn become_io_flusher() {
    // SAFETY: it sets a flag of the thread and touches no memory. Where it is refused, devices work without it.
    unsafe { libc::prctl(PR_SET_IO_FLUSHER, 1usize, 0usize, 0usize, 0usize) };
}

/// Returns when the device can be started. The thread ends when the device is removed.
pub fn spawn(disk: Disk, number: u32, depth: u16, buffer_len: u32) -> Result<()> {
    let (ready, opened) = mpsc::channel();
    // The kernel ties a queue to the thread that fetches first.
    std::thread::Builder::new().name("ublk".into()).spawn(move || match Queue::open(number, depth, buffer_len) {
        Err(error) => drop(ready.send(Err(error))),
        Ok(mut queue) => {
            let _ = ready.send(Ok(()));
            if let Err(error) = queue.serve(&disk) {
                error!("/dev/ublkb{number} has failed: {error:#}");
            }
            disk.disconnect();
        }
    })?;
    opened.recv()?.with_context(|| format!("cannot use /dev/ublkc{number}"))
}

impl Queue {
    fn open(number: u32, depth: u16, buffer_len: u32) -> Result<Queue> {
        let (tags, buffer_len) = (usize::from(depth), buffer_len as usize);
        ensure!(tags > 0 && buffer_len > 0, "the device has no room for requests");
        let file = File::options().read(true).write(true).open(format!("/dev/ublkc{number}"))?;
        let ring = IoUring::new(2 * u32::from(depth))?;
        let bell = Arc::new(EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC)?);
        let buffers = vec![0; tags * buffer_len].leak().chunks_mut(buffer_len).collect();
        let len = (tags * size_of::<Descriptor>()).try_into()?;
        // SAFETY: a new mapping at an address of the kernel's choice replaces nothing.
        let descriptors = unsafe { mmap(None, len, ProtFlags::PROT_READ, MapFlags::MAP_SHARED, &file, 0) }?.cast();
        let mut queue = Queue { ring, file, descriptors, buffers, bell };
        (0..depth).try_for_each(|tag| queue.fetch(FETCH, tag, 0))?;
        queue.watch_bell()?;
        queue.ring.submit()?;
        ensure!(queue.ring.completion().is_empty(), "the kernel refuses to hand out requests");
        Ok(queue)
    }

    fn serve(&mut self, disk: &Disk) -> Result<()> {
        // Each tag has at most one result, so a send never blocks.
        let (sender, finished) = mpsc::sync_channel(self.buffers.len());
        let mut live_tags = self.buffers.len();
        while live_tags > 0 {
            let next = self.ring.completion().next();
            match next.map(|entry| (entry.user_data(), entry.result())) {
                None => match self.ring.submit_and_wait(1) {
                    Err(error) if error.kind() != std::io::ErrorKind::Interrupted => return Err(error.into()),
                    _ => {}
                },
                Some((BELL, _)) => {
                    let _ = self.bell.read();
                    finished.try_iter().try_for_each(|result| self.commit(result))?;
                    self.watch_bell()?;
                }
                Some((tag, 0)) => self.start(tag as u16, disk, sender.clone()),
                Some((_, ABORTED)) => live_tags -= 1,
                Some((_, error)) => return Err(Errno::from_raw(-error).into()),
            }
        }
        Ok(())
    }

    fn start(&self, tag: u16, disk: &Disk, finished: mpsc::SyncSender<Finished>) {
        let buffer = &self.buffers[usize::from(tag)];
        // SAFETY: there are as many descriptors as buffers, and the kernel leaves this one alone until the commit.
        let request = unsafe { self.descriptors.add(tag.into()).read_volatile() };
        let (offset, len) = (request.first_sector.saturating_mul(SECTOR), u64::from(request.sectors) * SECTOR);
        let (bell, data_len) = (self.bell.clone(), buffer.len().min(len as usize));
        let done = move |outcome| {
            let _ = finished.send((tag, data_len, outcome));
            let _ = bell.write(1);
        };
        let unmap = request.operation_and_flags & F_NO_UNMAP == 0;
        let command = match (request.operation_and_flags as u8, buffer.get(..len as usize)) {
            (OP_READ, Some(_)) => Command::new(Kind::Read, offset, len),
            (OP_WRITE, Some(data)) => Command::write(offset, buffers::copy_of(data)),
            (OP_DISCARD, _) => Command::new(Kind::Discard, offset, len),
            (OP_WRITE_ZEROES, _) => Command::new(Kind::Zero { unmap }, offset, len),
            _ => return done(Err(Errno::EOPNOTSUPP)),
        };
        disk.submit(command, done);
    }

    fn commit(&mut self, (tag, len, outcome): Finished) -> Result<()> {
        let result = match outcome {
            Ok(data) => {
                self.buffers[usize::from(tag)][..data.len()].copy_from_slice(&data);
                buffers::recycle(data);
                len as i32
            }
            Err(errno) => -(errno as i32),
        };
        self.fetch(COMMIT_AND_FETCH, tag, result)
    }

    fn fetch(&mut self, operation: u32, tag: u16, result: i32) -> Result<()> {
        let mut command = [0; 16];
        // This is `ublksrv_io_cmd`, which begins with the number of the queue.
        let mut fields = &mut command[2..];
        fields.put_u16_ne(tag);
        fields.put_i32_ne(result);
        fields.put_u64_ne(self.buffers[usize::from(tag)].as_mut_ptr() as u64);
        self.push(&UringCmd16::new(Fd(self.file.as_raw_fd()), operation).cmd(command).build().user_data(tag.into()))
    }

    fn watch_bell(&mut self) -> Result<()> {
        self.push(&PollAdd::new(Fd(self.bell.as_raw_fd()), libc::POLLIN as u32).build().user_data(BELL))
    }

    fn push(&mut self, entry: &Entry) -> Result<()> {
        // SAFETY: entries refer only to files that outlive the ring, and to buffers that are never freed.
        Ok(unsafe { self.ring.submission().push(entry) }?)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        // SAFETY: the mapping was made in `open`, and nothing refers to it any more.
        let _ = unsafe { munmap(self.descriptors.cast(), self.buffers.len() * size_of::<Descriptor>()) };
    }
}
