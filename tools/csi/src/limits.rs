//! The bounds of the CSI driver.

use std::time::Duration;

/// Calls that run at once, each on a thread. Others wait.
pub const MAX_CALLS: u32 = 128;
/// Longest name in a request, bytes, as in the specification.
pub const MAX_REQUEST_NAME: usize = 128;
/// Longest name that is used as it is, bytes. So `VOLUME@NAME` fits into an id, and a zone into a topology.
pub const MAX_PLAIN_NAME: usize = 63;

/// Size of a volume whose request names none, bytes.
pub const DEFAULT_SIZE: u64 = 1 << 30;
/// Smallest volumes for file systems, bytes.
pub const MIN_EXT4_SIZE: u64 = 16 << 20;
pub const MIN_XFS_SIZE: u64 = 300 << 20;

/// How long a call waits for an attachment or a snapshot. A repeated call continues to wait.
pub const WAIT_TIME: Duration = Duration::from_secs(45);
/// How often a node looks for the disk of a new iSCSI session.
pub const DEVICE_PAUSE: Duration = Duration::from_millis(50);
/// An iSCSI login gives up after this many of the host's login timeouts, which are 15 s by default.
pub const LOGIN_ATTEMPTS: u32 = 2;
/// How often a node looks at the sockets of its volumes.
pub const WATCH_PAUSE: Duration = Duration::from_secs(1);
/// How long an attachment is trusted while its socket stays the same. A dead daemon does not remove its sockets.
pub const RECHECK_TIME: Duration = Duration::from_secs(15);
/// Entries that are searched for a volume's device in a directory of the kubelet, which has one for each pod.
pub const MAX_PODS: usize = 1000;
