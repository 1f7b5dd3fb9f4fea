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

use super::limits::PAGE_SLOTS;
use super::slot::{Place, Slot};
use levee_proto::wire::BlockKind;
use levee_proto::{Seq, Version};
use std::ops::Range;

const SKIPS: u64 = 1;
const OTHER_VERSION: u64 = 2;

/// Entries of the blocks of a page, counted from its start.
#[derive(Debug, PartialEq, Eq)]
pub struct Packed(Box<[u8]>);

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

/// What a run is told by.
#[derive(Clone, Copy)]
struct Last {
    version: u32,
    seq: u64,
    /// The block after it.
    end: u32,
}

impl Last {
    const NONE: Last = Last { version: u32::MAX, seq: 0, end: 0 };
}

impl Packed {
    /// Packs entries that are sorted by version, the newest first, then by block.
    pub fn new(entries: &[(u32, Slot)]) -> Packed {
        let mut bytes = Vec::with_capacity(entries.len() * 16);
        let mut last = Last::NONE;
        for run in entries.chunk_by(|(a, x), (b, y)| a + 1 == *b && x.is_followed_by(y)) {
            last = encode(run, last, &mut bytes);
        }
        // A copy, because an allocation that is shrunk may keep up to twice its new size.
        Packed::from_bytes(&bytes)
    }

    /// Entries that were packed before: what [`Packed::bytes`] gave.
    pub fn from_bytes(bytes: &[u8]) -> Packed {
        Packed(bytes.into())
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// The runs, by version, the newest first, then by block.
    pub fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let (mut rest, mut last) = (&self.0[..], Last::NONE);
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

    /// Those entries that are of blocks of a range.
    pub fn entries(self, blocks: &Range<u32>) -> impl Iterator<Item = (u32, Slot)> + use<'a> {
        let wanted = self.block.max(blocks.start)..(self.block + self.count).min(blocks.end);
        wanted.map(move |block| (block, self.slot(block - self.block)))
    }

    fn slot(&self, at: u32) -> Slot {
        let crc = self.crcs.get(at as usize * 4..).and_then(|c| c.first_chunk()).map_or(0, |c| u32::from_le_bytes(*c));
        Slot::new(self.first.version, self.first.seq(), crc, self.first.place.plus(at))
    }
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
fn decode<'a>(rest: &mut &'a [u8], last: &mut Last) -> Option<Run<'a>> {
    let tag = varint(rest)?;
    let count = u32::try_from(tag >> 2).ok()?.checked_add(1)?;
    if tag & OTHER_VERSION != 0 {
        last.version = last.version.checked_sub(varint(rest)?.try_into().ok()?)?;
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
    use std::cmp::Reverse;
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
            let entries: Vec<(u32, Slot)> = entries.into_iter().map(|((_, block), slot)| (block, slot)).collect();
            let packed = Packed::new(&entries);
            prop_assert_eq!(packed.entries().collect::<Vec<_>>(), entries);
        }

        #[test]
        fn any_bytes_are_taken_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            Packed(bytes.into()).runs().for_each(drop);
        }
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
            |slot: &dyn Fn(u32) -> Slot| Packed::new(&(0..256).map(|b| (b, slot(b))).collect::<Vec<_>>()).0.len();
        assert!(size(&random) <= 12 * 256, "{}", size(&random));
        assert!(size(&together) <= 4 * 256 + 20, "{}", size(&together));
        assert!(size(&discarded) <= 20, "{}", size(&discarded));
    }
}
