//! The replies of one connection that are not sent yet. Their data goes to the socket from where it is.

use crate::buffers;
use crate::limits::MAX_GATHERED;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// That of a chunk of data, with its offset.
const MAX_HEADER_LEN: usize = 28;

pub struct Reply {
    header: [u8; MAX_HEADER_LEN],
    header_len: usize,
    data: Vec<u8>,
    /// What its request took of the connection's budget.
    charge: u32,
}

impl Reply {
    pub fn new(put_header: impl FnOnce(&mut &mut [u8]), data: Vec<u8>, charge: u32) -> Reply {
        let mut header = [0; MAX_HEADER_LEN];
        let mut room = &mut header[..];
        put_header(&mut room);
        let header_len = MAX_HEADER_LEN - room.len();
        Reply { header, header_len, data, charge }
    }

    fn len(&self) -> usize {
        self.header_len + self.data.len()
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        buffers::recycle(std::mem::take(&mut self.data));
    }
}

#[derive(Default)]
pub struct Outbox {
    replies: VecDeque<Reply>,
    /// Bytes of the first reply that have been sent.
    sent: usize,
}

impl Outbox {
    pub fn push(&mut self, reply: Reply) {
        assert!(reply.len() > 0, "an empty reply would look like a closed socket");
        self.replies.push_back(reply);
    }

    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// Writes once. Returns the charges of the replies that are now sent whole. There must be a reply.
    pub async fn send(&mut self, output: &mut (impl AsyncWrite + Unpin)) -> io::Result<usize> {
        let (mut slices, mut count) = ([IoSlice::new(&[]); 2 * MAX_GATHERED], 0);
        let parts = self.replies.iter().flat_map(|reply| [&reply.header[..reply.header_len], &reply.data]);
        for (slice, part) in slices.iter_mut().zip(parts.filter(|part| !part.is_empty())) {
            (*slice, count) = (IoSlice::new(part), count + 1);
        }
        let mut unsent = &mut slices[..count];
        IoSlice::advance_slices(&mut unsent, self.sent);
        match output.write_vectored(unsent).await? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            written => Ok(self.advance(written)),
        }
    }

    fn advance(&mut self, written: usize) -> usize {
        self.sent += written;
        let mut charges = 0;
        while self.replies.front().is_some_and(|reply| reply.len() <= self.sent)
            && let Some(reply) = self.replies.pop_front()
        {
            self.sent -= reply.len();
            charges += reply.charge as usize;
        }
        charges
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BufMut;
    use tokio::io::{AsyncReadExt, duplex};

    #[tokio::test]
    async fn replies_arrive_whole_and_are_released_only_when_sent_however_the_writes_are_cut() {
        for most in [1, 7, 28, 100, 1 << 20] {
            let (mut outbox, mut expected, mut ends) = (Outbox::default(), Vec::new(), Vec::new());
            for n in 0..3 * MAX_GATHERED {
                let (header_len, data_len) = [(28, 50), (16, 0), (0, 9)][n % 3];
                let (header, data) = (vec![n as u8; header_len], vec![!n as u8; data_len]);
                expected.extend([&header[..], &data].concat());
                ends.push(expected.len());
                outbox.push(Reply::new(|out| out.put_slice(&header), data, 1));
            }
            let ((mut output, mut input), mut received, mut released) = (duplex(most), Vec::new(), 0);
            while !outbox.is_empty() {
                released += outbox.send(&mut output).await.unwrap();
                received.reserve(expected.len());
                input.read_buf(&mut received).await.unwrap();
                assert_eq!(released, ends.partition_point(|end| *end <= received.len()));
            }
            assert_eq!(received, expected);
        }
    }

    #[tokio::test]
    async fn a_stream_that_takes_nothing_is_an_error() {
        let mut outbox = Outbox::default();
        outbox.push(Reply::new(|out| out.put_u32(1), Vec::new(), 1));
        let error = outbox.send(&mut io::Cursor::new(&mut [][..])).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::WriteZero);
    }
}
