//! Turning entries into the stripes of a pack. It holds only the stripes that were not taken yet.

use super::frame::{Decoder, Encoder, FRAME_BLOCKS, Frame, Located};
use super::header::{Header, MAX_INDEX};
use super::index::{MAX_ENTRIES, MAX_RUN, RawRun};
use super::layout::{CELL, CELL_BLOCKS, Layout};
use levee_buffer::{Buffer, Bytes};
use levee_erasure::Code;
use levee_proto::api::PackCode;
use levee_proto::{BLOCK_SIZE, ChunkId, Version};
use std::ops::Range;
use zerocopy::{FromBytes, IntoBytes};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotPacked {
    /// The entries do not fit into the data fragments.
    TooLarge,
    /// A frame did not decode to the checksums that were given.
    Corrupt,
}

/// One cell for each fragment, or the cells of consecutive stripes.
pub struct Stripe {
    /// Where the cells begin in their fragments.
    pub block: u32,
    pub cells: Vec<Bytes>,
}

pub struct Writer {
    pack: ChunkId,
    code: PackCode,
    coder: Code,
    encoder: Encoder,
    decoder: Decoder,
    /// The end of the stream, which is in no stripe yet.
    pending: Vec<u8>,
    stripes: u32,
    index: Vec<u8>,
    /// Where the last run is in `index`.
    last_run: Option<usize>,
    entries: u32,
    data_blocks: u32,
}

impl Writer {
    /// # Panics
    /// If the code is not valid.
    pub fn new(pack: ChunkId, code: PackCode, compresses: bool) -> Writer {
        Writer {
            pack,
            code,
            coder: Code::new(code.data.into(), code.parity.into()).expect("the code was checked"),
            encoder: Encoder::new(compresses),
            decoder: Decoder::default(),
            pending: vec![],
            stripes: 0,
            index: vec![],
            last_run: None,
            entries: 0,
            data_blocks: 0,
        }
    }

    pub fn data_blocks(&self) -> u32 {
        self.data_blocks
    }

    fn stripe_len(&self) -> u32 {
        CELL * u32::from(self.code.data)
    }

    fn len(&self) -> u32 {
        self.stripes * self.stripe_len() + self.pending.len() as u32
    }

    /// Adds one to four consecutive blocks, and decodes them again to check them against `crcs`.
    pub fn add_frame(&mut self, first: u32, version: Version, data: &[u8], crcs: &[u32]) -> Result<(), NotPacked> {
        let count = crcs.len() as u32;
        assert!((1..=FRAME_BLOCKS).contains(&count) && data.len() == crcs.len() * BLOCK_SIZE, "not a frame");
        let (at, start) = (self.len(), self.pending.len());
        self.encoder.encode(first, version, data, crcs, &mut self.pending);
        let frame = Frame { at, len: self.len() - at, first, count };
        for (block, crc) in (first..).zip(crcs) {
            let bytes = frame.bytes_of(block);
            let bytes = &self.pending[start + (bytes.start - at) as usize..][..bytes.len()];
            let decoded = self.decoder.decode(&Located { block, version, frame: Some(frame) }, bytes);
            decoded.filter(|(_, found)| found == crc).ok_or(NotPacked::Corrupt)?;
        }
        self.add_run(first..first + count, version, true);
        self.index.extend_from_slice(&(frame.len as u16).to_le_bytes());
        self.data_blocks += count;
        self.check_size()
    }

    pub fn add_tombstone(&mut self, block: u32, version: Version) -> Result<(), NotPacked> {
        self.add_run(block..block + 1, version, false);
        self.check_size()
    }

    fn add_run(&mut self, blocks: Range<u32>, version: Version, has_data: bool) {
        let added = blocks.len() as u32;
        self.entries += added;
        if let Some((last, _)) = self.last_run.and_then(|at| RawRun::mut_from_prefix(&mut self.index[at..]).ok()) {
            let count = u32::from(last.count.get());
            let is_alike = last.version.get() == version.0 && last.has_data == u8::from(has_data);
            // Only the last frame of a run may be short.
            let has_room = count + added <= MAX_RUN && (!has_data || count.is_multiple_of(FRAME_BLOCKS));
            if is_alike && has_room && u32::from(last.first.get()) + count == blocks.start {
                last.count = ((count + added) as u16).into();
                return;
            }
        }
        let (first, count) = ((blocks.start as u16).into(), (added as u16).into());
        self.last_run = Some(self.index.len());
        self.index.extend_from_slice(
            RawRun { version: version.0.into(), first, count, has_data: has_data.into() }.as_bytes(),
        );
    }

    fn check_size(&self) -> Result<(), NotPacked> {
        let fits = self.len() + self.index.len() as u32 <= Layout::max_len(self.code.data.into());
        if fits && self.index.len() <= MAX_INDEX && self.entries <= MAX_ENTRIES {
            Ok(())
        } else {
            Err(NotPacked::TooLarge)
        }
    }

    /// The full stripes as one, if there are at least `least`.
    pub fn take_stripes(&mut self, least: u32) -> Option<Stripe> {
        let full = self.pending.len() as u32 / self.stripe_len();
        (full >= least.max(1)).then(|| self.cut_stripes(full, CELL))
    }

    /// The header, and the remaining stripes; the last one is that of the header.
    pub fn finish(mut self) -> (Header, Vec<Stripe>) {
        let (pack, code, index_at) = (self.pack, self.code, self.len());
        self.pending.extend_from_slice(&self.index);
        let (len, index_crc) = (self.len(), levee_checksum::checksum(&self.index));
        let header = Header { pack, code, len, index_at, index_crc, has_index_copies: false }.with_index_copies();
        let mut stripes = vec![];
        while !self.pending.is_empty() {
            stripes.push(self.cut_stripes(1, header.layout().cell_at(self.stripes * self.stripe_len())));
        }
        self.index.resize(header.index_copy().len() * BLOCK_SIZE, 0);
        for (block, part) in header.index_copy().step_by(CELL_BLOCKS as usize).zip(self.index.chunks(CELL as usize)) {
            let cells = vec![Bytes::from(Buffer::concat(&[part])); code.data.into()];
            stripes.push(Stripe { block, cells: self.with_parity(cells) });
        }
        let cells = vec![Bytes::from(header.encode()); code.data.into()];
        stripes.push(Stripe { block: 0, cells: self.with_parity(cells) });
        (header, stripes)
    }

    fn cut_stripes(&mut self, count: u32, cell: u32) -> Stripe {
        let (width, block) = (usize::from(self.code.data), 1 + self.stripes * CELL_BLOCKS);
        let len = (count * cell) as usize * width;
        self.pending.resize(self.pending.len().max(len), 0);
        let of_fragment = |number| {
            let cells: Vec<_> = self.pending[..len].chunks_exact(cell as usize).skip(number).step_by(width).collect();
            Buffer::concat(&cells).into()
        };
        let cells = (0..width).map(of_fragment).collect();
        self.pending.drain(..len);
        self.stripes += count;
        Stripe { block, cells: self.with_parity(cells) }
    }

    fn with_parity(&self, mut cells: Vec<Bytes>) -> Vec<Bytes> {
        let mut parity: Vec<Buffer> = (0..self.code.parity).map(|_| Buffer::new(cells[0].len())).collect();
        let data: Vec<&[u8]> = cells.iter().map(|cell| &cell[..]).collect();
        self.coder.encode(&data, &mut parity.iter_mut().map(|cell| &mut cell[..]).collect::<Vec<_>>());
        cells.extend(parity.into_iter().map(Bytes::from));
        cells
    }
}
