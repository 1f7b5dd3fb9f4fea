//! Every bound of this crate, by name. Each holds for one listener.

use std::time::Duration;

/// Connections on which nobody has been authenticated yet.
pub const MAX_STRANGERS: usize = 64;
/// How long such a connection keeps its place at least, also after it has ended. This bounds the rate of handshakes.
pub const STRANGER_GRACE: Duration = Duration::from_millis(250);
/// Connections that wait for such a place, from one address and from all. They hold a socket and nothing else.
pub const MAX_WAITING: (usize, usize) = (256, 2048);
/// How often they look for one.
pub const WAITING_LOOK: Duration = Duration::from_millis(20);
/// How long a connection may stay open without anybody being authenticated.
pub const STRANGER_LIFE: Duration = Duration::from_secs(10);
/// Connections from one address, and from all.
pub const MAX_CONNECTIONS: (usize, usize) = (4096, 16_384);
/// Bytes of request bodies in memory, from one address and from all.
pub const BODY_MEMORY: (usize, usize) = (32 << 20, 128 << 20);
/// Bytes of a request's line and headers.
pub const MAX_HEAD: usize = 32 << 10;
/// How long a connection may wait for the headers of its next request, or for the peer to take an answer.
pub const IDLE: Duration = Duration::from_secs(60);
/// How long a body may take to arrive.
pub const BODY_WAIT: Duration = Duration::from_secs(15);
/// Bytes of a body that is too long which are read and dropped: closing with data under way may lose the answer.
pub const MAX_DISCARD: usize = 32 << 20;
/// How long a request may go on after its connection was told to close.
pub const CLOSE_WAIT: Duration = Duration::from_secs(2);
/// Pause after a failed `accept`, so that a lack of file descriptors does not cause a busy loop.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Delay of every answer to a caller without a credential. With the bound on their connections, it bounds their rate.
pub const STRANGER_DELAY: Duration = Duration::from_millis(100);
