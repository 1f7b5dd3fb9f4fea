//! What the pieces of a checkpoint say, in bytes. See `docs/internals/disk-format.md`.

use super::chains::Listed;
use super::image::{Image, Summary};
use super::limits::*;
use super::record::{NewReplica, Seal};
use super::replica::Replica;
use super::settled_page::Change;
use super::slot::{Ledger, Place, Slot};
use levee_proto::wire::{BlockKind, Digest};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, ConfigNo, Epoch, Fence, ReplicaId, Seq, Version, VolumeId};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

pub const FENCES: u16 = 1;
pub const DIRECTORY: u16 = 2;
pub const ENTRIES: u16 = 3;
pub const SEALS: u16 = 4;
pub const SEGMENTS: u16 = 5;
pub const HISTORIES: u16 = 6;

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawFence {
    volume: U64,
    fence: U32,
}

const DAMAGED: u32 = 1;
/// More of the replica's entries follow, in the same piece or the next.
const MORE_FOLLOWS: u32 = 2;
/// These entries follow others of the same replica.
const CONTINUES: u32 = 4;
/// The flags from this bit on hold the chunk's index plus one; 0 if it is unknown, as always in format version 1.
const INDEX_SHIFT: u32 = 4;

/// Most entries in one part, so that it fits a piece.
const PART_ENTRIES: usize = BLOCKS_PER_CHUNK as usize;

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawReplica {
    volume: U64,
    chunk: U64,
    replica: U64,
    /// Number of the record that created it.
    birth: U64,
    config: U32,
    adopted: U32,
    /// The commit point.
    commit: U64,
    flags: U32,
    /// Bytes of runs that follow; 0 in the directory.
    runs_len: U32,
}
const _: () = assert!(size_of::<RawReplica>() == 56);

/// What a replica is sealed up to.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawSeal {
    chunk: U64,
    replica: U64,
    version: U32,
}

/// Blocks with one version and seq that lie one after the other, in the chunk and on the disk.
/// One CRC per block follows, if it has data.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawRun {
    block: U16,
    count: U16,
    /// Of the first block; see [`Place`].
    place: U32,
    version: U32,
    seq: U64,
}
const _: () = assert!(size_of::<RawRun>() == 20);

/// Follows a run of no blocks: the entries of the page that begins with its block are in the log, at its place. Version
/// and seq are the largest among them.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawImage {
    len: U32,
    crc: U32,
    entries: U32,
    data_entries: U32,
    has_older: U16,
    /// So many changes follow; 0 before format version 3.
    changes: U16,
    digest: [U64; 2],
}
const _: () = assert!(size_of::<RawImage>() == 36);

/// An entry that is newer than the image of its page.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawChange {
    /// From the start of the page.
    block: u8,
    place: U32,
    version: U32,
    seq: U64,
    crc: U32,
}
const _: () = assert!(size_of::<RawChange>() == 21);

/// A replica, without its entries.
pub fn raw_replica(r: &Replica, flags: u32, runs_len: u32) -> impl IntoBytes + Immutable {
    RawReplica {
        volume: r.volume.0.into(),
        chunk: r.chunk.0.into(),
        replica: r.replica.0.into(),
        birth: r.birth.into(),
        config: r.config.0.into(),
        adopted: r.adopted.0.into(),
        commit: r.commit.0.into(),
        flags: (flags | r.index.map_or(0, |index| (index + 1) << INDEX_SHIFT) | if r.damaged { DAMAGED } else { 0 })
            .into(),
        runs_len: runs_len.into(),
    }
}

pub fn raw_fence((volume, fence): (VolumeId, Fence)) -> impl IntoBytes + Immutable {
    RawFence { volume: volume.0.into(), fence: fence.0.into() }
}

pub fn raw_segment(segment: u32) -> impl IntoBytes + Immutable {
    U32::new(segment)
}

pub fn raw_seal(r: &Replica) -> impl IntoBytes + Immutable {
    RawSeal { chunk: r.chunk.0.into(), replica: r.replica.0.into(), version: r.sealed.0.into() }
}

