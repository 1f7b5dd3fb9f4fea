//! What can go wrong in the store.

use levee_proto::{ChunkId, DiskId};
use std::rc::Rc;
use thiserror::Error;

/// Why a request to a shard failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum StoreError {
    /// Only more space, or deleting, helps.
    #[error("the disk is full: delete or discard data, or move replicas to other disks")]
    Full,
    /// A write or sync failed: what the disk holds is no longer known, so the shard stopped.
    #[error("the disk failed and its shard has stopped ({0}): check the disk, then restart or replace it")]
    Failed(Rc<str>),
    /// A read failed, and with it the whole disk.
    #[error("reading the disk failed: {0}")]
    Io(Rc<str>),
    /// Stored blocks cannot be read, or do not match their checksums.
    #[error(
        "{} blocks of chunk {chunk} cannot be read or do not match their checksums, from block {} on",
        blocks.len(),
        blocks.first().unwrap_or(&0)
    )]
    Corrupt { chunk: ChunkId, blocks: Vec<u32> },
    #[error("no replica of chunk {0} is on this shard")]
    UnknownReplica(ChunkId),
    #[error("invalid request: {0}")]
    Invalid(&'static str),
    #[error("the shard is closed")]
    Closed,
    /// Neither root leads to a usable checkpoint.
    #[error("the shard cannot be recovered ({0}): keep the disk unchanged until no volume is degraded")]
    Unrecoverable(String),
    #[error("shard {0} does not exist on this disk")]
    NoSuchShard(u16),
    #[error("disk {0} is not served here: it was taken out, or has failed")]
    NoSuchDisk(DiskId),
}

/// Why a disk was not accepted, or not formatted.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum FormatError {
    #[error("not a Levee disk: check the path; a new disk has to be formatted first")]
    NotLevee,
    #[error("the superblock is damaged in both copies: the disk cannot be identified; replace it")]
    Damaged,
    #[error(
        "it was written by a newer Levee (format version {found}; this one reads up to {supported}): upgrade Levee"
    )]
    NewerVersion { found: u32, supported: u32 },
    #[error("it was written by a newer Levee (unknown flags {0:#x} in the superblock): upgrade Levee")]
    NewerFlags(u16),
    #[error("the disk has {size} bytes, at least {min} are needed: use a larger disk or file")]
    TooSmall { size: u64, min: u64 },
    #[error("the disk is too large for {shards} shards: use at least {needed}")]
    TooFewShards { shards: u16, needed: u64 },
    #[error("the disk of {size} bytes is too small for {shards} shards: use at most {most}")]
    TooManyShards { size: u64, shards: u16, most: u64 },
    #[error("the disk now has {actual} bytes but was formatted with {expected}: it was truncated or is another disk")]
    SizeChanged { expected: u64, actual: u64 },
    #[error("it has format version {0}: its daemon converts it once the cluster has the feature disk-3")]
    TooOldToGrow(u32),
    #[error("it has grown {0} times already: drain it, and format it again")]
    GrownTooOften(usize),
    #[error("the disk belongs to another cluster: remove it there, or format it again")]
    OtherCluster,
    #[error("{0}")]
    Io(String),
}

impl FormatError {
    /// Whether a newer Levee wrote the disk. It is intact, and must be left alone.
    pub fn is_newer(&self) -> bool {
        matches!(self, FormatError::NewerVersion { .. } | FormatError::NewerFlags(_))
    }
}
