//! The superblock: what a disk is, how it is divided, and whom it belongs to.
//!
//! Two copies, at 0 and 4 KiB, each one sector-atomic block with a CRC. An update writes and syncs
//! the first, then the second, so that one of them is always whole; the larger sequence number wins.

use super::error::FormatError;
use super::layout::{self, ShardGeometry};
use super::limits::*;
use crate::ports::Disk;
use levee_proto::{DiskId, NodeId};
use std::io;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The newest version of the on-disk format. Version 2 adds the histories of volumes; version 3 the changes of pages,
/// segments of moved blocks, and extensions.
pub const FORMAT_VERSION: u32 = 3;
/// New disks have this version, which every release reads, until their cluster enables the newest one.
const INITIAL_VERSION: u32 = 1;
const MAGIC: [u8; 8] = *b"LEVEEDSK";
/// Set in `flags`; others are for later versions.
const POWER_SAFE_CACHE: u16 = 1;
/// Set in `flags`: [`RawExtensions`] follow.
const HAS_GROWN: u16 = 2;
/// Where the copies are.
const COPIES: [u64; 2] = [0, BLOCK as u64];

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Raw {
    magic: [u8; 8],
    version: U32,
    segment_size: U32,
    disk_uuid: [u8; 16],
    cluster_uuid: [u8; 16],
    sequence: U64,
    size: U64,
    disk_id: U32,
    node_id: U32,
    segments: U32,
    shards: U16,
    flags: U16,
    /// CRC-32C of the bytes before.
    crc: U32,
}
const _: () = assert!(size_of::<Raw>() == 84);

/// Each growth adds the same number of segments to every shard, one shard after the other, behind all earlier ones.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawExtensions {
    /// For each shard; then zeros.
    segments: [U32; MAX_EXTENSIONS],
    /// CRC-32C of the superblock's fields before its own CRC, and of `segments`.
    crc: U32,
}
const _: () = assert!(size_of::<Raw>() + size_of::<RawExtensions>() <= 512, "one sector is written atomically");

impl RawExtensions {
    fn checksum(&self, raw: &Raw) -> u32 {
        crc32c::crc32c_append(raw.crc.get(), self.segments.as_bytes())
    }
}

/// The geometry and identity of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superblock {
    /// The version of the on-disk format.
    pub version: u32,
    /// Made when the disk was formatted; in every header of the log, so that bytes from an earlier
    /// life of the disk are never taken for its own.
    pub disk_uuid: [u8; 16],
    /// Zeros until a cluster adopted the disk.
    pub cluster_uuid: [u8; 16],
    /// 0 until a cluster adopted the disk.
    pub disk_id: DiskId,
    /// The node that the disk belongs to; 0 until adopted.
    pub node_id: NodeId,
    /// Bytes.
    pub size: u64,
    pub shards: u16,
    /// Bytes, a power of two.
    pub segment_size: u32,
    /// Segments of each shard when the disk was formatted.
    pub segments: u32,
    /// Segments that each growth has added to each shard.
    pub extensions: Vec<u32>,
    /// The device keeps what it has acknowledged through a power failure, so that writes need no syncs. Only the
    /// operator can know.
    pub power_safe_cache: bool,
    /// Counts the updates of the superblock.
    pub sequence: u64,
}

impl Superblock {
    /// Plans the layout of a disk of `size` bytes, of which whole blocks are used.
    pub fn plan(size: u64, shards: u16, disk_uuid: [u8; 16]) -> Result<Superblock, FormatError> {
        let size = size / BLOCK as u64 * BLOCK as u64;
        if size < MIN_DISK_SIZE {
            return Err(FormatError::TooSmall { size, min: MIN_DISK_SIZE });
        }
        let segment_size = (size / TARGET_SEGMENTS)
            .next_power_of_two()
            .clamp(u64::from(MIN_SEGMENT_SIZE), u64::from(MAX_SEGMENT_SIZE));
        let room = size - SHARDS_START;
        let most = (room / (ROOT_AREA + u64::from(MIN_SEGMENTS) * segment_size)).min(u64::from(MAX_SHARDS));
        if u64::from(shards) > most || shards == 0 {
            return Err(FormatError::TooManyShards { size, shards, most });
        }
        let segments = (room / u64::from(shards) - ROOT_AREA) / segment_size;
        if segments * segment_size > MAX_SHARD_BLOCKS * BLOCK as u64 {
            let needed = room.div_ceil(MAX_SHARD_BLOCKS * BLOCK as u64) + 1;
            return Err(FormatError::TooFewShards { shards, needed });
        }
        Ok(Self::with_layout(size, shards, disk_uuid, segment_size as u32, segments as u32))
    }

