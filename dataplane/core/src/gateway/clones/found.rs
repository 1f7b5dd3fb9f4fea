//! What has been found of a range of blocks that is read from several layers. No data is copied.

use crate::gateway::peers::Blocks;
use crate::gateway::volume::ChunkCipher;
use crate::shared::Content;
use levee_buffer::{Bytes, List};
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::BlockKind;
use levee_xts::{Part, ReadData, Units};
use std::ops::Range;

static ZEROS: [u8; 128 << 10] = [0; _];

/// So many bytes of zeros.
pub fn zeros(len: usize) -> impl Iterator<Item = Part> {
    let part = move |at| Part { bytes: Bytes::from_static(&ZEROS[..ZEROS.len().min(len - at)]), units: None };
    (0..len).step_by(ZEROS.len()).map(part)
}

pub struct Found {
    pub blocks: Range<u32>,
    /// One for each block.
    places: List<Place>,
    /// Stored data, with the units of its chunk.
    sources: List<(Bytes, Option<Units>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// No layer that was asked has an entry.
    Missing,
    /// Only the response of the layer at this depth can fill it.
    Reserved(u32),
    Zero,
    /// The `nth` block of a source.
    Data {
        source: u32,
        nth: u32,
    },
}

impl Found {
    pub fn nothing(blocks: Range<u32>) -> Found {
        Found::wanting(blocks, |_| true)
    }

    /// The other blocks are not looked for, and read as zeros.
    pub fn wanting(blocks: Range<u32>, is_wanted: impl Fn(u32) -> bool) -> Found {
        let places = blocks.clone().map(|block| if is_wanted(block) { Place::Missing } else { Place::Zero }).collect();
        Found { blocks, places, sources: List::new() }
    }

    /// The data of a single response, which covers `blocks`.
    #[inline]
    pub fn only(blocks: Range<u32>, response: Blocks, cipher: ChunkCipher<'_>) -> ReadData {
        if response.1.len() == blocks.len() * BLOCK_SIZE {
            return ReadData([Part { bytes: response.1, units: cipher.units(blocks.start) }].into());
        }
        let mut found = Found::nothing(blocks);
        found.take(response, cipher);
        found.into_data()
    }

    /// Takes the missing blocks that a layer has.
    pub fn take(&mut self, response: Blocks, cipher: ChunkCipher<'_>) {
        self.fill(Place::Missing, response, cipher);
    }

    /// Leaves missing blocks to a layer, so that the order of the layers' responses does not matter.
    pub fn reserve(&mut self, runs: &[Range<u32>], depth: u32) {
        runs.iter().cloned().flatten().for_each(|block| self.set(block, Place::Reserved(depth)));
    }

    /// Takes the blocks that were reserved for a layer.
    pub fn take_reserved(&mut self, depth: u32, response: Blocks, cipher: ChunkCipher<'_>) {
        self.fill(Place::Reserved(depth), response, cipher);
    }

    fn fill(&mut self, empty: Place, (entries, data): Blocks, cipher: ChunkCipher<'_>) {
        let (source, mut stored) = (self.sources.len() as u32, 0..(data.len() / BLOCK_SIZE) as u32);
        for entry in entries.iter().filter(|entry| entry.kind != BlockKind::Absent) {
            let nth = if entry.kind == BlockKind::Data { stored.next() } else { None };
            self.replace(entry.block, empty, nth.map_or(Place::Zero, |nth| Place::Data { source, nth }));
        }
        self.sources.push((data, cipher.units(0)));
    }

    /// Takes the missing ones of a run of plain blocks; no data: they are zeros.
    pub fn take_run(&mut self, run: Range<u32>, data: Bytes) {
        if data.is_empty() {
            return run.for_each(|block| self.set(block, Place::Zero));
        }
        let (source, stored) = (self.sources.len() as u32, 0..(data.len() / BLOCK_SIZE) as u32);
        run.zip(stored).for_each(|(block, nth)| self.set(block, Place::Data { source, nth }));
        self.sources.push((data, None));
    }

    /// The same for a block from the cache.
    pub fn take_content(&mut self, block: u32, content: Content, cipher: ChunkCipher<'_>) {
        match content {
            Content::Data(data) => {
                self.set(block, Place::Data { source: self.sources.len() as u32, nth: 0 });
                self.sources.push((Bytes::lent(data), cipher.units(0)));
            }
            Content::Zero => self.set(block, Place::Zero),
            Content::Absent | Content::Presence(_) => {}
        }
    }

