//! Whether what the meta server says of a volume makes sense.

use levee_proto::api::{ChunkInfo, MAX_COPIES, OpenedVolume, VolumeVersions, WriteQuorum};
use levee_proto::units::MAX_EXISTING_VOLUME_SIZE;
use levee_proto::{BLOCK_SIZE, DiskId, ReplicaId};
use std::collections::BTreeSet;
use std::fmt;

/// What the meta server says cannot be followed; why, for a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid(pub String);

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Invalid {}

impl Invalid {
    /// That `detail` is so, unless `is_valid`.
    pub fn unless(is_valid: bool, detail: &str) -> Result<(), Invalid> {
        if is_valid { Ok(()) } else { Err(Invalid(detail.into())) }
    }
}

/// Whether a volume can have that many bytes.
pub fn check_size(size: u64) -> Result<(), Invalid> {
    let is_valid = (1..=MAX_EXISTING_VOLUME_SIZE).contains(&size) && size.is_multiple_of(BLOCK_SIZE as u64);
    if is_valid { Ok(()) } else { Err(Invalid(format!("a size of {size} bytes is unusable"))) }
}

/// Whether the volume can have the number of copies that these versions name.
pub fn check_copies(volume: &OpenedVolume, versions: &VolumeVersions) -> Result<(), Invalid> {
    let min_copies = versions.min_copies.unwrap_or(volume.min_copies);
    let is_valid = min_copies > 0 && (min_copies..=MAX_COPIES).contains(&versions.copies.unwrap_or(volume.copies));
    Invalid::unless(is_valid, "its copies are out of range")
}

pub fn quorum_of(volume: &OpenedVolume, chunk: &ChunkInfo) -> WriteQuorum {
    chunk.quorum.unwrap_or(WriteQuorum::Any(volume.min_copies))
}

/// Whether chunks fit the volume, which has `size` bytes by now.
pub fn check_chunks(volume: &OpenedVolume, size: u64, chunks: &[ChunkInfo]) -> Result<(), Invalid> {
    let count = volume.geometry.chunk_count(size);
    for c in chunks {
        // A response can reflect a change of the number of copies that the gateway has not received yet.
        let has_quorum = match quorum_of(volume, c) {
            WriteQuorum::Any(nodes) => (1..=c.replicas.len()).contains(&nodes.into()),
            only @ WriteQuorum::Only(_) => only.is_met_by(c.replicas.iter().copied()),
        };
        if c.index >= count || !has_quorum || c.replicas.len() > usize::from(MAX_COPIES) + 1 {
            return Err(Invalid(format!("chunk {} has a wrong index or number of copies", c.chunk)));
        }
        let disks: BTreeSet<DiskId> = c.replicas.iter().map(|r| r.disk).collect();
        let replicas: BTreeSet<ReplicaId> = c.replicas.iter().map(|r| r.replica).collect();
        if disks.len() != c.replicas.len() || replicas.len() != c.replicas.len() {
            return Err(Invalid(format!("chunk {} has two copies on one disk", c.chunk)));
        }
    }
    check_packs(chunks)
}

pub fn check_packs(chunks: &[ChunkInfo]) -> Result<(), Invalid> {
    Invalid::unless(chunks.iter().flat_map(|c| &c.pack).all(|pack| pack.is_valid()), "a pack is malformed")
}
