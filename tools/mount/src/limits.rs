//! Every bound of this crate, in one place.

use std::time::Duration;

/// How often a device is checked for the new size of its volume, and the pause between the checks.
pub const GROW_CHECKS: u32 = 300;
pub const GROW_PAUSE: Duration = Duration::from_millis(100);

/// Partitions that a message lists, and characters of each one's label.
pub const MAX_LISTED_PARTITIONS: usize = 32;
pub const MAX_LABEL: usize = 40;

/// Timeout of a guest agent's requests other than the freeze.
pub const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Added for libvirt, which may queue a request for 30 s. A thaw must not overtake a freeze that is still queued.
pub const LIBVIRT_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes that are read for one request to an agent, and characters of its error that are shown.
pub const MAX_AGENT_RESPONSE: usize = 64 << 10;
pub const MAX_AGENT_MESSAGE: usize = 300;
/// The first retry delay of a thaw, which doubles, and the longest.
pub const THAW_DELAY: Duration = Duration::from_millis(250);
pub const MAX_THAW_DELAY: Duration = Duration::from_secs(10);
/// How long a thaw is retried. A guest may be paused meanwhile.
pub const THAW_PATIENCE: Duration = Duration::from_secs(7 * 24 * 3600);
/// The least time that a command waits for a thaw, before it leaves it to the keeper.
pub const MIN_THAW_WAIT: Duration = Duration::from_secs(5);
