//! What records are made of, as structures and as they stand in the log.

use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, ConfigNo, Epoch, ReplicaId, Seq, Version, VolumeId};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A replica to be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewReplica {
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub config: ConfigNo,
    pub adopted: Epoch,
}

/// A replica's commit point: every member of its chunk holds exactly the same entries up to `seq`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPoint {
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub seq: Seq,
}

/// An entry that no view reads any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dropped {
    pub block: u32,
    pub version: Version,
    pub seq: Seq,
}

/// A replica holds everything that was ever written at versions up to `version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seal {
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub version: Version,
}

/// A block that compaction copied: what it is, and where it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moved {
    pub chunk: ChunkId,
    pub block: u32,
    pub version: Version,
    pub seq: Seq,
    pub crc: u32,
    /// Block number within the shard.
    pub from: u32,
}

macro_rules! layout {
    ($(#[$doc:meta])* $name:ident, $size:expr, { $($field:ident: $ty:ty),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
        #[repr(C)]
        pub(super) struct $name { $(pub $field: $ty),* }
        const _: () = assert!(size_of::<$name>() == $size);
    };
}

layout!(Head, 8, { kind: u8, sub: u8, reserved: [u8; 2], len: U32 });
layout!(
    /// Followed by one CRC per block if `sub` of the head says Data.
    RawWrite, 28, { chunk: U64, seq: U64, version: U32, block: U32, count: U32 }
);
layout!(RawRepair, 16, { chunk: U64, epoch: U32, count: U32 });
layout!(RawEntry, 24, { seq: U64, version: U32, crc: U32, block: U32, kind: U32 });
layout!(RawCreate, 32, { volume: U64, chunk: U64, replica: U64, config: U32, adopted: U32 });
layout!(RawDelete, 16, { chunk: U64, replica: U64 });
layout!(RawAdopt, 8, { epoch: U32, count: U32 });
layout!(RawFence, 12, { volume: U64, fence: U32 });
layout!(RawConfig, 12, { chunk: U64, config: U32 });
layout!(RawPosition, 12, { chunk: U64, index: U32 });
layout!(RawPoint, 24, { chunk: U64, replica: U64, seq: U64 });
layout!(RawPrune, 16, { chunk: U64, count: U32, reserved: U32 });
layout!(RawDropped, 16, { seq: U64, version: U32, block: U32 });
layout!(RawSeal, 20, { chunk: U64, replica: U64, version: U32 });
layout!(
    /// Followed by one CRC per block.
    RawPage, 20, { chunk: U64, first: U32, len: U32, crc: U32 }
);
layout!(RawMoved, 32, { chunk: U64, seq: U64, version: U32, crc: U32, block: U32, from: U32 });

impl From<&BlockEntry> for RawEntry {
    fn from(e: &BlockEntry) -> RawEntry {
        RawEntry {
            seq: e.seq.0.into(),
            version: e.version.0.into(),
            crc: e.crc.into(),
            block: e.block.into(),
            kind: u32::from(e.kind as u8).into(),
        }
    }
}

impl RawEntry {
    pub(super) fn checked(&self) -> Option<BlockEntry> {
        let kind = BlockKind::from_code(u8::try_from(self.kind.get()).ok()?)?;
        let (block, version, seq) = (self.block.get(), Version(self.version.get()), Seq(self.seq.get()));
        (block < BLOCKS_PER_CHUNK).then_some(BlockEntry { block, kind, version, seq, crc: self.crc.get() })
    }
}

impl From<&Moved> for RawMoved {
    fn from(m: &Moved) -> RawMoved {
        RawMoved {
            chunk: m.chunk.0.into(),
            seq: m.seq.0.into(),
            version: m.version.0.into(),
            crc: m.crc.into(),
            block: m.block.into(),
            from: m.from.into(),
        }
    }
}

impl RawMoved {
    pub(super) fn checked(&self) -> Option<Moved> {
        (self.block.get() < BLOCKS_PER_CHUNK).then(|| Moved {
            chunk: ChunkId(self.chunk.get()),
            block: self.block.get(),
            version: Version(self.version.get()),
            seq: Seq(self.seq.get()),
            crc: self.crc.get(),
            from: self.from.get(),
        })
    }
}

impl From<&CommitPoint> for RawPoint {
    fn from(p: &CommitPoint) -> RawPoint {
        RawPoint { chunk: p.chunk.0.into(), replica: p.replica.0.into(), seq: p.seq.0.into() }
    }
}

impl RawPoint {
    pub(super) fn point(&self) -> CommitPoint {
        let (chunk, replica) = (ChunkId(self.chunk.get()), ReplicaId(self.replica.get()));
        CommitPoint { chunk, replica, seq: Seq(self.seq.get()) }
    }
}

impl From<&Dropped> for RawDropped {
    fn from(d: &Dropped) -> RawDropped {
        RawDropped { seq: d.seq.0.into(), version: d.version.0.into(), block: d.block.into() }
    }
}

impl RawDropped {
    pub(super) fn checked(&self) -> Option<Dropped> {
        let (block, version, seq) = (self.block.get(), Version(self.version.get()), Seq(self.seq.get()));
        (block < BLOCKS_PER_CHUNK).then_some(Dropped { block, version, seq })
    }
}

impl From<&Seal> for RawSeal {
    fn from(s: &Seal) -> RawSeal {
        RawSeal { chunk: s.chunk.0.into(), replica: s.replica.0.into(), version: s.version.0.into() }
    }
}

impl RawSeal {
    pub(super) fn seal(&self) -> Seal {
        let (chunk, replica) = (ChunkId(self.chunk.get()), ReplicaId(self.replica.get()));
        Seal { chunk, replica, version: Version(self.version.get()) }
    }
}

pub(super) fn all<T, U>(raw: &[T], check: impl Fn(&T) -> Option<U>) -> Option<Vec<U>> {
    raw.iter().map(check).collect()
}
