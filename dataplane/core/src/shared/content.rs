//! The keys and values of the cache.

use crate::bitmap::BlockSet;
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::{BlockEntry, BlockKind, MAX_BLOCKS, mix};
use levee_proto::{BLOCKS_PER_CHUNK, Version, VolumeId};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// One chunk of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub volume: VolumeId,
    pub version: Version,
    pub index: u32,
}

impl Source {
    /// The same for all blocks of a stripe unit.
    pub(super) fn hash_at(self, block: u32) -> u64 {
        mix(mix(self.volume.0 ^ u64::from(self.version.0) << 32)
            ^ u64::from(self.index) << 32
            ^ u64::from(block / MAX_BLOCKS))
    }
}

/// One block of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub source: Source,
    pub block: u32,
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.source.hash_at(self.block) ^ u64::from(self.block));
    }
}

/// What a snapshot shows of a block.
#[derive(Clone)]
pub(crate) enum Content {
    /// Nothing: what lies beneath is seen.
    Absent,
    Zero,
    Data(Arc<[u8; BLOCK_SIZE]>),
    /// Of the chunk as a whole: the blocks that are not absent.
    Presence(Arc<BlockSet>),
}

impl Content {
    /// What an answer says of each of its blocks. The answer has been found intact.
    pub(crate) fn of(entries: &[BlockEntry], data: &[u8]) -> Vec<Content> {
        let mut data = data.as_chunks::<BLOCK_SIZE>().0.iter().map(|block| block.as_slice());
        let content = |e: &BlockEntry| match e.kind {
            BlockKind::Absent => Content::Absent,
            BlockKind::Zero => Content::Zero,
            BlockKind::Data => {
                // A copy of the array would go through the stack.
                let copy = data.next().and_then(|block| Arc::<[u8]>::from(block).try_into().ok());
                Content::Data(copy.expect("an intact answer has all its data"))
            }
        };
        entries.iter().map(content).collect()
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            Content::Absent | Content::Zero => 0,
            Content::Data(data) => data.len() as u64,
            Content::Presence(_) => u64::from(BLOCKS_PER_CHUNK / 8),
        }
    }
}
