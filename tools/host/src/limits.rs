//! The bounds of using a volume from a host.

use std::time::Duration;

/// Data of one request while a disk is moved between a file and a volume, bytes.
pub const TRANSFER_PIECE: usize = 1 << 20;
/// Pieces that may wait between a file and a volume.
pub const TRANSFER_QUEUE: usize = 16;
/// How far a volume is read ahead of what is handed on, bytes.
pub const TRANSFER_WINDOW: u64 = 64 << 20;
/// Longest wait for an answer of a volume before something else is looked at.
pub const TRANSFER_TICK: Duration = Duration::from_millis(50);
/// Data that an overwrite collects before it compares that with the volume: bytes, and pieces.
pub const COMPARED_BYTES: usize = 16 << 20;
pub const COMPARED_PIECES: usize = 1024;
/// Retry delay of a bulk writer that was granted no space.
pub const SPACE_RETRY: Duration = Duration::from_millis(250);
/// Most ranges of a volume's data map that are kept exactly; after that, small holes are read too.
pub const MAX_MAPPED_RANGES: usize = 4 << 20;
/// How often a command checks that the attachment it uses still exists.
pub const ATTACHMENT_POLL: Duration = Duration::from_secs(1);
/// How often, `POLL_PAUSE` apart, another command's attachment of a snapshot must be seen without a connection to
/// count as abandoned. Gateways report connections twice a second.
pub const ABANDONED_POLLS: usize = 30;
/// How long a transfer may take to stop once its attachment is gone; it may be blocked on a pipe.
pub const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a comparison is attempted if others end its attachment.
pub const COMPARE_ATTEMPTS: usize = 3;
/// Silence of a volume that is told to whoever watches.
pub const STALL_NOTICE: Duration = Duration::from_secs(5);

/// How long one request for snapshots waits until they are complete; well below the request timeout.
pub const SNAPSHOT_WAIT: Duration = Duration::from_secs(5);
/// How long a command is waited for that may be dead, before its volume is taken over: longer than meta servers wait to
/// hear of it.
pub const JOB_WAIT: Duration = Duration::from_secs(15);
/// How long it may take until it is known that the last user of a volume has gone, if that was ourselves.
pub const DETACH_PATIENCE: Duration = Duration::from_secs(5);
/// How long a volume or a device that is in use is watched before it is refused: its user may just be leaving.
pub const HOLD_PATIENCE: Duration = Duration::from_secs(2);
/// The same for a volume that may be about to fail over.
pub const FAILOVER_PATIENCE: Duration = Duration::from_secs(6);
/// How long a service of systemd waits for the cluster before it reports that it is ready. Its unit allows more.
pub const BOOT_TIMEOUT: Duration = Duration::from_secs(300);
/// How often an export that is stalled, or uses another host, asks where its volume is, and how long it waits to hear.
pub const FOLLOW_LOOK: Duration = Duration::from_millis(250);
pub const FOLLOW_PATIENCE: Duration = Duration::from_secs(2);
/// How often it asks whether the volume can return to its own host.
pub const FOLLOW_REST: Duration = Duration::from_secs(2);
/// How long an exclusive mapping may reconnect after it has asked for its tenure; more than [`FOLLOW_PATIENCE`].
pub const RECONNECT_LEASE: Duration = Duration::from_secs(3);

/// How often a problem that persists is logged again.
pub const PROBLEM_INTERVAL: Duration = Duration::from_secs(60);
