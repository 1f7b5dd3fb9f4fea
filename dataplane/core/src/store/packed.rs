//! The entries of a page in as few bytes as they need: a random 4 KiB block takes 11, one of many written together 4.
//!
//! A series of runs: blocks next to each other, with one version and seq, whose data lies next to each other. Runs are
//! sorted by version, the newest first, then by block; each says only how it differs from the one before:
//!
//! ```text
//! tag      varint   (blocks - 1) * 4 + 2 if the version differs + 1 if blocks before it are skipped
//! version  varint   if it differs: how much lower it is; the first run's is compared with the largest version, and
//!                   where it differs, blocks are counted from 0 again
//! skipped  1 byte   if any: blocks since the end of the run before
//! place    4 bytes  of the first block; see `Place`
//! seq      varint   the difference to that of the run before, its sign in the lowest bit
//! CRCs     4 bytes for each block, if it has data
//! ```

use super::limits::{BLOCK, PAGE_SLOTS};
use super::seek_table::{FIRST, Last, Point, SeekTable};
use super::slot::{Place, Slot};
use levee_buffer::{Buffer, List, prefetch, spare};
use levee_proto::wire::BlockKind;
use levee_proto::{Seq, Version, View};
use std::cmp::Reverse;
use std::ops::Range;

/// Memory of a page that is still kept for another one, bytes.
const LARGEST_KEPT: usize = 16 << 10;

/// Bytes of a page that was written in large pieces at one version.
const MAX_PREFETCH: usize = 1280;
/// Bytes of the runs between two points of a seek table, if each has one block.
const GROUP_PREFETCH: usize = 192;

const SKIPS: u64 = 1;
const OTHER_VERSION: u64 = 2;

/// Entries of the blocks of a page, counted from its start.
pub struct Packed {
    /// The runs, then their [`SeekTable`] if they are many.
    bytes: Vec<u8>,
    /// Of the runs.
    len: usize,
}

/// Blocks with one version and seq that lie one after the other, in the page and on the disk.
#[derive(Clone, Copy)]
struct Run<'a> {
    /// Of the first block.
    first: Slot,
    block: u32,
    count: u32,
    /// Empty, if there is no data.
    crcs: &'a [u8],
}

/// The memory of a page that was opened or evicted. Its size is one of the allocator's.
struct Room(Vec<u8>);

/// Where runs are encoded before their length is known, and where each begins.
#[derive(Default)]
struct Draft(Vec<u8>, Vec<(Point, Version, Range<u32>)>);

impl Drop for Packed {
    fn drop(&mut self) {
        if self.bytes.capacity() <= LARGEST_KEPT {
            spare::keep(Room(std::mem::take(&mut self.bytes)));
        }
    }
}

impl Packed {
    /// Packs entries that are sorted by version, the newest first, then by block.
    pub fn new(entries: &[(u32, Slot)]) -> Packed {
        Packed::drafted(|Draft(bytes, runs)| {
            let mut last = Last::NONE;
            for run in entries.chunk_by(|(a, x), (b, y)| a + 1 == *b && x.is_followed_by(y)) {
                runs.push(((bytes.len(), last), run[0].1.version, run[0].0..run[0].0 + run.len() as u32));
                last = encode(run, last, bytes);
            }
        })
    }

    /// Entries that were packed before: what [`Packed::bytes`] gave.
    pub fn from_bytes(packed: &[u8]) -> Packed {
        Packed::drafted(|Draft(bytes, runs)| {
            bytes.extend_from_slice(packed);
            let (mut rest, mut last) = (packed, Last::NONE);
            runs.extend(std::iter::from_fn(|| {
                let point = (packed.len() - rest.len(), last);
                decode(&mut rest, &mut last).map(|run| (point, run.version(), run.blocks()))
            }));
        })
    }

    fn drafted(write: impl FnOnce(&mut Draft)) -> Packed {
        let mut draft: Draft = spare::take().unwrap_or_default();
        draft.0.clear();
        draft.1.clear();
        write(&mut draft);
        let len = draft.0.len();
        SeekTable::encode(&draft.1, &mut draft.0);
        let packed = Packed::copied(&draft.0, len);
        spare::keep(draft);
        packed
    }

    fn copied(all: &[u8], len: usize) -> Packed {
        let size = allocated(all.len());
        let room = spare::take_if(|room: &Room| room.0.capacity() == size);
        let mut bytes = room.map_or_else(|| Vec::with_capacity(size), |room| room.0);
        bytes.clear();
        bytes.extend_from_slice(all);
        Packed { bytes, len }
    }

