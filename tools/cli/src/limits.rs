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

/// Most connections that an NBD server can be told to allow.
pub const MAX_NBD_CONNECTIONS: u16 = 4096;

/// How long a command of `levee fleet` waits for one cluster's state.
pub const FLEET_TIMEOUT: Duration = Duration::from_secs(30);
/// A move asks for the volume to be detached once a cycle takes no longer than this.
pub const MOVE_CAUGHT_UP: Duration = Duration::from_secs(3);

/// Most sessions of `levee target`.
pub const MAX_TARGET_SESSIONS: u16 = 16_384;
