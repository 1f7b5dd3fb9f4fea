//! A disk request, as an entry of the io_uring and as a blocking system call.

use io_uring::{opcode, squeue, types};
use nix::errno::Errno;
use std::borrow::Cow;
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

    /// Blocks. Returns a negative error number, or a length that is short only at the end of the disk.
    pub fn run(&self, file: &File) -> i32 {
        let mut done = 0;
        // A call that fails halfway returns what it has transferred. Only the next one tells why.
        while done < self.len {
            match Errno::result(self.run_from(file, done)) {
                Ok(0) => break,
                Ok(len) => done += len as usize,
                Err(Errno::EINTR) => {}
                Err(error) => return -(error as i32),
            }
        }
        done as i32
    }

    fn run_from(&self, file: &File, done: usize) -> isize {
        let (fd, pos) = (file.as_raw_fd(), (self.pos + done as u64) as libc::off_t);
        // SAFETY: the ring holds the memory until it has the result, and `done` is less than its length.
        unsafe {
            match self.data {
                Data::Into(target) => libc::pread(fd, target.add(done).cast(), self.len - done, pos),
                Data::From { vectors, count, .. } => {
                    let rest = skip(std::slice::from_raw_parts(vectors, count as usize), done);
                    libc::pwritev2(fd, rest.as_ptr(), rest.len() as i32, pos, self.flags())
                }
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

/// The vectors without their first `len` bytes.
fn skip(vectors: &[libc::iovec], mut len: usize) -> Cow<'_, [libc::iovec]> {
    if len == 0 {
        return Cow::Borrowed(vectors);
    }
    let shorten = |vector: &libc::iovec| {
        let skipped = len.min(vector.iov_len);
        len -= skipped;
        libc::iovec { iov_base: vector.iov_base.wrapping_byte_add(skipped), iov_len: vector.iov_len - skipped }
    };
    vectors.iter().map(shorten).filter(|vector| vector.iov_len > 0).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_continued_write_begins_at_the_first_byte_that_was_not_written() {
        let vector = |(base, iov_len)| libc::iovec { iov_base: std::ptr::without_provenance_mut(base), iov_len };
        let vectors = [(100, 10), (200, 20), (300, 30)].map(vector);
        let rest = |len| skip(&vectors, len).iter().map(|it| (it.iov_base.addr(), it.iov_len)).collect::<Vec<_>>();
        assert_eq!(rest(0), [(100, 10), (200, 20), (300, 30)]);
        assert_eq!(rest(10), [(200, 20), (300, 30)]);
        assert_eq!(rest(15), [(205, 15), (300, 30)]);
    }
}