/// A replica and its entries, or as many of those behind `after` as fit a part; the last of them if there are more.
/// Entries in memory count against `budget`. Once that is used up, the part ends with its page.
pub fn encode_part(
    r: &Replica,
    after: Option<(u32, Version)>,
    budget: &mut usize,
    out: &mut Vec<u8>,
) -> Option<(u32, Version)> {
    let (block, version) = after.unwrap_or((0, Version::MAX));
    let behind = |listed: &Listed| match listed {
        Listed::Entry(b, s) => after.is_none() || *b > block || s.version < version,
        Listed::Image(first, ..) => after != Some(end_of(*first)),
    };
    if after.is_none() {
        r.chains.prefetch_list();
    }
    let mut all = r.chains.list(block, version).filter(behind).peekable();
    let at = out.len();
    out.extend_from_slice(raw_replica(r, 0, 0).as_bytes());
    let mut part: Vec<(u32, Slot)> = Vec::new();
    let mut last = None;
    for _ in 0..PART_ENTRIES {
        let Some(listed) = all.next() else { break };
        let listed = match listed {
            Listed::Entry(block, slot) => {
                part.push((block, slot));
                *budget = budget.saturating_sub(1);
                (block, slot.version)
            }
            Listed::Image(first, image, changes) => {
                let changes = if crate::mutant!("a checkpoint omits the changes of a page") { &[] } else { changes };
                encode_image(first, image, changes, out);
                *budget = budget.saturating_sub(changes.len());
                end_of(first)
            }
        };
        last = Some(listed);
        let page = listed.0 - listed.0 % PAGE_SLOTS as u32;
        if *budget == 0 && !matches!(all.peek(), Some(Listed::Entry(next, _)) if *next <= end_of(page).0) {
            last = Some(end_of(page));
            break;
        }
    }
    let last = last.filter(|_| all.peek().is_some());
    if r.chains.has_older() {
        // Neighbours are of one version.
        part.sort_by_key(|(block, s)| (s.version, *block));
    }
    encode_runs(part.into_iter(), out);
    let runs_len = (out.len() - at - size_of::<RawReplica>()) as u32;
    let flags = if after.is_some() { CONTINUES } else { 0 } | if last.is_some() { MORE_FOLLOWS } else { 0 };
    out[at..at + size_of::<RawReplica>()].copy_from_slice(raw_replica(r, flags, runs_len).as_bytes());
    last
}

/// Where a listing is behind the page that begins with a block: no entry has version 0.
fn end_of(first: u32) -> (u32, Version) {
    (first + PAGE_SLOTS as u32 - 1, Version(0))
}

fn encode_image(first: u32, image: &Image, changes: &[Change], out: &mut Vec<u8>) {
    let all = &image.summary;
    let (block, version, seq) = ((first as u16).into(), all.newest_version.0.into(), all.max_seq.0.into());
    out.extend_from_slice(RawRun { block, count: 0.into(), place: image.at.into(), version, seq }.as_bytes());
    let raw = RawImage {
        len: image.len.into(),
        crc: image.crc.into(),
        entries: all.entries.into(),
        data_entries: all.data_entries.into(),
        has_older: u16::from(all.has_older).into(),
        changes: (changes.len() as u16).into(),
        digest: [(all.digest.0 as u64).into(), ((all.digest.0 >> 64) as u64).into()],
    };
    out.extend_from_slice(raw.as_bytes());
    for (block, slot) in changes {
        let (place, version, seq) = (slot.place.0.into(), slot.version.0.into(), slot.seq().0.into());
        out.extend_from_slice(RawChange { block: *block as u8, place, version, seq, crc: slot.crc.into() }.as_bytes());
    }
}

fn encode_runs(slots: impl Iterator<Item = (u32, Slot)>, out: &mut Vec<u8>) {
    let mut slots = slots.peekable();
    let mut crcs = Vec::new();
    while let Some((block, first)) = slots.next() {
        let has_data = first.place.kind() == BlockKind::Data;
        let mut count = 1;
        crcs.clear();
        crcs.push(first.crc);
        while let Some((_, s)) = slots.next_if(|(b, s)| *b == block + count && continues(&first, s, count)) {
            crcs.push(s.crc);
            count += 1;
        }
        let run = RawRun {
            block: (block as u16).into(),
            count: (count as u16).into(),
            place: first.place.0.into(),
            version: first.version.0.into(),
            seq: first.seq().0.into(),
        };
        out.extend_from_slice(run.as_bytes());
        if has_data {
            crcs.iter().for_each(|c| out.extend_from_slice(&c.to_le_bytes()));
        }
    }
}

fn continues(first: &Slot, s: &Slot, count: u32) -> bool {
    let place = match first.place.location() {
        Some(l) => Place(l + count),
        None => first.place,
    };
    (s.place, s.version, s.seq()) == (place, first.version, first.seq())
}

/// Decodes a piece of fences; `None` if malformed.
pub fn decode_fences(payload: &[u8]) -> Option<Vec<(VolumeId, Fence)>> {
    let list = <[RawFence]>::ref_from_bytes(payload).ok()?;
    Some(list.iter().map(|f| (VolumeId(f.volume.get()), Fence(f.fence.get()))).collect())
}

/// Entries are counted when the replica is put into the index.
struct Unheard;

impl Ledger for Unheard {
    fn change(&mut self, _old: Place, _new: Place) {}
}

/// Decodes a piece that names segments; `None` if malformed.
pub fn decode_segments(payload: &[u8]) -> Option<Vec<u32>> {
    Some(<[U32]>::ref_from_bytes(payload).ok()?.iter().map(|segment| segment.get()).collect())
}

/// Decodes a piece of seals; `None` if malformed.
pub fn decode_seals(payload: &[u8]) -> Option<Vec<Seal>> {
    let list = <[RawSeal]>::ref_from_bytes(payload).ok()?;
    let seal = |s: &RawSeal| {
        let (chunk, replica) = (ChunkId(s.chunk.get()), ReplicaId(s.replica.get()));
        Seal { chunk, replica, version: Version(s.version.get()) }
    };
    Some(list.iter().map(seal).collect())
}

