//! Every bound of the command line, in one place.

use std::time::Duration;

/// Longest silence of a daemon that counts what a volume takes up, where that is asked for: longer than it tries a
/// chunk.
pub const USAGE_SILENCE: Duration = Duration::from_secs(15);
/// The same where other things are to be shown as well, soon.
pub const USAGE_GLANCE: Duration = Duration::from_secs(3);
/// Most lines of each kind that `levee top` shows.
pub const MAX_TOP: u16 = 1000;
/// Longest answer to a question on the terminal, bytes.
pub const MAX_ANSWER: u64 = 4096;
/// Largest file with a token, a login or the certificates of authorities, bytes.
pub const MAX_CREDENTIAL_FILE: u64 = 64 << 10;
/// How long `levee up` waits to learn which certificates are revoked, before it starts nodes with those they have.
pub const REVOCATION_GLANCE: Duration = Duration::from_secs(3);

/// Ports of one node in an embedded cluster: its admin endpoint and its cores.
pub const PORTS_PER_NODE: u16 = 10;
/// Where the nodes' ports begin, counted from the base port.
pub const NODE_PORTS_OFFSET: u16 = 100;
/// Most cores of a node in an embedded cluster.
pub const MAX_CORES: u16 = 8;
/// Most nodes of an embedded cluster.
pub const MAX_NODES: u16 = 100;
/// Where the meta servers' addresses begin in a cluster of network namespaces; nodes begin at 1.
pub const META_HOSTS_OFFSET: u16 = 200;
/// Most disks of a node in an embedded cluster.
pub const MAX_DISKS_PER_NODE: u16 = 16;
/// Free space below which an embedded cluster is not created, bytes.
pub const MIN_FREE_SPACE: u64 = 256 << 20;
/// Longest path of a Unix socket that the kernel takes, bytes.
pub const MAX_SOCKET_PATH: usize = 107;
/// What must remain of [`MAX_SOCKET_PATH`] for the socket's own name.
pub const SOCKET_NAME_ROOM: usize = 40;
/// How long a second `levee up` or `levee down` waits for the first.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// How much of a log's end is looked at for the reason of a failed start, bytes.
pub const LOG_TAIL: u64 = 16 << 10;
/// Longest wait for a killed process to disappear.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a port may still be held by a daemon that was just killed: the kernel closes what is
/// under way in an io_uring after the process has gone.
pub const PORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long QEMU may take to show that it can use KVM.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Most cores that a disk is divided among, as `levee-stored format` has it.
pub const MAX_DISK_SHARES: u16 = 64;
/// Locked memory that a storage daemon needs at least, bytes.
pub const MIN_LOCKED_MEMORY: u64 = 512 << 10;
/// How much of a disk's beginning is looked at for what may be on it, bytes.
pub const DISK_HEAD: usize = 2 << 20;

/// How long `levee volume detach` waits until it is known that the last user has gone.
pub const DETACH_GLANCE: Duration = Duration::from_millis(500);

/// Longest description of a guest that libvirt's hook accepts, bytes.
pub const MAX_DOMAIN_XML: usize = 16 << 20;
/// Most connections that an NBD server can be told to allow.
pub const MAX_NBD_CONNECTIONS: u16 = 4096;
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

/// Pause between the Docker plugin's searches for volumes that a dead dockerd has left mounted.
pub const DOCKER_SWEEP_PAUSE: Duration = Duration::from_secs(5);

/// A replicator sends a ping after this much silence, and gives a connection up after that much.
pub const REPLICATION_PING: Duration = Duration::from_secs(5);
pub const REPLICATION_SILENCE: Duration = Duration::from_secs(30);
/// Timeout for connecting to another site's replicator, with the TLS handshake.
pub const REPLICATION_CONNECT: Duration = Duration::from_secs(10);
/// How long a connection that is closed may take to deliver its last message.
pub const REPLICATION_LINGER: Duration = Duration::from_secs(2);
/// A volume that completes no request of a replicator for this long ends the session, so that the group reports it.
pub const REPLICATION_STALL: Duration = Duration::from_secs(45);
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
/// How long a command of `levee fleet` waits for one cluster's state.
pub const FLEET_TIMEOUT: Duration = Duration::from_secs(30);
/// A move asks for the volume to be detached once a cycle takes no longer than this.
pub const MOVE_CAUGHT_UP: Duration = Duration::from_secs(3);

/// Most sessions of `levee target`.
pub const MAX_TARGET_SESSIONS: u16 = 16_384;
/// How often a target asks the meta servers for its directory: at least, and at most while initiators log in.
pub const DIRECTORY_PERIOD: Duration = Duration::from_millis(500);
pub const DIRECTORY_PAUSE: Duration = Duration::from_millis(20);
/// How long a target tries to claim a volume for a login, and then waits for its gateway.
pub const CLAIM_TIME: Duration = Duration::from_secs(10);
pub const GATEWAY_TIME: Duration = Duration::from_secs(60);
/// How long another target may take to accept a connection before logins are no longer sent there.
pub const PORTAL_PROBE: Duration = Duration::from_millis(500);
/// How long a target keeps an attachment that it does not use, such as one of its predecessor.
pub const LEFTOVER_TIME: Duration = Duration::from_secs(10);
