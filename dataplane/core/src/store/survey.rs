//! What lies where on a disk, found by looking: for tools that damage disks on purpose.

use super::layout::{BatchHeader, PIECE_MAGIC, PieceHeader, SEGMENT_MAGIC, SegmentHeader, ShardGeometry};
use super::limits::*;
use super::record::Record;
use super::root::{self, Root};
use super::segment_list::SegmentList;
use super::superblock::Superblock;
use levee_proto::ChunkId;
use std::collections::BTreeMap;

/// What a part of a disk is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Superblock,
    Root,
    SegmentList,
    SegmentHeader,
    /// Header and records of a batch.
    BatchHeader,
    BatchData,
    /// The data of a record that stores a page of the index.
    IndexPage,
    /// A piece of a checkpoint that a root names.
    Checkpoint,
    /// Anything else: it is void.
    Other,
}

/// When the store would read a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needed {
    /// At any time, as far as can be told.
    Now,
    AtRestart,
    /// Only in compaction, or after a fallback to the older root.
    Hardly,
}

/// What a write begins with, if that is a root, a segment header or a piece of a checkpoint.
pub fn kind_by_magic(block: &[u8]) -> Kind {
    let kinds: [(&[u8], Kind); 3] =
        [(&root::MAGIC, Kind::Root), (&SEGMENT_MAGIC, Kind::SegmentHeader), (&PIECE_MAGIC, Kind::Checkpoint)];
    kinds.into_iter().find(|(magic, _)| block.starts_with(magic)).map_or(Kind::Other, |(_, kind)| kind)
}

/// A part of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// Bytes.
    pub pos: u64,
    pub len: usize,
    pub kind: Kind,
    /// Number of the batch, if it is of one.
    pub batch: u64,
    /// A replica came into being with this batch.
    pub creates: bool,
    /// Of the last two batches of a shard's log: without them it looks shorter, not damaged.
    pub tail: bool,
    /// Its batch holds only pages of the index, so no request is lost with it.
    pub only_pages: bool,
    /// Of an index page: its chunk and first block.
    pub page: Option<(ChunkId, u32)>,
    pub needed: Needed,
}

/// Surveys a disk of which the blocks at `used` are not zero. `read` gives its bytes.
pub fn survey(sb: &Superblock, used: &[u64], read: impl Fn(u64, usize) -> Vec<u8>) -> Vec<Part> {
    let mut all: Vec<Part> =
        used.iter().filter(|p| **p < 2 * BLOCK as u64).map(|p| part(*p, Kind::Superblock)).collect();
    for shard in (0..sb.shards).filter_map(|s| sb.shard(s)) {
        all.extend(survey_shard(&shard, used, &read));
    }
    all
}

fn part(pos: u64, kind: Kind) -> Part {
    let needed = Needed::AtRestart;
    Part { pos, len: BLOCK, kind, batch: 0, creates: false, tail: false, only_pages: false, page: None, needed }
}