/// A replica, or some of its entries.
pub struct Part {
    pub replica: Replica,
    /// It follows another.
    pub continues: bool,
    /// Another follows.
    pub more_follows: bool,
}

/// Decodes a piece of the directory or of entries; `None` if malformed.
pub fn decode_replicas(mut payload: &[u8], blocks: u32) -> Option<Vec<Part>> {
    let mut out = Vec::new();
    while !payload.is_empty() {
        let (raw, rest) = RawReplica::read_from_prefix(payload).ok()?;
        let (runs, rest) = rest.split_at_checked(raw.runs_len.get() as usize)?;
        let new = NewReplica {
            volume: VolumeId(raw.volume.get()),
            chunk: ChunkId(raw.chunk.get()),
            replica: ReplicaId(raw.replica.get()),
            config: ConfigNo(raw.config.get()),
            adopted: Epoch(raw.adopted.get()),
        };
        let mut r = Replica::new(&new, raw.birth.get());
        r.damaged = raw.flags.get() & DAMAGED != 0;
        let bias = u32::from(!crate::mutant!("a checkpoint shifts the index of a chunk"));
        r.index = (raw.flags.get() >> INDEX_SHIFT).checked_sub(bias);
        r.commit = Seq(raw.commit.get());
        decode_runs(&mut r, runs, blocks)?;
        let is = |flag| raw.flags.get() & flag != 0;
        out.push(Part { replica: r, continues: is(CONTINUES), more_follows: is(MORE_FOLLOWS) });
        payload = rest;
    }
    Some(out)
}

fn decode_image(run: &RawRun, raw: &RawImage, blocks: u32) -> Option<Image> {
    let digest = Digest(u128::from(raw.digest[0].get()) | (u128::from(raw.digest[1].get()) << 64));
    let summary = Summary {
        entries: raw.entries.get(),
        data_entries: raw.data_entries.get(),
        newest_version: Version(run.version.get()),
        has_older: raw.has_older.get() != 0,
        max_seq: Seq(run.seq.get()),
        digest,
    };
    let (at, len) = (run.place.get(), raw.len.get());
    let counted = summary.data_entries == 0;
    let is_there = len > 0 && len as usize <= MAX_IMAGE && at.checked_add(len.div_ceil(BLOCK as u32))? <= blocks;
    let is_sound = is_there && summary.data_entries <= summary.entries.min(len / 4 + u32::from(raw.changes.get()));
    is_sound.then_some(Image { at, len, crc: raw.crc.get(), counted, summary })
}

fn decode_change(raw: &RawChange, blocks: u32) -> Option<Change> {
    let slot = Slot::new(Version(raw.version.get()), Seq(raw.seq.get()), raw.crc.get(), Place(raw.place.get()));
    let is_sound = slot.place != Place::ABSENT && slot.place.location().is_none_or(|location| location < blocks);
    is_sound.then_some((raw.block.into(), slot))
}

fn decode_runs(r: &mut Replica, mut runs: &[u8], blocks: u32) -> Option<()> {
    while !runs.is_empty() {
        let (run, rest) = RawRun::read_from_prefix(runs).ok()?;
        let (block, count) = (u32::from(run.block.get()), u32::from(run.count.get()));
        let place = Place(run.place.get());
        if count == 0 {
            let (raw, rest) = RawImage::read_from_prefix(rest).ok()?;
            let image = decode_image(&run, &raw, blocks).filter(|_| (block as usize).is_multiple_of(PAGE_SLOTS))?;
            let (changes, rest) = <[RawChange]>::ref_from_prefix_with_elems(rest, raw.changes.get().into()).ok()?;
            let changes: Vec<_> = changes.iter().map(|change| decode_change(change, blocks)).collect::<Option<_>>()?;
            r.chains.restore(block, image, &changes, &mut Unheard);
            runs = rest;
            continue;
        }
        let has_data = place.kind() == BlockKind::Data;
        let (crcs, rest) = rest.split_at_checked(if has_data { count as usize * 4 } else { 0 })?;
        let located = place.location().is_none_or(|l| l.checked_add(count).is_some_and(|end| end <= blocks));
        (located && place != Place::ABSENT && block + count <= BLOCKS_PER_CHUNK).then_some(())?;
        (!r.chains.are_stored(block..block + count)).then_some(())?;
        for i in 0..count {
            let crc = crcs.get(i as usize * 4..).and_then(|c| c.first_chunk()).map_or(0, |w| u32::from_le_bytes(*w));
            let at = place.location().map_or(place, |l| Place(l + i));
            let slot = Slot::new(Version(run.version.get()), Seq(run.seq.get()), crc, at);
            r.chains.put(block + i, slot.version, slot, &mut Unheard);
        }
        runs = rest;
    }
    Some(())
}
