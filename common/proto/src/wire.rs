//! Frames between daemons: layout, encoding, and checked decoding.
//!
//! A frame is a [`FrameHeader`], `meta_len` bytes of message, `data_len` bytes of block data.
//! Header and message carry their own CRC-32C; block data is covered by the per-block CRCs in the
//! message, computed where the data left the guest and verified where it lands. All numbers are
//! little-endian. Whatever does not decode is answered with an error, never trusted.
//!
//! A hello, and the answer to it, may be followed by extensions: `(kind: u16, length: u16, value)`, see
//! [`EXTENSION_OPTIONAL`].
//!
//! Versions of the protocol: 1, the first. 2: a hello names the caller's process and core, and is followed by the
//! ticket that it is answered with; fences have an era. 3: a creation names the chunk's index. 4: a frame may carry
//! several messages ([`BUNDLE`]). The two ends agree on a version: see [`Versions`].

mod block;
mod codec;
mod codes;
mod frame;
mod limits;
mod needs;
mod reply;
mod request;
mod spent;
mod versions;

pub use block::{BlockEntry, Crcs, Digest, mix};
pub use codes::{BlockKind, Status};
pub use frame::{FrameHeader, HEADER_LEN, Malformed, REPLY_BIT};
pub use limits::*;
pub use needs::Need;
pub use reply::{FencedShards, ReadEntries, ReplicaSummary, Reply};
pub use request::{BUNDLE, GRANT, HELLO, Hello, Request, Scope, Target};
pub use spent::Spent;
pub use versions::{VersionMismatch, Versions};

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
