//! Finding the blocks in which a volume of the standby differs from a snapshot of the primary.
//!
//! The standby lists the checksums of its data, one window at a time. Neither site reads its holes, and a block of
//! zeros equals a hole.

use crate::batches::{BLOCK, Remaining, push, to_read};
use crate::error::{Error, Result};
use crate::messages::{Batch, Checksums, MAX_BATCH_BYTES, Message, Run};
use crate::ports::{Disk, Link, Site};
use crate::session::{next, unexpected};
use levee_probe::mutant;
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{DataMap, TransferPlan};
use sha2::{Digest, Sha256};
use std::collections::VecDeque;
use uuid::Uuid;

/// Data that the standby reads for one response. It takes one round trip.
const WINDOW: usize = 32 << 20;
const SUM_LEN: usize = 16;
const ENTRY_LEN: usize = 8 + SUM_LEN;

type Sum = [u8; SUM_LEN];

fn checksum(block: &[u8]) -> Sum {
    Sha256::digest(block).as_chunks().0[0]
}

/// Reads the data of a volume or a snapshot in order.
pub struct Scan {
    name: String,
    size: u64,
    /// What is left of the last page of the map, and where that page ends.
    page: Remaining,
    page_end: u64,
}

impl Scan {
    pub fn new(name: String, size: u64, from: u64) -> Scan {
        Scan { name, size, page: Remaining::default(), page_end: from / BLOCK * BLOCK }
    }

    /// All data below it has been read. Absent at the end.
    pub fn position(&self) -> Option<u64> {
        self.page.start().or(Some(self.page_end).filter(|end| *end < self.size))
    }

    /// The next runs below `end`, with their bytes. There may be none although the position has not reached `end`.
    async fn read(&mut self, site: &impl Site, disk: &mut impl Disk, end: u64, limit: u64) -> Result<Piece> {
        if self.page.is_empty() && self.page_end < self.size {
            let DataMap { ranges, end } = site.map_page(&self.name, self.page_end).await?;
            let (complete, end) = (self.page_end, end.min(self.size) / BLOCK * BLOCK);
            if end <= complete {
                return Err(Error::failed(format!("the data map of '{}' is malformed", self.name)));
            }
            let plan = TransferPlan { key: Uuid::nil(), is_full: true, zero_to: 0, complete, compares: false };
            (self.page, self.page_end) = (Remaining::new(&ranges, end, &plan), end);
        }
        let runs = self.page.take_below(end, limit);
        let read = if runs.is_empty() { Ok(Vec::new()) } else { disk.read(to_read(&runs)).await };
        let data = read.map_err(|error| Error::new(error.kind, format!("'{}' cannot be read: {error}", self.name)))?;
        Ok(Piece { runs, data })
    }

    /// The standby's next window. It ends with a page of the map at the latest, which bounds its time.
    pub async fn checksums(&mut self, site: &impl Site, disk: &mut impl Disk) -> Result<Checksums> {
        let (mut data, mut read) = (Vec::new(), 0);
        loop {
            let piece = self.read(site, disk, u64::MAX, MAX_BATCH_BYTES).await?;
            piece.blocks().for_each(|(at, block)| data.extend(at.to_le_bytes().into_iter().chain(checksum(block))));
            read += piece.data.len();
            if read >= WINDOW || self.page.is_empty() {
                return Ok(Checksums { end: self.position(), data });
            }
        }
    }
}

struct Piece {
    runs: Vec<Run>,
    data: Vec<u8>,
}

impl Piece {
    /// Those that are not zero, with their offsets.
    fn blocks(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let offsets = self.runs.iter().flat_map(|run| (run.bounds().0..run.bounds().1).step_by(BLOCK_SIZE));
        offsets.zip(self.data.chunks(BLOCK_SIZE)).filter(|(_, block)| *block != [0; BLOCK_SIZE])
    }
}

/// One response of the standby, as the primary goes through it.
pub struct Window {
    key: Uuid,
    /// Absent if it reaches the end of the volume.
    pub end: Option<u64>,
    /// Bytes of the response.
    pub len: usize,
    blocks: VecDeque<(u64, Sum)>,
}

impl Window {
    pub async fn request(link: &impl Link, key: Uuid, from: u64) -> Result<Window> {
        link.send(Message::Checksum { key, from }).await?;
        let Message::Checksums(Checksums { end, data }) = next(link).await? else { return Err(unexpected()) };
        let (entries, rest) = data.as_chunks::<ENTRY_LEN>();
        let decode =
            |entry: &[u8; ENTRY_LEN]| (u64::from_le_bytes(entry.as_chunks().0[0]), entry[8..].as_chunks().0[0]);
        let blocks: VecDeque<(u64, Sum)> = entries.iter().map(decode).collect();
        let offsets = || blocks.iter().map(|(at, _)| *at).chain(end);
        let is_ordered =
            offsets().is_sorted_by(|a, b| a < b) && offsets().all(|at| at >= from && at.is_multiple_of(BLOCK));
        if !is_ordered || !rest.is_empty() || end == Some(from) {
            return Err(Error::failed("the other site has sent malformed checksums"));
        }
        Ok(Window { key, end, len: data.len(), blocks })
    }

    /// The next blocks that differ, as the primary has them; it may be none. `None` at the end of the window.
    pub async fn next(
        &mut self,
        site: &impl Site,
        disk: &mut impl Disk,
        own: &mut Scan,
        limit: u64,
    ) -> Result<Option<Batch>> {
        let (end, mut batch) = (self.end.unwrap_or(u64::MAX), Batch { key: self.key, ..Batch::default() });
        if own.position().is_none_or(|position| position >= end) {
            self.zero_below(end, &mut batch);
            return Ok((!batch.runs.is_empty()).then_some(batch));
        }
        for (at, block) in own.read(site, disk, end, limit).await?.blocks() {
            self.zero_below(at, &mut batch);
            let theirs = self.blocks.front().filter(|(offset, _)| *offset == at).map(|(_, sum)| *sum);
            self.blocks.drain(..usize::from(theirs.is_some()));
            if theirs.is_none_or(|sum| sum != checksum(block) && !mutant!("checksums are not compared")) {
                push(&mut batch.runs, Run::Data(at, BLOCK));
                batch.data.extend_from_slice(block);
            }
        }
        Ok(Some(batch))
    }

    /// The primary has no data in the standby's remaining blocks below `end`.
    fn zero_below(&mut self, end: u64, batch: &mut Batch) {
        let count = self.blocks.partition_point(|(at, _)| *at < end);
        for (at, _) in self.blocks.drain(..count).filter(|_| !mutant!("a comparison keeps surplus blocks")) {
            push(&mut batch.runs, Run::Zeros(at, BLOCK));
        }
    }
}
