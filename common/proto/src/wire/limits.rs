//! How large frames, and what they carry, may be.

use crate::units::BLOCKS_PER_CHUNK;
use crate::view::MAX_HIDDEN;

/// First bytes of every frame.
pub const MAGIC: u32 = u32::from_le_bytes(*b"LEVE");
/// The newest version of the protocol that this build speaks.
pub const PROTO_VERSION: u16 = 4;
/// Set in the kind of an extension that may be passed over by who does not know it. Whoever does not know another
/// refuses the hello: what it asks for would not be done.
pub const EXTENSION_OPTIONAL: u16 = 0x8000;
/// Kind of the extension with the [`Versions`](super::Versions) of the protocol: oldest and newest, 2 bytes each.
pub const EXTENSION_VERSIONS: u16 = EXTENSION_OPTIONAL | 0x100;
/// Most extensions of a hello, or of the answer to one.
pub const MAX_EXTENSIONS: usize = 16;
/// Most bytes of message in a frame. Bounds what a peer can make us allocate.
pub const MAX_META: usize = 1 << 20;
/// Most bytes of block data in a frame.
pub const MAX_DATA: usize = 4 << 20;
/// Most blocks in one write or read.
pub const MAX_BLOCKS: u32 = 256;
/// Most replicas named in one [`Request::Adopt`], and blocks in one [`Request::Repair`].
pub const MAX_LIST: usize = BLOCKS_PER_CHUNK as usize;
/// Most views that one [`Request::Prune`] keeps: a volume has fewer snapshots.
pub const MAX_KEEP: usize = 2048;
/// Most replicas in one [`Request::Prune`]: each may be a walk over all of its entries.
pub const MAX_PRUNE: usize = 64;
/// Bytes of a [`Reply::Presence`], and of each bitmap of a [`Reply::Tally`]: one bit per block.
pub const PRESENCE_LEN: usize = BLOCKS_PER_CHUNK as usize / 8;
const _: () = assert!(MAX_KEEP * (5 + 8 * MAX_HIDDEN) + MAX_PRUNE * 20 + 64 < MAX_META);

/// Bytes of a [`BlockEntry`] on the wire.
pub(super) const ENTRY_LEN: usize = 24;
/// Bytes of a [`ReplicaSummary`] on the wire.
pub(super) const SUMMARY_LEN: usize = 65;

/// Most replicas in one [`Reply::Replicas`]: so few that other requests of the core hardly wait for it.
pub const MAX_SUMMARIES: usize = 4096;
const _: () = assert!(5 + MAX_SUMMARIES * SUMMARY_LEN <= MAX_META);
/// Most disks in one [`Request::Fence`] and [`Reply::Fenced`].
pub const MAX_FENCED_DISKS: usize = 256;
