//! Reading a replica back, to prove that every block still matches its checksum.
//!
//! Scans of a disk take turns, slice by slice: however many there are, a guest's read waits for one slice at most (of
//! each core that has a part of the disk).

use super::admit::check_after_load;
use super::respond::{Respond, refuse};
use super::service::ReplicaService;
use super::turn::Turn;
use crate::ports::{Disk, Runtime};
use crate::store::{Shard, StoreError};
use levee_buffer::Bytes;
use levee_proto::wire::{BlockEntry, BlockKind, Reply, Status, Target};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Seq, Version};
use std::ops::Range;
use std::time::Duration;

/// Blocks read at a time: large enough to stream, small enough to let the foreground in between.
const SCAN_BLOCKS: usize = 32;
/// Entries looked at for that: most of a long chain may have no data.
const SCAN_ENTRIES: usize = 1024;
/// Between slices, so that a scan never starves guests.
const PAUSE: Duration = Duration::from_micros(1);

impl<D: Disk, R: Runtime> ReplicaService<D, R> {
    pub(super) fn scan(&self, target: Target, range: Range<u32>, reply: impl Respond) {
        let shard = match self.admit(&target) {
            // The probe of a confirmed read.
            Ok((_, meta)) if range.start == BLOCKS_PER_CHUNK => {
                let found = Reply::Scan { digest: meta.digest, data: meta.data_entries, blocks: 0, bad: Vec::new() };
                return reply(found, Bytes::new());
            }
            Ok((shard, _)) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        let Some(disk) = self.disk(target.disk) else { return refuse(reply, Status::Io, "the disk was taken out") };
        let rt = self.0.rt.clone();
        self.0.rt.spawn(async move {
            let scanned = scan(&shard, &disk.scans, &rt, target.chunk, range).await;
            if let Err(refusal) = check_after_load(&shard, target.chunk) {
                return reply(refusal, Bytes::new());
            }
            let answer = match scanned {
                Ok(found) => found,
                Err(e) => super::store_refusal(&e),
            };
            reply(answer, Bytes::new());
        });
    }
}

async fn scan<D: Disk, R: Runtime>(
    shard: &Shard<D, R>,
    turn: &Turn,
    rt: &R,
    chunk: ChunkId,
    range: Range<u32>,
) -> Result<Reply, StoreError> {
    let (mut blocks, mut bad) = (0, Vec::<u32>::new());
    let mut at = (range.start, Version::MAX);
    loop {
        shard.load(chunk, at.0..BLOCKS_PER_CHUNK).await?;
        let (entries, more) = slice(shard, chunk, &(at.0..range.end), at.1);
        let Some(last) = entries.last() else { break };
        at = match last.version.0.checked_sub(1) {
            Some(below) => (last.block, Version(below)),
            None => (last.block + 1, Version::MAX),
        };
        let taken = turn.take().await;
        let wanted: Vec<_> = entries.iter().map(|e| (e.block, e.version)).collect();
        let read = shard.read_entries(chunk, &wanted).await;
        drop(taken);
        match read {
            Ok((_, data)) => blocks += (data.len() / levee_proto::BLOCK_SIZE) as u32,
            Err(StoreError::Corrupt { blocks: found, .. }) => bad.extend(found),
            Err(e) => return Err(e),
        }
        if !more {
            break;
        }
        rt.sleep(PAUSE).await;
    }
    // In order of the blocks; more than one version of a block may be bad.
    bad.dedup();
    let r = shard.replica(chunk).ok_or(StoreError::UnknownReplica(chunk))?;
    Ok(Reply::Scan { digest: r.digest, data: r.data_entries, blocks, bad })
}

/// The next entries of `blocks`, beginning in the first with `from_version`, and whether there are more.
fn slice<D: Disk, R: Runtime>(
    shard: &Shard<D, R>,
    chunk: ChunkId,
    blocks: &Range<u32>,
    from_version: Version,
) -> (Vec<BlockEntry>, bool) {
    let (mut entries, mut more) = shard.entries(chunk, blocks.start, from_version, SCAN_ENTRIES, Seq::ZERO);
    let in_range = entries.partition_point(|e| e.block < blocks.end);
    more &= in_range == entries.len();
    entries.truncate(in_range);
    let mut with_data = entries.iter().enumerate().filter(|(_, e)| e.kind == BlockKind::Data);
    if let Some((cut, _)) = with_data.nth(SCAN_BLOCKS) {
        entries.truncate(cut);
        more = true;
    }
    (entries, more)
}