    /// A layout of the caller's choice, which may be smaller than [`Superblock::plan`] would make it: for tests.
    pub fn with_layout(size: u64, shards: u16, disk_uuid: [u8; 16], segment_size: u32, segments: u32) -> Superblock {
        Superblock {
            version: INITIAL_VERSION,
            disk_uuid,
            cluster_uuid: [0; 16],
            disk_id: DiskId(0),
            node_id: NodeId(0),
            size,
            shards,
            segment_size,
            segments,
            extensions: Vec::new(),
            power_safe_cache: false,
            sequence: 1,
        }
    }

    /// Where shard `shard` lives.
    pub fn shard(&self, shard: u16) -> Option<ShardGeometry> {
        let bytes = |segments: u32| u64::from(segments) * u64::from(self.segment_size);
        let start_of = |shard: u16| SHARDS_START + u64::from(shard) * (ROOT_AREA + bytes(self.segments));
        let (mut segments, mut end, mut extensions) = (self.segments, start_of(self.shards), Vec::new());
        for added in &self.extensions {
            extensions.push((segments, end + u64::from(shard) * bytes(*added)));
            (segments, end) = (segments + added, end + u64::from(self.shards) * bytes(*added));
        }
        let (disk_uuid, format, segment_size) = (self.disk_uuid, self.version, self.segment_size);
        let start = start_of(shard);
        (shard < self.shards).then_some(ShardGeometry {
            disk_uuid,
            format,
            shard,
            start,
            segment_size,
            segments,
            extensions,
        })
    }

    /// Segments of each shard.
    fn all_segments(&self) -> u64 {
        self.extensions.iter().chain([&self.segments]).map(|count| u64::from(*count)).sum()
    }

    /// The segments that each shard would gain if the disk had `size` bytes.
    fn growth_within(&self, size: u64) -> u32 {
        let (shards, segment_size) = (u64::from(self.shards), u64::from(self.segment_size));
        let room = (size.saturating_sub(SHARDS_START) / shards).saturating_sub(ROOT_AREA);
        (room.min(MAX_SHARD_BLOCKS * BLOCK as u64) / segment_size).saturating_sub(self.all_segments()) as u32
    }

    /// The same disk with `size` bytes; `None` if it would gain nothing.
    pub fn grown(&self, size: u64) -> Result<Option<Superblock>, FormatError> {
        let size = size / BLOCK as u64 * BLOCK as u64;
        match self.growth_within(size) {
            0 => Ok(None),
            _ if self.version < 3 => Err(FormatError::TooOldToGrow(self.version)),
            _ if self.extensions.len() == MAX_EXTENSIONS => Err(FormatError::GrownTooOften(MAX_EXTENSIONS)),
            added => {
                let extensions = [&self.extensions[..], &[added]].concat();
                Ok(Some(Superblock { size, extensions, sequence: self.sequence + 1, ..self.clone() }))
            }
        }
    }

    pub(super) fn has_histories(&self) -> bool {
        self.version > INITIAL_VERSION
    }

    /// Whether a cluster has adopted the disk.
    pub fn is_claimed(&self) -> bool {
        self.cluster_uuid != [0; 16]
    }

    fn encode(&self) -> Vec<u8> {
        let has_grown = !self.extensions.is_empty();
        let mut raw = Raw {
            magic: MAGIC,
            version: self.version.into(),
            segment_size: self.segment_size.into(),
            disk_uuid: self.disk_uuid,
            cluster_uuid: self.cluster_uuid,
            sequence: self.sequence.into(),
            size: self.size.into(),
            disk_id: self.disk_id.0.into(),
            node_id: self.node_id.0.into(),
            segments: self.segments.into(),
            shards: self.shards.into(),
            flags: (if self.power_safe_cache { POWER_SAFE_CACHE } else { 0 } | if has_grown { HAS_GROWN } else { 0 })
                .into(),
            crc: 0.into(),
        };
        raw.crc = layout::crc_before_last_word(raw.as_bytes()).into();
        let segments = std::array::from_fn(|n| self.extensions.get(n).copied().unwrap_or(0).into());
        let mut extensions = RawExtensions { segments, crc: 0.into() };
        extensions.crc = extensions.checksum(&raw).into();
        [raw.as_bytes(), if has_grown { extensions.as_bytes() } else { &[] }].concat()
    }

