//! How the blocks of a volume become data units of AES-256-XTS.

use levee_proto::api::DataKey;
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK};
pub use levee_xts::Xts;

const _: () = assert!(BLOCK_SIZE == levee_xts::UNIT_SIZE);

/// The number of the data unit at a place in a volume. It is part of the disk format.
pub fn unit(chunk_index: u32, block: u32) -> u64 {
    u64::from(chunk_index) * u64::from(BLOCKS_PER_CHUNK) + u64::from(block)
}

pub fn expand(key: &DataKey) -> Xts {
    Xts::new(&key.data, &key.tweak)
}
