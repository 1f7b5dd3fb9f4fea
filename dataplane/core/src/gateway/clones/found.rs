//! What has been found of a range of blocks that is read from several layers.

use crate::bitmap::BlockSet;
use crate::gateway::volume::ChunkCipher;
use crate::shared::Content;
use levee_buffer::{Buffer, Bytes, List};
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::{BlockEntry, BlockKind};
use std::ops::Range;

pub struct Found {
    pub blocks: Range<u32>,
    /// Only the `filled` blocks are defined.
    bytes: Buffer,
    filled: List<bool>,
    /// Nobody who was asked has an entry of them.
    missing: BlockSet,
}

impl Found {
    pub fn nothing(blocks: Range<u32>) -> Found {
        let mut missing = BlockSet::default();
        missing.insert_range(blocks.clone());
        Found::all_but(blocks, missing)
    }

    /// Nobody has to look for the others.
    pub fn all_but(blocks: Range<u32>, missing: BlockSet) -> Found {
        let filled = blocks.clone().map(|_| false).collect();
        Found { bytes: Buffer::new(blocks.len() * BLOCK_SIZE), filled, blocks, missing }
    }

    /// Takes in what a layer has, and decrypts it. `data`: that of entries of kind Data, in order.
    pub fn take(&mut self, entries: &[BlockEntry], data: &[u8], cipher: ChunkCipher<'_>) {
        let mut data = data.chunks_exact(BLOCK_SIZE);
        for e in entries.iter().filter(|e| e.kind != BlockKind::Absent) {
            let block = if e.kind == BlockKind::Data { data.next() } else { None };
            self.take_block(e.block, block, cipher);
        }
    }

    /// The same, but data of the whole range is used in place.
    pub fn take_owned(&mut self, entries: &[BlockEntry], data: Bytes, cipher: ChunkCipher<'_>) {
        if data.len() != self.bytes.len() {
            return self.take(entries, &data, cipher);
        }
        let nearer = std::mem::replace(&mut self.bytes, data.into_buffer());
        let places = self.bytes.chunks_exact_mut(BLOCK_SIZE).zip(nearer.chunks_exact(BLOCK_SIZE));
        for ((block, is_filled), (place, nearer)) in self.blocks.clone().zip(self.filled.iter_mut()).zip(places) {
            if self.missing.contains(block) {
                cipher.decrypt_block(block, place);
                *is_filled = true;
            } else if *is_filled && !crate::mutant!("an ancestor's range hides nearer blocks") {
                place.copy_from_slice(nearer);
            }
        }
        self.missing = BlockSet::default();
    }

    /// The same of a run of plain blocks, of which all is known; no data: they are zeros.
    pub fn take_run(&mut self, run: Range<u32>, data: &[u8]) {
        let cipher = ChunkCipher::PLAIN;
        if data.is_empty() {
            return run.for_each(|block| self.take_block(block, None, cipher));
        }
        run.zip(data.chunks_exact(BLOCK_SIZE)).for_each(|(block, data)| self.take_block(block, Some(data), cipher));
    }

    /// The same of one block, as it is remembered.
    pub fn take_content(&mut self, block: u32, content: &Content, cipher: ChunkCipher<'_>) {
        match content {
            Content::Data(data) => self.take_block(block, Some(data), cipher),
            Content::Zero => self.take_block(block, None, cipher),
            Content::Absent | Content::Presence(_) => {}
        }
    }

    /// A layer has an entry of a block; `None`: zeros.
    fn take_block(&mut self, block: u32, data: Option<&[u8]>, cipher: ChunkCipher<'_>) {
        if !self.missing.contains(block) {
            return;
        }
        self.missing.remove(block);
        let at = (block - self.blocks.start) as usize * BLOCK_SIZE;
        if let Some(data) = data {
            let place = &mut self.bytes[at..at + BLOCK_SIZE];
            place.copy_from_slice(data);
            self.filled[at / BLOCK_SIZE] = true;
            cipher.decrypt_block(block, place);
        }
    }

    /// The shortest range that covers the missing blocks.
    pub fn missing_span(&self) -> Option<Range<u32>> {
        let missing = || self.blocks.clone().filter(|block| self.missing.contains(*block));
        Some(missing().next()?..missing().next_back()? + 1)
    }

    pub fn is_missing(&self, block: u32) -> bool {
        self.missing.contains(block)
    }

    /// Whether an entry of each block was found.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Runs of blocks that are missing, within a part of the range.
    pub fn runs(&self, part: &Range<u32>) -> List<Range<u32>> {
        self.missing.runs_in(part.clone()).collect()
    }

    /// The blocks; what no layer has reads as zeros.
    pub fn into_bytes(mut self) -> Bytes {
        let places = self.bytes.chunks_exact_mut(BLOCK_SIZE).zip(self.filled.iter());
        places.filter(|(_, is_filled)| !**is_filled).for_each(|(place, _)| place.fill(0));
        self.bytes.into()
    }
}