    /// The same for runs of them.
    pub fn take_cached(&mut self, runs: &[Range<u32>], contents: List<Content>, cipher: ChunkCipher<'_>) {
        runs.iter().cloned().flatten().zip(contents).for_each(|(block, it)| self.take_content(block, it, cipher));
    }

    /// Nearer layers are asked first, so the first entry of a block counts.
    fn set(&mut self, block: u32, place: Place) {
        self.replace(block, Place::Missing, place);
    }

    fn replace(&mut self, block: u32, empty: Place, place: Place) {
        let Some(old) = self.places.get_mut(block.wrapping_sub(self.blocks.start) as usize) else { return };
        if *old == empty || crate::mutant!("an ancestor's range hides nearer blocks") {
            *old = place;
        }
    }

    /// The shortest range that covers the missing blocks.
    pub fn missing_span(&self) -> Option<Range<u32>> {
        let missing = || self.blocks.clone().filter(|block| self.is_missing(*block));
        Some(missing().next()?..missing().next_back()? + 1)
    }

    pub fn is_missing(&self, block: u32) -> bool {
        self.places.get(block.wrapping_sub(self.blocks.start) as usize) == Some(&Place::Missing)
    }

    /// Whether an entry of each block was found.
    pub fn is_complete(&self) -> bool {
        !self.places.contains(&Place::Missing)
    }

    /// The runs that some of the missing blocks form.
    pub fn runs(&self, among: impl Iterator<Item = u32>) -> List<Range<u32>> {
        let mut runs: List<Range<u32>> = List::new();
        for block in among.filter(|block| self.is_missing(*block)) {
            match runs.last_mut() {
                Some(run) if run.end == block => run.end += 1,
                _ => runs.push(block..block + 1),
            }
        }
        runs
    }

    /// What no layer has reads as zeros.
    pub fn into_data(self) -> ReadData {
        let (mut parts, mut block) = (List::new(), self.blocks.start);
        let continues = |a: &Place, b: &Place| match *a {
            Place::Data { source, nth } => *b == Place::Data { source, nth: nth + 1 },
            Place::Missing | Place::Reserved(_) | Place::Zero => !matches!(b, Place::Data { .. }),
        };
        for run in self.places.chunk_by(continues) {
            let len = run.len() * BLOCK_SIZE;
            if let Place::Data { source, nth } = run[0] {
                let ((data, units), at) = (&self.sources[source as usize], nth as usize * BLOCK_SIZE);
                let units = units.clone().map(|units| Units { first: units.first + u64::from(block), ..units });
                parts.push(Part { bytes: data.slice(at..at + len), units });
            } else {
                parts.extend(zeros(len));
            }
            block += run.len() as u32;
        }
        ReadData(parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::wire::BlockEntry;

    /// A response that has blocks of these bytes; 0: an entry of zeros.
    fn response(blocks: &[(u32, u8)]) -> Blocks {
        let kind = |byte| if byte == 0 { BlockKind::Zero } else { BlockKind::Data };
        let entries = blocks.iter().map(|(block, byte)| BlockEntry { kind: kind(*byte), ..BlockEntry::absent(*block) });
        let data = blocks.iter().filter(|(_, byte)| *byte != 0).flat_map(|(_, byte)| [*byte; BLOCK_SIZE]);
        (entries.collect(), data.collect())
    }

    #[test]
    fn the_nearest_layer_decides_and_its_data_stays_where_it_is() {
        let mut found = Found::nothing(10..56);
        found.take(response(&[(11, 1), (12, 0)]), ChunkCipher::PLAIN);
        assert_eq!(found.runs(0..20)[..], [10..11, 13..20]);
        let base = response(&[(9, 2), (10, 3), (11, 4), (12, 5), (13, 6), (14, 7)]);
        let thirteenth = base.1[4 * BLOCK_SIZE..].as_ptr();
        found.take(base, ChunkCipher::PLAIN);
        assert_eq!((found.missing_span(), found.is_complete()), (Some(15..56), false));
        let data = found.into_data();
        assert_eq!((data.0[3].bytes.as_ptr(), data.0[3].bytes.len()), (thirteenth, 2 * BLOCK_SIZE));
        let expected = [3, 1, 0, 6, 7].into_iter().chain([0; 41]).flat_map(|byte| [byte; BLOCK_SIZE]);
        assert!(data.into_plain().iter().copied().eq(expected));
    }
}
