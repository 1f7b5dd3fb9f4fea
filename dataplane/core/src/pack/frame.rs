//! Frames: up to four consecutive blocks of one version.
//!
//! A raw frame has a tag and the data for each block in turn, so one block can be read alone. A compressed frame has
//! all tags, and then one zstd frame; it is shorter than the raw one. A tag is the block's CRC-32C, combined with its
//! position and version.

use levee_checksum::checksum;
use levee_proto::wire::mix;
use levee_proto::{BLOCK_SIZE, Version};
use std::ops::Range;
use zstd::bulk::{Compressor, Decompressor};

pub const FRAME_BLOCKS: u32 = 4;
const TAG: usize = 4;
/// Bytes of one block in a raw frame.
pub const RAW_BLOCK: u32 = (TAG + BLOCK_SIZE) as u32;
const LEVEL: i32 = 3;
/// After so many raw frames in a row, only one in so many is given to zstd if they look random.
const RETRY_FRAMES: u32 = 16;

/// Where a frame is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Its first byte in the stream, and its length.
    pub at: u32,
    pub len: u32,
    /// Its first block in the chunk, and the number of blocks.
    pub first: u32,
    pub count: u32,
}

impl Frame {
    fn is_raw(&self) -> bool {
        self.len == self.count * RAW_BLOCK
    }

    pub fn is_valid(&self) -> bool {
        (self.count * TAG as u32 + 1..=self.count * RAW_BLOCK).contains(&self.len)
    }

    /// The bytes of the stream that one of its blocks needs.
    pub fn bytes_of(&self, block: u32) -> Range<u32> {
        if self.is_raw() {
            let at = self.at + (block - self.first) * RAW_BLOCK;
            return at..at + RAW_BLOCK;
        }
        self.at..self.at + self.len
    }
}

/// The entry that a view reads of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    pub block: u32,
    pub version: Version,
    /// `None`: a tombstone.
    pub frame: Option<Frame>,
}

fn tag(crc: u32, block: u32, version: Version) -> [u8; TAG] {
    (crc ^ mix((u64::from(version.0) << 32) | u64::from(block)) as u32).to_le_bytes()
}

/// 256 random bytes have about 162 distinct values, and hardly ever fewer than 148.
fn looks_random(data: &[u8]) -> bool {
    let mut is_seen = [false; 256];
    // An odd step reaches every field of aligned records.
    data.iter().step_by(data.len() / 256 - 1).take(256).for_each(|byte| is_seen[usize::from(*byte)] = true);
    is_seen.iter().filter(|is_seen| **is_seen).count() >= 148
}

pub struct Encoder {
    /// `None`: frames are raw.
    compressor: Option<Compressor<'static>>,
    compressed: Vec<u8>,
    /// Raw frames since the last compressed one.
    raw_frames: u32,
}

impl Encoder {
    pub fn new(compresses: bool) -> Encoder {
        let compressor = compresses.then(|| Compressor::new(LEVEL).ok()).flatten();
        Encoder { compressor, compressed: vec![0; FRAME_BLOCKS as usize * BLOCK_SIZE], raw_frames: 0 }
    }

    /// Appends the frame of the blocks from `first` on.
    pub fn encode(&mut self, first: u32, version: Version, data: &[u8], crcs: &[u32], out: &mut Vec<u8>) {
        let tags = crcs.iter().zip(first..).map(|(crc, block)| tag(*crc, block, version));
        // A smaller gain would not pay for reading and decompressing the whole frame.
        let room = &mut self.compressed[..data.len() / 8 * 7];
        let is_due = self.raw_frames < RETRY_FRAMES || self.raw_frames.is_multiple_of(RETRY_FRAMES);
        let compressor = self.compressor.as_mut().filter(|_| is_due || !looks_random(data));
        if let Some(Ok(len)) = compressor.map(|zstd| zstd.compress_to_buffer(data, room)) {
            self.raw_frames = 0;
            out.extend(tags.flatten());
            out.extend_from_slice(&self.compressed[..len]);
            return;
        }
        self.raw_frames += 1;
        for (tag, block) in tags.zip(data.as_chunks::<BLOCK_SIZE>().0) {
            out.extend_from_slice(&tag);
            out.extend_from_slice(block);
        }
    }
}

/// Its memory is allocated with the first compressed frame.
#[derive(Default)]
pub struct Decoder {
    decompressor: Option<Decompressor<'static>>,
    plain: Vec<u8>,
    /// The frame that `plain` holds.
    at: Option<u32>,
}

impl Decoder {
    /// To be called before frames of another pack, or other bytes of the same frame, are decoded.
    pub fn reset(&mut self) {
        self.at = None;
    }

    /// A block and its CRC, from [`Frame::bytes_of`] it. `None`: the bytes are wrong.
    pub fn decode<'a>(&'a mut self, wanted: &Located, bytes: &'a [u8]) -> Option<(&'a [u8], u32)> {
        let frame = wanted.frame?;
        let (stored, data) = if frame.is_raw() {
            bytes.split_at_checked(TAG)?
        } else {
            let (tags, compressed) = bytes.split_at_checked(frame.count as usize * TAG)?;
            self.decompress(&frame, compressed)?;
            let at = (wanted.block - frame.first) as usize;
            (&tags[at * TAG..][..TAG], &self.plain[at * BLOCK_SIZE..][..BLOCK_SIZE])
        };
        let crc = checksum(data);
        let is_intact = data.len() == BLOCK_SIZE && stored == tag(crc, wanted.block, wanted.version);
        (is_intact || crate::mutant!("a packed block is not checked")).then_some((data, crc))
    }

    fn decompress(&mut self, frame: &Frame, compressed: &[u8]) -> Option<()> {
        if self.at == Some(frame.at) {
            return Some(());
        }
        self.at = None;
        if self.decompressor.is_none() {
            self.decompressor = Decompressor::new().ok();
        }
        self.plain.resize(frame.count as usize * BLOCK_SIZE, 0);
        let len = self.decompressor.as_mut()?.decompress_to_buffer(compressed, &mut self.plain[..]).ok()?;
        self.at = (len == self.plain.len()).then_some(frame.at);
        self.at.map(drop)
    }
}
