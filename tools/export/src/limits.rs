//! Every bound of this crate, in one place.

use std::time::Duration;

/// Offsets and lengths are multiples of this, bytes.
pub const SECTOR: u64 = 512;
/// The smallest write that needs no read first, bytes.
pub const BLOCK: u32 = 4096;
/// Data buffers that a process keeps for reuse, their bytes, and the bytes of the largest.
pub const MAX_SPARE_BUFFERS: usize = 128;
pub const MAX_SPARE_BYTES: usize = 8 << 20;
pub const MAX_SPARE_LEN: usize = 1 << 20;
/// How often the spare buffers are freed.
pub const SPARE_TIME: Duration = Duration::from_secs(5);
/// How long a disk's thread sleeps if nothing wakes it.
pub const IDLE_POLL: Duration = Duration::from_secs(1);
/// A server receives requests in batches while so many reads are in flight.
pub const BATCH_READS: usize = 6;
/// How long no other disk of its thread must have been used before that.
pub const BATCH_SOLITUDE: Duration = Duration::from_millis(20);
/// How long it then ignores its clients, at most. Much shorter timers cost more than batching saves.
pub const MAX_BATCH_WAIT: Duration = Duration::from_millis(2);
/// How long requests may make no progress before their route counts as stalled.
pub const STALL: Duration = Duration::from_millis(900);
/// How often a disk's thread looks for a new route while it has no socket.
pub const ROUTE_LOOK: Duration = Duration::from_millis(25);
/// Pause between attempts to connect to the NBD server of another host.
pub const PEER_RETRY: Duration = Duration::from_millis(250);

/// Connections that have not authenticated yet, and how long each may take for it.
pub const MAX_STRANGERS: usize = 128;
pub const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// How long an authenticated client may take to choose an export, including the time to attach it.
pub const NEGOTIATION_TIME: Duration = Duration::from_secs(120);
/// Longest option of the handshake, bytes. The protocol allows names of 4096 bytes.
pub const MAX_OPTION: u32 = 8192;
/// How long a gateway may take to say where a volume has data. A dead one must not delay the requests behind that.
pub const STATUS_TIME: Duration = Duration::from_secs(3);
/// Metadata contexts that one connection may select.
pub const MAX_CONTEXTS: usize = 8;
/// Longest read or write, and the most data of one connection in memory, bytes. Clients assume it without asking.
pub const MAX_PAYLOAD: u32 = 32 << 20;
/// What a request counts at least against [`MAX_PAYLOAD`], which allows 256 in flight.
pub const MIN_CHARGE: u32 = 128 << 10;
/// Extents of one context in one reply, so that the reply stays within [`MIN_CHARGE`].
pub const MAX_EXTENTS: usize = 2000;
/// How long a client's resize may take to reach the gateway. Its connection accepts no other request meanwhile.
pub const RESIZE_TIME: Duration = Duration::from_secs(60);
/// A connection's buffer, bytes.
pub const STREAM_BUFFER: usize = 128 << 10;
/// Replies that share one system call.
pub const MAX_GATHERED: usize = 32;
/// How long a connection's input must have run dry before its backlog counts as ended. TCP needs time to resume.
pub const BACKLOG_SETTLE: Duration = Duration::from_millis(250);
/// More than the socket buffers of a client and the server hold, bytes. Each request counts at least as a [`BLOCK`].
pub const MAX_BACKLOG: u64 = 64 << 20;
/// A longer read does not show that a socket has run dry, bytes. It may have been full, with more waiting in a proxy.
pub const MAX_DRY_READ: usize = 16 << 10;
/// How often a new connection checks the backlogs of older ones.
pub const BACKLOG_POLL: Duration = Duration::from_millis(10);
/// How long a client may pause within a request, or leave its replies unread, before newer connections go ahead.
pub const STUCK_CLIENT: Duration = Duration::from_secs(2);
/// How long a slow client may delay the first write of a newer connection in all. Linux gives up after 30 s.
pub const SLOW_CLIENT: Duration = Duration::from_secs(15);
/// How long an export stays open without clients, at most. Tools often connect several times in a row.
pub const LINGER: Duration = Duration::from_millis(500);
/// Silence after which a TCP client is probed, and the pause between probes. A dead one must not keep its volume.
pub const KEEPALIVE: Duration = Duration::from_secs(10);
/// Pause after a failure to accept a connection, such as a lack of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Requests that the kernel may have in flight on a ublk device or a FUSE file.
pub const DEVICE_DEPTH: u16 = 64;
/// Longest read or write that the kernel sends to a block device, bytes. It splits longer ones.
pub const DEVICE_REQUEST: u32 = 1 << 20;
/// How long the kernel may take to notice that a device's process has died, and the pause between attempts.
pub const RECOVERY_TIME: Duration = Duration::from_secs(30);
pub const RECOVERY_RETRY: Duration = Duration::from_millis(20);
/// How long an NBD device waits for a new process before its requests fail.
pub const NBD_RECONNECT_TIME: Duration = Duration::from_secs(24 * 3600);
/// How often the kernel looks at a pending NBD request. Only then does it resend one that a dead process had taken.
pub const NBD_RESEND_TIME: Duration = Duration::from_secs(5);
/// How long the kernel's workers get to notice a new connection.
pub const NBD_WAKE_TIME: Duration = Duration::from_secs(1);
/// Longest discard or write of zeros on a ublk device, sectors.
pub const MAX_ZERO_SECTORS: u32 = 1 << 21;
/// Longest netlink message that is expected from the kernel, bytes.
pub const MAX_NETLINK_MESSAGE: usize = 8192;
