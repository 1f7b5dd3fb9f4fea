//! The store: one log per shard, an index in memory, checkpoints, compaction.
//!
//! A disk has a [`Superblock`] and is divided into shards, each owned by one executor. A [`Shard`]
//! appends everything to its log and acknowledges when it is durable (write and sync):
//!
//! - `record`, `queue`, `log`: requests become records, records gather into batches, one batch is
//!   in flight at a time and carries everything that came meanwhile (group commit).
//! - `index`, `chains`: replicas, fences, and per block its entries, one per version, and where the data is. Changed
//!   only by applying durable records, at run time and in replay alike. `page`, `open_page`,
//!   `settled_page`, `packed`, `seek_table`: how they are kept in memory; `pages`, `image`: or in the log.
//! - `segments`, `free`: which piece of the disk is what, and when it may be reused. `discard`: the disk is told so.
//!   `segment_list`: which segments a start has to read.
//! - `checkpoint`, `root`: the index on disk, so that replay is bounded. `convert`: roots of an earlier release.
//! - `recovery`, `scan`, `load`, `walk`: from the disk to the state, whatever is on it; `rewrite`: and it stays there.
//!   `start`: these steps in their order. `resume`: a start does not cost compaction its reserve.
//! - `prune`: what is not read any more is dropped; what a replica knows to hold for ever. `tally`: how many blocks
//!   views read.
//! - `history`: the snapshots and rollbacks of volumes, for the recovery of the meta servers.
//! - `compact`, `background`: space is made while requests go on. `victims`: where. `cold`: where blocks go.
//!   `pacing`: how the two share the log.
//! - `coalesce`, `fragmented`, `defragment`: sequential reads stay fast after random writes.
//! - `unreadable`: what the disk could not read is a bad block like any other, and not asked for again at once.
//!   `bad_blocks`: those that no gateway has seen are reported.
//!
//! Invariants: what was acknowledged is found after any crash. What is damaged is reported, and the replicas concerned
//! are flagged; wrong data is never returned. A sector that cannot be read costs its block, not the disk. A shard that
//! is full can always be emptied. The format is described in `docs/internals/disk-format.md`.

mod background;
mod bad_blocks;
mod chains;
mod checkpoint;
mod coalesce;
mod cold;
mod compact;
mod convert;
mod counts;
mod damaged;
mod defragment;
mod discard;
mod error;
mod fragmented;
mod free;
mod gather;
mod history;
mod holding;
mod image;
mod index;
mod inner;
mod layout;
pub mod limits;
mod load;
mod log;
mod open_page;
mod pacing;
mod packed;
mod page;
mod page_sets;
mod pages;
mod pieces;
mod prefetch;
mod prune;
mod queue;
mod read;
mod record;
mod recovery;
mod replica;
mod resume;
mod rewrite;
mod root;
mod scan;
mod seek_table;
mod segment_list;
mod segments;
mod settled_page;
mod shard;
mod slot;
mod start;
mod state;
mod superblock;
pub mod survey;
mod tally;
mod tickets;
mod unreadable;
mod victims;
mod walk;

pub use convert::to_old_layout;
pub use error::{FormatError, StoreError};
pub use holding::LargestIds;
pub use page::span;
pub use prune::Pruning;
pub use record::{CommitPoint, NewReplica, Seal};
pub use recovery::RecoveryReport;
pub use replica::ReplicaMeta;
pub use shard::{ReplicaBytes, Shard, Usage};
pub use superblock::{
    BadCopy, FORMAT_VERSION, Superblock, claim, format, format_as, grow, mend_superblock, read_superblock,
};
pub use tally::Tally;
pub use tickets::Ticket;

#[cfg(test)]
mod tests;
