//! Reads of clones' gateways, while the volume is being restored: its copies do not hold everything that they need.

use super::{BLOCK, Reader};
use crate::gateway::clones::LOST;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{ChunkCipher, Failure, Trace};
use crate::ports::Runtime;
use crate::sync::timeout;
use levee_buffer::{Buffer, Bytes};
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::{BlockEntry, BlockKind, Reply, Status};
use levee_proto::{Seq, Version};
use std::ops::Range;

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// See [`crate::gateway::Gateway::read_for_clone`].
    pub async fn read_for_clone(&self, index: u32, blocks: Range<u32>) -> (Reply, Bytes) {
        let refuse = |status, why: &str| (Reply::error(status, why), Bytes::new());
        let (opened, size) = (&self.volume.opened, self.volume.size());
        if opened.restore.is_none() {
            return refuse(Status::Invalid, "the volume is not being restored");
        }
        let (unit, len) = (opened.geometry.stripe_unit / BLOCK, blocks.len() * BLOCK_SIZE);
        let at = opened.geometry.address(index, blocks.start * BLOCK);
        let is_within = blocks.start / unit == (blocks.end - 1) / unit && at + len as u64 <= size;
        if !is_within || index >= opened.geometry.chunk_count(size) {
            return refuse(Status::Invalid, "a range that no clone reads");
        }
        match timeout(&self.volume.rt, LOST, self.read(at, len, &Trace::default())).await {
            Some(Ok(data)) => describe(blocks, &data.into_plain(), self.volume.ciphers.own(index)),
            Some(Err(Failure::Lost)) => refuse(Status::Corrupt, "no copy can read it"),
            Some(Err(Failure::Stopped(why))) => refuse(Status::Unavailable, &why.0),
            None => refuse(Status::Unavailable, "the repository has not answered yet"),
        }
    }
}

/// As a replica would answer: encrypted, if the volume is.
fn describe(blocks: Range<u32>, bytes: &[u8], cipher: ChunkCipher<'_>) -> (Reply, Bytes) {
    let cipher = if crate::mutant!("clones of a backup are sent plaintext") { ChunkCipher::PLAIN } else { cipher };
    let mut data = Vec::with_capacity(bytes.len());
    let entry = |(block, content): (u32, &[u8; BLOCK_SIZE])| {
        let (kind, crc) = if *content == [0; BLOCK_SIZE] {
            (BlockKind::Zero, 0)
        } else {
            let stored = cipher.encrypt(block, Buffer::concat(&[content.as_slice()]).into());
            data.extend_from_slice(&stored);
            (BlockKind::Data, levee_checksum::checksum(&stored))
        };
        BlockEntry { block, kind, version: Version::FIRST, seq: Seq::ZERO, crc }
    };
    let entries: Vec<_> = blocks.zip(bytes.as_chunks::<BLOCK_SIZE>().0).map(entry).collect();
    (Reply::read(entries), data.into())
}
