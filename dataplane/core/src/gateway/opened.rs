//! Checks the meta server's description of a volume before a gateway is opened for it.

use super::clones::check_ancestors;
use super::volume::{Invalid, check_chunks, check_copies, check_size, check_versions};
use levee_proto::BLOCK_SIZE;
use levee_proto::api::OpenedVolume;
use levee_proto::wire::MAX_BLOCKS;

/// Whether an opened volume, as the meta server described it, can be served at all.
pub fn check(volume: &OpenedVolume) -> Result<(), Invalid> {
    check_size(volume.size)?;
    Invalid::unless(!volume.more, "its map is not complete: what is missing would read as zeros")?;
    // An extent fits one request.
    let is_usable = volume.geometry.is_valid() && volume.geometry.stripe_unit <= MAX_BLOCKS * BLOCK_SIZE as u32;
    Invalid::unless(is_usable, "its geometry is unusable")?;
    let has_copies = (1..=5).contains(&volume.copies) && (1..=volume.copies).contains(&volume.min_copies);
    Invalid::unless(has_copies, "its copies are out of range")?;
    check_copies(volume, &volume.versions)?;
    // One more while a copy is moved; several more only while the number of copies changes.
    let fits = volume.chunks.iter().all(|chunk| chunk.replicas.len() <= usize::from(volume.copies) + 1);
    Invalid::unless(fits || volume.versions.domains.is_some(), "a chunk has a wrong number of copies")?;
    let is_snapshot = volume.parent.is_some() && volume.chunks.is_empty();
    Invalid::unless(!volume.read_only || is_snapshot, "it is read-only, but not a snapshot alone")?;
    check_versions(&volume.versions)?;
    check_ancestors(volume)?;
    check_chunks(volume, volume.size, &volume.chunks)
}
