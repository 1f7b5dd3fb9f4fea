//! A large frame on its way in, in a buffer of its own in which its data begins a page. A disk can write it from there.

use crate::limits::{LEAST_LARGE, MOST_LARGE, READ_AHEAD};
use levee_buffer::{Buffer, Bytes, PAGE};
use std::ops::Range;

pub(crate) struct LargeFrame {
    buffer: Buffer,
    /// Where the frame is in the buffer. Behind it there is room for the header of the next.
    frame: Range<usize>,
    /// The end of what has arrived.
    filled: usize,
}

impl LargeFrame {
    /// Whether a frame is received this way that has `data_len` bytes of data, `data_at` bytes from its start.
    pub fn suits(data_at: usize, data_len: usize) -> bool {
        data_at <= PAGE && (LEAST_LARGE..=MOST_LARGE).contains(&data_len)
    }

    /// A frame of `len` bytes that begins with `arrived`, and has its data `data_at` bytes from its start.
    pub fn new(len: usize, data_at: usize, arrived: &[u8]) -> LargeFrame {
        let start = data_at.next_multiple_of(PAGE) - data_at;
        let mut buffer = Buffer::new(start + len + READ_AHEAD);
        buffer[start..][..arrived.len()].copy_from_slice(arrived);
        LargeFrame { buffer, frame: start..start + len, filled: start + arrived.len() }
    }

    /// Where the next bytes go; not empty until the frame is whole.
    pub fn room(&mut self) -> &mut [u8] {
        &mut self.buffer[self.filled..]
    }

    /// Notes that `n` bytes were put into [`LargeFrame::room`].
    pub fn advance(&mut self, n: usize) {
        self.filled += n;
    }

    pub fn is_whole(&self) -> bool {
        self.filled >= self.frame.end
    }

    /// The whole frame, and what has arrived behind it.
    pub fn parts(&mut self) -> (&mut [u8], &[u8]) {
        let (frame, behind) = self.buffer[self.frame.start..self.filled].split_at_mut(self.frame.len());
        (frame, behind)
    }

    /// The whole frame.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from(self.buffer).slice(self.frame)
    }
}