fn survey_shard(g: &ShardGeometry, used: &[u64], read: &impl Fn(u64, usize) -> Vec<u8>) -> Vec<Part> {
    let areas: Vec<_> = g.areas(0..g.segments).collect();
    let mut parts: BTreeMap<u64, Part> = BTreeMap::new();
    let mut roots = Vec::new();
    for slot in 0..2 {
        let pos = g.root_pos(slot);
        if let Some(root) = Root::decode(g, &read(pos, BLOCK)) {
            parts.insert(pos, part(pos, Kind::Root));
            roots.push(root);
        }
        let pos = g.list_pos(slot);
        if SegmentList::decode(g, &read(pos, BLOCK)).is_some() {
            parts.insert(pos, part(pos, Kind::SegmentList));
        }
    }
    let mut known_to = 0;
    for (pos, first) in used.iter().filter_map(|pos| Some((*pos, areas.iter().find(|it| it.contains(pos))?.start))) {
        if pos < known_to {
            continue;
        }
        let block = read(pos, BLOCK);
        let offset = (pos - first) % u64::from(g.segment_size);
        let room = (u64::from(g.segment_size) - offset) as usize;
        if offset == 0 && SegmentHeader::parse(g, &block).is_some() {
            parts.insert(pos, part(pos, Kind::SegmentHeader));
        } else if let Some(found) = batch(g, pos, &block, room, read) {
            known_to = found.iter().map(|p| p.pos + p.len as u64).max().unwrap_or(0);
            parts.extend(found.into_iter().filter(|p| p.len > 0).map(|p| (p.pos, p)));
        } else if let Some(piece) = roots.iter().find_map(|r| PieceHeader::peek(g, r.checkpoint, &block, room)) {
            known_to = pos + piece.len() as u64;
            parts.insert(pos, Part { len: piece.len(), ..part(pos, Kind::Checkpoint) });
        } else {
            parts.insert(pos, part(pos, Kind::Other));
        }
    }
    let last = parts.values().map(|p| p.batch).max().unwrap_or(0);
    let mut parts: Vec<_> =
        parts.into_values().map(|p| Part { tail: p.batch > 0 && p.batch + 1 >= last, ..p }).collect();
    set_needs(&mut parts, roots.iter().map(|r| r.replay.next_batch).max().unwrap_or(0));
    parts
}

/// `replay_from`: the first batch that a restart would replay.
fn set_needs(parts: &mut [Part], replay_from: u64) {
    // For each page, the batches of its last image, and of its last one before the replay.
    let mut images: BTreeMap<(ChunkId, u32), (u64, u64)> = BTreeMap::new();
    for (page, batch) in parts.iter().filter_map(|p| Some((p.page?, p.batch))) {
        let (last, named) = images.entry(page).or_default();
        *last = batch.max(*last);
        *named = if batch < replay_from { batch.max(*named) } else { *named };
    }
    for part in parts.iter_mut().filter(|p| matches!(p.kind, Kind::BatchHeader | Kind::BatchData | Kind::IndexPage)) {
        part.needed = match part.page.and_then(|page| images.get(&page)) {
            _ if part.kind == Kind::BatchData => Needed::Now,
            Some((last, _)) if part.batch == *last => Needed::Now,
            Some((_, named)) if part.batch == *named => Needed::AtRestart,
            _ if part.batch >= replay_from => Needed::AtRestart,
            _ => Needed::Hardly,
        };
    }
}

/// The parts of a batch that begins here, if one does.
fn batch(
    g: &ShardGeometry,
    pos: u64,
    block: &[u8],
    room: usize,
    read: &impl Fn(u64, usize) -> Vec<u8>,
) -> Option<Vec<Part>> {
    let header = BatchHeader::peek(g, block, room)?;
    let (len, data_len) = (header.header_len(), header.data_len.get() as usize);
    let bytes = read(pos, len);
    let records = header.records(&bytes)?;
    let records = Record::decode_all(records, header.record_count.get(), (data_len / BLOCK) as u32)?;
    let creates = records.iter().any(|r| matches!(r, Record::Create { .. }));
    let is_page = |record: &Record| matches!(record, Record::Page { .. });
    let only_pages = records.iter().all(is_page);
    let of = Part { batch: header.number.get(), creates, only_pages, ..part(pos, Kind::BatchHeader) };
    let (mut parts, mut pos) = (vec![Part { len, ..of }], pos + len as u64);
    for run in records.chunk_by(|a, b| !is_page(a) && !is_page(b)) {
        let len = run.iter().map(|record| record.data_blocks() as usize * BLOCK).sum();
        parts.push(match run[0] {
            Record::Page { chunk, first, .. } => {
                Part { pos, len, kind: Kind::IndexPage, page: Some((chunk, first)), ..of }
            }
            _ => Part { pos, len, kind: Kind::BatchData, ..of },
        });
        pos += len as u64;
    }
    Some(parts)
}
