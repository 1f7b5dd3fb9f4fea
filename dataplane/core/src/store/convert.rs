//! Converts the roots of release 0.1.0, which lack the start count, before a shard is recovered.
//!
//! The new field shifts the segment list, which may span several sectors, so a write in place could be torn into
//! neither layout. Each root is therefore first copied to the unused block behind its slot.
//!
//! Invariant: at any time, the slot or its backup holds the root. The backup is erased before the shard writes anything
//! else, so it can never stand in for a later root.

use super::error::StoreError;
use super::layout::{ShardGeometry, write_block};
use super::limits::BLOCK;
use super::root::{MAX_CHECKPOINT_SEGMENTS, Root};
use crate::ports::Disk;
use std::io;

/// Bytes that both layouts have in common. In 0.1.0, the CRC and the segment list follow; today, the start count does.
const COMMON_LEN: usize = 96;
/// Position of the number of segments.
const COUNT_AT: usize = 88;

/// Converts both roots of a shard, and returns how many needed it.
pub async fn convert_roots<D: Disk>(disk: &D, g: &ShardGeometry) -> Result<u32, StoreError> {
    let mut pending = Vec::new();
    for slot in 0..2 {
        pending.extend(find(disk, g, slot).await);
    }
    if pending.iter().any(|found| found.root.segments.len() > MAX_CHECKPOINT_SEGMENTS) {
        let why = "its checkpoint is too large to convert: move its data to other disks with Levee 0.1.0";
        return Err(StoreError::Unrecoverable(why.into()));
    }
    for found in &pending {
        // Logged here too, because a daemon that is killed during the replay never reports its recovery.
        tracing::info!(shard = g.shard, slot = found.slot, "converting a root of Levee 0.1.0");
        let failed = |e| StoreError::Failed(format!("converting a root of Levee 0.1.0: {e}").into());
        convert(disk, g, found).await.map_err(failed)?;
    }
    Ok(pending.len() as u32)
}

/// A root whose conversion has not begun, or was interrupted.
struct Pending {
    slot: usize,
    root: Root,
    /// The block to back up, if the slot still has the old layout.
    original: Option<Vec<u8>>,
}

fn backup_pos(g: &ShardGeometry, slot: usize) -> u64 {
    g.root_pos(slot) + BLOCK as u64
}

/// Unreadable blocks are left to recovery, which reports them.
async fn find<D: Disk>(disk: &D, g: &ShardGeometry, slot: usize) -> Option<Pending> {
    let read = async |pos| disk.read(pos, BLOCK).await.map(|block| block.to_vec()).unwrap_or_default();
    let block = read(g.root_pos(slot)).await;
    let current = Root::decode(g, &block);
    if current.is_none()
        && let Some(root) = decode_old(g, &block)
    {
        return Some(Pending { slot, root, original: Some(block) });
    }
    let backup = decode_old(g, &read(backup_pos(g, slot)).await)?;
    // A slot that reads as converted may not be durable yet, so it is written again.
    Some(Pending { slot, root: current.unwrap_or(backup), original: None })
}

async fn convert<D: Disk>(disk: &D, g: &ShardGeometry, found: &Pending) -> io::Result<()> {
    let write = async |pos, bytes: &[u8]| {
        write_block(disk, pos, bytes).await?;
        disk.sync().await
    };
    if let Some(original) = &found.original
        && !crate::mutant!("a root is converted without a backup")
    {
        write(backup_pos(g, found.slot), original).await?;
    }
    write(g.root_pos(found.slot), &found.root.encode(g)).await?;
    write(backup_pos(g, found.slot), &[]).await?;
    crate::reached!("root converted");
    Ok(())
}

/// Checks the old CRC, then inserts a start count of 0 so that the current decoder checks everything else.
fn decode_old(g: &ShardGeometry, block: &[u8]) -> Option<Root> {
    let (common, rest) = block.split_at_checked(COMMON_LEN)?;
    let (crc, rest) = rest.split_first_chunk::<4>()?;
    let count = u32::from_le_bytes(*common[COUNT_AT..].first_chunk()?);
    let list = rest.get(..(count as usize).checked_mul(4)?)?;
    if *crc != checksum(common, list) {
        return None;
    }
    let head = [common, &[0; 4]].concat();
    Root::decode(g, &[&head, &checksum(&head, list)[..], list].concat())
}

fn checksum(head: &[u8], list: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(head), list).to_le_bytes()
}

/// Rewrites a block that holds a root in the layout of 0.1.0: for tests and the simulator. Other blocks stay unchanged.
pub fn to_old_layout(g: &ShardGeometry, block: &mut [u8]) {
    let Some(root) = Root::decode(g, block).map(|root| Root { has_list: false, ..root }) else { return };
    block[..COMMON_LEN].copy_from_slice(&root.encode(g)[..COMMON_LEN]);
    let list: Vec<u8> = root.segments.iter().flat_map(|segment| segment.to_le_bytes()).collect();
    let (common, rest) = block.split_at_mut(COMMON_LEN);
    let tail = [&checksum(common, &list)[..], &list].concat();
    rest.fill(0);
    rest[..tail.len()].copy_from_slice(&tail);
}
