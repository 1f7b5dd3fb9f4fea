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

use super::limits::{EDITS_WHILE_PACKED, PAGE_SLOTS};
use super::seek_table::{Last, SeekTable};
use super::slot::{Place, Slot};
use levee_buffer::{List, spare};
use levee_proto::wire::BlockKind;
use levee_proto::{Seq, Version, View};
use std::cell::Cell;
use std::cmp::Reverse;
use std::ops::Range;

/// Memory of a page that is still kept for another one, bytes.
const LARGEST_KEPT: usize = 16 << 10;

const SKIPS: u64 = 1;
const OTHER_VERSION: u64 = 2;

/// Entries of the blocks of a page, counted from its start.
pub struct Packed {
    bytes: Vec<u8>,
    /// How often [`Packed::put`] may still be used.
    edits_left: Cell<u8>,
    seek: SeekTable,
}

/// Blocks with one version and seq that lie one after the other, in the page and on the disk.
#[derive(Clone, Copy)]
pub struct Run<'a> {
    /// Of the first block.
    first: Slot,
    block: u32,
    count: u32,
    /// Empty, if there is no data.
    crcs: &'a [u8],
}

/// The memory of a page that was opened or evicted. Its size is one of the allocator's.
struct Room(Vec<u8>);

/// Where runs are encoded before their length is known.
#[derive(Default)]
struct Draft(Vec<u8>);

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
        encoded(entries, Last::NONE, Packed::from_bytes)
    }

    /// Entries that were packed before: what [`Packed::bytes`] gave.
    pub fn from_bytes(bytes: &[u8]) -> Packed {
        Packed::from_parts(&[bytes], EDITS_WHILE_PACKED)
    }

    fn from_parts(parts: &[&[u8]], edits_left: u8) -> Packed {
        let size = allocated(parts.iter().map(|part| part.len()).sum());
        let room = spare::take_if(|room: &Room| room.0.capacity() == size);
        let mut bytes = room.map_or_else(|| Vec::with_capacity(size), |room| room.0);
        bytes.clear();
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        Packed { bytes, edits_left: Cell::new(edits_left), seek: SeekTable::default() }
    }

    /// Bytes that it takes in memory.
    pub fn memory(&self) -> usize {
        self.bytes.capacity()
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The entry of a block at a version.
    pub fn get(&self, block: u32, version: Version) -> Slot {
        let run = self.runs().find(|run| run.end() > order(block, version)).filter(|run| run.version() == version);
        run.and_then(|run| run.entries(&(block..block + 1)).next()).map_or(Slot::ABSENT, |(_, slot)| slot)
    }

    /// The entry of a block that a view reads. Only the runs up to it are decoded.
    pub fn visible(&self, block: u32, view: &View) -> Slot {
        let has_block = |run: &Run| (run.block..run.block + run.count).contains(&block);
        let (start, mut decoded) = (self.seek.start_of(block), 0);
        let (offset, mut last) = start.unwrap_or((0, Last::NONE));
        let mut rest = &self.bytes[offset..];
        let mut runs = std::iter::from_fn(|| decode(&mut rest, &mut last)).inspect(|_| decoded += 1);
        let run = runs.find(|run| has_block(run) && view.sees(run.version()));
        if start.is_none() && self.seek.note_lookup(decoded) {
            self.build_seek_table();
        }
        run.map_or(Slot::ABSENT, |run| run.slot(block - run.block))
    }

    #[cold]
    fn build_seek_table(&self) {
        let (mut rest, mut last) = (&self.bytes[..], Last::NONE);
        let runs = std::iter::from_fn(|| {
            let point = (self.bytes.len() - rest.len(), last);
            decode(&mut rest, &mut last).map(|run| (point, run.block..run.block + run.count))
        });
        self.seek.build(&runs.collect::<List<_>>(), self.bytes.len());
    }

    /// Whether the next change should be made by [`Packed::put`], instead of unpacking the entries.
    pub fn is_editable(&self) -> bool {
        self.edits_left.get() > 0
    }

    /// Forbids [`Packed::put`], or allows it again.
    pub fn set_editable(&self, is_editable: bool) {
        self.edits_left.set(if is_editable { EDITS_WHILE_PACKED } else { 0 });
    }

    /// Replaces the entry of a block at a version, and returns it; `new` is of that version, or absent. Only the runs
    /// around it are encoded again, to the bytes that [`Packed::new`] would make.
    pub fn put(&mut self, block: u32, version: Version, new: Slot) -> Slot {
        let key = order(block, version);
        let (mut rest, mut last) = (&self.bytes[..], Last::NONE);
        let (mut head, mut last_of_head, mut tail) = (0, last, &[][..]);
        let mut near = List::<_, 4>::new();
        while let Some(run) = decode(&mut rest, &mut last) {
            if run.end() < key {
                (head, last_of_head) = (self.bytes.len() - rest.len(), last);
                continue;
            }
            near.extend(run.entries(&(0..PAGE_SLOTS as u32)));
            // This one cannot merge with the entry, but it is told by its difference to the run before.
            if order(run.block, run.version()) > order(block + 1, version) {
                tail = rest;
                break;
            }
        }
        let (at, old) = match near.binary_search_by_key(&key, |(block, slot)| order(*block, slot.version)) {
            Ok(at) => (at, near.remove(at).1),
            Err(at) => (at, Slot::ABSENT),
        };
        if new.place != Place::ABSENT {
            near.push((block, new));
            near[at..].rotate_right(1);
        }
        let (head, edits_left) = (&self.bytes[..head], self.edits_left.get() - 1);
        *self = encoded(&near, last_of_head, |middle| Packed::from_parts(&[head, middle, tail], edits_left));
        old
    }

    /// The runs, by version, the newest first, then by block.
    pub fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let (mut rest, mut last) = (&self.bytes[..], Last::NONE);
        std::iter::from_fn(move || decode(&mut rest, &mut last))
    }

    /// The entries, in the same order.
    pub fn entries(&self) -> impl Iterator<Item = (u32, Slot)> + '_ {
        self.runs().flat_map(|run| run.entries(&(0..PAGE_SLOTS as u32)))
    }
}

