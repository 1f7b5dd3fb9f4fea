//! The format of packs, without I/O. `docs/internals/packs.md` has its bytes.
//!
//! A pack is a *stream* of frames, followed by an index. A frame has up to four consecutive blocks of one version, raw
//! or compressed. The stream is dealt over the data fragments in cells; a *stripe* is one cell of each fragment. Every
//! fragment begins with one block of the header's stripe.
//!
//! Invariants:
//! - A block is returned only if it matches the checksum that its replica had, at its own position and version.
//! - Nothing that is read from a fragment can cause a panic or an unbounded allocation.

mod frame;
mod header;
mod index;
mod layout;
#[cfg(test)]
mod tests;
mod writer;

pub use frame::{Decoder, FRAME_BLOCKS, Located};
pub use header::Header;
pub use index::Index;
pub use layout::{CELL_BLOCKS, Layout};
pub use writer::{NotPacked, Stripe, Writer};