    /// The blocks that the log gets: the runs, then zeros. `with_table`: the seek table and a CRC of runs and table
    /// follow the runs, if there is room in the last block.
    pub fn to_blocks(&self, with_table: bool) -> Buffer {
        let (mut blocks, end) = (Buffer::zeroed(self.len.next_multiple_of(BLOCK)), self.bytes.len());
        if with_table && end > self.len && end + 4 <= blocks.len() {
            blocks[..end].copy_from_slice(&self.bytes);
            blocks[end..end + 4].copy_from_slice(&crc32c::crc32c(&self.bytes).to_le_bytes());
        } else {
            blocks[..self.len].copy_from_slice(self.bytes());
        }
        blocks
    }

    /// The page in such blocks, if its runs have this length and CRC.
    pub fn from_blocks(blocks: &[u8], len: usize, crc: u32) -> Option<Packed> {
        let (runs, behind) = blocks.split_at_checked(len).filter(|(runs, _)| crc32c::crc32c(runs) == crc)?;
        let with_table = SeekTable::decode(behind).and_then(|(_, rest)| {
            let table = &behind[..behind.len() - rest.len()];
            let is_intact = crc32c::crc32c_append(crc, table).to_le_bytes() == *rest.first_chunk()?;
            is_intact.then(|| Packed::copied(&blocks[..len + table.len()], len))
        });
        Some(with_table.unwrap_or_else(|| Packed::from_bytes(runs)))
    }

    /// Bytes that it takes in memory.
    pub fn memory(&self) -> usize {
        self.bytes.capacity()
    }

    /// The encoded runs.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    /// Loads the seek table into the processor's cache, or the runs if they are too few to have one. Otherwise each
    /// step of a lookup would wait for its own miss.
    #[inline]
    pub fn prefetch(&self) {
        let first = if self.bytes.len() > self.len { &self.bytes[self.len..] } else { self.bytes() };
        prefetch(&first[..first.len().min(MAX_PREFETCH)]);
    }

    #[inline]
    fn table(&self) -> Option<SeekTable<'_>> {
        SeekTable::decode(&self.bytes[self.len..]).map(|(table, _)| table)
    }

    pub fn newest_version(&self) -> Option<Version> {
        self.find(FIRST, |_| true).map(|run| run.version())
    }

    /// Whether its entries have several versions.
    pub fn has_versions(&self) -> bool {
        let differs = |run: Run| Some(run.version()) != self.newest_version();
        self.table().map_or_else(|| self.runs().any(differs), |table| table.has_versions())
    }

    /// The entry of a block at a version.
    pub fn get(&self, block: u32, version: Version) -> Slot {
        let start = self.table().unwrap_or_default().before(block, version);
        self.bytes.get(start.0..start.0 + GROUP_PREFETCH).inspect(|group| prefetch(*group));
        let run = self.find(start, |run| run.end() > order(block, version));
        run.filter(|run| run.version() == version && run.block <= block).map_or(Slot::ABSENT, |run| run.slot(block))
    }

    /// Tells for each block of a range, in order, the entry that a view reads.
    #[inline]
    pub fn visible(&self, blocks: Range<u32>, view: &View, mut each: impl FnMut(u32, Slot)) {
        if blocks.len() == 1 {
            return each(blocks.start, self.visible_one(blocks.start, view));
        }
        let mut found: List<_> = blocks.clone().map(|_| Slot::ABSENT).collect();
        for run in self.runs().filter(|run| view.sees(run.version())) {
            for (block, slot) in run.entries(&blocks) {
                match &mut found[(block - blocks.start) as usize] {
                    newest if newest.place == Place::ABSENT => *newest = slot,
                    _ => {}
                }
            }
        }
        blocks.zip(found).for_each(|(block, slot)| each(block, slot));
    }

    fn visible_one(&self, block: u32, view: &View) -> Slot {
        let start = match self.table() {
            None => Some(FIRST),
            Some(table) if table.has_versions() => table.before_newest(block),
            Some(_) => {
                return self.newest_version().filter(|v| view.sees(*v)).map_or(Slot::ABSENT, |v| self.get(block, v));
            }
        };
        let is_seen = |run: &Run| run.blocks().contains(&block) && view.sees(run.version());
        start.and_then(|start| self.find(start, is_seen)).map_or(Slot::ABSENT, |run| run.slot(block))
    }

    /// The first such run from a point on. With the decoder inlined, a skipped run is never assembled.
    #[inline]
    fn find(&self, (offset, mut last): Point, is_wanted: impl Fn(&Run) -> bool) -> Option<Run<'_>> {
        let mut rest = self.bytes().get(offset..)?;
        loop {
            let run = decode(&mut rest, &mut last)?;
            crate::probe::add_steps(1);
            if is_wanted(&run) {
                return Some(run);
            }
        }
    }

    /// The runs, by version, the newest first, then by block.
    fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let (mut rest, mut last) = (self.bytes(), Last::NONE);
        std::iter::from_fn(move || decode(&mut rest, &mut last)).inspect(|_| crate::probe::add_steps(1))
    }

    /// The entries, in the same order.
    pub fn entries(&self) -> impl Iterator<Item = (u32, Slot)> + '_ {
        self.runs().flat_map(|run| run.entries(&(0..PAGE_SLOTS as u32)))
    }
}

