//! The bytes in each shard of each disk, as a plan of moves goes on.

use crate::machine::{Disk, shard_in};
use levee_proto::{ChunkId, DiskId};
use std::collections::BTreeMap;

/// A shard is overfull from this many percent of its capacity above the average shard of its disk.
const TOLERANCE_PERCENT: u64 = 2;

struct Shards {
    bytes: Vec<u64>,
    /// The capacity of one shard, times the disk's weight.
    size: u128,
    tolerance: u64,
}

impl Shards {
    fn of(&self, chunk: ChunkId) -> u64 {
        self.bytes[shard_in(&self.bytes, chunk)]
    }

    fn average(&self) -> u64 {
        self.bytes.iter().fold(0, |sum: u64, bytes| sum.saturating_add(*bytes)) / self.bytes.len() as u64
    }
}

/// The methods take only disks that were added.
#[derive(Default)]
pub(super) struct ShardBytes(BTreeMap<DiskId, Shards>);

impl ShardBytes {
    pub fn add_disk(&mut self, id: DiskId, disk: &Disk, copies: impl Iterator<Item = (ChunkId, u64)>) {
        let count = disk.shards.max(1);
        let capacity = disk.capacity / u64::from(count);
        let (size, tolerance) = (u128::from(capacity) * u128::from(disk.weight), capacity / 100 * TOLERANCE_PERCENT);
        self.0.insert(id, Shards { bytes: vec![0; count.into()], size, tolerance });
        copies.for_each(|(chunk, bytes)| self.change(id, chunk, |used| used.saturating_add(bytes)));
    }

    pub fn transfer(&mut self, from: DiskId, to: DiskId, chunk: ChunkId, bytes: u64) {
        self.change(from, chunk, |used| used.saturating_sub(bytes));
        self.change(to, chunk, |used| used.saturating_add(bytes));
    }

    fn change(&mut self, disk: DiskId, chunk: ChunkId, how: impl Fn(u64) -> u64) {
        let bytes = &mut self.0.get_mut(&disk).expect("the disk was added").bytes;
        let shard = shard_in(bytes, chunk);
        bytes[shard] = how(bytes[shard]);
    }

    /// The bytes in the chunk's shard.
    pub fn used(&self, disk: DiskId, chunk: ChunkId) -> u64 {
        self.0[&disk].of(chunk)
    }

    pub fn is_above_average(&self, disk: DiskId, chunk: ChunkId) -> bool {
        self.used(disk, chunk) > self.0[&disk].average()
    }

    pub fn average(&self, disk: DiskId) -> u64 {
        self.0[&disk].average()
    }

    /// Above this, a shard of the disk is overfull.
    pub fn limit(&self, disk: DiskId) -> u64 {
        self.0[&disk].average().saturating_add(self.0[&disk].tolerance)
    }

    pub fn has_several(&self, disk: DiskId) -> bool {
        self.0[&disk].bytes.len() > 1
    }

    /// Whether the shard that gets a copy stays emptier than the one that gives it was. Moves of this kind cannot go
    /// round in a circle.
    pub fn is_improvement(&self, from: DiskId, to: DiskId, chunk: ChunkId, bytes: u64) -> bool {
        self.fullness(to, self.used(to, chunk).saturating_add(bytes)) < self.fullness(from, self.used(from, chunk))
    }

    /// How full a shard of the disk is with these bytes, in units that compare across disks.
    pub fn fullness(&self, disk: DiskId, bytes: u64) -> u128 {
        (u128::from(bytes) << 64).checked_div(self.0[&disk].size).unwrap_or(u128::MAX)
    }
}
