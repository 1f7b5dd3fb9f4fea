//! A disk request, as an entry of the io_uring and as a blocking system call.

use io_uring::{opcode, squeue, types};
use nix::errno::Errno;
use std::fs::File;
use std::os::fd::AsRawFd;

/// A read or a write. It points to memory that the ring holds until the request has completed.
#[derive(Clone, Copy)]
pub(super) struct Transfer {
    pub pos: u64,
    pub len: usize,
    pub data: Data,
    /// All of its memory is in the registered arena, and the kernel can make use of that.
    pub is_registered: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Data {
    Into(*mut u8),
    From { vectors: *const libc::iovec, count: u32, durable: bool },
}

// SAFETY: only the thread that runs a transfer touches its memory until it has completed.
unsafe impl Send for Transfer {}

impl Transfer {
    /// `nowait`: the kernel fails it with `EAGAIN` where it would otherwise pass it to a worker.
    #[inline]
    pub fn entry(&self, file: &File, nowait: bool) -> squeue::Entry {
        let (fd, len, pos) = (types::Fd(file.as_raw_fd()), self.len as u32, self.pos);
        let flags = self.flags() | if nowait { libc::RWF_NOWAIT } else { 0 };
        match (self.data, self.is_registered) {
            (Data::Into(target), true) => {
                opcode::ReadFixed::new(fd, target, len, 0).offset(pos).rw_flags(flags).build()
            }
            (Data::Into(target), false) => opcode::Read::new(fd, target, len).offset(pos).rw_flags(flags).build(),
            (Data::From { vectors, count: 1, .. }, true) => {
                // SAFETY: the ring holds the vector.
                let source = unsafe { (*vectors).iov_base };
                opcode::WriteFixed::new(fd, source.cast(), len, 0).offset(pos).rw_flags(flags).build()
            }
            (Data::From { vectors, count, .. }, true) => {
                opcode::WritevFixed::new(fd, vectors, count, 0).offset(pos).rw_flags(flags).build()
            }
            (Data::From { vectors, count, .. }, false) => {
                opcode::Writev::new(fd, vectors, count).offset(pos).rw_flags(flags).build()
            }
        }
    }

    /// Blocks. Returns what the io_uring would: a length, or a negative error number.
    pub fn run(&self, file: &File) -> i32 {
        let (fd, pos) = (file.as_raw_fd(), self.pos as libc::off_t);
        loop {
            // SAFETY: the ring holds the memory until it has this result.
            let done = unsafe {
                match self.data {
                    Data::Into(target) => libc::pread(fd, target.cast(), self.len, pos),
                    Data::From { vectors, count, .. } => libc::pwritev2(fd, vectors, count as i32, pos, self.flags()),
                }
            };
            match Errno::result(done) {
                Ok(len) => return len as i32,
                Err(Errno::EINTR) => {}
                Err(error) => return -(error as i32),
            }
        }
    }

    fn flags(&self) -> i32 {
        match self.data {
            Data::From { durable: true, .. } => libc::RWF_DSYNC,
            _ => 0,
        }
    }
}

pub(super) enum Request {
    Transfer(Transfer),
    /// It must not own a file descriptor: the thread has a descriptor table of its own.
    Call(Box<dyn FnOnce(&File) + Send>),
}

impl Request {
    pub fn run(self, file: &File) -> i32 {
        match self {
            Request::Transfer(transfer) => transfer.run(file),
            Request::Call(call) => {
                call(file);
                0
            }
        }
    }
}
