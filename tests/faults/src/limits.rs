//! Every bound of this crate, in one place.

use std::time::Duration;

/// Most storage nodes of a cluster under faults.
pub const MAX_FAULT_NODES: usize = 9;
/// Most volumes under load in a cluster under faults.
pub const MAX_FAULT_VOLUMES: usize = 16;
/// Of a cluster whose ports are attacked: each node's disk, the volumes, and how much of each is under load, bytes.
pub const FUZZ_DISK: u64 = 2 << 30;
pub const FUZZ_VOLUME: u64 = 256 << 20;
pub const FUZZ_AREA: u64 = 16 << 20;
/// The load on a volume is abandoned when nothing completes for so long.
pub const FUZZ_STALL: Duration = Duration::from_secs(60);
/// Most bytes that one change inserts into a message.
pub const FUZZ_INSERT: u64 = 40;
/// How long one step of an attack may take before the connection is abandoned.
pub const FUZZ_PATIENCE: Duration = Duration::from_secs(5);
/// Most requests that an attacker sends at once, copies of a node that it remembers, and numbers of disks that it
/// tries.
pub const FUZZ_BATCH: u64 = 8;
pub const FUZZ_KNOWN: usize = 64;
pub const MAX_FUZZ_DISKS: u64 = 3;
/// Connections of one flood, and most that a stranger keeps open to one port. No daemon keeps as many for strangers.
pub const STRANGER_CONNECTIONS: usize = 600;
/// Most random bytes that a stranger sends at once, and most bytes of an answer that it reads.
pub const STRANGER_BYTES: u64 = 16 << 10;
/// Bytes that a stranger announces for a body or a frame that it never finishes, and most bytes that it sends of it.
pub const STRANGER_ANNOUNCED: usize = 1 << 20;
pub const STRANGER_SENT: u64 = 64 << 10;
