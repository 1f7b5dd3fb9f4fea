//! The bounds of the services.

use std::time::Duration;

/// Longest description of a guest that libvirt's hook accepts, bytes.
pub const MAX_DOMAIN_XML: usize = 16 << 20;
/// Pause between the Docker plugin's searches for volumes that a dead dockerd has left mounted.
pub const DOCKER_SWEEP_PAUSE: Duration = Duration::from_secs(5);
/// How long the page cache may take to be written before a mapped device is removed.
pub const MAP_FLUSH_TIME: Duration = Duration::from_secs(30);
/// How long the process of a mapped device may take to create it, or to end.
pub const MAP_TIME: Duration = Duration::from_secs(80);
/// Delay between the death of that process and the start of its standby, which bounds the rate of a crash loop.
pub const STANDBY_DELAY: Duration = Duration::from_millis(200);
/// Retry delay of a standby whose process has ended with an error.
pub const STANDBY_RETRY: Duration = Duration::from_secs(3);
/// How long `levee map --restart` leaves the device to the standby, before it starts a process itself.
pub const STANDBY_TIME: Duration = Duration::from_secs(10);
/// Processes that may take a device one after the other while a command tries to stop them.
pub const CLAIM_ATTEMPTS: u32 = 5;
/// Retry delay of a process that cannot resume a device yet.
pub const RESUME_RETRY: Duration = Duration::from_millis(250);

/// A replicator sends a ping after this much silence, and gives a connection up after that much.
pub const REPLICATION_PING: Duration = Duration::from_secs(5);
pub const REPLICATION_SILENCE: Duration = Duration::from_secs(30);
/// Timeout for connecting to another site's replicator, with the TLS handshake.
pub const REPLICATION_CONNECT: Duration = Duration::from_secs(10);
/// How long a connection that is closed may take to deliver its last message.
pub const REPLICATION_LINGER: Duration = Duration::from_secs(2);
/// A volume that completes no request of a replicator for this long ends the session, so that the group reports it.
pub const REPLICATION_STALL: Duration = Duration::from_secs(45);
/// A transfer that gets no space for this long is abandoned.
pub const REPLICATION_PAUSE: Duration = Duration::from_secs(20);
/// Retry delay after a transfer that did not fit, which may have read all data to count it: at first, and at most.
pub const REPLICATION_FULL_RETRY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));
/// Largest message between replicators before compression, bytes.
pub const MAX_REPLICATION_MESSAGE: usize = 4 << 20;
/// Connections that a replicator accepts: one for each group, and as many that are ending.
pub const MAX_REPLICATION_LINKS: usize = 2 * levee_proto::api::MAX_REPLICATION_GROUPS;
/// Retry delay after a failed session: at first, and at most.
pub const REPLICATION_RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// How long a replicator waits for news of its groups with one request; below the request timeout.
pub const REPLICATION_POLL: Duration = Duration::from_secs(10);
/// How often a replicator reports the expiry of certificates that have not changed.
pub const REPLICATION_EXPIRY_REPORT: Duration = Duration::from_secs(3600);
/// How long a replicator that stops may take to end its sessions.
pub const REPLICATION_STOP: Duration = Duration::from_secs(5);