impl<'a> Run<'a> {
    fn version(&self) -> Version {
        self.first.version
    }

    fn blocks(&self) -> Range<u32> {
        self.block..self.block + self.count
    }

    /// The position behind its last entry.
    fn end(&self) -> (Reverse<Version>, u32) {
        order(self.block + self.count, self.version())
    }

    /// Those entries that are of blocks of a range.
    fn entries(self, blocks: &Range<u32>) -> impl Iterator<Item = (u32, Slot)> + use<'a> {
        let wanted = self.block.max(blocks.start)..(self.block + self.count).min(blocks.end);
        wanted.map(move |block| (block, self.slot(block)))
    }

    #[inline]
    fn slot(&self, block: u32) -> Slot {
        let at = block - self.block;
        let crc = self.crcs.get(at as usize * 4..).and_then(|c| c.first_chunk()).map_or(0, |c| u32::from_le_bytes(*c));
        Slot::new(self.first.version, self.first.seq(), crc, self.first.place.plus(at))
    }
}

/// What entries are sorted by.
pub fn order(block: u32, version: Version) -> (Reverse<Version>, u32) {
    (Reverse(version), block)
}

/// Bytes that the allocator takes for `len`: like most, mimalloc has four sizes between two powers of two.
fn allocated(len: usize) -> usize {
    len.next_multiple_of((len.next_power_of_two() / 8).max(8))
}

fn encode(run: &[(u32, Slot)], last: Last, out: &mut Vec<u8>) -> Last {
    let (block, first) = run[0];
    let (version, seq, count) = (first.version.0, first.seq().0, run.len() as u64);
    let is_other = version != last.version;
    let skipped = block - if is_other { 0 } else { last.end };
    let flags = if is_other { OTHER_VERSION } else { 0 } | if skipped > 0 { SKIPS } else { 0 };
    put_varint(out, ((count - 1) << 2) | flags);
    if is_other {
        put_varint(out, u64::from(last.version - version));
    }
    if skipped > 0 {
        out.push(skipped as u8);
    }
    out.extend_from_slice(&first.place.0.to_le_bytes());
    let difference = seq.wrapping_sub(last.seq) as i64;
    put_varint(out, ((difference << 1) ^ (difference >> 63)) as u64);
    if first.place.kind() == BlockKind::Data {
        run.iter().for_each(|(_, s)| out.extend_from_slice(&s.crc.to_le_bytes()));
    }
    Last { version, seq, end: block + count as u32 }
}

/// The next run, if there is one and it is whole.
#[inline(always)]
fn decode<'a>(rest: &mut &'a [u8], last: &mut Last) -> Option<Run<'a>> {
    let tag = varint(rest)?;
    let count = u32::try_from(tag >> 2).ok()?.checked_add(1)?;
    if tag & OTHER_VERSION != 0 {
        let lower_by = varint(rest).filter(|difference| *difference > 0)?;
        last.version = last.version.checked_sub(lower_by.try_into().ok()?)?;
        last.end = 0;
    }
    let skipped = if tag & SKIPS != 0 { rest.split_off_first().copied()? } else { 0 };
    let place = Place(u32::from_le_bytes(*rest.split_off(..4)?.first_chunk()?));
    let coded = varint(rest)?;
    last.seq = last.seq.wrapping_add((coded >> 1) ^ (coded & 1).wrapping_neg());
    let block = last.end + u32::from(skipped);
    last.end = block.checked_add(count).filter(|end| *end <= PAGE_SLOTS as u32)?;
    let crcs = if place.kind() == BlockKind::Data { rest.split_off(..count as usize * 4)? } else { &[] };
    Some(Run { first: Slot::new(Version(last.version), Seq(last.seq), 0, place), block, count, crcs })
}

/// Seven bits a byte, the lowest first; the highest bit says that more follow.
fn put_varint(out: &mut Vec<u8>, mut n: u64) {
    while n >= 0x80 {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

#[inline(always)]
fn varint(rest: &mut &[u8]) -> Option<u64> {
    let (mut n, mut shift) = (0, 0);
    loop {
        let byte = *rest.split_off_first()?;
        n |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(n);
        }
        shift += 7;
    }
}

#[cfg(test)]
#[path = "packed_tests.rs"]
mod tests;
