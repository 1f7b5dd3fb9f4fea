//! The index of a pack: runs of consecutive blocks of one version, in the order of the stream.
//!
//! A run is followed by the length of each of its frames; a run of tombstones has none. If two runs have the same block
//! at the same version, the later one counts: it was written while the chunk was being packed.

use super::frame::{FRAME_BLOCKS, Frame, Located};
use super::header::Header;
use crate::bitmap::BlockSet;
use levee_buffer::List;
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{BLOCKS_PER_CHUNK, Seq, Version, View};
use std::cmp::Reverse;
use std::ops::Range;
use zerocopy::little_endian::{U16, U32};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// Entries of a pack, tombstones included. A listing of them takes 24 MiB.
pub const MAX_ENTRIES: u32 = 1 << 20;
/// A look-up adds up the lengths of a run's frames.
pub const MAX_RUN: u32 = 256;

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
pub struct RawRun {
    pub version: U32,
    pub first: U16,
    pub count: U16,
    /// 1: data. 0: tombstones.
    pub has_data: u8,
}

struct Run {
    version: Version,
    blocks: Range<u32>,
    /// The first byte of its frames, and the position of their lengths. `None`: tombstones.
    frames: Option<(u32, u32)>,
}

pub struct Index {
    pub header: Header,
    /// By version, and within each in the order of the stream.
    runs: Vec<Run>,
    lengths: Vec<u16>,
    /// Ranges of `runs` with one version and ascending blocks. Earlier ones hide later ones.
    layers: Vec<Range<usize>>,
}

impl Index {
    /// `None` unless the bytes are intact, and describe exactly the stream's frames.
    pub fn decode(header: Header, mut bytes: &[u8]) -> Option<Index> {
        if levee_checksum::checksum(bytes) != header.index_crc {
            return None;
        }
        let mut index = Index { header, runs: vec![], lengths: vec![], layers: vec![] };
        let (mut at, mut entries, mut runs) = (0, 0, Vec::new());
        while !bytes.is_empty() {
            let raw;
            (raw, bytes) = RawRun::ref_from_prefix(bytes).ok()?;
            let (first, count) = (u32::from(raw.first.get()), u32::from(raw.count.get()));
            entries += count;
            if !(1..=MAX_RUN).contains(&count) || first + count > BLOCKS_PER_CHUNK || entries > MAX_ENTRIES {
                return None;
            }
            let frames = [None, Some((at, index.lengths.len() as u32))].get(usize::from(raw.has_data)).copied()?;
            let run = Run { version: Version(raw.version.get()), blocks: first..first + count, frames };
            let lengths;
            let count = frames.map_or(0, |_| count.div_ceil(FRAME_BLOCKS) as usize);
            (lengths, bytes) = <[U16]>::ref_from_prefix_with_elems(bytes, count).ok()?;
            index.lengths.extend(lengths.iter().map(|len| len.get()));
            at += index.frames(&run).map(|frame| frame.is_valid().then_some(frame.len)).sum::<Option<u32>>()?;
            (at <= header.index_at).then(|| runs.push(run))?;
        }
        runs.sort_by_key(|run| run.version);
        index.runs.reserve_exact(runs.len());
        runs.into_iter().for_each(|run| index.push(run));
        index.layers.sort_by_key(|layer| Reverse((index.runs[layer.start].version, layer.start)));
        (at == header.index_at).then_some(index)
    }

    fn push(&mut self, run: Run) {
        let follows =
            self.runs.last().is_some_and(|last| last.version == run.version && last.blocks.end <= run.blocks.start);
        match self.layers.last_mut().filter(|_| follows) {
            Some(layer) => layer.end += 1,
            None => self.layers.push(self.runs.len()..self.runs.len() + 1),
        }
        self.runs.push(run);
    }

    fn frames<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = Frame> + 'a {
        let (mut next, lengths) = run.frames.map_or((0, &[][..]), |(at, first)| (at, &self.lengths[first as usize..]));
        run.blocks.clone().step_by(FRAME_BLOCKS as usize).zip(lengths).map(move |(first, len)| {
            let (at, len) = (next, u32::from(*len));
            next += len;
            Frame { at, len, first, count: (run.blocks.end - first).min(FRAME_BLOCKS) }
        })
    }

    /// About how many bytes it takes in memory.
    pub fn size(&self) -> usize {
        size_of::<Index>()
            + size_of_val(&self.runs[..])
            + size_of_val(&self.lengths[..])
            + size_of_val(&self.layers[..])
    }

    /// The runs that the view sees, those that hide others first.
    fn visible<'a>(&'a self, view: &'a View) -> impl Iterator<Item = &'a [Run]> {
        self.layers.iter().map(|layer| &self.runs[layer.clone()]).filter(|runs| view.sees(runs[0].version))
    }

    /// What the view reads of each of the blocks; `None` where the pack has no entry for it.
    pub fn find(&self, view: &View, blocks: Range<u32>) -> List<Option<Located>> {
        let mut found: List<Option<Located>> = blocks.clone().map(|_| None).collect();
        for runs in self.visible(view) {
            let first = runs.partition_point(|run| run.blocks.end <= blocks.start);
            for run in runs[first..].iter().take_while(|run| run.blocks.start < blocks.end) {
                let mut frames = self.frames(run).peekable();
                for block in run.blocks.start.max(blocks.start)..run.blocks.end.min(blocks.end) {
                    while frames.next_if(|frame| frame.first + frame.count <= block).is_some() {}
                    let located = Located { block, version: run.version, frame: frames.peek().copied() };
                    found[(block - blocks.start) as usize].get_or_insert(located);
                }
            }
            if found.iter().all(Option::is_some) {
                break;
            }
        }
        found
    }

    /// The blocks of which the view reads an entry, and those where that entry has data.
    pub fn presence(&self, view: &View) -> (BlockSet, BlockSet) {
        let (mut entries, mut data) = (BlockSet::default(), BlockSet::default());
        for run in self.visible(view).flatten() {
            if run.frames.is_some() {
                run.blocks.clone().filter(|block| !entries.contains(*block)).for_each(|block| data.insert(block));
            }
            entries.insert_range(run.blocks.clone());
        }
        (entries, data)
    }

    /// The versions of its entries, with repetitions.
    pub fn versions(&self) -> impl Iterator<Item = Version> + '_ {
        self.layers.iter().map(|layer| self.runs[layer.start].version)
    }

    /// Blocks of data in its frames.
    pub fn data_blocks(&self) -> u32 {
        self.runs.iter().filter(|run| run.frames.is_some()).map(|run| run.blocks.len() as u32).sum()
    }

    /// The entries of the pack and of its successor, ordered like a replica's list. Those of the pack have no seq and
    /// no checksum.
    pub fn merged_with(&self, successor: Vec<BlockEntry>) -> Vec<BlockEntry> {
        let mut all = successor;
        for run in self.layers.iter().flat_map(|layer| &self.runs[layer.clone()]) {
            let (kind, version) = (if run.frames.is_some() { BlockKind::Data } else { BlockKind::Zero }, run.version);
            all.extend(run.blocks.clone().map(|block| BlockEntry { block, kind, version, seq: Seq::ZERO, crc: 0 }));
        }
        all.sort_by_key(|entry| (entry.block, Reverse(entry.version)));
        all.dedup_by_key(|entry| (entry.block, entry.version));
        all
    }
}