    fn decode(block: &[u8]) -> Result<Superblock, Flaw> {
        let damaged = Flaw { error: FormatError::Damaged, sealed: false };
        let Ok((raw, rest)) = Raw::read_from_prefix(block) else { return Err(damaged) };
        if raw.magic != MAGIC {
            return Err(Flaw { error: FormatError::NotLevee, sealed: false });
        }
        let sealed = raw.crc.get() == layout::crc_before_last_word(raw.as_bytes());
        // Before the CRC: a newer version may have another layout.
        if raw.version.get() > FORMAT_VERSION {
            let error = FormatError::NewerVersion { found: raw.version.get(), supported: FORMAT_VERSION };
            return Err(Flaw { error, sealed });
        }
        if !sealed {
            return Err(damaged);
        }
        let unknown_flags = raw.flags.get() & !(POWER_SAFE_CACHE | HAS_GROWN);
        if unknown_flags != 0 {
            return Err(Flaw { error: FormatError::NewerFlags(unknown_flags), sealed });
        }
        let extensions = match RawExtensions::ref_from_prefix(rest) {
            _ if raw.flags.get() & HAS_GROWN == 0 => Vec::new(),
            Ok((list, _)) if list.crc.get() == list.checksum(&raw) => {
                list.segments.iter().map(|count| count.get()).take_while(|count| *count > 0).collect()
            }
            _ => return Err(damaged),
        };
        let sb = Superblock {
            extensions,
            version: raw.version.get(),
            disk_uuid: raw.disk_uuid,
            cluster_uuid: raw.cluster_uuid,
            disk_id: DiskId(raw.disk_id.get()),
            node_id: NodeId(raw.node_id.get()),
            size: raw.size.get(),
            shards: raw.shards.get(),
            segment_size: raw.segment_size.get(),
            segments: raw.segments.get(),
            power_safe_cache: raw.flags.get() & POWER_SAFE_CACHE != 0,
            sequence: raw.sequence.get(),
        };
        if sb.is_sound() { Ok(sb) } else { Err(damaged) }
    }

    /// Whether the shards lie within the disk and their numbers within what the code can count.
    fn is_sound(&self) -> bool {
        let shard = self.all_segments().checked_mul(u64::from(self.segment_size));
        let end = shard.and_then(|s| (s + ROOT_AREA).checked_mul(u64::from(self.shards)));
        self.segment_size.is_power_of_two()
            && self.segment_size as usize >= 2 * (MAX_BATCH_DATA / 2 + MAX_BATCH_HEADER)
            && self.segment_size <= MAX_SEGMENT_SIZE
            && (MIN_SEGMENTS..=u32::MAX / 2).contains(&self.segments)
            && (1..=MAX_SHARDS).contains(&self.shards)
            && shard.is_some_and(|s| s / BLOCK as u64 <= MAX_SHARD_BLOCKS)
            && end.and_then(|e| e.checked_add(SHARDS_START)).is_some_and(|e| e <= self.size)
    }
}

fn io_error(what: &str) -> impl Fn(io::Error) -> FormatError + '_ {
    move |e| FormatError::Io(format!("{what} failed: {e}"))
}

/// Makes an empty Levee disk of `size` bytes. What was on it is lost.
///
/// The superblock comes last: a disk that was not formatted to the end is not a Levee disk.
pub async fn format<D: Disk>(disk: &D, size: u64, shards: u16, uuid: [u8; 16]) -> Result<Superblock, FormatError> {
    let sb = Superblock::plan(size, shards, uuid)?;
    format_as(disk, &sb).await?;
    Ok(sb)
}

/// As [`format()`], with everything given.
pub async fn format_as<D: Disk>(disk: &D, sb: &Superblock) -> Result<(), FormatError> {
    for pos in COPIES {
        layout::write_block(disk, pos, &[]).await.map_err(io_error("clearing the old superblock"))?;
    }
    disk.sync().await.map_err(io_error("clearing the old superblock"))?;
    for shard in 0..sb.shards {
        let geometry = sb.shard(shard).expect("within the count");
        super::root::format(disk, &geometry).await.map_err(io_error("writing the roots"))?;
    }
    disk.sync().await.map_err(io_error("writing the roots"))?;
    write_both(disk, sb).await.map_err(io_error("writing the superblock"))
}

/// Durably replaces the superblock with a [grown](Superblock::grown) one. No shard of the disk may be open.
pub async fn grow<D: Disk>(disk: &D, grown: &Superblock) -> Result<(), FormatError> {
    write_both(disk, grown).await.map_err(io_error("writing the superblock"))
}

async fn write_both<D: Disk>(disk: &D, sb: &Superblock) -> io::Result<()> {
    for pos in COPIES {
        write_copy(disk, pos, sb).await?;
    }
    Ok(())
}

async fn write_copy<D: Disk>(disk: &D, pos: u64, sb: &Superblock) -> io::Result<()> {
    layout::write_block(disk, pos, &sb.encode()).await?;
    disk.sync().await
}

/// Why a copy of the superblock is none.
struct Flaw {
    error: FormatError,
    /// Its CRC holds all the same, so that what it says was meant.
    sealed: bool,
}

impl Flaw {
    fn is_newer(&self) -> bool {
        self.error.is_newer()
    }
}

type Copies = [Result<Superblock, Flaw>; 2];

