//! The connection under a link: over RDMA where both ends have a device for it, else over TCP.

use crate::frame::Batch;
use crate::recv::RecvBuffer;
use crate::{tcp, verbs};
use std::io;

/// Shared by the task that reads and the task that writes.
pub(crate) enum Stream {
    Tcp(tcp::Stream),
    Rdma(verbs::Stream),
}

impl Stream {
    /// Reads what is there into `room`; 0 at the end of the stream.
    pub async fn read(&self, room: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Tcp(stream) => stream.read(room).await,
            Stream::Rdma(stream) => stream.read(room).await,
        }
    }

    /// Reads what is there into `buffer`, or has it use that where it is; returns how many bytes, 0 at the end of the
    /// stream.
    pub async fn fill(&self, buffer: &mut RecvBuffer) -> io::Result<usize> {
        let len = match self {
            Stream::Tcp(stream) if buffer.expects_more() => stream.read_expected(buffer.room()).await?,
            Stream::Tcp(stream) => stream.read(buffer.room()).await?,
            Stream::Rdma(stream) => {
                stream.readable().await?;
                if buffer.can_borrow()
                    && let Some(lent) = stream.lend()
                {
                    let len = lent.len();
                    buffer.lend(lent);
                    return Ok(len);
                }
                stream.take(buffer.room())
            }
        };
        buffer.advance(len);
        Ok(len)
    }

    /// Sends the whole batch.
    pub async fn send(&self, batch: &mut Batch) -> io::Result<()> {
        match self {
            Stream::Tcp(stream) => stream.send(batch).await,
            Stream::Rdma(stream) => stream.send(batch).await,
        }
    }

    /// Ends the connection both ways; whoever waits on it wakes up with an error or the end.
    pub fn shutdown(&self) {
        match self {
            Stream::Tcp(stream) => stream.shutdown(),
            Stream::Rdma(stream) => stream.shutdown(),
        }
    }

    /// Ends the own direction, once what was sent is delivered.
    pub fn finish(&self) {
        match self {
            Stream::Tcp(stream) => stream.finish(),
            // Nothing that was sent is taken back: so it can stay open until the peer ends it.
            Stream::Rdma(_) => {}
        }
    }

    /// The other end, for a person.
    pub fn peer(&self) -> String {
        match self {
            Stream::Tcp(stream) => stream.peer(),
            Stream::Rdma(stream) => stream.peer(),
        }
    }

    pub fn is_rdma(&self) -> bool {
        matches!(self, Stream::Rdma(_))
    }
}