impl<'a> Run<'a> {
    pub fn version(&self) -> Version {
        self.first.version
    }

    /// The position behind its last entry.
    fn end(&self) -> (Reverse<Version>, u32) {
        order(self.block + self.count, self.version())
    }

    /// Those entries that are of blocks of a range.
    pub fn entries(self, blocks: &Range<u32>) -> impl Iterator<Item = (u32, Slot)> + use<'a> {
        let wanted = self.block.max(blocks.start)..(self.block + self.count).min(blocks.end);
        wanted.map(move |block| (block, self.slot(block - self.block)))
    }

    #[inline]
    fn slot(&self, at: u32) -> Slot {
        let crc = self.crcs.get(at as usize * 4..).and_then(|c| c.first_chunk()).map_or(0, |c| u32::from_le_bytes(*c));
        Slot::new(self.first.version, self.first.seq(), crc, self.first.place.plus(at))
    }
}

/// What entries are sorted by.
fn order(block: u32, version: Version) -> (Reverse<Version>, u32) {
    (Reverse(version), block)
}

/// Bytes that the allocator takes for `len`: like most, mimalloc has four sizes between two powers of two.
fn allocated(len: usize) -> usize {
    len.next_multiple_of((len.next_power_of_two() / 8).max(8))
}

/// Encodes the entries that follow `last`, and has `pack` make a page with these bytes.
fn encoded(entries: &[(u32, Slot)], mut last: Last, pack: impl FnOnce(&[u8]) -> Packed) -> Packed {
    let Draft(mut bytes) = spare::take().unwrap_or_default();
    bytes.clear();
    for run in entries.chunk_by(|(a, x), (b, y)| a + 1 == *b && x.is_followed_by(y)) {
        last = encode(run, last, &mut bytes);
    }
    let packed = pack(&bytes);
    spare::keep(Draft(bytes));
    packed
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
mod tests {
    use super::super::limits::MAX_SHARD_BLOCKS;
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn slots() -> impl Strategy<Value = Slot> {
        let place = prop_oneof![
            6 => (0..40u32).prop_map(Place),
            1 => Just(Place(MAX_SHARD_BLOCKS as u32 - 1)),
            2 => Just(Place::ZERO),
            1 => Just(Place::LOST)
        ];
        let seq = prop_oneof![0..4u64, any::<u64>()];
        let version = prop_oneof![1..4u32, Just(u32::MAX)];
        (version, seq, any::<u32>(), place).prop_map(|(version, seq, crc, place)| {
            let crc = if place.kind() == BlockKind::Data { crc } else { 0 };
            Slot::new(Version(version), Seq(seq), crc, place)
        })
    }

    /// Few blocks and seqs, so that runs are often split and merged.
    fn edits() -> impl Strategy<Value = (u32, Version, Slot)> {
        let (block, version) = (prop_oneof![0..8u32, 252..256u32], prop_oneof![1..3u32, Just(u32::MAX)]);
        (block, version.prop_map(Version), 0..6u64).prop_map(|(block, version, kind)| match kind {
            0 => (block, version, Slot::ABSENT),
            1 => (block, version, Slot::new(version, Seq(1), 0, Place::ZERO)),
            _ => (block, version, Slot::new(version, Seq(kind / 5 * 1000), block * 7, Place(block))),
        })
    }

    fn listed(entries: &BTreeMap<(Reverse<Version>, u32), Slot>) -> Vec<(u32, Slot)> {
        entries.iter().map(|((_, block), slot)| (*block, *slot)).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn what_is_packed_is_found_again(found in prop::collection::vec((0..256u32, slots(), 1..40u32), 0..60)) {
            // Some of them in runs.
            let mut entries = BTreeMap::new();
            for (block, slot, count) in found {
                let fit = slot.place.location().map_or(256, |at| MAX_SHARD_BLOCKS as u32 - at);
                for at in 0..count.min(256 - block).min(fit) {
                    entries.insert((Reverse(slot.version), block + at), slot.moved_to(slot.place.plus(at)));
                }
            }
            prop_assert_eq!(Packed::new(&listed(&entries)).entries().collect::<Vec<_>>(), listed(&entries));
        }

        #[test]
        fn a_view_reads_the_newest_entry_that_it_sees(edits in prop::collection::vec(edits(), 0..60), seeks: bool) {
            let present = edits.into_iter().filter(|(_, _, slot)| *slot != Slot::ABSENT);
            let entries = listed(&present.map(|(block, version, slot)| (order(block, version), slot)).collect());
            let packed = Packed::new(&entries);
            if seeks {
                packed.build_seek_table();
            }
            let rolled_back = View { version: Version::MAX, hidden: [(Version(2), Version(2))].into_iter().collect() };
            for view in [View::of(Version(1)), View::of(Version(2)), View::only(Version(2)), rolled_back] {
                for block in (0..10).chain(250..256) {
                    let newest = entries.iter().find(|(at, slot)| *at == block && view.sees(slot.version));
                    prop_assert_eq!(packed.visible(block, &view), newest.map_or(Slot::ABSENT, |(_, slot)| *slot));
                }
            }
        }

        /// A replay recognizes the pages that the log has by their bytes.
        #[test]
        fn edits_give_the_bytes_that_packing_gives(edits in prop::collection::vec(edits(), 0..200)) {
            let (mut packed, mut entries) = (Packed::new(&[]), BTreeMap::new());
            for (block, version, new) in edits {
                let key = order(block, version);
                let old = if new == Slot::ABSENT { entries.remove(&key) } else { entries.insert(key, new) };
                let old = old.unwrap_or(Slot::ABSENT);
                packed.set_editable(true);
                prop_assert_eq!((packed.get(block, version), packed.put(block, version, new)), (old, old));
                prop_assert_eq!(&packed.bytes, &Packed::new(&listed(&entries)).bytes);
            }
        }

        #[test]
        fn any_bytes_are_taken_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut packed = Packed::from_bytes(&bytes);
            packed.runs().for_each(drop);
            packed.put(100, Version::MAX, Slot::new(Version::MAX, Seq(1), 0, Place::ZERO));
        }
    }

    /// Pages are stored in the log and in checkpoints. These are the bytes of release 0.2.0.
    #[test]
    fn the_encoding_does_not_change() {
        let slot = |version, seq, crc, place| Slot::new(Version(version), Seq(seq), crc, place);
        let entries = [
            (0, slot(3, 5, 0x1122_3344, Place(7))),
            (1, slot(3, 5, 0x5566_7788, Place(8))),
            (4, slot(3, 300, 0, Place::ZERO)),
            (255, slot(1, 2, 0, Place::LOST)),
        ];
        let runs: [&[u8]; 3] = [
            b"\x06\xfc\xff\xff\xff\x0f\x07\0\0\0\x0a\x44\x33\x22\x11\x88\x77\x66\x55",
            b"\x01\x02\xfe\xff\xff\xff\xce\x04",
            b"\x03\x02\xff\xfd\xff\xff\xff\xd3\x04\0\0\0\0",
        ];
        assert_eq!(Packed::new(&entries).bytes(), runs.concat());
        assert_eq!(Packed::from_bytes(&runs.concat()).entries().collect::<Vec<_>>(), entries);
    }

    #[test]
    fn a_page_that_is_read_often_has_a_seek_table_until_it_changes() {
        let slot = |version, block: u32| Slot::new(Version(version), Seq(block.into()), block, Place(2 * block));
        let mut packed = Packed::new(&(0..256).map(|block| (block, slot(1, block))).collect::<Vec<_>>());
        (0..256).for_each(|block| assert_eq!(packed.visible(block, &View::of(Version(2))), slot(1, block)));
        assert!(packed.seek.start_of(200).is_some_and(|(offset, _)| offset > 0));
        packed.put(200, Version(2), slot(2, 200));
        assert_eq!(packed.visible(200, &View::of(Version(2))), slot(2, 200));
    }

    #[test]
    fn memory_is_counted_in_the_allocators_sizes() {
        let memory = |len| Packed::from_bytes(&vec![0; len]).memory();
        assert_eq!([3073, 3072, 1025, 1024, 1, 0].map(memory), [3584, 3072, 1280, 1024, 8, 0]);
    }

    /// The sizes that the module promises, for a page written at random and for one written at once.
    #[test]
    fn sizes() {
        let random = |b: u32| {
            let mixed = b.wrapping_mul(0x9e37_79b1);
            Slot::new(Version(3), Seq((7 << 40) | u64::from(mixed % 20_000)), mixed, Place(mixed >> 4))
        };
        let together = |b: u32| Slot::new(Version(3), Seq((7 << 40) | 9), b, Place(5_000 + b));
        let discarded = |_| Slot::new(Version(3), Seq((7 << 40) | 9), 0, Place::ZERO);
        let size =
            |slot: &dyn Fn(u32) -> Slot| Packed::new(&(0..256).map(|b| (b, slot(b))).collect::<Vec<_>>()).bytes.len();
        assert!(size(&random) <= 12 * 256, "{}", size(&random));
        assert!(size(&together) <= 4 * 256 + 20, "{}", size(&together));
        assert!(size(&discarded) <= 20, "{}", size(&discarded));
    }
}