async fn read_copy<D: Disk>(disk: &D, pos: u64) -> Result<Superblock, Flaw> {
    match disk.read(pos, BLOCK).await {
        Ok(block) => Superblock::decode(&block),
        Err(e) => Err(Flaw { error: io_error("reading the superblock")(e), sealed: false }),
    }
}

async fn read_copies<D: Disk>(disk: &D) -> Copies {
    [read_copy(disk, COPIES[0]).await, read_copy(disk, COPIES[1]).await]
}

/// Of two whole copies the later counts; one is enough, unless the other one is surely of a newer version.
fn choose(copies: &Copies) -> Result<Superblock, FormatError> {
    match copies {
        [Ok(a), Ok(b)] => Ok(if b.sequence > a.sequence { b } else { a }.clone()),
        [Ok(_), Err(newer)] | [Err(newer), Ok(_)] if newer.is_newer() && newer.sealed => Err(newer.error.clone()),
        [Ok(sb), Err(_)] | [Err(_), Ok(sb)] => Ok(sb.clone()),
        [Err(newer), _] | [_, Err(newer)] if newer.is_newer() => Err(newer.error.clone()),
        // A copy that cannot be read may be intact.
        [_, Err(Flaw { error: error @ FormatError::Io(_), .. })] => Err(error.clone()),
        [Err(Flaw { error: FormatError::NotLevee, .. }), Err(flaw)] | [Err(flaw), Err(_)] => Err(flaw.error.clone()),
    }
}

/// Reads what a disk is.
pub async fn read_superblock<D: Disk>(disk: &D) -> Result<Superblock, FormatError> {
    choose(&read_copies(disk).await)
}

/// The superblock, unless both copies have at least this format version.
pub(super) async fn outdated<D: Disk>(disk: &D, version: u32) -> Result<Option<Superblock>, FormatError> {
    let copies = read_copies(disk).await;
    let is_current = copies.iter().all(|copy| copy.as_ref().is_ok_and(|sb| sb.version >= version));
    if is_current { Ok(None) } else { choose(&copies).map(Some) }
}

/// Durably raises the format version of an [`outdated`] superblock.
///
/// The shards of a disk may do this concurrently. The sequence number stays, so they all write the same bytes.
pub(super) async fn upgrade<D: Disk>(disk: &D, outdated: Option<Superblock>, version: u32) -> io::Result<()> {
    // Another shard may have written both copies, and not synced yet.
    let Some(sb) = outdated else { return disk.sync().await };
    tracing::info!(disk = %sb.disk_id, "converting the disk to format version {version}");
    write_both(disk, &Superblock { version: version.max(sb.version), ..sb }).await
}

/// A copy of the superblock that was unhealthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadCopy {
    /// Bytes from the start of the disk.
    pub pos: u64,
    pub why: String,
    /// Why it still is so, if it could not be rewritten.
    pub stays: Option<String>,
}

/// Reads what a disk is, and writes the copy again that is damaged, lost or behind: with one copy the disk is one bad
/// block away from being nobody's. Only its owner may do so.
pub async fn mend_superblock<D: Disk>(disk: &D) -> Result<(Superblock, Option<BadCopy>), FormatError> {
    let copies = read_copies(disk).await;
    let sb = choose(&copies)?;
    for (copy, pos) in copies.into_iter().zip(COPIES) {
        let why = match copy {
            Ok(copy) if copy == sb => continue,
            Ok(_) => "it is behind the other one".to_string(),
            Err(flaw) => flaw.error.to_string(),
        };
        let stays = write_copy(disk, pos, &sb).await.err().map(|e| e.to_string());
        return Ok((sb, Some(BadCopy { pos, why, stays })));
    }
    Ok((sb, None))
}

/// Records that a cluster owns the disk, and under which id. Repeating the same claim does nothing;
/// a disk of another cluster is refused.
pub async fn claim<D: Disk>(
    disk: &D,
    sb: &Superblock,
    cluster_uuid: [u8; 16],
    disk_id: DiskId,
    node_id: NodeId,
) -> Result<Superblock, FormatError> {
    if sb.is_claimed() && sb.cluster_uuid != cluster_uuid {
        return Err(FormatError::OtherCluster);
    }
    if (sb.cluster_uuid, sb.disk_id, sb.node_id) == (cluster_uuid, disk_id, node_id) {
        return Ok(sb.clone());
    }
    // Shards may have raised the version since `sb` was read.
    let version = read_superblock(disk).await.map_or(sb.version, |current| current.version);
    let claimed = Superblock { version, cluster_uuid, disk_id, node_id, sequence: sb.sequence + 1, ..sb.clone() };
    write_both(disk, &claimed).await.map_err(io_error("claiming the disk"))?;
    Ok(claimed)
}
