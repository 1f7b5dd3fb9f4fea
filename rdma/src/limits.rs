//! Every bound of this crate, by name.

use levee_proto::wire::{HEADER_LEN, MAX_DATA, MAX_META};
use std::time::Duration;

/// The largest frame, bytes.
pub(crate) const MAX_FRAME: usize = HEADER_LEN + MAX_META + MAX_DATA;
/// The largest frame that a peer may send before it has said hello, bytes.
pub(crate) const MAX_HELLO_FRAME: usize = 2048;
/// Bytes that a peer may send during the TLS handshake.
pub(crate) const MAX_HANDSHAKE: usize = 8 << 10;
/// Bytes of frames after which a direction of a link changes its keys: a sixth of what RFC 8446, section 5.5, allows.
pub(crate) const BYTES_PER_KEY: u64 = 64 << 30;
/// Grants that a caller remembers to have presented on one connection. Beyond that, it presents them again.
pub(crate) const MAX_PRESENTED: usize = 4096;
/// Connections of one core that have sent no valid preface. The oldest makes way for a new one.
pub(crate) const MAX_SILENT: usize = 128;
/// Connections of one core that have not completed the greeting, likewise.
pub(crate) const MAX_GREETING: usize = 512;
/// Links from one node to one core: one from each core of the largest node, and as many that are ending.
pub(crate) const MAX_LINKS_PER_NODE: usize = 512;
/// Refused connections that are logged within one tick. After that, new connections are accepted at a slower pace.
pub(crate) const REFUSALS_PER_TICK: u32 = 4;
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(1);
/// Longest text of an error reply, bytes.
pub(crate) const MAX_DETAIL: usize = 1024;
/// Most pieces in one gathered send.
pub(crate) const MAX_PIECES: usize = 128;
/// Memory kept for the headers of a batch between batches, bytes.
pub(crate) const KEPT_HEADS: usize = 256 << 10;

/// Size of a receive buffer: what one read can bring, bytes. Data comes in powers of two, and the extra page is for its
/// headers: without it, every frame of 128 KiB would overhang its buffer and be copied to the next one.
pub(crate) const SLAB_SIZE: usize = (512 + 4) << 10;
/// Least data of a frame that is received into a buffer of its own, bytes. That takes a system call of its own,
/// while many smaller frames share one.
pub(crate) const LEAST_LARGE: usize = 32 << 10;
/// Most data of such a frame, bytes: a piece of a guest's request. The buffer is taken on the word of a header, and
/// larger ones would let a peer use up the arena in sizes that no guest needs.
pub(crate) const MOST_LARGE: usize = 128 << 10;
/// Most bytes of entries and messages in a bundle. With header and tag they fit the page in front of a large frame.
pub(crate) const MAX_BUNDLE_META: usize = 4000;
/// What is read behind a large frame, bytes: enough for the next header, and little to move if that frame is large too.
pub(crate) const READ_AHEAD: usize = 512;
/// Receive buffers that a link keeps for reuse while slices of them are still in use elsewhere.
pub(crate) const KEPT_SLABS: usize = 4;
/// Free room below which a link turns to another receive buffer, bytes.
pub(crate) const MIN_ROOM: usize = 32 << 10;

/// Wait before the second attempt to connect; doubles with every failure.
pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// Longest wait between two attempts to connect.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How long a connection over RDMA is waited for at first. A peer without a device does not answer at all.
pub(crate) const RDMA_TIMEOUT: Duration = Duration::from_millis(300);
/// How long it is waited for while no request does.
pub(crate) const RDMA_PATIENCE: Duration = Duration::from_secs(3);
/// How long a new connection over RDMA waits for its link to be idle: less than the server waits for it to enter.
pub(crate) const SWITCH_WAIT: Duration = Duration::from_secs(2);
pub(crate) const SWITCH_POLL: Duration = Duration::from_millis(1);
/// Between two attempts to listen for RDMA, as when the device is away.
pub(crate) const RDMA_LISTEN_RETRY: Duration = Duration::from_secs(2);
/// Largest factor by which an attempt to connect may take longer after greetings have timed out.
pub(crate) const MOST_PATIENCE: u32 = 4;
/// Addresses of one host name that are tried.
pub(crate) const MAX_ADDRESSES: usize = 4;
/// Wait after a failed `accept`, so that a lack of file descriptors does not turn into a busy loop.
pub(crate) const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// While so many callers over RDMA have not said hello, no more are accepted: they can use TCP.
pub(crate) const MAX_RDMA_STRANGERS: usize = 128;
/// Reads from a peer that was refused, before its connection is closed.
pub(crate) const MAX_DRAINED_READS: usize = 16;
/// Sent but unacknowledged data older than this breaks the connection (`TCP_USER_TIMEOUT`).
pub(crate) const TCP_USER_TIMEOUT: Duration = Duration::from_secs(3);

/// Bounds of a [`Client`](crate::Client).
///
/// Silence is counted in ticks of the own executor, not read off a clock: a process that was stopped
/// for a minute counts one tick, and then sees what its peers sent meanwhile.
#[derive(Clone, Debug)]
pub struct ClientLimits {
    /// Requests in flight, if the server grants more.
    pub max_in_flight: u32,
    /// Each step of connecting: resolving the name, TCP, and the greeting, which gets longer once it has timed out.
    pub connect_timeout: Duration,
    /// How often a link is looked at.
    pub tick: Duration,
    /// Ticks without a byte from the peer after which it is pinged.
    pub ping_ticks: u32,
    /// Ticks without a byte, while the peer owes an answer, after which the link is down.
    pub down_ticks: u32,
}

impl Default for ClientLimits {
    /// Ping after 1 s, down after 3 s.
    fn default() -> Self {
        ClientLimits {
            max_in_flight: 1024,
            connect_timeout: Duration::from_secs(1),
            tick: Duration::from_millis(500),
            ping_ticks: 2,
            down_ticks: 6,
        }
    }
}

/// Bounds of a [`Server`](crate::Server).
#[derive(Clone, Debug)]
pub struct ServerLimits {
    /// Requests in flight granted to each link; at least 1. A client uses at most half for one disk.
    pub max_requests: u32,
    /// Bytes in flight granted to each link: requests with their data and the largest possible answers.
    /// A request that exceeds this is admitted when it is alone.
    pub max_bytes: u32,
    /// Links open at a time; further ones are closed at once.
    pub max_links: usize,
    /// How often the links are looked at.
    pub tick: Duration,
    /// Ticks within which a new link has to say hello.
    pub hello_ticks: u32,
    /// Ticks without a byte after which a link is closed. Clients ping more often than that.
    pub idle_ticks: u32,
    /// Ticks that a frame may take to arrive once it has begun.
    pub frame_ticks: u32,
}

impl Default for ServerLimits {
    /// 3 s for the hello, 10 s of silence, 20 s for a frame.
    fn default() -> Self {
        ServerLimits {
            max_requests: 512,
            max_bytes: 32 << 20,
            max_links: 4096,
            tick: Duration::from_millis(500),
            hello_ticks: 6,
            idle_ticks: 20,
            frame_ticks: 40,
        }
    }
}
